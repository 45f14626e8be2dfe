/* `cairn undo`: reads the options, calls cairn_undo once for each target, and explains its report. */
#include <limits.h>
#include <stdlib.h>

#include "base/internal_key.h"
#include "base/mem.h"
#include "client/undo/undo_review.h"
#include "query/generation_list.h"
#include "tools/cli/printed_command.h"
#include "tools/history/ctl_filter.h"
#include "tools/history/ctl_past.h"
#include "tools/cli/ctl_progress.h"
#include "tools/history/ctl_undo_files.h"
#include "tools/history/ctl_undo_last.h"
#include "tools/history/old_rows.h"
#include "tools/history/way_back.h"
#include "tools/index/index_duplicates.h"

enum { CHANGES_SHOWN = 20 }; /* after an undo; a dry run and conflicts are listed whole */

/* What the undos of one command share. */
struct job {
    struct cairn_undo_options options;
    struct cairn_commit *targets; /* the transactions to undo, newest first; one zero with --to */
    size_t target_count;
    struct past_scope scope; /* of --to or --last */
    struct undo_last last;
    uint64_t to_us;            /* the date of --to */
    json_t *json;              /* the report so far, if the output is JSON */
    struct cairn_commit *done; /* the transactions that the command has committed */
    size_t done_count;
    struct index_check indexes;
    struct old_rows old_rows;
    struct way_back way_back;
    bool has_undone;       /* some undo has succeeded */
    bool may_have_changed; /* a transaction has committed, or its outcome is unknown */
    bool has_definition;   /* it has written the definition of an SQL table */
};

/* Says which time a WHEN or --last stands for. Standard error stays empty for cron jobs. */
static void announce(const struct ctl *ctl, const char *what, uint64_t date_us)
{
    char date[PAST_DATE_BYTES], local[PAST_DATE_BYTES] = "";
    int32_t east_s;
    const char *zone = cairn_local_zone((int64_t)(date_us / 1000000), &east_s);
    if (east_s != 0 && date_us != 0) {
        past_date(date_us + (uint64_t)((int64_t)east_s * 1000000), date);
        snprintf(local, sizeof local, " (%.10s %.8s %.8s)", date, date + strlen("2026-03-01T"),
                 zone);
    }
    if (!ctl_is_json(ctl)) {
        printf("%s %s %s%s\n", ctl_flag(ctl, "dry-run") ? "would undo" : "undoing", what,
               date_us != 0 ? past_date(date_us, date) : "an unknown date", local);
        fflush(stdout);
    }
}

static int read_point(struct ctl *ctl, struct job *job)
{
    if (ctl->argc != 1) {
        return ctl_usage("--to needs one key or prefix; \"\" means all keys");
    }
    job->scope = past_scope_of(ctl, ctl->argv[0]);
    struct past_point point;
    int exit_code = past_resolve(ctl, ctl_option(ctl, "to"), &point);
    if (exit_code) {
        return exit_code;
    }
    job->options.to = point.time;
    job->options.prefix = job->scope.prefix.data;
    job->options.prefix_size = job->scope.prefix.size;
    job->options.key = job->scope.key.data;
    job->options.key_size = job->scope.key.size;
    job->to_us = point.date_us;
    job->target_count = 1;
    announce(ctl, "the changes after", point.is_date_unknown ? 0 : point.date_us);
    return 0;
}

