/* `cairn restore`: lists the backups in a directory (backup_set.h), or writes one into a cluster.
 *
 * A restored key gets a new version. A version that a client obtained from the lost cluster must
 * never match afterwards. The restore therefore first raises all future versions (versions_raise)
 * above the current time in µs. No partition sustains a million writes per second, so the versions
 * of a restored cluster stay below the clock. Any later restore, from any backup, again starts
 * above them.
 *
 * main calls ctl_restore through the command table and exits with its result. The command verifies
 * the backup before it writes anything, unless --skip-damaged is given, and compares its names with
 * the cluster's (restore_survey.c). It then restores the users (restore_access.c), the history rules
 * (ctl_settings.h), the fences (the lock numbers that protect keys, backup_fences.h), the keys
 * (restore_keys.c), the indexes and the snapshot schedules. A restore is not atomic: after a failure
 * the restored keys stay, and running it again with --merge finishes it. Until then, the cluster has
 * a record of it, which `cairn health` reports.
 *
 * With --exact, a merge first deletes the keys that the backup lacks (restore_exact.c).
 *
 * With --into, the keys get another prefix. They are copies then, and get no fences: the locks that
 * gave those numbers protect the original keys. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/internal_key.h"
#include "base/mem.h"
#include "client/history/schedules.h"
#include "client/repair/references.h"
#include "cluster/backup_report.h"
#include "tools/backup/backup_source.h"
#include "tools/backup/ctl_losses.h"
#include "tools/restore/ctl_verify.h"
#include "tools/restore/restore_private.h"
#include "tools/standby/ctl_standby.h"
#include "tools/watch/ctl_follow.h"

#define RECORD_NAME "restore:" /* and then the prefix that is written */

bool restore_is_whole(const struct restore *restore)
{
    return restore->prefix.size == 0 && restore->into.size == 0;
}

bool restore_is_at_home(const struct restore *restore)
{
    return restore->is_same_cluster && (restore->is_merge || restore->into.size > 0);
}

struct span restore_target(const struct restore *restore)
{
    return restore->into.size > 0 ? restore->into : restore->prefix;
}

/* --- Before the first write */

/* Without --merge, the cluster or the prefix of --into must be empty. */
static int check_target(struct restore *restore)
{
    int status = restore->is_merge ? 0 : restore_has_keys(restore, restore->into);
    if (status == 1 && restore->into.size > 0) {
        return ctl_fail(CAIRN_EXISTS, "the prefix of --into is not empty; choose another, or use "
                                      "--merge to overwrite the keys that are in the backup");
    }
    return status < 0 ? ctl_fail_last(restore->ctl, status)
           : status == 1
               ? ctl_fail(CAIRN_EXISTS, "the cluster is not empty; use --merge to overwrite the "
                                        "keys that are in the backup and keep the others")
               : 0;
}

/* Says which backup was chosen, and sets is_same_cluster. */
static int announce(struct restore *restore)
{
    const struct backup_layer *backup = restore->backup;
    char *text, id[2 * sizeof backup->head.cluster_id + 1], when[40];
    for (size_t i = 0; i < sizeof backup->head.cluster_id; i++) {
        snprintf(id + 2 * i, 3, "%02x", backup->head.cluster_id[i]);
    }
    int status = cairn_status_json(ctl_open(restore->ctl), NULL, &text);
    if (status != 0) {
        return ctl_fail_last(restore->ctl, status);
    }
    json_t *cluster = json_loads(text, 0, NULL);
    const char *found = json_string_value(json_object_get(cluster, "cluster_id"));
    restore->is_same_cluster = found && strcmp(found, id) == 0;
    json_decref(cluster);
    free(text);
    ctl_format_time((int64_t)backup->end.snapshot_us, when);
    fprintf(stderr, "cairn: %s backup %u of %s",
            restore->is_dry_run ? "would restore" : "restoring", backup->number,
            backup->end.snapshot_us ? when : "an unknown time");
    if (!restore->is_same_cluster) {
        fprintf(stderr, ", which was taken from another cluster (%.8s)", id);
    }
    fputc('\n', stderr);
    return 0;
}

