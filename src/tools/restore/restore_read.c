/* Reads the backup for a restore, and decides what damage in it costs. */
#include "tools/restore/restore_private.h"

#include <stdio.h>

#include "tools/backup/backup_copy.h"
#include "tools/backup/ctl_losses.h"
#include "tools/restore/ctl_verify.h"
#include "tools/transfer/xattrs.h"
#include "tools/watch/ctl_follow.h"

static int verify_backup(const struct restore *restore)
{
    struct err err = { 0 };
    size_t first;
    int code = backup_set_chain(&restore->set, restore->last, &first, &err);
    return code ? ctl_fail(code, "%s", err.text)
                : verify_layers(&restore->set, first, restore->last, NULL);
}

int restore_open_backup(struct restore *restore)
{
    struct err err = { 0 };
    size_t last = restore->last;
    int exit_code = restore->set.damage ? 0 : verify_backup(restore);
    if (exit_code == 0) {
        int code = backup_links_open(&restore->links, &restore->set, last, restore->prefix, &err);
        code = code ? code : backup_walk_open(&restore->walk, &restore->set, last, &err);
        exit_code = code ? ctl_fail(code, "%s", err.text) : 0;
    }
    if (exit_code != 0 && !restore->set.damage && !follow_is_over()) {
        fprintf(stderr,
                "cairn: nothing was restored; %s--skip-damaged restores the intact values\n",
                restore->is_exact ? "--merge " : "");
    }
    return exit_code;
}

int restore_each_record(struct restore *restore, bool is_final, restore_visit_fn *visit, void *arg)
{
    struct backup_walk preview = { 0 }, *walk = is_final ? &restore->walk : &preview;
    struct layer_record record;
    struct err err = { 0 };
    int exit_code = 0;
    int code = is_final ? 0 : backup_walk_open(walk, &restore->set, restore->last, &err);
    while (code >= 0 && exit_code == 0 && (code = backup_walk_next(walk, &record, &err)) == 1) {
        exit_code = visit(restore, walk, &record, arg);
        if (exit_code == 0 && follow_is_over()) {
            exit_code = ctl_fail(CAIRN_CANCELLED, "interrupted");
        }
    }
    backup_walk_fini(&preview);
    return code < 0 ? ctl_fail(code, "%s", err.text) : exit_code;
}

int restore_note_damage(struct restore *restore, const struct layer_record *record, int code,
                        const struct err *err)
{
    progress_end(&restore->progress);
    if (code != ERR_CORRUPT || !ctl_flag(restore->ctl, "skip-damaged")) {
        return ctl_fail(code, "%s", err->text);
    }
    uint32_t id;
    struct backup_content *xattrs = xattrs_take_id(record->key.data, record->key.size, &id)
                                        ? backup_links_find_xattrs(&restore->links, id)
                                        : NULL;
    if (xattrs) {
        xattrs->has_failed = true; /* restore_report_damage names their files */
    }
    restore->damaged++;
    losses_name_key(record->key, err->text);
    return 0;
}

int restore_read_part(void *walk, uint64_t offset, void *out, size_t size)
{
    struct err err = { 0 };
    int code = backup_walk_read_range(walk, offset, out, size, &err);
    return code ? ctl_fail(code, "%s", err.text) : 0;
}

int restore_report_damage(const struct restore *restore)
{
    const struct backup_damage *damage = restore->set.damage;
    struct losses_counts counts = { .named = restore->damaged };
    struct losses_query query = { .prefix = restore->prefix, .restored = &restore->links };
    int exit_code = copy_name_broken(&restore->set, restore->last, restore->prefix);
    if (exit_code != 0 || !damage || (damage->count == 0 && restore->damaged == 0)) {
        return exit_code;
    }
    if (!restore_is_whole(restore) && !ctl_flag(restore->ctl, "users")) {
        query.ignored |= 1u << LOSS_USERS;
    }
    if (restore->into.size > 0) {
        query.ignored |= 1u << LOSS_FENCES;
    }
    exit_code = losses_name_all(&restore->set, restore->last, &query, &counts);
    if (exit_code != 0 || counts.named == 0) {
        return exit_code;
    }
    return counts.named == restore->damaged
               ? ctl_fail(ERR_CORRUPT,
                          "%llu damaged values were left out; all others were restored",
                          (unsigned long long)restore->damaged)
               : ctl_fail(ERR_CORRUPT,
                          "backup %u is damaged; everything that is not named above was restored",
                          restore->backup->number);
}
