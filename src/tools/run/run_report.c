/* What `cairn run` says about history: the warning before the command, and the report after it.
 *
 * An undo takes one prefix, all of which must have history. So the report has one *part* for each
 * outermost rule under which the run has written. The rule's log gives the part's prefix and its first
 * transaction. A dry run of the undo then gives the net changes, without temporary files, and the
 * keys that others have changed too. */
#include <stdlib.h>

#include "base/author.h"
#include "base/check.h"
#include "base/mem.h"
#include "tools/cli/printed_command.h"
#include "tools/cli/shell_word.h"
#include "tools/history/ctl_filter.h"
#include "tools/history/ctl_past.h"
#include "tools/run/run.h"

enum { CHANGES_SHOWN = 10, CONFLICTS_SHOWN = 10 };
enum { OPTIONS_BYTES = CAIRN_COMMIT_ID_BYTES + CAIRN_LABEL_BYTES_MAX + 80 };

struct part {
    char prefix[CAIRN_KEY_BYTES_MAX + 1];
    size_t prefix_size;
    struct cairn_commit first; /* its time is 0 if the run has written nothing here */
    bool needs_parts;          /* the undo is too large for one transaction */
};

/* The first changes of one kind of file, as lines. */
struct sample {
    char lines[CHANGES_SHOWN][PAST_KEY_TEXT_BYTES + 16];
    size_t count;
};

struct report {
    const struct run *run;
    char by[sizeof AUTHOR_BY_LABEL + CAIRN_LABEL_BYTES_MAX];
    uint64_t changes, conflicts;
    uint64_t kinds[CAIRN_LOG_DELETE + 1]; /* by the action that undoes them */
    struct sample visible, hidden;        /* hidden files, such as those of .git, come last */
    bool is_incomplete;
    bool is_partial; /* the undo may lack some of the run's changes */
};

static struct span prefix_of_rule(const struct cairn_history_rule *rule)
{
    return span_of(rule->prefix, rule->prefix_size);
}

static struct span directory_of(const struct run *run)
{
    return span_of(run->directory.key, run->directory.key_size);
}

/* A prefix that could be taken for an option or a path comes last, after "--". */
static void print_command(const struct run *run, FILE *file, const char *command,
                          const char *prefix, const char *options)
{
    fputs(printed_command(run->ctl, command).text, file);
    if (prefix[0] == '-' || prefix[strspn(prefix, ".")] == '/') {
        fprintf(file, " %s -- %s", options, shell_word(prefix).text);
    } else {
        fprintf(file, " %s %s", shell_word(prefix).text, options);
    }
}

/* Returns the innermost rule that covers the working directory, or rule_count. Outside a mount, any
 * rule will do. */
static size_t find_rule(const struct run *run, const struct cairn_history_report *catalog)
{
    size_t best = catalog->rule_count;
    for (size_t i = 0; i < catalog->rule_count; i++) {
        if ((!run->is_on_mount ||
             span_has_prefix(directory_of(run), prefix_of_rule(&catalog->rules[i]))) &&
            (best == catalog->rule_count ||
             catalog->rules[i].prefix_size > catalog->rules[best].prefix_size)) {
            best = i;
        }
    }
    return best;
}

static bool is_outermost(const struct cairn_history_report *catalog, size_t index)
{
    for (size_t i = 0; i < catalog->rule_count; i++) {
        if (i != index && span_has_prefix(prefix_of_rule(&catalog->rules[index]),
                                          prefix_of_rule(&catalog->rules[i]))) {
            return false;
        }
    }
    return true;
}

/* Only the nodes match patterns. They refuse the log of an excluded directory's marker. */
static bool is_directory_excluded(const struct run *run)
{
    struct cairn_log_options options = { .key = run->directory.key,
                                         .key_size = run->directory.key_size,
                                         .newest_first = true,
                                         .limit = 1 };
    struct cairn_log *log;
    struct cairn_log_entry entry;
    if (options.key_size == 0 || cairn_log_open(ctl_open(run->ctl), &options, &log) != 0) {
        return false;
    }
    int status = cairn_log_next(log, &entry);
    cairn_log_close(log);
    return status == CAIRN_NO_HISTORY;
}