/* The PREFIX users/42 also selects users/420, which its user may not expect. */
static int check_scope(const struct restore *restore)
{
    struct span prefix = restore->prefix;
    char key[100], answer[8] = "";
    ctl_escape(prefix.data, prefix.size, key, sizeof key);
    if (restore->is_one_key && restore->matches == 0) {
        return ctl_fail(CAIRN_NOT_FOUND, "backup %u has no readable key %s",
                        restore->backup->number, key);
    }
    if (!restore->is_prefix_a_key || restore->matches < 2 || prefix.data[prefix.size - 1] == '/') {
        return 0;
    }
    ctl_warn("%s is a key, but as a prefix it also selects %" PRIu64
             " longer key%s; to restore only that key, use --key",
             key, restore->matches - 1, restore->matches == 2 ? "" : "s");
    if (restore->is_dry_run || !isatty(STDIN_FILENO) || !isatty(STDERR_FILENO)) {
        return 0;
    }
    fprintf(stderr, "restore all %" PRIu64 " keys? [y/N] ", restore->matches);
    return fgets(answer, sizeof answer, stdin) && (answer[0] == 'y' || answer[0] == 'Y') &&
                   !follow_is_over()
               ? 0
               : ctl_fail(CAIRN_CANCELLED, "nothing was restored");
}

static int keep_way_back(struct restore *restore)
{
    enum { LARGE_KEYS = 30000 }; /* an undo writes 100,000 records, and a file can have several */
    restore->way_back =
        (struct way_back){ .ctl = restore->ctl,
                           .command = WAY_BACK_FROM_RESTORE,
                           .scope = { .prefix = restore->prefix, .text = restore->ctl->argv[1] },
                           .target = restore->backup->end.snapshot_us,
                           .is_large = restore->matches + restore->surplus > LARGE_KEYS };
    return way_back_begin(&restore->way_back);
}

/* --- The cluster's record of an unfinished restore */

/* One key is written at once, and needs no record. */
static bool has_record(const struct restore *restore, char name[BACKUP_NAME_BYTES_MAX + 1])
{
    struct span target = restore_target(restore);
    snprintf(name, BACKUP_NAME_BYTES_MAX + 1, RECORD_NAME "%.*s", (int)target.size,
             target.size > 0 ? (const char *)target.data : "");
    return !restore->is_one_key;
}

/* Sets is_fresh. Call it before begin_record. The caller may be unable to see or leave a record. */
static void look_for_records(struct restore *restore)
{
    struct cairn_rules_options options = { .is_unmeasured = true };
    struct cairn_history_report *report = NULL;
    char name[BACKUP_NAME_BYTES_MAX + 1];
    restore->is_fresh = has_record(restore, name) &&
                        cairn_history_rules(ctl_open(restore->ctl), &options, &report) == 0;
    for (size_t i = 0; restore->is_fresh && i < history_extras_of(report)->backup_count; i++) {
        restore->is_fresh = !(history_extras_of(report)->backups[i].troubles & BACKUP_RESTORING);
    }
    free(report);
}

/* Only an administrator may begin one. */
static int begin_record(struct restore *restore)
{
    struct cairn *cairn = ctl_open(restore->ctl);
    char name[BACKUP_NAME_BYTES_MAX + 1];
    if (!has_record(restore, name)) {
        return 0;
    }
    int status = backup_record_report(cairn, name, BACKUP_TIME_NONE, 0, BACKUP_RESTORING);
    restore->is_recorded = status == 0;
    restore->is_fresh &= restore->is_recorded;
    return status == 0 || status == CAIRN_DENIED || status == CAIRN_LIMIT
               ? 0
               : ctl_fail_last(restore->ctl, status);
}

/* Also ends the records of earlier restores of a part of the same keys. */
static int end_records(struct restore *restore)
{
    struct cairn *cairn = ctl_open(restore->ctl);
    struct cairn_rules_options options = { .is_unmeasured = true };
    struct cairn_history_report *report = NULL;
    char name[BACKUP_NAME_BYTES_MAX + 1];
    if (!restore->is_recorded || !has_record(restore, name)) {
        return 0;
    }
    int status = cairn_history_rules(cairn, &options, &report);
    for (size_t i = 0; status == 0 && i < history_extras_of(report)->backup_count; i++) {
        const struct backup_record *record = &history_extras_of(report)->backups[i];
        if ((record->troubles & BACKUP_RESTORING) &&
            strncmp(record->name, name, strlen(name)) == 0) {
            status = backup_record_forget(cairn, record->name);
            status = status == CAIRN_NOT_FOUND ? 0 : status;
        }
    }
    free(report);
    return status ? ctl_fail_last(restore->ctl, status) : 0;
}

/* --- Restoring */

/* An index that a merge has brought along also covers keys that the backup lacks. Without --merge,
 * it has only the duplicates that it had in the backup. */
static int check_indexes(struct restore *restore)
{
    struct index_check created = { 0 };
    int exit_code = restore->is_merge ? index_check_begin(&created, restore->ctl) : 0;
    index_check_note_created(&created, &restore->indexes, restore_target(restore));
    int in_old = index_check_end(&restore->indexes), in_new = index_check_end(&created);
    return exit_code ? exit_code : in_old ? in_old : in_new;
}

