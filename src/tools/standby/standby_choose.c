/* See standby_choose.h. */
#include "tools/standby/standby_choose.h"

#include <inttypes.h>

#include "base/mem.h"
#include "tools/backup/backup_verify.h"
#include "tools/cli/ctl_progress.h"
#include "tools/standby/standby_part.h"
#include "tools/watch/ctl_follow.h"

enum verdict { UNREAD, INTACT, DAMAGED };

/* Whether the mark's layer is in this directory's sequence of layers, and not only in another
 * directory of the same cluster. The layer itself may have been merged or removed since. */
static bool continues_mark(const struct standby_mark *mark, const struct backup_set *set)
{
    for (size_t i = 0; i < set->count; i++) {
        const struct backup_layer *layer = &set->layers[i];
        const struct layer_head *head = &layer->head;
        bool is_merged_from_it = head->first != 0 && head->first <= mark->layer_number &&
                                 layer->number > mark->layer_number &&
                                 layer->end.snapshot_us > mark->data_us;
        if (layer->err.code == 0 &&
            (head->id == mark->layer_id || head->before == mark->layer_id || is_merged_from_it)) {
            return true;
        }
    }
    return false;
}

static bool knows_source(const struct standby *standby)
{
    static const uint8_t none[sizeof standby->mark.source_id];
    return standby->mark_version != 0 && memcmp(standby->mark.source_id, none, sizeof none) != 0;
}

bool standby_is_of_series(const struct standby *standby, const struct backup_layer *layer)
{
    return !knows_source(standby) ||
           memcmp(layer->head.cluster_id, standby->mark.source_id, 16) == 0;
}

/* A date comes from the host that took the backup, so it decides only where the number cannot. */
bool standby_is_behind(const struct standby *standby, const struct backup_set *set,
                       const struct backup_layer *layer)
{
    const struct standby_mark *mark = &standby->mark;
    if (standby->mark_version == 0 || mark->layer_id == 0) {
        return true;
    }
    return !layer->end.is_past && continues_mark(mark, set)
               ? layer->number > mark->layer_number
               : layer->end.snapshot_us > mark->data_us;
}

/* A load that cannot be finished may return to the last whole layer. */
static bool is_wanted(const struct standby *standby, const struct backup_set *set,
                      const struct backup_layer *layer)
{
    return standby_is_behind(standby, set, layer) ||
           (standby->mark.is_loading && layer->head.id == standby->mark.layer_id);
}

static void note_damage(struct standby *standby, const struct err *err)
{
    if (standby->damage.code == 0) {
        standby->damage = *err;
    }
}

/* The changes suffice for a standby that is loading only if they include those of the load. */
static bool covers_load(const struct standby_mark *mark, const struct backup_set *set, size_t first,
                        size_t last)
{
    bool is_covered = !mark->is_loading;
    for (size_t i = first; i <= last; i++) {
        is_covered |= set->layers[i].head.id == mark->target_id;
    }
    return is_covered;
}

static int find_first(const struct standby *standby, const struct backup_set *set, size_t last,
                      size_t *first, struct err *err)
{
    const struct standby_mark *mark = &standby->mark;
    if (standby->mark_version == 0 || set->layers[last].head.id == mark->layer_id) {
        return backup_set_chain(set, last, first, err);
    }
    int status = backup_set_find_changes(set, last, mark->layer_number, mark->layer_id, first, err);
    return status != 0 || covers_load(mark, set, *first, last)
               ? status
               : backup_set_chain(set, last, first, err);
}

/* Returns the last layer up to which the changes from `first` on fit in one transaction, or `last`
 * if not even the first layer's do. A standby that has fallen behind thus stays readable while it
 * catches up. Several layers may fill only half, because end records omit link counts. */
static size_t shorten(const struct standby *standby, const struct backup_set *set, size_t first,
                      size_t last)
{
    uint64_t keys = 0, bytes = 0;
    size_t chosen = last;
    if (standby->is_hurried || standby->mark.is_loading || set->layers[first].head.is_full) {
        return last;
    }
    for (size_t i = first; i <= last; i++) {
        const struct backup_layer *layer = &set->layers[i];
        keys += layer->end.added + layer->end.gone;
        bytes += layer->end.values_size;
        uint64_t share = i == first ? 1 : 2;
        if (keys * share > standby->keys_max || bytes * share > PART_BYTES_MAX) {
            break;
        }
        bool is_backup = layer->end.is_complete && layer->end.has_counts && !layer->end.is_past;
        chosen = is_backup && is_wanted(standby, set, layer) ? i : chosen;
    }
    return chosen;
}

static bool on_progress(void *progress, uint64_t done)
{
    progress_update(progress, done);
    return !follow_is_over();
}

/* `verdicts` remembers each layer's result, so that no layer is read twice. */
static bool are_intact(struct standby *standby, const struct backup_set *set, size_t first,
                       size_t last, uint8_t *verdicts)
{
    struct progress progress;
    uint64_t done = 0;
    bool is_intact = true;
    progress_begin(&progress, "verifying", NULL, 0);
    for (size_t i = first; i <= last && is_intact; i++) {
        struct err err = { 0 };
        if (verdicts[i] == UNREAD) {
            verdicts[i] =
                backup_verify(set, i, on_progress, &progress, &done, &err) ? DAMAGED : INTACT;
        }
        if (err.code != 0 && err.code != ERR_CANCELLED) {
            note_damage(standby, &err);
        }
        is_intact = verdicts[i] == INTACT;
    }
    progress_end(&progress);
    return is_intact;
}