static void warn_of_filter(const struct cairn_history_rule *rule,
                           const struct cairn_rule_filter *filter)
{
    char room[PAST_KEY_TEXT_BYTES];
    const char *prefix = past_prefix(rule->prefix, rule->prefix_size, room);
    if (filter->exclusion_count > 0) {
        char *patterns = filter_list_exclusions(filter);
        ctl_warn("the rule for %s excludes %s, so changes of those keys cannot be undone", prefix,
                 patterns);
        mem_free(patterns);
    }
    if (filter->max_versions > 0) {
        ctl_warn("the rule for %s keeps only %u old version%s of each key, so a key that is "
                 "rewritten more often cannot be restored",
                 prefix, filter->max_versions, past_plural(filter->max_versions));
    }
}

bool run_check_history(const struct run *run, const struct cairn_history_report *catalog)
{
    char shown[PAST_KEY_TEXT_BYTES];
    size_t rule = find_rule(run, catalog);
    bool has_rule = rule < catalog->rule_count;
    if (!run->is_on_mount) {
        ctl_warn(
            "this directory is not on a Cairn mount, so changes of its files cannot be undone");
        if (has_rule) {
            return true;
        }
    } else if (has_rule) {
        const struct cairn_rule_filter *filter = &cairn_rule_details(catalog, rule)->filter;
        if (filter->exclusion_count == 0 || !is_directory_excluded(run)) {
            warn_of_filter(&catalog->rules[rule], filter);
            return true;
        }
    }
    ctl_warn("%s %s, so the command's changes there cannot be undone",
             has_rule ? "a rule excludes" : "no rule keeps the history of",
             run->is_on_mount && run->directory.key_size > 0
                 ? past_prefix(run->directory.key, run->directory.key_size, shown)
                 : "the cluster's keys");
    for (size_t i = 0; !has_rule && i < catalog->rule_count; i++) {
        const struct cairn_history_rule *below = &catalog->rules[i];
        if (span_has_prefix(prefix_of_rule(below), directory_of(run)) && is_outermost(catalog, i)) {
            fprintf(stderr, "cairn: changes under %s can be undone, because it has its own rule\n",
                    past_prefix(below->prefix, below->prefix_size, shown));
        }
    }
    fputs("cairn: to keep it, run this first: ", stderr);
    print_command(run, stderr, "history keep", run->is_on_mount ? run->directory.key : "PREFIX",
                  "--for 7d");
    fputc('\n', stderr);
    return false;
}

/* --- Finding the parts */

/* Shortens the prefix to a directory that contains the key, but not below `size_min`. An argument
 * cannot contain NUL. */
static void cover(struct part *part, struct span key, size_t size_min)
{
    size_t size = 0;
    while (size < part->prefix_size && size < key.size && key.data[size] != '\0' &&
           key.data[size] == (uint8_t)part->prefix[size]) {
        size++;
    }
    while (size > size_min && part->prefix[size - 1] != '/') {
        size--;
    }
    part->prefix_size = size;
    part->prefix[size] = '\0';
}

/* Reads the run's changes under a prefix. With `since` 0, it reads those that are still kept. */
static int read_part(const struct report *report, struct span prefix, uint64_t since,
                     struct part *part)
{
    const struct run *run = report->run;
    struct cairn_log_options options = {
        .prefix = prefix.data, .prefix_size = prefix.size, .since = since, .by = report->by
    };
    struct cairn_log *log;
    struct cairn_log_entry entry;
    int status = cairn_log_open(ctl_open(run->ctl), &options, &log);
    if (status != 0) {
        return status;
    }
    *part = (struct part){ 0 };
    while ((status = cairn_log_next(log, &entry)) == 1) {
        if (entry.commit.time <= run->since) {
            continue;
        }
        if (part->first.time == 0) {
            part->first = entry.commit;
            part->prefix_size = entry.key_size;
            memcpy(part->prefix, entry.key, entry.key_size);
        }
        cover(part, span_of(entry.key, entry.key_size), prefix.size);
    }
    cairn_log_close(log);
    /* The working directory is what the user expects to see. */
    if (run->is_on_mount && span_has_prefix(directory_of(run), prefix) &&
        span_has_prefix(span_of(part->prefix, part->prefix_size), directory_of(run))) {
        cover(part, directory_of(run), prefix.size);
    }
    return status;
}

