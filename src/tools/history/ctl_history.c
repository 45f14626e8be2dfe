/* `cairn history …` and `cairn snapshot …`: retention rules and named snapshots. Purging is in
 * ctl_purge.c, and schedules are in ctl_schedule.c. */
#include <inttypes.h>
#include <stdlib.h>
#include <strings.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/units.h"
#include "client/history/schedules.h"
#include "tools/history/ctl_filter.h"
#include "tools/history/ctl_past.h"
#include "tools/history/ctl_path.h"

enum {
    LARGEST_DEFAULT = 3,
    LARGEST_MAX = 100,
    SEARCH_DEFAULT_MS = 1000, /* for the largest keys, without --keys */
};

static json_t *rule_json(const struct cairn_history_report *report, size_t index)
{
    const struct cairn_history_rule *rule = &report->rules[index];
    const struct cairn_rule_details *details = cairn_rule_details(report, index);
    json_t *object = json_object();
    ctl_json_bytes(object, "prefix", rule->prefix, rule->prefix_size);
    json_object_set_new(object, "keep_ms", json_integer((json_int_t)(rule->keep_us / 1000)));
    json_object_set_new(object, "max_bytes",
                        rule->max_bytes ? json_integer((json_int_t)rule->max_bytes) : json_null());
    json_object_set_new(object, "bytes", json_integer((json_int_t)rule->bytes));
    json_object_set_new(object, "since",
                        rule->since_us ? past_json_date(rule->since_us) : json_null());
    filter_add_json(&details->filter, object);
    json_object_set_new(object, "linked_bytes", json_integer((json_int_t)details->linked_bytes));
    json_object_set_new(object, "short", json_boolean(details->is_short));
    return object;
}

static void add_largest_json(const struct cairn_rule_details *details, json_t *object)
{
    json_t *keys = json_array();
    for (size_t i = 0; i < details->largest_count; i++) {
        const struct cairn_key_usage *usage = &details->largest[i];
        json_t *item = json_object();
        ctl_json_bytes(item, "key", usage->key, usage->key_size);
        json_object_set_new(item, "bytes", json_integer((json_int_t)usage->bytes));
        json_object_set_new(item, "changes", json_integer((json_int_t)usage->changes));
        json_array_append_new(keys, item);
    }
    json_object_set_new(object, "largest", keys);
    json_object_set_new(object, "largest_partial", json_boolean(details->is_largest_partial));
}

static json_t *snapshot_json(const struct cairn_history_report *report, size_t index)
{
    const struct cairn_named_snapshot *snapshot = &report->snapshots[index];
    const struct snapshot_details *details = &history_extras_of(report)->snapshots[index];
    json_t *object = json_pack("{s:s}", "name", snapshot->name);
    ctl_json_bytes(object, "prefix", snapshot->prefix, snapshot->prefix_size);
    json_object_set_new(object, "created_at", past_json_date(snapshot->created_us));
    ctl_json_bytes(object, "user", snapshot->user, strlen(snapshot->user));
    json_object_set_new(object, "bytes", json_integer((json_int_t)snapshot->bytes));
    json_object_set_new(object, "incomplete", json_boolean(snapshot->is_incomplete));
    if (details->expires_us != 0) {
        json_object_set_new(object, "expires_at", past_json_date(details->expires_us));
    }
    if (details->schedule[0] != '\0') {
        json_object_set_new(object, "schedule", json_string(details->schedule));
    }
    return object;
}

static struct cairn_history_request request_for(enum cairn_history_verb verb, const char *prefix)
{
    return (struct cairn_history_request){ .verb = verb,
                                           .prefix = prefix,
                                           .prefix_size = strlen(prefix) };
}

/* --- Rules */

/* Returns "30d" or "30d, up to 1 GiB, without *.o", to be freed with mem_free. */
static char *describe_limits(const struct cairn_rule_limits *limits)
{
    char kept[PAST_DURATION_BYTES], size[UNITS_TEXT_BYTES];
    char *filtered = filter_describe(&limits->filter);
    char *text = mem_printf("%s%s%s%s%s", past_duration(limits->keep_us, kept),
                            limits->max_bytes ? ", up to " : "",
                            limits->max_bytes ? units_format_bytes(limits->max_bytes, size) : "",
                            filtered[0] ? ", " : "", filtered);
    mem_free(filtered);
    return text;
}

