/* Restores what is neither a key nor a user: versions, fences, history rules, indexes and schedules. */
#include "tools/restore/restore_private.h"

#include <stdio.h>

#include "client/versions.h"
#include "tools/backup/backup_damage.h"
#include "tools/backup/backup_io.h"
#include "tools/backup/ctl_fences.h"
#include "tools/backup/ctl_settings.h"

/* A merge into the cluster that was backed up needs no raise, because its versions keep rising. */
int restore_raise_versions(struct restore *restore)
{
    const struct backup_layer *backup = restore->backup;
    uint64_t above = backup_io_wall_us();
    if (restore_is_at_home(restore)) {
        return 0;
    }
    /* in case this clock is behind */
    above = above > backup->end.snapshot_us ? above : backup->end.snapshot_us;
    above = above > backup->end.version_max ? above : backup->end.version_max;
    int status =
        versions_raise(ctl_open(restore->ctl), fences_raise_floor(&restore->fences, above) + 1);
    return status ? ctl_fail_last(restore->ctl, status) : 0;
}

/* Damage can remove the records that an old backup lacks, and is reported as such. */
static bool is_intact(const struct restore *restore)
{
    return !restore->set.damage || restore->set.damage->count == 0;
}

int restore_read_fences(struct restore *restore)
{
    struct err err = { 0 };
    if (restore->into.size > 0) {
        return 0;
    }
    int code =
        fences_read_backup(&restore->fences, &restore->set, restore->last, restore->prefix, &err);
    if (code != 0) {
        return ctl_fail(code, "%s", err.text);
    }
    for (size_t i = 0; i < restore->fences.count; i++) { /* --key leaves longer keys alone */
        struct fence *fence = &restore->fences.items[i];
        fence->is_in_cluster |= !restore_is_wanted(restore, fence->key);
    }
    if (!restore->fences.is_known && is_intact(restore)) {
        fprintf(stderr,
                "cairn: warning: backup %u has no fences, because it was made with a client or "
                "nodes of 0.1.0; stop the former holders of locks before they can write again\n",
                restore->backup->number);
    }
    int status = fences_read_cluster(restore->ctl, &restore->fences);
    if (status == CAIRN_DENIED) {
        fprintf(stderr, "cairn: warning: only an administrator can list the cluster's fences; a "
                        "hard link that is replaced keeps only the fence that the backup has\n");
        return 0;
    }
    return status ? ctl_fail_last(restore->ctl, status) : 0;
}

/* A living cluster may have removed a rule or a schedule on purpose. */
static struct span choose_settings(const struct restore *restore)
{
    bool is_due = ctl_flag(restore->ctl, "settings") ||
                  (restore_is_whole(restore) && !restore_is_at_home(restore));
    return is_due ? buf_span(&restore->walk.settings) : span_of(NULL, 0);
}

/* Indexes belong to their keys, so a restore of a part brings them along too. */
static int restore_own_indexes(const struct restore *restore)
{
    bool is_moved = restore->into.size > 0;
    bool is_due = is_moved || (!restore_is_whole(restore) && !restore_is_at_home(restore));
    return is_due && !restore->is_one_key
               ? settings_restore_indexes(restore->ctl, buf_span(&restore->walk.settings),
                                          restore->prefix,
                                          is_moved ? restore->into : restore->prefix)
               : 0;
}

/* Rules come first, so that history begins with the first write. Fences come before the keys, so
 * that a former holder of a lock cannot overwrite a restored key. */
int restore_all(struct restore *restore)
{
    struct ctl *ctl = restore->ctl;
    struct span settings = choose_settings(restore);
    int exit_code = settings_restore(ctl, settings, SETTINGS_BEFORE_KEYS);
    exit_code = exit_code ? exit_code : fences_raise(ctl, &restore->fences, FENCES_ABSENT_KEYS);
    exit_code = exit_code || !restore->is_exact ? exit_code : restore_exact_delete(restore);
    exit_code = exit_code ? exit_code : restore_keys(restore);
    exit_code = exit_code ? exit_code : fences_raise(ctl, &restore->fences, FENCES_ALL_KEYS);
    exit_code = exit_code ? exit_code : restore_own_indexes(restore);
    return exit_code ? exit_code : settings_restore(ctl, settings, SETTINGS_AFTER_KEYS);
}

/* A backup without fences comes from a cluster that had no history either. */
void restore_warn_of_history(const struct restore *restore)
{
    if (restore->walk.settings.size == 0 && restore->fences.is_known && !restore->is_same_cluster &&
        is_intact(restore)) {
        ctl_warn("this backup has no history rules, because a release before 0.3.0 took it; create "
                 "those that you need with `cairn history keep`, or changes cannot be undone");
    }
}