static int read_last(struct ctl *ctl, struct job *job)
{
    if (ctl->argc > 1 || ctl_option(ctl, "to")) {
        return ctl_usage("--last takes at most one key or prefix, and no --to");
    }
    job->scope = past_scope_of(ctl, ctl->argc > 0 ? ctl->argv[0] : "");
    const struct undo_last *last = &job->last;
    int exit_code = undo_last_find(ctl, &job->scope, job->options.by, &job->last);
    if (exit_code) {
        return exit_code;
    }
    char name[PAST_KEY_TEXT_BYTES], what[PAST_KEY_TEXT_BYTES + PAST_AUTHOR_BYTES + 32];
    job->target_count = 1;
    job->options.by = NULL;
    if (last->key_size > 0) {
        job->options.prefix = job->options.key = last->key;
        *(last->is_deletion ? &job->options.prefix_size : &job->options.key_size) = last->key_size;
        job->options.to = last->first.time - 1;
        job->options.by = last->by[0] ? last->by : NULL;
        job->to_us = last->date_us;
        snprintf(what, sizeof what, "the %s of %s by %s at",
                 last->is_deletion ? "removal" : "creation",
                 past_prefix(last->key, last->key_size, name), last->author);
    } else {
        job->targets[0] = last->commit;
        cairn_commit_format(last->commit, name);
        snprintf(what, sizeof what, "%s by %s at", name, last->author);
    }
    announce(ctl, what, last->date_us);
    return 0;
}

static int compare_newest_first(const void *left, const void *right)
{
    const struct cairn_commit *a = left, *b = right;
    return a->time != b->time ? (a->time < b->time) - (a->time > b->time)
                              : (a->partition < b->partition) - (a->partition > b->partition);
}

static int read_transactions(struct ctl *ctl, struct job *job)
{
    bool is_valid = ctl->argc > 0;
    for (int i = 0; i < ctl->argc && is_valid; i++) {
        is_valid = cairn_commit_parse(ctl->argv[i], &job->targets[job->target_count++]);
    }
    if (!is_valid) {
        return ctl_usage("give a transaction id as `cairn log` prints it (without ~), or a key or "
                         "prefix with --last or --to WHEN, such as --to 10m");
    }
    if (job->options.by) {
        return ctl_usage("--by needs --last, or a key or prefix and --to");
    }
    if (job->options.is_dry_run && job->target_count > 1) {
        return ctl_usage("--dry-run takes one transaction, because each undo depends on the one "
                         "before it");
    }
    qsort(job->targets, job->target_count, sizeof *job->targets, compare_newest_first);
    return 0;
}

static int read_options(struct ctl *ctl, struct job *job)
{
    struct cairn_undo_options *options = &job->options;
    bool skips = ctl_flag(ctl, "skip-conflicts"), overwrites = ctl_flag(ctl, "overwrite-conflicts");
    if (skips && overwrites) {
        return ctl_usage("--skip-conflicts and --overwrite-conflicts cannot be combined");
    }
    options->on_conflict = skips        ? CAIRN_CONFLICT_SKIP
                           : overwrites ? CAIRN_CONFLICT_OVERWRITE
                                        : CAIRN_CONFLICT_FAIL;
    options->by = ctl_option(ctl, "by");
    options->is_dry_run = ctl_flag(ctl, "dry-run");
    options->in_parts = ctl_flag(ctl, "in-parts");
    if (options->by && !options->by[0]) {
        return ctl_usage("--by needs a user, or a claim such as uid:1000");
    }
    return ctl_flag(ctl, "last")   ? read_last(ctl, job)
           : ctl_option(ctl, "to") ? read_point(ctl, job)
                                   : read_transactions(ctl, job);
}

static void show_progress(void *arg, uint64_t done, uint64_t total)
{
    struct progress *progress = arg;
    progress->total = total;
    progress_update(progress, done);
}

static int keep_way_back(struct ctl *ctl, struct job *job)
{
    job->way_back =
        (struct way_back){ .ctl = ctl,
                           .command = WAY_BACK_FROM_UNDO,
                           .target = job->options.to ? job->options.to : job->targets[0].time - 1,
                           .is_large = job->options.in_parts,
                           .undo = &job->options,
                           .commits = job->targets,
                           .commit_count = job->target_count };
    return job->options.is_dry_run ? 0 : way_back_begin(&job->way_back);
}

/* Whether a kept key is a branch or tag that git has packed since (undo_git.c). No other kept key
 * names a change. */