/* Returns whether the run has written under the rule. */
static bool find_part(struct report *report, struct span prefix, struct part *part)
{
    const struct run *run = report->run;
    char shown[PAST_KEY_TEXT_BYTES];
    int status = read_part(report, prefix, run->since, part);
    if (status == CAIRN_DENIED && run->is_on_mount && span_has_prefix(directory_of(run), prefix)) {
        prefix = directory_of(run); /* the user's grant is narrower than the rule */
        status = read_part(report, prefix, run->since, part);
    }
    past_prefix(prefix.data, prefix.size, shown);
    if (status == CAIRN_NO_HISTORY) {
        ctl_warn("the history of %s does not reach back to the start of the run", shown);
        report->is_incomplete = report->is_partial = true;
        status = read_part(report, prefix, 0, part);
    }
    if (status != 0) {
        ctl_warn("cannot read the history of %s: %s", shown, cairn_last_error(run->ctl->cairn));
        report->is_incomplete = true;
        report->is_partial |= status != CAIRN_DENIED;
    }
    return status == 0 && part->first.time != 0;
}

/* --- Printing */

/* What the run did to a key, by the action that undoes it. */
static const char *const done_names[] = { [CAIRN_LOG_DELETE] = "created",
                                          [CAIRN_LOG_UPDATE] = "changed",
                                          [CAIRN_LOG_ATTRIBUTES] = "touched",
                                          [CAIRN_LOG_CREATE] = "deleted" };

static const char *explain_conflict(const struct cairn_undo_item *item)
{
    return item->is_purged                         ? "its old value was purged"
           : item->cause == CAIRN_CAUSE_OBSTRUCTED ? "a newer file or directory is in the way"
           : item->cause == CAIRN_CAUSE_ONLY_COPY  ? "the only copy of a file that was moved here"
           : item->cause == CAIRN_CAUSE_DIRECTORY_MOVED ? "others renamed its directory"
           : item->cause == CAIRN_CAUSE_DATABASE_OPEN   ? "the database is open"
           : item->cause == CAIRN_CAUSE_DATABASE_LOG    ? "the database and its log would not match"
                                                        : "others changed it too";
}

static void print_item(struct report *report, const struct cairn_undo_item *item)
{
    char name[PAST_KEY_TEXT_BYTES];
    ctl_escape(item->key, item->key_size, name, sizeof name);
    CHECK(item->is_conflict || (item->action > 0 && item->action <= CAIRN_LOG_DELETE));
    if (item->is_conflict) {
        if (report->conflicts++ < CONFLICTS_SHOWN && !ctl_is_json(report->run->ctl)) {
            fprintf(stderr, "  conflict  %s  (%s)\n", name, explain_conflict(item));
        }
    } else {
        report->kinds[item->action]++;
        report->changes++;
        struct sample *sample =
            name[0] == '.' || strstr(name, "/.") ? &report->hidden : &report->visible;
        if (sample->count < CHANGES_SHOWN) {
            snprintf(sample->lines[sample->count++], sizeof *sample->lines, "  %-8s  %s\n",
                     done_names[item->action], name);
        }
    }
}

/* An undo also sets back the times of directories, which are not worth reporting. A diff ignores
 * times, so it tells which directories have other changes. Both are in key order. */