static int read_limits(struct ctl *ctl, struct cairn_rule_edit *edit)
{
    const char *duration = ctl_option(ctl, "for"), *bytes = ctl_option(ctl, "bytes");
    uint64_t keep_ms;
    if (!duration) {
        return ctl_usage("say how long to keep old versions, with a unit, such as --for 30d, 12h "
                         "or 52w; `cairn history stop` removes a rule");
    }
    /* Elsewhere a plain number means seconds and M minutes, but here people mean days and months. */
    if (!units_parse_ms(duration, 0, &keep_ms) || keep_ms == 0 || units_ms_warning(duration, 0)) {
        return ctl_usage("--for: \"%s\" is not a number above 0 with a unit (s, min, h, d or w), "
                         "such as 30d; `cairn history stop` removes a rule",
                         duration);
    }
    if (!ctl_parse_life_ms("--for", duration, &keep_ms)) {
        return CTL_USAGE_EXIT;
    }
    edit->given.keep_us = keep_ms * 1000;
    edit->has_max_bytes = bytes != NULL;
    if (!bytes || strcmp(bytes, "none") == 0) {
        return 0;
    }
    if (!ctl_parse_bytes("--bytes", bytes, &edit->given.max_bytes)) {
        return CTL_USAGE_EXIT;
    }
    return edit->given.max_bytes == 0 ? ctl_usage("--bytes must be above 0, or none") : 0;
}

static int keep(struct ctl *ctl, struct cairn_rule_edit *edit)
{
    char room[PAST_KEY_TEXT_BYTES];
    const char *prefix = past_prefix(edit->prefix, edit->prefix_size, room);
    struct cairn_history_report *report;
    int status = cairn_rule_edit_call(ctl_open(ctl), edit, &report), exit_code = 0;
    char *before = describe_limits(&edit->before), *after = describe_limits(&edit->after);
    if (status == CAIRN_CONDITION_FAILED) {
        exit_code =
            ctl_fail(status,
                     "changing the rule for %s from \"%s\" to \"%s\" may discard history at "
                     "once; add --force to do that",
                     prefix, before, after);
    } else if (status != 0) {
        exit_code = ctl_fail_last(ctl, status);
    } else if (ctl_is_json(ctl) && report->rule_count > 0) {
        ctl_print_json(rule_json(report, 0), ctl->output == CTL_JSON);
    } else if (edit->before.keep_us != 0 && strcmp(before, after) != 0) {
        printf("keeping the history of %s for %s (before: %s)\n", prefix, after, before);
    } else {
        printf("keeping the history of %s for %s\n", prefix, after);
    }
    mem_free(before);
    mem_free(after);
    free(report);
    cairn_rule_edit_fini(edit);
    return exit_code;
}

int ctl_history_keep(struct ctl *ctl)
{
    struct cairn_rule_edit edit = { .prefix = ctl->argv[0],
                                    .prefix_size = strlen(ctl->argv[0]),
                                    .is_forced = ctl_flag(ctl, "force") };
    int exit_code = read_limits(ctl, &edit);
    exit_code = exit_code ? exit_code : filter_read(ctl, &edit);
    exit_code = exit_code ? exit_code : path_check_protected(ctl);
    exit_code = exit_code ? exit_code : keep(ctl, &edit);
    filter_fini(&edit);
    return exit_code;
}

static void print_details(const struct cairn_rule_details *details)
{
    char *filtered = filter_describe(&details->filter);
    if (filtered[0]) {
        printf("%10s%s\n", "", filtered);
    }
    mem_free(filtered);
    if (details->is_short) {
        printf("%10sshorter than promised: it was trimmed by size or for space\n", "");
    }
    char size[UNITS_TEXT_BYTES], key[PAST_KEY_TEXT_BYTES];
    if (details->linked_bytes > 0) {
        printf("%19s %10s  more for hard-linked files and extended attributes\n", "",
               units_format_bytes(details->linked_bytes, size));
    }
    for (size_t i = 0; i < details->largest_count; i++) {
        const struct cairn_key_usage *usage = &details->largest[i];
        printf("%19s %10s  in %" PRIu64 " change%s of %s\n", "",
               units_format_bytes(usage->bytes, size), usage->changes, past_plural(usage->changes),
               ctl_escape(usage->key, usage->key_size, key, sizeof key));
    }
    if (details->is_largest_partial) {
        printf("%32sother keys may be larger; pass --keys N and a longer --timeout\n", "");
    }
}