static bool is_packed_ref(const struct cairn_undo_item *kept)
{
    return !kept->is_outside && kept->commit.time != 0;
}

static size_t count_packed_refs(const struct cairn_undo_report *report)
{
    size_t count = 0;
    for (size_t i = 0; i < report->kept_count; i++) {
        count += is_packed_ref(&report->kept[i]);
    }
    return count;
}

static json_t *id_json(struct cairn_commit commit)
{
    char id[CAIRN_COMMIT_ID_BYTES];
    cairn_commit_format(commit, id);
    return json_string(id);
}

static json_t *new_json(const struct job *job)
{
    json_t *json = json_pack("{s:b,s:[],s:[],s:[],s:[]}", "dry_run", job->options.is_dry_run,
                             "transactions", "changes", "conflicts", "kept");
    if (job->options.to != 0) {
        char date[PAST_DATE_BYTES];
        ctl_format_time((int64_t)job->to_us, date);
        json_object_set_new(json, "to", json_string(date));
    } else {
        json_object_set_new(json, "undone", json_array());
    }
    return json;
}

static void add_json(struct job *job, int status, const struct cairn_undo_report *report)
{
    static const char *const causes[] = { [CAIRN_CAUSE_CHANGED] = "changed",
                                          [CAIRN_CAUSE_BUSY] = "busy",
                                          [CAIRN_CAUSE_OBSTRUCTED] = "obstructed",
                                          [CAIRN_CAUSE_ONLY_COPY] = "only_copy",
                                          [CAIRN_CAUSE_DIRECTORY_MOVED] = "directory_moved",
                                          [CAIRN_CAUSE_DATABASE_OPEN] = "database_open",
                                          [CAIRN_CAUSE_DATABASE_LOG] = "database_log" };
    job->json = job->json ? job->json : new_json(job);
    for (size_t i = 0; i < report->item_count; i++) {
        const struct cairn_undo_item *item = &report->items[i];
        json_t *object = json_pack("{s:s}", "action", cairn_log_kind_name(item->action));
        ctl_json_bytes(object, "key", item->key, item->key_size);
        if (item->is_outside) {
            json_object_set_new(object, "outside", json_true());
        }
        if (item->is_conflict) {
            past_json_change(object, item->commit, item->user, item->claim);
            json_object_set_new(object, "cause",
                                json_string(item->is_purged ? "purged" : causes[item->cause]));
        }
        json_array_append_new(
            json_object_get(job->json, item->is_conflict ? "conflicts" : "changes"), object);
    }
    for (size_t i = 0; i < report->kept_count; i++) {
        json_t *object = json_object();
        ctl_json_bytes(object, "key", report->kept[i].key, report->kept[i].key_size);
        if (!report->kept[i].is_outside) {
            json_object_set_new(object, "cause",
                                json_string(is_packed_ref(&report->kept[i]) ? "git_ref" : "git"));
        }
        json_array_append_new(json_object_get(job->json, "kept"), object);
    }
    for (size_t i = 0; i < report->commit_count; i++) {
        json_array_append_new(json_object_get(job->json, "transactions"),
                              id_json(report->commits[i]));
    }
    if (job->way_back.has_snapshot && job->may_have_changed) {
        json_object_set_new(job->json, "snapshot", json_string(job->way_back.point));
    }
    if (status == 0 && job->options.to == 0) {
        json_array_append_new(json_object_get(job->json, "undone"), id_json(job->options.commit));
    }
}

/* `files` is from undo_files_find. */
static void print_key(const struct cairn_undo_report *report, char *const *files, size_t index)
{
    const struct cairn_undo_item *item = &report->items[index];
    if (!files || !files[index]) {
        ctl_print_escaped(item->key, item->key_size);
    } else if (internal_key_parse(span_of(item->key, item->key_size)).kind == INTERNAL_XATTR_LIST) {
        printf("%s  (its extended attributes)", files[index]);
    } else {
        printf("%s  (and its other hard links)", files[index]);
    }
}