static void print_items(struct report *report, const struct cairn_undo_options *options,
                        const struct cairn_undo_report *undo)
{
    struct cairn_diff_options period = { .prefix = options->prefix,
                                         .prefix_size = options->prefix_size,
                                         .from = options->to };
    struct cairn_diff *diff = NULL;
    struct cairn_diff_entry next = { 0 };
    int status = cairn_diff_open(ctl_open(report->run->ctl), &period, &diff) == 0 ? 1 : -1;
    for (size_t i = 0; i < undo->item_count; i++) {
        const struct cairn_undo_item *item = &undo->items[i];
        struct span key = span_of(item->key, item->key_size);
        bool may_be_time = !item->is_conflict && item->action == CAIRN_LOG_ATTRIBUTES &&
                           key.data[key.size - 1] == '/';
        while (may_be_time && status == 1 &&
               span_compare(span_of(next.key, next.key_size), key) < 0) {
            status = cairn_diff_next(diff, &next);
        }
        if (!may_be_time || status < 0 ||
            (status == 1 && span_equal(span_of(next.key, next.key_size), key))) {
            print_item(report, item);
        }
    }
    cairn_diff_close(diff);
}

/* Returns whether there may be something to undo. */
static bool print_part(struct report *report, struct part *part)
{
    uint64_t earlier = report->changes + report->conflicts;
    struct ctl *ctl = report->run->ctl;
    struct cairn_undo_options options = { .prefix = part->prefix,
                                          .prefix_size = part->prefix_size,
                                          .to = part->first.time - 1,
                                          .by = report->by,
                                          .on_conflict = CAIRN_CONFLICT_SKIP,
                                          .is_dry_run = true };
    struct cairn_undo_report *undo;
    int status = cairn_undo(ctl_open(ctl), &options, &undo);
    if (status == CAIRN_LIMIT) {
        free(undo);
        options.in_parts = part->needs_parts = true;
        status = cairn_undo(ctl_open(ctl), &options, &undo);
    }
    if (status != 0) {
        ctl_warn("cannot list the changes: %s", cairn_last_error(ctl->cairn));
        report->is_incomplete = true;
    } else {
        print_items(report, &options, undo);
    }
    free(undo);
    return status != 0 || report->changes + report->conflicts > earlier;
}

static void print_totals(const struct report *report)
{
    size_t visible = report->visible.count;
    for (size_t i = 0; i < CHANGES_SHOWN && i < visible + report->hidden.count; i++) {
        fputs(i < visible ? report->visible.lines[i] : report->hidden.lines[i - visible], stderr);
    }
    if (report->changes > CHANGES_SHOWN || report->conflicts > CONFLICTS_SHOWN) {
        fputs("  ...\n", stderr);
    }
    fprintf(stderr, "cairn: run %s", report->run->label);
    const char *separator = ": ";
    static const enum cairn_log_kind order[] = { CAIRN_LOG_DELETE, CAIRN_LOG_UPDATE,
                                                 CAIRN_LOG_CREATE, CAIRN_LOG_ATTRIBUTES };
    for (size_t i = 0; i < sizeof order / sizeof *order; i++) {
        enum cairn_log_kind action = order[i];
        if (report->kinds[action] > 0) {
            fprintf(stderr, "%s%llu %s", separator, (unsigned long long)report->kinds[action],
                    done_names[action]);
            separator = ", ";
        }
    }
    if (report->conflicts > 0) {
        fprintf(stderr, "%s%llu conflict%s, so the undo will be refused", separator,
                (unsigned long long)report->conflicts, past_plural(report->conflicts));
    }
    fputs(report->is_incomplete                     ? "; this report is incomplete\n"
          : report->changes + report->conflicts > 0 ? "\n"
                                                    : " changed no file or key that has history\n",
          stderr);
}