/* Lets `cairn health` forget the broken keys that --missing has replaced. */
static int recheck_references(struct restore *restore)
{
    struct cairn *cairn = ctl_open(restore->ctl);
    struct references_totals totals;
    int status = restore->is_missing_only && references_are_suspect(cairn)
                     ? references_check(cairn, NULL, NULL, &totals)
                     : 0;
    return status && status != CAIRN_DENIED ? ctl_fail_last(restore->ctl, status) : 0;
}

/* Keys and fences can safely be written again, so an interrupted restore is finished by running it
 * again. *duplicates is the exit code of the check of indexes, which does not stop the restore. */
static int write_all(struct restore *restore, int *duplicates)
{
    bool has_others = restore->is_merge || restore->into.size > 0;
    int exit_code = has_others ? index_check_begin(&restore->indexes, restore->ctl) : 0;
    exit_code = exit_code ? exit_code : restore_access_close(restore);
    exit_code = exit_code ? exit_code : restore_all(restore);
    if (!restore->has_written) {
        way_back_print(&restore->way_back, stderr, false);
    }
    way_back_end(&restore->way_back, restore->has_written);
    *duplicates = follow_is_over() ? 0 : check_indexes(restore);
    if (exit_code == 0 && restore_is_whole(restore) && !restore_is_at_home(restore)) {
        source_expect_backup(restore->ctl, restore->set.directory);
    }
    if (exit_code == 0 && restore->is_merge) {
        restore_report_merge(restore);
    }
    exit_code = exit_code ? exit_code : recheck_references(restore);
    exit_code = exit_code ? exit_code : end_records(restore);
    if (exit_code == 0 && (exit_code = restore_access_finish(restore)) != 0) {
        begin_record(restore);
    }
    if (exit_code != 0 && restore->is_exact) { /* an age would choose a later backup by then */
        fprintf(stderr, "cairn: to finish the restore, repeat the command with --at %u\n",
                restore->backup->number);
    } else if (exit_code != 0) {
        fprintf(stderr, "cairn: %" PRIu64 " keys were restored; to finish, repeat the command%s\n",
                restore->load.stored + restore->unsent, restore->is_merge ? "" : " with --merge");
    } else {
        restore_warn_of_history(restore);
    }
    return exit_code;
}

static int report_omissions(struct restore *restore, int exit_code)
{
    if (restore->expired > 0) {
        fprintf(stderr, "cairn: %" PRIu64 " keys have expired since the backup%s\n",
                restore->expired,
                restore->into.size > 0 ? "; their copies do not expire"
                                       : " and were not restored; --into restores copies of them");
    }
    exit_code = exit_code ? exit_code : restore_report_damage(restore);
    if (restore->conflicts > 0) {
        const char *remedy =
            restore->is_exact
                ? "stop the programs that use the prefix, and repeat the command"
                : "move away what is in the way and repeat the command, or use --into";
        int conflict =
            ctl_fail(CAIRN_CONDITION_FAILED, "%" PRIu64 " key%s a conflict; %s", restore->conflicts,
                     restore->conflicts == 1 ? " has" : "s have", remedy);
        exit_code = exit_code ? exit_code : conflict;
    }
    if (exit_code == 0 && restore->prefix.size > 0 && restore->matches == 0 && !restore->is_exact) {
        fprintf(stderr, "cairn: warning: no key was restored; check the prefix\n");
    }
    return exit_code;
}

static int preview(struct restore *restore)
{
    restore->changes = ctl_is_json(restore->ctl) ? json_array() : NULL;
    int exit_code = restore->is_exact ? restore_exact_delete(restore) : 0;
    exit_code = exit_code ? exit_code : restore_keys(restore);
    if (restore->changes) {
        ctl_print_json(json_pack("{s:b, s:o}", "dry_run", true, "changes", restore->changes),
                       restore->ctl->output == CTL_JSON);
    } else if (exit_code == 0) {
        printf("would change %" PRIu64 " key%s\n", restore->changed,
               restore->changed == 1 ? "" : "s");
    }
    if (exit_code == 0 && restore->is_merge) {
        restore_report_merge(restore);
    }
    return ctl_finish_output(report_omissions(restore, exit_code));
}