static void print_conflicts(const struct cairn_undo_report *report, char *const *files)
{
    for (size_t i = 0; i < report->item_count; i++) {
        const struct cairn_undo_item *item = &report->items[i];
        char id[CAIRN_COMMIT_ID_BYTES], author[PAST_AUTHOR_BYTES];
        if (!item->is_conflict) {
            continue;
        }
        printf("%-10s  ", "conflict");
        print_key(report, files, i);
        cairn_commit_format(item->commit, id);
        if (item->is_purged) {
            puts("  its old value was purged");
        } else if (item->cause == CAIRN_CAUSE_OBSTRUCTED) {
            puts("  a newer file or directory of the same name is in the way");
        } else if (item->cause == CAIRN_CAUSE_ONLY_COPY) {
            puts("  the only copy of a file that cannot be moved back to where it came from");
        } else if (item->cause == CAIRN_CAUSE_DATABASE_OPEN) {
            puts("  a program has this SQLite database open; stop it first");
        } else if (item->cause == CAIRN_CAUSE_DATABASE_LOG) {
            puts("  an SQLite database must be undone together with its -wal or -journal file, and "
                 "its hard links; undo its directory with --to");
        } else if (item->cause == CAIRN_CAUSE_DIRECTORY_MOVED) {
            printf("  its directory was renamed by %s in %s\n",
                   past_author(item->user, item->claim, author), id);
        } else if (item->cause == CAIRN_CAUSE_BUSY) {
            printf("  kept changing during the undo%s%s\n", item->commit.time ? ", last by " : "",
                   item->commit.time ? past_author(item->user, item->claim, author) : "");
        } else if (item->commit.time != 0) {
            printf("  changed by %s in %s\n", past_author(item->user, item->claim, author), id);
        } else {
            puts("  changed where its history cannot be read");
        }
    }
}

static void print_changes(const struct cairn_undo_report *report, char *const *files, size_t most)
{
    size_t count = 0;
    for (size_t i = 0; i < report->item_count; i++) {
        const struct cairn_undo_item *item = &report->items[i];
        if (!item->is_conflict && count++ < most) {
            printf("%-10s  ", cairn_log_kind_name(item->action));
            print_key(report, files, i);
            puts(!item->is_outside                  ? ""
                 : item->action == CAIRN_LOG_CREATE ? "  (outside; moved back there)"
                                                    : "  (outside; its file is moved back inside)");
        }
    }
    if (count > most) {
        printf("... and %zu more\n", count - most);
    }
}

static void print_kept(const struct cairn_undo_report *report, size_t most)
{
    size_t outside = 0;
    for (size_t i = 0; i < report->kept_count; i++) {
        if (report->kept[i].is_outside && outside++ < most) {
            printf("%-10s  ", "keep");
            ctl_print_escaped(report->kept[i].key, report->kept[i].key_size);
            puts("  (outside; moving it back would lose its present state)");
        } else if (is_packed_ref(&report->kept[i])) {
            printf("%-10s  ", "keep");
            ctl_print_escaped(report->kept[i].key, report->kept[i].key_size);
            puts("  (not restored; git has moved it into packed-refs)");
        }
    }
    if (outside > most) {
        printf("... and %zu more to keep\n", outside - most);
    }
    size_t of_git = report->kept_count - outside - count_packed_refs(report);
    if (of_git > 0) {
        printf("%-10s  git's object files, which later commits, branches "
               "or tags may need (%zu key%s)\n",
               "keep", of_git, past_plural(of_git));
    }
}

static void print_commits(const struct ctl *ctl, const struct job *job)
{
    if (job->done_count == 0) {
        return;
    }
    printf("to undo this: %s", printed_command(ctl, "undo").text);
    for (size_t i = job->done_count; i-- > 0;) {
        char id[CAIRN_COMMIT_ID_BYTES];
        cairn_commit_format(job->done[i], id);
        printf(" %s", id);
    }
    putchar('\n');
}