static void print_undo(const struct report *report, const struct part *part, bool skips_conflicts,
                       FILE *file)
{
    char id[CAIRN_COMMIT_ID_BYTES], options[OPTIONS_BYTES];
    bool is_directory = part->prefix_size == 0 || part->prefix[part->prefix_size - 1] == '/';
    cairn_commit_format(part->first, id);
    snprintf(options, sizeof options, "%s--to %s~ --by %s%s%s", is_directory ? "" : "--prefix ", id,
             report->by, skips_conflicts ? " --skip-conflicts" : "",
             part->needs_parts ? " --in-parts" : "");
    print_command(report->run, file, "undo", part->prefix, options);
}

/* Returns the line that undoes all parts, which may be empty. Free it with free(3). */
static char *format_undo(const struct report *report, const struct part *parts, size_t count,
                         bool skips_conflicts)
{
    char *text;
    size_t size;
    FILE *file = open_memstream(&text, &size);
    CHECK(file);
    for (size_t i = 0; i < count; i++) {
        fputs(i == 0 ? "" : " && ", file);
        print_undo(report, &parts[i], skips_conflicts, file);
    }
    int status = fclose(file);
    CHECK(status == 0);
    return text;
}

/* The command skips no conflict: files such as git's depend on each other, so whether a part of the
 * undo makes sense is for the user to decide. */
static void print_text(const struct report *report, const char *undo)
{
    const struct run *run = report->run;
    print_totals(report);
    if (undo[0]) {
        fprintf(stderr, "to undo this run%s: %s\n", report->is_partial ? " partially" : "", undo);
    }
    if (report->is_incomplete) {
        fputs("to see its changes: ", stderr);
        char options[OPTIONS_BYTES];
        snprintf(options, sizeof options, "--by %s", report->by);
        print_command(run, stderr, "log", run->is_on_mount ? run->directory.key : "PREFIX",
                      options);
        fputc('\n', stderr);
    }
}

static void add_command(json_t *object, const char *name, const char *command)
{
    if (command[0]) {
        ctl_json_bytes(object, name, command, strlen(command));
    } else {
        json_object_set_new(object, name, json_null());
    }
}

/* One line, so that a script finds it after whatever the command has written to standard error. */
static void print_json(const struct report *report, const char *whole, const char *skipping)
{
    json_t *object = json_pack("{s:s,s:b,s:I}", "label", report->run->label, "complete",
                               !report->is_incomplete, "conflicts", (json_int_t)report->conflicts);
    for (size_t action = CAIRN_LOG_CREATE; action <= CAIRN_LOG_DELETE; action++) {
        json_object_set_new(object, done_names[action],
                            json_integer((json_int_t)report->kinds[action]));
    }
    add_command(object, "undo_whole", whole);
    add_command(object, "undo", skipping);
    fputc('\n', stderr);
    json_dumpf(object, stderr, JSON_COMPACT);
    fputc('\n', stderr);
    json_decref(object);
}

void run_report(const struct run *run, enum run_storage storage)
{
    struct report report = { .run = run, .is_incomplete = storage != RUN_STORED };
    snprintf(report.by, sizeof report.by, AUTHOR_BY_LABEL "%s", run->label);
    struct cairn_history_report *catalog = past_catalog(run->ctl);
    size_t rule_count = catalog ? catalog->rule_count : 0, count = 0;
    struct part *parts = calloc(rule_count + 1, sizeof *parts);
    CHECK(parts);
    if (!catalog) {
        ctl_warn("cannot list the history rules: %s", cairn_last_error(run->ctl->cairn));
        report.is_incomplete = true;
    }
    for (size_t i = 0; i < rule_count; i++) {
        if (is_outermost(catalog, i) &&
            find_part(&report, prefix_of_rule(&catalog->rules[i]), &parts[count])) {
            count += print_part(&report, &parts[count]);
        }
    }
    char *whole = format_undo(&report, parts, count, false);
    if (ctl_is_json(run->ctl)) {
        char *skipping = format_undo(&report, parts, count, true);
        print_json(&report, whole, skipping);
        free(skipping);
    } else {
        print_text(&report, whole);
    }
    free(whole);
    free(parts);
    free(catalog);
}