/* The standby is checked before anything is written, because a load that stops halfway leaves it
 * unreadable. */
static int check_sizes(const struct standby *standby, const struct backup_set *set, size_t first,
                       size_t last, struct err *err)
{
    uint64_t bytes_max = cairn_value_bytes_max(standby->cairn);
    struct backup_walk walk;
    struct layer_record record;
    if (bytes_max == 0 || set->layers[last].end.bytes <= bytes_max) {
        return 0;
    }
    int status = backup_walk_open_range(&walk, set, first, last, err);
    while (status >= 0 && (status = backup_walk_next(&walk, &record, err)) == 1) {
        char key[100];
        if (record.kind == LAYER_VALUE && record.meta.size > bytes_max) {
            status = err_set(err, ERR_LIMIT,
                             "backup %u has a value of %" PRIu64
                             " bytes, above the standby's --value-bytes: %s",
                             set->layers[last].number, record.meta.size,
                             ctl_escape(record.key.data, record.key.size, key, sizeof key));
        }
    }
    backup_walk_fini(&walk);
    return status;
}

static int check_kind(const struct backup_set *set, const struct backup_layer *layer,
                      struct err *err)
{
    if (!layer->end.has_counts) {
        return err_set(err, ERR_FORMAT,
                       "backup %u in %s lacks the link counts that a standby needs; take a new "
                       "backup",
                       layer->number, set->directory);
    }
    if (layer->end.lacks_keys) {
        return err_set(err, ERR_CORRUPT,
                       "backup %u in %s is incomplete: it lacks the keys that a history rule "
                       "excludes",
                       layer->number, set->directory);
    }
    return 0;
}

/* A standby that has lost its mark has data, which a backup of another series would replace. */
static int check_series(struct standby *standby, const struct backup_set *set)
{
    const struct backup_layer *newest = &set->layers[set->backups[set->backup_count - 1]];
    bool has_own = false, has_several = false;
    char name[100];
    for (size_t i = 0; i < set->backup_count; i++) {
        const struct backup_layer *layer = &set->layers[set->backups[i]];
        has_own |= standby_is_of_series(standby, layer);
        has_several |= memcmp(layer->head.cluster_id, newest->head.cluster_id, 16) != 0;
    }
    if (has_several && standby->mark_version != 0 && !knows_source(standby)) {
        return err_set(&standby->err, ERR_CLUSTER_MISMATCH,
                       "%s holds backups of several clusters, and the recovered standby no longer "
                       "knows its source; choose a backup with --promote --at",
                       set->directory);
    }
    if (standby_is_of_series(standby, newest)) {
        return 0;
    }
    const char *raw = newest->head.cluster_name;
    err_set(has_own ? &standby->damage : &standby->err, ERR_CLUSTER_MISMATCH,
            "the newest backup in %s is of another cluster (\"%s\") than the one that this standby "
            "follows",
            set->directory, ctl_escape(raw, strlen(raw), name, sizeof name));
    return has_own ? 0 : ERR_CLUSTER_MISMATCH;
}

/* Returns whether the backup at *last, or an earlier one that it then names, can be applied. */
static bool try_backup(struct standby *standby, const struct backup_set *set, size_t *first,
                       size_t *last, uint8_t *verdicts)
{
    struct err err = { 0 };
    int status = check_kind(set, &set->layers[*last], &err);
    status = status ? status : find_first(standby, set, *last, first, &err);
    if (status == 0) {
        size_t near = shorten(standby, set, *first, *last);
        /* A value that is too large may be gone in the later backup. */
        if (near != *last && check_sizes(standby, set, *first, near, &(struct err){ 0 }) == 0) {
            *last = near;
        } else {
            status = check_sizes(standby, set, *first, *last, &err);
        }
    }
    if (status != 0) {
        note_damage(standby, &err);
    }
    return status == 0 && are_intact(standby, set, *first, *last, verdicts);
}

int standby_choose(struct standby *standby, const struct backup_set *set, size_t *first,
                   size_t *last)
{
    uint8_t *verdicts = mem_zalloc(set->count + 1);
    int status = set->backup_count > 0 && !standby->chosen_id ? check_series(standby, set) : 0;
    for (size_t i = set->backup_count; i-- > 0 && status == 0;) {
        const struct backup_layer *layer = &set->layers[set->backups[i]];
        if (!standby_is_of_series(standby, layer) ||
            (standby->chosen_id != 0 && layer->head.id != standby->chosen_id)) {
            continue;
        }
        if (!is_wanted(standby, set, layer)) {
            break;
        }
        *last = set->backups[i];
        status = try_backup(standby, set, first, last, verdicts);
        /* A promotion must not take an interrupted layer for a damaged one. */
        if (follow_is_over()) {
            status = err_set(&standby->err, ERR_CANCELLED, "interrupted");
        }
    }
    mem_free(verdicts);
    uint32_t reached = status == 1 ? set->layers[*last].number : standby->mark.layer_number;
    for (size_t i = 0; i < set->count; i++) {
        if (set->layers[i].number > reached && set->layers[i].err.code != 0) {
            note_damage(standby, &set->layers[i].err);
        }
    }
    return status;
}
