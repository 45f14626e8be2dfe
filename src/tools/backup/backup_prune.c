/* See backup_prune.h. A pass is one round, or several on a full disk. A round lists the layers, and
 * takes its steps from the newest to the oldest. They have no layer in common, so the list stays
 * valid for the remaining ones. */
#include "tools/backup/backup_prune.h"

#include <errno.h>
#include <sys/file.h>

#include "base/check.h"
#include "base/mem.h"
#include "tools/backup/backup_io.h"
#include "tools/backup/backup_keep.h"
#include "tools/backup/backup_merge.h"
#include "tools/backup/backup_reserve.h"
#include "tools/backup/backup_verify.h"
#include "tools/transfer/local_file.h"

enum { LOCK_PAUSE_US = 30 * 1000 };

struct pass {
    const struct prune *prune;
    struct prune_result *result; /* of the current round */
    bool is_disk_full;
    struct buf intact; /* the names of the layers that this pass has read back */

    /* The current round: */
    struct backup_set set;
    size_t width;   /* the most layers that a merge may have */
    size_t too_big; /* the most layers of a merge that did not fit; 0: none */
    bool has_merged;
};

static bool goes_on(const struct pass *pass)
{
    return !pass->prune->goes_on || pass->prune->goes_on(pass->prune->ctx, 0);
}

static void note(struct pass *pass, const struct err *err, uint32_t number, uint32_t *failed)
{
    struct prune_result *result = pass->result;
    if (err->code == ERR_BUSY) {
        result->readers = *err;
        return;
    }
    *failed = number > *failed ? number : *failed;
    if (err->code != ERR_CORRUPT && result->err.code == 0) {
        result->err = *err;
    } else if (err->code == ERR_CORRUPT && number >= result->damaged) {
        result->damage = *err;
        result->damaged = number;
    }
}

/* --- Reading back (P1) */

static int verify_layer(struct pass *pass, size_t at, struct err *err)
{
    struct layer_name name = backup_layer_name(&pass->set.layers[at]);
    uint64_t done = 0;
    for (size_t i = 0; i < pass->intact.size; i += sizeof name) {
        if (memcmp(pass->intact.data + i, &name, sizeof name) == 0) {
            return 0;
        }
    }
    int code = backup_verify(&pass->set, at, pass->prune->goes_on, pass->prune->ctx, &done, err);
    if (code == 0) {
        buf_append(&pass->intact, &name, sizeof name);
    }
    return code;
}

static int verify_backup(void *ctx, size_t last, struct err *err)
{
    struct pass *pass = ctx;
    size_t first = last;
    int code = backup_set_chain(&pass->set, last, &first, err);
    for (size_t at = first; at <= last && code == 0; at++) {
        code = verify_layer(pass, at, err);
    }
    return code;
}

/* --- Removing */

static bool has_delay(const struct pass *pass)
{
    return pass->prune->before_us != INT64_MAX && !pass->is_disk_full;
}

/* P5 */
static bool is_recent(const struct pass *pass, size_t at)
{
    if (!has_delay(pass)) {
        return false;
    }
    struct stat file;
    char *path = layer_keys_path(pass->set.directory, backup_layer_name(&pass->set.layers[at]));
    bool is_there = backup_io_stat(path, &file) == 0;
    mem_free(path);
    return !is_there ||
           file.st_mtim.tv_sec * 1000000 + file.st_mtim.tv_nsec / 1000 >= pass->prune->before_us;
}

/* P2. Takes the directory's exclusive lock, if the file system has locks. It tries for a while,
 * because a standby reads the directory after each new layer, which is just when a pass runs. A
 * round waits in vain only once. */
static int exclude_readers(const struct pass *pass, struct err *err)
{
    uint64_t wait_us = pass->result->readers.code != 0 ? 0 : pass->prune->wait_us;
    for (uint64_t waited_us = 0;; waited_us += LOCK_PAUSE_US) {
        if (backup_io_flock(pass->set.readers, LOCK_EX | LOCK_NB) == 0 || errno != EWOULDBLOCK) {
            return 0;
        }
        if (waited_us >= wait_us || !goes_on(pass)) {
            return err_set(err, ERR_BUSY,
                           "%s is being read without a pause, and no file can be removed "
                           "meanwhile (`lslocks` lists the readers)",
                           pass->set.directory);
        }
        backup_io_sleep_us(LOCK_PAUSE_US);
    }
}

