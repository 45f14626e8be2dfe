/* `cairn undo`: reads the options, calls cairn_undo, and explains its report. */
#include <stdlib.h>

#include "base/internal_key.h"
#include "tools/history/ctl_past.h"
#include "tools/cli/ctl_progress.h"
#include "tools/history/ctl_undo_files.h"

enum { CHANGES_SHOWN = 20 }; /* after an undo; a dry run and conflicts are listed whole */

static int read_target(struct ctl *ctl, const struct past_scope *scope,
                       struct cairn_undo_options *options)
{
    const char *when = ctl_option(ctl, "to");
    if (!when && !cairn_commit_parse(ctl->argv[0], &options->commit)) {
        return ctl_usage("give a transaction id as `cairn log` prints it (without ~), or a key or "
                         "prefix with --to WHEN, such as --to 10m");
    }
    if (!when) {
        return options->by ? ctl_usage("--by needs a key or prefix, and --to") : 0;
    }
    struct past_point point;
    int exit_code = past_resolve(ctl, when, &point);
    options->to = point.time;
    options->prefix = scope->prefix.data;
    options->prefix_size = scope->prefix.size;
    options->key = scope->key.data;
    options->key_size = scope->key.size;
    return exit_code;
}

static int read_options(struct ctl *ctl, const struct past_scope *scope,
                        struct cairn_undo_options *options)
{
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
    return read_target(ctl, scope, options);
}

static void show_progress(void *arg, uint64_t done, uint64_t total)
{
    struct progress *progress = arg;
    progress->total = total;
    progress_update(progress, done);
}

/* An undo to a named snapshot needs no rule, but without one the replaced values are not kept. */
static bool is_undoable(struct ctl *ctl, const struct cairn_undo_options *options)
{
    return options->to == 0 || past_is_kept(ctl, span_of_string(ctl->argv[0]));
}

static void print_json(const struct ctl *ctl, const struct cairn_undo_options *options,
                       const struct cairn_undo_report *report)
{
    json_t *changes = json_array(), *conflicts = json_array(), *commits = json_array();
    for (size_t i = 0; i < report->item_count; i++) {
        const struct cairn_undo_item *item = &report->items[i];
        json_t *object = json_pack("{s:s}", "action", cairn_log_kind_name(item->action));
        ctl_json_bytes(object, "key", item->key, item->key_size);
        if (item->is_outside) {
            json_object_set_new(object, "outside", json_true());
        }
        if (item->is_conflict) {
            past_json_change(object, item->commit, item->user, item->claim);
        }
        json_array_append_new(item->is_conflict ? conflicts : changes, object);
    }
    json_t *kept = json_array();
    for (size_t i = 0; i < report->kept_count; i++) {
        json_t *object = json_object();
        ctl_json_bytes(object, "key", report->kept[i].key, report->kept[i].key_size);
        json_array_append_new(kept, object);
    }
    for (size_t i = 0; i < report->commit_count; i++) {
        char id[CAIRN_COMMIT_ID_BYTES];
        cairn_commit_format(report->commits[i], id);
        json_array_append_new(commits, json_string(id));
    }
    ctl_print_json(json_pack("{s:b,s:o,s:o,s:o,s:o}", "dry_run", options->is_dry_run,
                             "transactions", commits, "changes", changes, "conflicts", conflicts,
                             "kept", kept),
                   ctl->output == CTL_JSON);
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
    for (size_t i = 0; i < report->kept_count && i < most; i++) {
        printf("%-10s  ", "keep");
        ctl_print_escaped(report->kept[i].key, report->kept[i].key_size);
        puts("  (outside; moving it back would lose its present state)");
    }
    if (report->kept_count > most) {
        printf("... and %zu more to keep\n", report->kept_count - most);
    }
}

static void print_commits(const struct cairn_undo_report *report)
{
    for (size_t i = report->commit_count; i-- > 0;) {
        char id[CAIRN_COMMIT_ID_BYTES];
        cairn_commit_format(report->commits[i], id);
        printf("%scairn undo %s", i + 1 == report->commit_count ? "to undo this: " : " && ", id);
    }
    if (report->commit_count > 0) {
        putchar('\n');
    }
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
        printf("the file's extended attributes changed in the transaction before: cairn undo %s\n",
               id);
    }
}

static void print_result(struct ctl *ctl, const struct cairn_undo_options *options,
                         const struct cairn_undo_report *report, char *const *files)
{
    bool skips = options->on_conflict == CAIRN_CONFLICT_SKIP;
    size_t count = report->item_count - (skips ? report->conflict_count : 0);
    size_t most = options->is_dry_run ? SIZE_MAX : CHANGES_SHOWN;
    print_changes(report, files, most);
    print_kept(report, most);
    print_conflicts(report, files);
    if (report->item_count == 0) {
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
    if (count > 0 && !is_undoable(ctl, options)) {
        puts(options->is_dry_run
                 ? "no rule keeps these keys, so create a snapshot first if you may "
                   "want their present values back"
                 : "this cannot be undone, because no rule keeps these keys");
    } else {
        print_commits(report);
    }
}

static void print_text(struct ctl *ctl, int status, const struct cairn_undo_options *options,
                       const struct cairn_undo_report *report)
{
    /* After any other failure, more requests would replace the handle's last error. */
    char **files = status == 0 || status == CAIRN_CONDITION_FAILED
                       ? undo_files_find(ctl, options->commit, report->items, report->item_count)
                       : NULL;
    if (status == 0) {
        print_result(ctl, options, report, files);
    } else {
        if (options->is_dry_run) {
            print_changes(report, files, SIZE_MAX);
            print_kept(report, SIZE_MAX);
        }
        print_conflicts(report, files);
        print_commits(report);
    }
    undo_files_free(files, report->item_count);
}

static int fail(struct ctl *ctl, int status, const struct cairn_undo_options *options,
                const struct cairn_undo_report *report)
{
    bool has_committed = report && report->commit_count > 0;
    if (has_committed) {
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
        return ctl_fail(status,
                        "%zu key%s changed since%s; use --skip-conflicts to undo only the other "
                        "keys, or --overwrite-conflicts to undo all",
                        report->conflict_count, report->conflict_count == 1 ? " was" : "s were",
                        has_committed ? "" : ", so nothing was undone");
    }
    if (status == CAIRN_NOT_FOUND && options->to == 0) {
        return ctl_fail(status,
                        "the transaction %s has no change of a key whose history you may read; if "
                        "`cairn log` shows it, use `cairn undo KEY --to %s~`",
                        ctl->argv[0], ctl->argv[0]);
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

int ctl_undo(struct ctl *ctl)
{
    struct progress progress;
    struct past_scope scope = past_scope_of(ctl, ctl->argv[0]);
    struct cairn_undo_options options = { .progress = show_progress, .progress_arg = &progress };
    struct cairn_undo_report *report;
    int exit_code = read_options(ctl, &scope, &options);
    if (exit_code) {
        return exit_code;
    }
    progress_begin(&progress, "undoing", NULL, 0);
    int status = cairn_undo(ctl_open(ctl), &options, &report);
    progress_end(&progress);
    if (report && ctl_is_json(ctl)) {
        print_json(ctl, &options, report);
    } else if (report) {
        print_text(ctl, status, &options, report);
    }
    fflush(stdout);
    if (report && status == 0 && options.to == 0) {
        /* The journal does not record how many keys a transaction wrote elsewhere. */
        fputs("cairn: if the transaction also wrote keys that have no history or that you may not "
              "read, those are not undone\n",
              stderr);
    }
    exit_code = status ? fail(ctl, status, &options, report) : 0;
    free(report);
    return exit_code;
}