static void print_rules(const struct cairn_history_report *report)
{
    printf("%8s %10s %10s  %-20s  %s\n", "KEEP", "LIMIT", "USED", "SINCE", "PREFIX");
    for (size_t i = 0; i < report->rule_count; i++) {
        const struct cairn_history_rule *rule = &report->rules[i];
        char prefix[PAST_KEY_TEXT_BYTES], kept[PAST_DURATION_BYTES], since[PAST_DATE_BYTES];
        char limit[UNITS_TEXT_BYTES], used[UNITS_TEXT_BYTES];
        printf("%8s %10s %10s  %-20s  %s\n", past_duration(rule->keep_us, kept),
               rule->max_bytes ? units_format_bytes(rule->max_bytes, limit) : "-",
               units_format_bytes(rule->bytes, used), past_date_since(rule->since_us, since),
               past_prefix(rule->prefix, rule->prefix_size, prefix));
        print_details(cairn_rule_details(report, i));
    }
}

/* A listing succeeds even if some partitions do not answer. Only its rules show that. */
static void warn_if_partial(const struct cairn_history_report *report)
{
    if (report->rule_count > 0 && report->rules[0].since == 0) {
        fflush(stdout);
        fputs("cairn: some partitions did not answer, so the sizes may be too low; try again, or "
              "run `cairn health`\n",
              stderr);
    }
}

int ctl_history_list(struct ctl *ctl)
{
    const char *keys = ctl_option(ctl, "keys");
    uint64_t largest = ctl_is_json(ctl) ? 0 : LARGEST_DEFAULT;
    if (keys && !ctl_parse_u64("--keys", keys, &largest)) {
        return CTL_USAGE_EXIT;
    }
    if (largest > LARGEST_MAX) {
        return ctl_usage("--keys can be at most %d", LARGEST_MAX);
    }
    struct cairn_rules_options options = { .largest_count = (uint32_t)largest,
                                           .search_ms = keys ? 0 : SEARCH_DEFAULT_MS };
    struct cairn_history_report *report;
    int status = cairn_history_rules(ctl_open(ctl), &options, &report);
    if (status != 0) {
        return ctl_fail_last(ctl, status);
    }
    if (ctl_is_json(ctl)) {
        uint64_t count = 0;
        for (size_t i = 0; i < report->rule_count; i++) {
            json_t *object = rule_json(report, i);
            if (largest > 0) {
                add_largest_json(cairn_rule_details(report, i), object);
            }
            past_json_add(ctl, object, &count);
        }
        past_json_end(ctl, count);
    } else if (report->rule_count > 0) {
        print_rules(report);
    } else {
        puts("no rules; add one with `cairn history keep PREFIX --for 30d`");
    }
    warn_if_partial(report);
    free(report);
    return 0;
}

/* Copies the rule that `request` names; all zero if there is none. */
static int find_rule(struct ctl *ctl, const struct cairn_history_request *request,
                     struct cairn_history_rule *out)
{
    struct cairn_history_request list = { .verb = CAIRN_HISTORY_LIST };
    struct cairn_history_report *catalog;
    *out = (struct cairn_history_rule){ 0 };
    int status = cairn_history_call(ctl_open(ctl), &list, &catalog);
    if (status != 0) {
        return ctl_fail_last(ctl, status);
    }
    for (size_t i = 0; i < catalog->rule_count; i++) {
        const struct cairn_history_rule *rule = &catalog->rules[i];
        if (span_equal(span_of(rule->prefix, rule->prefix_size),
                       span_of(request->prefix, request->prefix_size))) {
            *out = *rule;
            out->prefix = request->prefix;
        }
    }
    free(catalog);
    return 0;
}

/* Asks only on a terminal, so that scripts work as before. Returns 0 or an exit code. */
static int confirm_stop(struct ctl *ctl, const struct cairn_history_request *request)
{
    struct cairn_history_rule rule;
    char prefix[PAST_KEY_TEXT_BYTES], size[UNITS_TEXT_BYTES], date[PAST_DATE_BYTES], line[16];
    if (ctl_flag(ctl, "yes") || !isatty(STDIN_FILENO) || !isatty(STDERR_FILENO)) {
        return 0;
    }
    int exit_code = find_rule(ctl, request, &rule);
    if (exit_code || rule.keep_us == 0) {
        return exit_code; /* the request will report that there is no such rule */
    }
    fprintf(stderr,
            "This discards the history of %s (%s, since %s), and cannot be undone.\n"
            "Remove the rule? [y/N] ",
            past_prefix(request->prefix, request->prefix_size, prefix),
            units_format_bytes(rule.bytes, size), past_date_since(rule.since_us, date));
    if (fgets(line, sizeof line, stdin) &&
        (strcasecmp(line, "y\n") == 0 || strcasecmp(line, "yes\n") == 0)) {
        return 0;
    }
    return ctl_fail(CAIRN_CANCELLED, "the rule and its history stay");
}