/* So that nothing is read back in vain. */
static int check_readers(const struct pass *pass, struct err *err)
{
    int code = exclude_readers(pass, err);
    backup_set_release(&pass->set);
    return code;
}

static bool has_replaced(const struct backup_set *set, size_t at)
{
    for (size_t i = 0; i < set->replaced_count; i++) {
        if (set->replaced[i].by == set->layers[at].number) {
            return true;
        }
    }
    return false;
}

/* Removes the files that set->layers[at] hides. They would reappear without it. */
static int remove_hidden(struct backup_set *set, size_t at, struct err *err)
{
    uint32_t number = set->layers[at].number;
    int code = 0;
    for (size_t i = 0; i < set->replaced_count && code == 0; i++) {
        if (set->replaced[i].by == number) {
            code = backup_set_remove(set, set->replaced[i].name, err);
            set->replaced[i].by = code == 0 ? 0 : number;
        }
    }
    return code;
}

/* Removes what the layers `first` to `last` hide, and then these layers if `is_all` is set. Later
 * layers go first, so that those that a crash leaves are usable. */
static int remove_layers(struct pass *pass, size_t first, size_t last, bool is_all, struct err *err)
{
    struct backup_set *set = &pass->set;
    /* An earlier run may have failed to make the successor's name durable. */
    int code = backup_io_sync_directory(set->directory, err);
    code = code ? code : exclude_readers(pass, err);
    for (size_t at = last + 1; at-- > first && code == 0;) {
        const struct backup_layer *layer = &set->layers[at];
        if (!step_is_own(layer, pass->prune->cluster_id)) {
            continue;
        }
        code = remove_hidden(set, at, err);
        if (code == 0 && is_all) {
            code = backup_set_remove(set, backup_layer_name(layer), err);
        }
    }
    backup_set_release(set);
    return code;
}

/* Finishes the merges of earlier passes. */
static void remove_replaced(struct pass *pass)
{
    const struct backup_set *set = &pass->set;
    for (size_t at = set->count; at-- > 0 && goes_on(pass);) {
        const struct backup_layer *layer = &set->layers[at];
        struct err err = { 0 };
        if (layer->number > pass->prune->skipped.removal && has_replaced(set, at) &&
            step_is_own(layer, pass->prune->cluster_id) && !is_recent(pass, at) &&
            (check_readers(pass, &err) != 0 || verify_layer(pass, at, &err) != 0 ||
             remove_layers(pass, at, at, false, &err) != 0)) {
            note(pass, &err, layer->number, &pass->result->failed.removal);
        }
    }
}

static void drop(struct pass *pass, const struct step *step)
{
    uint32_t number = pass->set.layers[step->successor].number;
    struct err err = { 0 };
    size_t base = 0;
    CHECK(pass->set.layers[step->successor].end.is_complete);
    CHECK(backup_set_chain(&pass->set, step->successor, &base, NULL) != 0 || base > step->last ||
          step->successor < step->first);
    if (number > pass->prune->skipped.removal && !is_recent(pass, step->successor) &&
        (check_readers(pass, &err) != 0 || verify_backup(pass, step->successor, &err) != 0 ||
         remove_layers(pass, step->first, step->last, true, &err) != 0)) {
        note(pass, &err, number, &pass->result->failed.removal);
    }
}

/* --- Merging */

static void merge(struct pass *pass, size_t first, size_t last, bool is_full)
{
    const struct prune *prune = pass->prune;
    const struct backup_set *set = &pass->set;
    const struct backup_layer *oldest = &set->layers[first], *newest = &set->layers[last];
    struct err err = { 0 };
    int code = backup_merge(set, first, last, is_full, prune->goes_on, prune->ctx, &err);
    if (code != 0) {
        if (local_file_is_full(&err) && last - first + 1 > pass->too_big) {
            pass->too_big = last - first + 1;
        }
        note(pass, &err, newest->number, &pass->result->failed.merge);
        return;
    }
    struct layer_name name = { oldest->head.first ? oldest->head.first : oldest->number,
                               newest->number };
    buf_append(&pass->intact, &name, sizeof name);
    pass->has_merged = true;
    if (!has_delay(pass) && remove_layers(pass, first, last, true, &err) != 0) {
        note(pass, &err, newest->number, &pass->result->failed.removal);
    }
}

