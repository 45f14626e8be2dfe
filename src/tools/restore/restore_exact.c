/* What --exact adds to a merge: it refuses a backup or a prefix that cannot give an exact result, and
 * deletes the keys that the backup lacks.
 *
 * The deletions are a pass of their own, between the survey and the writes. They thus free names for
 * files or directories, room under a quota, and the values of unique indexes. The pass reads the
 * backup beside a scan, and holds one batch of keys.
 *
 * Invariants
 * X1  The scan reads the state that the way back keeps (history/way_back.h), if there is one. Each
 *     delete is conditional on the version in the scan, so every deleted value can return.
 * X2  Locks, sequences and internal records are not deleted. The client library removes a file's
 *     inode and extended attributes together with its last name. */
#include "tools/restore/restore_private.h"

#include "base/check.h"
#include "base/internal_key.h"
#include "base/undo_key.h"
#include "client/history/sequence_key.h"
#include "tools/backup/backup_damage.h"
#include "tools/transfer/retry.h"
#include "tools/watch/ctl_follow.h"

struct deletion {
    struct cairn_snapshot *before; /* X1; NULL: the present */
    struct restore_scan present;
    struct batch batch;
};

/* --- Refusals */

int restore_exact_check_options(const struct restore *restore)
{
    const struct ctl *ctl = restore->ctl;
    struct span prefix = restore->prefix;
    if (!restore->is_exact) {
        return ctl_flag(ctl, "force") ? ctl_usage("--force needs --exact") : 0;
    }
    if (restore->is_one_key || restore->is_missing_only || restore->into.size > 0 ||
        ctl_flag(ctl, "skip-damaged")) {
        return ctl_usage(
            "--exact cannot be combined with --key, --missing, --into or --skip-damaged");
    }
    if (ctl->argc < 2 || (prefix.size > 0 && prefix.data[prefix.size - 1] != '/')) {
        return ctl_usage("--exact deletes keys, so it needs a PREFIX that ends with /, or \"\" for "
                         "all keys");
    }
    return internal_key_is_inside(prefix)
               ? ctl_usage("--exact: keys that begin with " INTERNAL_PREFIX " are reserved")
               : 0;
}

static int refuse_broken(void *ctx, struct span body, struct err *err)
{
    const struct restore *restore = ctx;
    return span_has_prefix(span_of(body.data + 1, body.size - 1), restore->prefix)
               ? err_set(err, ERR_FAILED, "it lacks keys that a recovery had broken")
               : 0;
}

int restore_exact_check(struct restore *restore)
{
    struct err err = { 0 };
    char prefix[PAST_KEY_TEXT_BYTES];
    int code =
        restore->backup->end.lacks_keys
            ? err_set(&err, ERR_FAILED, "it lacks keys that a history rule excludes")
            : backup_damage_read_broken(&restore->set, restore->last, refuse_broken, restore, &err);
    if (code != 0) {
        return ctl_fail(
            code, "--exact cannot use backup %u: %s; choose another with --at, or use --merge",
            restore->backup->number, err.text);
    }
    if (restore->matches == 0 && !ctl_flag(restore->ctl, "force")) {
        return ctl_fail(
            CAIRN_NOT_FOUND,
            "backup %u has no key with the prefix \"%s\"; check the prefix and --at, or "
            "pass --force to delete all its keys",
            restore->backup->number,
            ctl_escape(restore->prefix.data, restore->prefix.size, prefix, sizeof prefix));
    }
    if (restore->obstacles.size > 0 && !restore->is_dry_run) {
        restore_report_obstacles(restore);
        return ctl_fail(
            CAIRN_CONDITION_FAILED,
            "nothing was restored; stop that program or move that file away, and repeat "
            "the command");
    }
    return 0;
}

/* --- Deleting */

/* A key that is gone counts as deleted, because an earlier attempt may have deleted it. */
static int send_deletes(struct restore *restore, struct batch *batch)
{
    struct cairn *cairn = ctl_open(restore->ctl);
    struct retry retry = { 0 };
    int status;
    do {
        status = batch->count > 0
                     ? cairn_call_many(cairn, batch->requests, batch->count, batch->results)
                     : 0;
    } while (status != 0 && retry_after(&retry, status));
    for (size_t i = 0; status == 0 && i < batch->count; i++) {
        const struct cairn_request *request = &batch->requests[i];
        if (batch->results[i].status != 0 && batch->results[i].meta.version != 0) {
            restore->changed--;
            restore_report_conflict(restore, span_of(request->key, request->key_size),
                                    "it was written during the restore, so it is not deleted");
        } else {
            restore->deleted++;
        }
    }
    batch_clear(batch);
    return status ? ctl_fail_last(restore->ctl, status) : 0;
}