static void print_nothing(struct ctl *ctl, const struct cairn_undo_options *options)
{
    struct cairn_commit xattrs;
    printf("nothing to undo%s\n", options->by ? " by this author"
                                  : options->key_size > 0
                                      ? ": the key is as it was (for a directory, end it with /)"
                                      : ": the keys are as they were");
    if (options->to == 0 && undo_files_find_xattr_change(ctl, options->commit, &xattrs)) {
        char id[CAIRN_COMMIT_ID_BYTES];
        cairn_commit_format(xattrs, id);
        printf("the file's extended attributes changed in the transaction before: %s %s\n",
               printed_command(ctl, "undo").text, id);
    }
}

static void print_result(struct ctl *ctl, struct job *job, const struct cairn_undo_report *report,
                         char *const *files)
{
    const struct cairn_undo_options *options = &job->options;
    bool skips = options->on_conflict == CAIRN_CONFLICT_SKIP;
    size_t count = report->item_count - (skips ? report->conflict_count : 0);
    size_t most = options->is_dry_run ? SIZE_MAX : CHANGES_SHOWN;
    print_changes(report, files, most);
    print_kept(report, most);
    print_conflicts(report, files);
    if (report->item_count == 0 && count_packed_refs(report) == 0) {
        print_nothing(ctl, options);
        return;
    }
    printf("%s %zu key%s", options->is_dry_run ? "would change" : "changed", count,
           past_plural(count));
    if (report->conflict_count > 0) {
        printf(", %s %zu conflict%s", skips ? "skipping" : "overwriting", report->conflict_count,
               past_plural(report->conflict_count));
    }
    putchar('\n');
}

static void print_text(struct ctl *ctl, int status, struct job *job,
                       const struct cairn_undo_report *report)
{
    const struct cairn_undo_options *options = &job->options;
    /* After any other failure, more requests would replace the handle's last error. */
    char **files = status == 0 || status == CAIRN_CONDITION_FAILED
                       ? undo_files_find(ctl, options->commit, report->items, report->item_count)
                       : NULL;
    if (status == 0) {
        print_result(ctl, job, report, files);
    } else {
        if (options->is_dry_run) {
            print_changes(report, files, SIZE_MAX);
            print_kept(report, SIZE_MAX);
        }
        print_conflicts(report, files);
    }
    undo_files_free(files, report->item_count);
}

static bool has_conflict_of_database(const struct cairn_undo_report *report)
{
    for (size_t i = 0; i < report->item_count; i++) {
        const struct cairn_undo_item *item = &report->items[i];
        if (item->is_conflict &&
            (item->cause == CAIRN_CAUSE_DATABASE_OPEN || item->cause == CAIRN_CAUSE_DATABASE_LOG)) {
            return true;
        }
    }
    return false;
}

static bool has_conflict_of_git_index(const struct cairn_undo_report *report)
{
    for (size_t i = 0; i < report->item_count; i++) {
        const char *path = strstr(report->items[i].key, ".git/");
        if (report->items[i].is_conflict && path && strcmp(strrchr(path, '/'), "/index") == 0) {
            return true;
        }
    }
    return false;
}

static bool has_conflict_of_packed_refs(const struct cairn_undo_report *report)
{
    for (size_t i = 0; i < report->item_count; i++) {
        const char *key = report->items[i].key, *slash = strrchr(key, '/');
        if (report->items[i].is_conflict && strcmp(slash ? slash + 1 : key, "packed-refs") == 0) {
            return true;
        }
    }
    return false;
}

/* Returns the exit code of an undo that has otherwise succeeded. */
static int explain_packed_refs(const struct job *job, const struct cairn_undo_report *report)
{
    size_t count = count_packed_refs(report);
    if (count == 0) {
        return 0;
    }
    ctl_warn("no option restores a branch or tag that git has since moved into packed-refs (%zu "
             "listed); after the undo, find its old commit with `git log`, and run `git update-ref "
             "refs/heads/NAME COMMIT`, or delete it if it is new",
             count);
    return job->options.on_conflict == CAIRN_CONFLICT_OVERWRITE
               ? ctl_fail(CAIRN_FAILED, "the undo covers only the other keys")
               : 0;
}