/* Merges runs of the step's incremental layers. Each run ends with a backup, for P1. */
static void merge_runs(struct pass *pass, const struct step *step)
{
    const struct backup_layer *layers = pass->set.layers;
    size_t lowest = step->first + layers[step->first].head.is_full;
    for (size_t end = step->last + 1; end > lowest + 1 && goes_on(pass);) {
        if (!layers[end - 1].end.is_complete) {
            end--;
            continue;
        }
        size_t first = end - lowest > pass->width ? end - pass->width : lowest;
        merge(pass, first, end - 1, false);
        end = first;
    }
}

static void take_merge(struct pass *pass, const struct step *step)
{
    /* If the previous merge's files are still there, copies would pile up. A new layer would also
     * restart the delay, and the earlier ones might never be removed. */
    if (pass->set.layers[step->first].number <= pass->prune->skipped.merge ||
        ((step->recurs || !has_delay(pass)) && has_replaced(&pass->set, step->first))) {
        return;
    }
    if (step->last - step->first < pass->width) {
        merge(pass, step->first, step->last, step->kind == STEP_MERGE_FULL);
    } else {
        merge_runs(pass, step);
    }
}

/* --- Rounds */

static int read_set(struct pass *pass, struct err *err)
{
    backup_set_fini(&pass->set);
    int code = backup_set_read(&pass->set, pass->prune->directory, true, err);
    if (code == 0) {
        backup_set_release(&pass->set); /* nobody else removes files */
    }
    return code;
}

static int plan(struct pass *pass, struct buf *steps, struct err *err)
{
    const struct prune *prune = pass->prune;
    if (prune->tiers) {
        tiers_plan(prune->tiers, &pass->set, prune->cluster_id, pass->is_disk_full, steps);
        return 0;
    }
    const struct keep keep = { prune->keep, prune->cluster_id, pass->is_disk_full, verify_backup,
                               pass };
    return keep_plan(&keep, &pass->set, steps, err);
}

/* Removals come first, because the merges may need the space. */
static void run_round(struct pass *pass, size_t width)
{
    struct buf planned = { 0 };
    struct err err = { 0 };
    *pass->result = (struct prune_result){ .failed = pass->prune->skipped };
    pass->width = width;
    pass->too_big = 0;
    pass->has_merged = false;
    if (read_set(pass, &err) != 0 || plan(pass, &planned, &err) != 0) {
        note(pass, &err, 0, &pass->result->failed.merge);
        return;
    }
    const struct step *steps = (const void *)planned.data;
    size_t count = planned.size / sizeof *steps;
    remove_replaced(pass);
    for (size_t i = 0; i < count && goes_on(pass); i++) {
        if (steps[i].kind == STEP_DROP) {
            drop(pass, &steps[i]);
        }
    }
    for (size_t i = 0; i < count && goes_on(pass); i++) {
        if (steps[i].kind != STEP_DROP) {
            take_merge(pass, &steps[i]);
        }
    }
    buf_fini(&planned);
}

/* The result is that of the last round that has tried the whole merges. Each merge leaves fewer
 * layers, so the loop ends. */
static void make_room(struct pass *pass)
{
    struct prune_result *result = pass->result, ignored;
    pass->is_disk_full = true;
    do {
        pass->result = result;
        run_round(pass, SIZE_MAX);
        if (pass->too_big == 0 || result->readers.code != 0) {
            break;
        }
        pass->result = &ignored;
        for (size_t width = pass->too_big - 1; width >= 2 && !pass->has_merged && goes_on(pass);
             width = width == 3 ? 2 : width / 2) {
            run_round(pass, width);
        }
    } while (pass->has_merged && goes_on(pass));
    pass->result = result;
}

int backup_prune(const struct prune *prune, struct prune_result *result)
{
    struct pass pass = { prune, result, prune->is_disk_full, .set.lock = -1 };
    struct err err = { 0 };
    run_round(&pass, SIZE_MAX);
    uint64_t released = 0;
    if (pass.too_big > 0) {
        if (prune->uses_reserve) {
            *prune->uses_reserve = true;
        }
        released = reserve_release(prune->directory);
        make_room(&pass);
    }
    /* Without a delay, the layers that were merged have gone already. */
    if (has_delay(&pass) ? pass.set.layers != NULL : read_set(&pass, &err) == 0) {
        reserve_fill(&pass.set, prune->cluster_id, released);
    }
    if (!goes_on(&pass) && result->err.code == 0 && result->readers.code == 0) {
        err_set(&result->err, ERR_CANCELLED, "interrupted");
    }
    backup_set_fini(&pass.set);
    buf_fini(&pass.intact);
    return result->err.code       ? result->err.code
           : result->readers.code ? result->readers.code
                                  : result->damage.code;
}