/* The condition on a hard link applies to its inode. If that is lost, there is nothing to protect. */
static int queue_delete(struct restore *restore, struct deletion *deletion, struct span key)
{
    struct cairn_result file = { .meta = deletion->present.entry.meta };
    struct cairn_request get = { .verb = CAIRN_GET_META,
                                 .key = key.data,
                                 .key_size = key.size,
                                 .consistency =
                                     deletion->before ? CAIRN_SNAPSHOT : CAIRN_LINEARIZABLE,
                                 .snapshot = deletion->before };
    int status = file.meta.attributes.form == CAIRN_NAME
                     ? cairn_call(ctl_open(restore->ctl), &get, &file)
                     : 0;
    if (status != 0 && status != CAIRN_NOT_FOUND) {
        return ctl_fail_key(restore->ctl, status, key.data, key.size);
    }
    batch_add(&deletion->batch, CAIRN_DELETE, key.data, key.size, NULL, 0);
    struct cairn_request *request = &deletion->batch.requests[deletion->batch.count - 1];
    request->condition = status == 0 ? CAIRN_IF_VERSION : CAIRN_ALWAYS;
    request->version = file.meta.version;
    return 0;
}

/* X2 */
static int find_spared(struct restore *restore, struct span key, const struct cairn_meta *meta,
                       bool *is_spared)
{
    struct cairn_result now;
    int64_t number;
    *is_spared = internal_key_is_inside(key) || undo_key_is_copy(key);
    if (*is_spared || !(sequence_is_key(key) || (meta->attributes.mask & CAIRN_ATTR_EXPIRES))) {
        return 0;
    }
    int exit_code = restore_get(restore, CAIRN_GET, key, &now);
    *is_spared =
        restore_is_lock(&now) ||
        (sequence_is_key(key) && sequence_parse(span_of(now.value, now.value_size), &number));
    cairn_result_free(&now);
    return exit_code;
}

/* A database's file is deleted right after the check that no program uses it. */
static int delete_key(struct restore *restore, struct deletion *deletion, struct span key)
{
    const char *remark = restore_find_obstacle(restore, key);
    bool is_spared, is_database = false;
    CHECK(restore->is_exact && span_has_prefix(key, restore->prefix));
    int exit_code = find_spared(restore, key, &deletion->present.entry.meta, &is_spared);
    if (exit_code == 0 && !is_spared && !restore->is_dry_run) {
        exit_code = restore_check_deletion(restore, key, &is_database, &remark);
    }
    if (exit_code != 0 || is_spared) {
        return exit_code;
    }
    if (remark) {
        restore_report_conflict(restore, key, remark);
        return 0;
    }
    restore_report_change(restore, "delete", key, "");
    exit_code = restore->is_dry_run ? 0 : queue_delete(restore, deletion, key);
    return exit_code == 0 && (is_database || batch_is_full(&deletion->batch))
               ? send_deletes(restore, &deletion->batch)
               : exit_code;
}

/* Deletes the cluster's keys before `saved` and passes that one. NULL stands for the end. */
static int delete_before(struct restore *restore, struct deletion *deletion,
                         const struct span *saved)
{
    struct restore_scan *present = &deletion->present;
    int exit_code = 0;
    while (exit_code == 0 && present->has_entry) {
        struct span key = span_of(present->entry.key, present->entry.key_size);
        int order = saved ? span_compare(key, *saved) : -1;
        if (order > 0) {
            break;
        }
        if (follow_is_over()) {
            return ctl_fail(CAIRN_CANCELLED, "interrupted");
        }
        exit_code = order < 0 ? delete_key(restore, deletion, key) : 0;
        exit_code = exit_code ? exit_code : restore_scan_next(restore, present);
        progress_update(&restore->progress, restore->changed);
    }
    return exit_code;
}

/* As in an undo, a key whose saved expiry has passed counts as absent. */
static int visit(struct restore *restore, struct backup_walk *walk, struct layer_record *record,
                 void *arg)
{
    return restore_has_expired(&record->meta.attributes)
               ? 0
               : delete_before(restore, arg, &record->key);
}

int restore_exact_delete(struct restore *restore)
{
    struct deletion deletion = { 0 };
    uint64_t before = restore->way_back.time;
    int status = before ? cairn_snapshot_at(ctl_open(restore->ctl), before, &deletion.before) : 0;
    if (status != 0) {
        return ctl_fail_last(restore->ctl, status);
    }
    batch_init(&deletion.batch);
    progress_begin(&restore->progress, restore->is_dry_run ? "comparing" : "deleting", "keys",
                   restore->surplus);
    int exit_code = restore_scan_open(restore, false, deletion.before, &deletion.present);
    exit_code = exit_code ? exit_code : restore_each_record(restore, false, visit, &deletion);
    exit_code = exit_code ? exit_code : delete_before(restore, &deletion, NULL);
    exit_code = exit_code ? exit_code : send_deletes(restore, &deletion.batch);
    progress_end(&restore->progress);
    restore_scan_close(&deletion.present);
    cairn_snapshot_close(deletion.before);
    batch_fini(&deletion.batch);
    if (restore->deleted > 0) {
        load_expect_room(&restore->load);
    }
    return exit_code;
}