int ctl_history_stop(struct ctl *ctl)
{
    struct cairn_history_request request = request_for(CAIRN_HISTORY_STOP, ctl->argv[0]);
    struct cairn_history_report *report;
    char room[PAST_KEY_TEXT_BYTES];
    const char *prefix = past_prefix(request.prefix, request.prefix_size, room);
    int exit_code = confirm_stop(ctl, &request);
    if (exit_code) {
        return exit_code;
    }
    int status = cairn_history_call(ctl_open(ctl), &request, &report);
    if (status == CAIRN_NOT_FOUND) {
        return ctl_fail(status, "there is no rule for %s; `cairn history list` shows the rules",
                        prefix);
    }
    if (status != 0) {
        return ctl_fail_last(ctl, status);
    }
    free(report);
    if (ctl_is_json(ctl)) {
        json_t *object = json_object();
        ctl_json_bytes(object, "stopped", request.prefix, request.prefix_size);
        ctl_print_json(object, false);
    } else {
        printf("removed the rule for %s\n", prefix);
    }
    return 0;
}

/* --- Named snapshots */

static void end_snapshot_line(const struct cairn_history_report *report, size_t index)
{
    char date[PAST_DATE_BYTES];
    uint64_t expires_us = history_extras_of(report)->snapshots[index].expires_us;
    if (expires_us != 0) {
        printf("  (expires %s)", past_date(expires_us, date));
    }
    putchar('\n');
}

int ctl_snapshot_create(struct ctl *ctl)
{
    const char *name = ctl->argv[0], *life = ctl_option(ctl, "for");
    struct span keys = span_of_string(ctl->argc > 1 ? ctl->argv[1] : "");
    struct cairn_history_report *report;
    uint64_t life_us = 0;
    if (life && !past_parse_period("--for", life, &life_us)) {
        return CTL_USAGE_EXIT;
    }
    int exit_code = path_check_protected(ctl);
    if (exit_code != 0) {
        return exit_code;
    }
    int status = snapshot_create_expiring(ctl_open(ctl), name, keys, life_us, &report);
    if (status == CAIRN_EXISTS) {
        return ctl_fail(status, "the snapshot %s exists; choose another name, or remove it first",
                        name);
    }
    if (status != 0) {
        return ctl_fail_last(ctl, status);
    }
    for (size_t i = 0; i < report->snapshot_count; i++) {
        const struct cairn_named_snapshot *snapshot = &report->snapshots[i];
        char prefix[PAST_KEY_TEXT_BYTES];
        if (ctl_is_json(ctl)) {
            ctl_print_json(snapshot_json(report, i), ctl->output == CTL_JSON);
        } else {
            printf("created the snapshot %s of %s", snapshot->name,
                   past_prefix(snapshot->prefix, snapshot->prefix_size, prefix));
            end_snapshot_line(report, i);
        }
    }
    free(report);
    return 0;
}

static void print_snapshots(const struct cairn_history_report *report)
{
    int name_width = 4, user_width = 4;
    for (size_t i = 0; i < report->snapshot_count; i++) {
        int name = (int)strlen(report->snapshots[i].name);
        int user = (int)strlen(report->snapshots[i].user);
        name_width = name > name_width ? name : name_width;
        user_width = user > user_width ? user : user_width;
    }
    printf("%-*s  %-20s  %-*s %10s  %s\n", name_width, "NAME", "CREATED", user_width, "USER",
           "USED", "PREFIX");
    for (size_t i = 0; i < report->snapshot_count; i++) {
        const struct cairn_named_snapshot *snapshot = &report->snapshots[i];
        char prefix[PAST_KEY_TEXT_BYTES], date[PAST_DATE_BYTES], user[PAST_AUTHOR_BYTES];
        char used[UNITS_TEXT_BYTES];
        printf("%-*s  %-20s  %-*s %10s  %s%s", name_width, snapshot->name,
               past_date(snapshot->created_us, date), user_width,
               past_author(snapshot->user, "", user), units_format_bytes(snapshot->bytes, used),
               past_prefix(snapshot->prefix, snapshot->prefix_size, prefix),
               snapshot->is_incomplete ? "  (incomplete: a recovery lost part of it)" : "");
        end_snapshot_line(report, i);
    }
}