static int run(struct restore *restore)
{
    int duplicates, exit_code = restore_access_resume(restore);
    exit_code = exit_code ? exit_code : check_target(restore);
    exit_code = exit_code ? exit_code : announce(restore);
    exit_code = exit_code ? exit_code : restore_open_backup(restore);
    exit_code = exit_code ? exit_code : restore_survey(restore);
    exit_code = exit_code ? exit_code : restore_access_check(restore);
    exit_code = exit_code ? exit_code : check_scope(restore);
    exit_code = exit_code || !restore->is_exact ? exit_code : restore_exact_check(restore);
    if (exit_code != 0 || restore->is_dry_run) {
        return exit_code ? exit_code : preview(restore);
    }
    exit_code = restore_access_prepare(restore);
    if (exit_code != 0) {
        return exit_code;
    }
    look_for_records(restore);
    exit_code = restore_read_fences(restore);
    exit_code = exit_code ? exit_code : restore_raise_versions(restore);
    exit_code = exit_code || !restore->is_exact ? exit_code : keep_way_back(restore);
    exit_code = exit_code ? exit_code : begin_record(restore);
    if (exit_code != 0) {
        way_back_end(&restore->way_back, false);
        return exit_code;
    }
    load_begin(&restore->load, restore->ctl);
    restore->load.over = restore->is_merge ? LOAD_AS_WAS : LOAD_INTO_NOTHING;
    restore->load.removes_rights = true;
    restore->load.rewinds_sequences = restore->is_one_key && !restore->is_missing_only;
    exit_code = report_omissions(restore, write_all(restore, &duplicates));
    load_fini(&restore->load);
    return ctl_print_count(restore->ctl, "restored", restore->load.stored + restore->unsent,
                           exit_code ? exit_code : duplicates);
}

/* --- Options */

/* Returns 0 or an exit code. */
static int take_into(struct restore *restore)
{
    const char *into = ctl_option(restore->ctl, "into");
    struct span prefix = restore->prefix;
    if (!into) {
        return 0;
    }
    restore->into = span_of_string(into);
    bool is_directory = prefix.size == 0 || prefix.data[prefix.size - 1] == '/';
    if (into[0] == '\0' || (is_directory && into[restore->into.size - 1] != '/')) {
        return ctl_usage("--into needs a prefix that is not empty, and that ends with / if PREFIX "
                         "does or is left out");
    }
    if (restore->into.size > CAIRN_KEY_BYTES_MAX) {
        return ctl_usage("--into: a key has at most %d bytes", CAIRN_KEY_BYTES_MAX);
    }
    /* A shorter text such as "." could become such a prefix together with the rest of a key. */
    struct span internal = span_of_string(INTERNAL_PREFIX);
    if (span_has_prefix(restore->into, internal) || span_has_prefix(internal, restore->into)) {
        return ctl_usage("--into: keys that begin with " INTERNAL_PREFIX " are reserved");
    }
    return 0;
}

int ctl_restore(struct ctl *ctl)
{
    const char *key = ctl_option(ctl, "key");
    struct restore restore = { .ctl = ctl,
                               .old_rows.ctl = ctl,
                               .users.ctl = ctl,
                               .is_one_key = key != NULL,
                               .is_merge = ctl_flag(ctl, "merge") || ctl_flag(ctl, "missing") ||
                                           ctl_flag(ctl, "exact"),
                               .is_exact = ctl_flag(ctl, "exact"),
                               .is_missing_only = ctl_flag(ctl, "missing"),
                               .is_dry_run = ctl_flag(ctl, "dry-run") };
    size_t at = 0;
    if (ctl_standby_is_asked(ctl)) {
        return ctl_standby(ctl);
    }
    if (key && (ctl->argc > 1 || key[0] == '\0')) {
        return ctl_usage("--key needs a key that is not empty, and takes the place of PREFIX");
    }
    if (key || ctl->argc > 1) {
        restore.prefix = span_of_string(key ? key : ctl->argv[1]);
    }
    int exit_code = take_into(&restore);
    exit_code = exit_code ? exit_code : restore_exact_check_options(&restore);
    if (exit_code != 0) {
        return exit_code;
    }
    exit_code = verify_open(&restore.set, ctl->argv[0]);
    if (exit_code == 0 && ctl_flag(ctl, "list")) {
        exit_code = restore_list(ctl, &restore.set);
    } else if (exit_code == 0 && (losses_accept(ctl, &restore.set, &at) ||
                                  (exit_code = restore_choose(ctl, &restore.set, &at)) == 0)) {
        follow_until_signal();
        restore.last = at;
        restore.backup = &restore.set.layers[at];
        exit_code = run(&restore);
    }
    restore_users_fini(&restore.users);
    buf_fini(&restore.saved_users);
    index_check_fini(&restore.indexes);
    old_rows_fini(&restore.old_rows);
    buf_fini(&restore.definitions);
    mem_free(restore.files);
    hashtab_fini(&restore.kept_inodes);
    buf_fini(&restore.obstacles);
    restore_free_databases(&restore);
    backup_walk_fini(&restore.walk);
    backup_links_fini(&restore.links);
    fences_fini(&restore.fences);
    backup_set_fini(&restore.set);
    return exit_code;
}