static int fail(struct ctl *ctl, int status, const struct job *job,
                const struct cairn_undo_report *report)
{
    const struct cairn_undo_options *options = &job->options;
    bool has_committed = job->has_undone || (report && report->commit_count > 0);
    char id[CAIRN_COMMIT_ID_BYTES];
    cairn_commit_format(options->commit, id);
    if (job->has_undone) {
        fprintf(stderr,
                "cairn: only the transactions after %s are undone; leave those out when you repeat "
                "the command\n",
                id);
    } else if (has_committed) {
        fprintf(stderr, "cairn: some parts were committed; repeat the command to undo the rest\n");
    }
    if (status == CAIRN_STORE_FULL || status == CAIRN_DISK_FULL) {
        fputs("cairn: a full node trims history within minutes; make room and repeat the command, "
              "or save the old versions with `cairn export --at`\n",
              stderr);
    }
    if (status == CAIRN_PURGED && options->on_conflict != CAIRN_CONFLICT_SKIP) {
        fputs("cairn: a purged value cannot return; --skip-conflicts undoes the other keys\n",
              stderr);
    }
    if (status == CAIRN_CONDITION_FAILED && report) {
        explain_packed_refs(job, report);
        const char *place = ctl->literal_from == INT_MAX ? "" : "; put the option before the --";
        if (has_conflict_of_database(report)) {
            return ctl_fail(status,
                            "an SQLite database has a conflict%s; overwriting it can damage the "
                            "database, so stop its programs, and if the conflict remains, undo its "
                            "directory with --to and without --by, which discards all later "
                            "changes there",
                            has_committed ? "" : ", so nothing was undone");
        }
        if (has_conflict_of_packed_refs(report)) {
            return ctl_fail(
                status,
                "git's packed-refs has a conflict%s; that file holds everybody's branches and "
                "tags, so overwriting it deletes or resets the later ones; first save them with "
                "`git show-ref > ~/refs`, then add --overwrite-conflicts, which discards all "
                "listed changes, and then run `git update-ref NAME COMMIT` for each one to keep%s",
                has_committed ? "" : ", so nothing was undone", place);
        }
        if (has_conflict_of_git_index(report)) {
            fputs("cairn: even `git status` rewrites git's index; if nobody has staged or "
                  "committed anything since, that conflict is safe to overwrite\n",
                  stderr);
        }
        return ctl_fail(status,
                        "%zu key%s%s; --overwrite-conflicts undoes all keys and discards the "
                        "listed changes; --skip-conflicts undoes only the other keys, which can "
                        "leave related files inconsistent%s",
                        report->conflict_count,
                        report->conflict_count == 1 ? " has a conflict" : "s have conflicts",
                        has_committed ? "" : ", so nothing was undone", place);
    }
    if (status == CAIRN_NOT_FOUND && options->to == 0) {
        return ctl_fail(status,
                        "the transaction %s has no change of a key whose history you may read, or "
                        "that history has been trimmed; if `cairn log` shows it, use `%s "
                        "KEY --to %s~`",
                        id, printed_command(ctl, "undo").text, id);
    }
    if (status == CAIRN_LIMIT && report && !options->in_parts) {
        return ctl_fail(status, "%s (--in-parts)", cairn_last_error(ctl->cairn));
    }
    if (status == CAIRN_UNKNOWN_OUTCOME) {
        return ctl_fail(status, "the undo may or may not have been committed; `cairn log` shows "
                                "it, and it is safe to repeat the command");
    }
    struct past_scope scope = { .key = span_of(options->key, options->key_size) };
    return past_fail(ctl, status, &scope);
}

static void review(void *arg, const struct cairn_undo_report *plan)
{
    struct job *job = arg;
    old_rows_check_undo(&job->old_rows, &job->options, plan);
}