int ctl_snapshot_list(struct ctl *ctl)
{
    struct cairn_history_request request = { .verb = CAIRN_HISTORY_LIST };
    struct cairn_history_report *report;
    int status = cairn_history_call(ctl_open(ctl), &request, &report);
    if (status != 0) {
        return ctl_fail_last(ctl, status);
    }
    if (ctl_is_json(ctl)) {
        uint64_t count = 0;
        for (size_t i = 0; i < report->snapshot_count; i++) {
            past_json_add(ctl, snapshot_json(report, i), &count);
        }
        past_json_end(ctl, count);
    } else if (report->snapshot_count > 0) {
        print_snapshots(report);
    } else {
        puts("no snapshots; create one with `cairn snapshot create NAME [PREFIX]`");
    }
    warn_if_partial(report);
    free(report);
    return 0;
}

/* Removals in progress. The cluster makes those that arrive together in one change. */
struct removals {
    size_t open;
    uint64_t removed;
    int status;
    char error[256];
    struct cairn *cairn;
};

static void removal_done(void *arg, int status, struct cairn_history_report *report)
{
    struct removals *removals = arg;
    removals->open--;
    removals->removed += status == 0;
    if (status != 0 && status != CAIRN_NOT_FOUND && removals->status == 0) {
        removals->status = status;
        snprintf(removals->error, sizeof removals->error, "%s", cairn_last_error(removals->cairn));
    }
    free(report);
}

static void remove_listed(struct removals *removals, const struct cairn_history_report *report,
                          const char *user)
{
    enum { OPEN_MAX = 256, WAIT_US = 1000 * 1000 };
    size_t next = 0;
    while (removals->open > 0 || (next < report->snapshot_count && removals->status == 0)) {
        if (next == report->snapshot_count || removals->open == OPEN_MAX || removals->status != 0) {
            cairn_run(removals->cairn, WAIT_US);
            continue;
        }
        const struct cairn_named_snapshot *snapshot = &report->snapshots[next++];
        struct cairn_history_request request = { .verb = CAIRN_HISTORY_SNAPSHOT_REMOVE,
                                                 .name = snapshot->name };
        if (strcmp(snapshot->user, user) == 0) {
            removals->open++;
            int status = cairn_history_submit(removals->cairn, &request, removal_done, removals);
            if (status != 0) {
                removal_done(removals, status, NULL);
            }
        }
    }
}

static int remove_snapshots_of(struct ctl *ctl, const char *user)
{
    struct cairn_history_request request = { .verb = CAIRN_HISTORY_LIST };
    struct cairn_history_report *report;
    struct removals removals = { .cairn = ctl_open(ctl) };
    int status = cairn_history_call(removals.cairn, &request, &report);
    if (status != 0) {
        return ctl_fail_last(ctl, status);
    }
    remove_listed(&removals, report, user);
    free(report);
    char shown[100];
    if (ctl_is_json(ctl)) {
        ctl_print_json(json_pack("{s:I}", "removed_count", (json_int_t)removals.removed), false);
    } else {
        printf("removed %llu snapshot%s of %s\n", (unsigned long long)removals.removed,
               removals.removed == 1 ? "" : "s",
               ctl_escape(user, strlen(user), shown, sizeof shown));
    }
    return removals.status == 0 ? 0 : ctl_fail(removals.status, "%s", removals.error);
}

int ctl_snapshot_remove(struct ctl *ctl)
{
    const char *user = ctl_option(ctl, "of");
    if ((user != NULL) == (ctl->argc > 0) || (user && user[0] == '\0')) {
        return ctl_usage("snapshot remove needs either a NAME or --of USER");
    }
    if (user) {
        return remove_snapshots_of(ctl, user);
    }
    const char *name = ctl->argv[0];
    struct cairn_history_request request = { .verb = CAIRN_HISTORY_SNAPSHOT_REMOVE, .name = name };
    struct cairn_history_report *report;
    int status = cairn_history_call(ctl_open(ctl), &request, &report);
    if (status == CAIRN_NOT_FOUND) {
        char shown[100];
        return ctl_fail(status, "there is no snapshot \"%s\"; `cairn snapshot list` shows them",
                        ctl_escape(name, strlen(name), shown, sizeof shown));
    }
    if (status != 0) {
        return ctl_fail_last(ctl, status);
    }
    free(report);
    if (ctl_is_json(ctl)) {
        ctl_print_json(json_pack("{s:s}", "removed", name), false);
    } else {
        printf("removed the snapshot %s\n", name);
    }
    return 0;
}