/* Returns the exit code. */
static int undo_target(struct ctl *ctl, struct job *job, size_t index)
{
    struct progress progress;
    struct cairn_undo_options options = job->options;
    struct cairn_undo_report *report;
    options.commit = job->options.commit = job->targets[index];
    options.progress = show_progress;
    options.progress_arg = &progress;
    progress_begin(&progress, "undoing", NULL, 0);
    int status = undo_with_review(ctl_open(ctl), &options, review, job, &report);
    progress_end(&progress);
    if (report && report->commit_count > 0) {
        job->done =
            mem_realloc(job->done, (job->done_count + report->commit_count) * sizeof *job->done);
        memcpy(job->done + job->done_count, report->commits,
               report->commit_count * sizeof *job->done);
        job->done_count += report->commit_count;
        for (size_t i = 0; i < report->item_count; i++) {
            const struct cairn_undo_item *item = &report->items[i];
            if (item->action != CAIRN_LOG_DELETE) {
                struct span key = span_of(item->key, item->key_size);
                index_check_note_key(&job->indexes, key);
                job->has_definition |= generation_key_is_possible(key);
            }
        }
    }
    job->may_have_changed =
        job->done_count > 0 || status == CAIRN_UNKNOWN_OUTCOME || status == CAIRN_CANCELLED;
    if (report && ctl_is_json(ctl)) {
        add_json(job, status, report);
    } else if (report) {
        print_text(ctl, status, job, report);
    }
    if (status != 0 || index + 1 == job->target_count) {
        if (job->json) {
            ctl_print_json(job->json, ctl->output == CTL_JSON);
        } else if (!ctl_is_json(ctl)) {
            if (job->way_back.has_ids) {
                print_commits(ctl, job);
            }
            way_back_print(&job->way_back, stdout, job->may_have_changed);
        }
    }
    if (status == 0) {
        undo_last_explain(ctl, &job->last);
    }
    if (report && (status == CAIRN_CONDITION_FAILED || (status == 0 && options.is_dry_run))) {
        review(job, report);
    }
    fflush(stdout);
    if (report && (options.to != 0 || ctl_flag(ctl, "last")) && job->scope.key.size == 0) {
        filter_note_skipped(ctl, job->scope.prefix);
    }
    int exit_code = status   ? fail(ctl, status, job, report)
                    : report ? explain_packed_refs(job, report)
                             : 0;
    job->has_undone |= status == 0;
    free(report);
    return exit_code;
}

int ctl_undo(struct ctl *ctl)
{
    struct job job = { .targets = mem_zalloc(((size_t)ctl->argc + 1) * sizeof *job.targets),
                       .old_rows.ctl = ctl };
    int exit_code = read_options(ctl, &job);
    exit_code = exit_code ? exit_code : index_check_begin(&job.indexes, ctl);
    exit_code = exit_code ? exit_code : keep_way_back(ctl, &job);
    for (size_t i = 0; i < job.target_count && exit_code == 0; i++) {
        exit_code = undo_target(ctl, &job, i);
    }
    if (job.has_undone && job.options.to == 0) {
        /* The journal does not record how many keys a transaction wrote elsewhere. */
        fputs("cairn: if the transaction also wrote keys that have no history or that you may not "
              "read, those are not undone\n",
              stderr);
    }
    if (job.has_definition) {
        fputs("cairn: warning: the undo includes an SQL table's definition, but restores no "
              "dropped index, not even a unique one; call cairn_join() or cairn_refresh() in each "
              "database, and check cairn_indexes\n",
              stderr);
    }
    way_back_end(&job.way_back, job.may_have_changed);
    int duplicates = index_check_end(&job.indexes);
    old_rows_fini(&job.old_rows);
    undo_last_fini(&job.last);
    mem_free(job.targets);
    mem_free(job.done);
    return exit_code ? exit_code : duplicates;
}
