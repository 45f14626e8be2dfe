/* `cairn history …` and `cairn snapshot …`: retention rules, purging, and named snapshots. Each
 * command is one request to cairn_history_call. */
#include <inttypes.h>
#include <stdlib.h>

#include "base/units.h"
#include "tools/cli/ctl_past.h"

enum { DURATION_BYTES = 24 };

static const char *format_duration(uint64_t us, char out[DURATION_BYTES])
{
    static const struct {
        uint64_t ms;
        const char *name;
    } units[] = { { 86400000, "d" }, { 3600000, "h" }, { 60000, "m" }, { 1000, "s" }, { 1, "ms" } };
    size_t at = 0;
    while (us / 1000 % units[at].ms != 0) {
        at++;
    }
    snprintf(out, DURATION_BYTES, "%" PRIu64 "%s", us / 1000 / units[at].ms, units[at].name);
    return out;
}

static const char *format_prefix(const void *prefix, size_t size, char out[PAST_KEY_TEXT_BYTES])
{
    return size == 0 ? "(all keys)" : ctl_escape(prefix, size, out, PAST_KEY_TEXT_BYTES);
}

static json_t *date_json(uint64_t time_us)
{
    char date[PAST_DATE_BYTES];
    ctl_format_time((int64_t)time_us, date);
    return json_string(date);
}

static json_t *rule_json(const struct cairn_history_rule *rule)
{
    json_t *object = json_object();
    ctl_json_bytes(object, "prefix", rule->prefix, rule->prefix_size);
    json_object_set_new(object, "keep_ms", json_integer((json_int_t)(rule->keep_us / 1000)));
    json_object_set_new(object, "max_bytes",
                        rule->max_bytes ? json_integer((json_int_t)rule->max_bytes) : json_null());
    json_object_set_new(object, "bytes", json_integer((json_int_t)rule->bytes));
    json_object_set_new(object, "since", date_json(rule->since_us));
    return object;
}

static json_t *snapshot_json(const struct cairn_named_snapshot *snapshot)
{
    json_t *object = json_pack("{s:s}", "name", snapshot->name);
    ctl_json_bytes(object, "prefix", snapshot->prefix, snapshot->prefix_size);
    json_object_set_new(object, "created_at", date_json(snapshot->created_us));
    ctl_json_bytes(object, "user", snapshot->user, strlen(snapshot->user));
    json_object_set_new(object, "bytes", json_integer((json_int_t)snapshot->bytes));
    json_object_set_new(object, "incomplete", json_boolean(snapshot->is_incomplete));
    return object;
}

static struct cairn_history_request request_for(enum cairn_history_verb verb, const char *prefix)
{
    return (struct cairn_history_request){ .verb = verb,
                                           .prefix = prefix,
                                           .prefix_size = strlen(prefix) };
}

/* --- Rules */

int ctl_history_keep(struct ctl *ctl)
{
    struct cairn_history_request request = request_for(CAIRN_HISTORY_KEEP, ctl->argv[0]);
    const char *duration = ctl_option(ctl, "for"), *bytes = ctl_option(ctl, "bytes");
    uint64_t keep_ms;
    if (!duration) {
        return ctl_usage("say how long to keep old versions, such as --for 30d");
    }
    if (!ctl_parse_life_ms("--for", duration, &keep_ms) ||
        (bytes && !ctl_parse_bytes("--bytes", bytes, &request.max_bytes))) {
        return CTL_USAGE_EXIT;
    }
    if (keep_ms == 0 || (bytes && request.max_bytes == 0)) {
        return ctl_usage("--for and --bytes must be above 0; `cairn history stop` removes a rule");
    }
    request.keep_us = keep_ms * 1000;
    struct cairn_history_report *report;
    int status = cairn_history_call(ctl_open(ctl), &request, &report);
    if (status != 0) {
        return ctl_fail_last(ctl, status);
    }
    for (size_t i = 0; i < report->rule_count; i++) {
        const struct cairn_history_rule *rule = &report->rules[i];
        char prefix[PAST_KEY_TEXT_BYTES], kept[DURATION_BYTES], size[UNITS_TEXT_BYTES];
        if (ctl_is_json(ctl)) {
            ctl_print_json(rule_json(rule), ctl->output == CTL_JSON);
            continue;
        }
        printf("keeping the history of %s for %s%s%s\n",
               format_prefix(rule->prefix, rule->prefix_size, prefix),
               format_duration(rule->keep_us, kept), rule->max_bytes ? ", up to " : "",
               rule->max_bytes ? units_format_bytes(rule->max_bytes, size) : "");
    }
    free(report);
    return 0;
}

static void print_rules(const struct cairn_history_report *report)
{
    printf("%8s %10s %10s  %-20s  %s\n", "KEEP", "LIMIT", "USED", "SINCE", "PREFIX");
    for (size_t i = 0; i < report->rule_count; i++) {
        const struct cairn_history_rule *rule = &report->rules[i];
        char prefix[PAST_KEY_TEXT_BYTES], kept[DURATION_BYTES], since[PAST_DATE_BYTES];
        char limit[UNITS_TEXT_BYTES], used[UNITS_TEXT_BYTES];
        /* Rounded up, so that the date can be given to --at. */
        printf("%8s %10s %10s  %-20s  %s\n", format_duration(rule->keep_us, kept),
               rule->max_bytes ? units_format_bytes(rule->max_bytes, limit) : "-",
               units_format_bytes(rule->bytes, used), past_date(rule->since_us + 999999, since),
               format_prefix(rule->prefix, rule->prefix_size, prefix));
    }
}

int ctl_history_list(struct ctl *ctl)
{
    struct cairn_history_request request = { .verb = CAIRN_HISTORY_LIST };
    struct cairn_history_report *report;
    int status = cairn_history_call(ctl_open(ctl), &request, &report);
    if (status != 0) {
        return ctl_fail_last(ctl, status);
    }
    if (ctl_is_json(ctl)) {
        uint64_t count = 0;
        for (size_t i = 0; i < report->rule_count; i++) {
            past_json_add(ctl, rule_json(&report->rules[i]), &count);
        }
        past_json_end(ctl, count);
    } else if (report->rule_count > 0) {
        print_rules(report);
    } else {
        puts("no rules; add one with `cairn history keep PREFIX --for 30d`");
    }
    free(report);
    return 0;
}

int ctl_history_stop(struct ctl *ctl)
{
    struct cairn_history_request request = request_for(CAIRN_HISTORY_STOP, ctl->argv[0]);
    struct cairn_history_report *report;
    char room[PAST_KEY_TEXT_BYTES];
    const char *prefix = format_prefix(request.prefix, request.prefix_size, room);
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

/* --- Purging */

/* Where a purged value may survive, besides named snapshots and the key's current value. */
static const struct {
    const char *name, *text;
} remains[] = {
    { "other_keys", "other keys: copies, and the other names of a renamed file (`cairn log KEY` "
                    "shows renames); purge those too" },
    { "backups", "backups and exports" },
    { "disk", "the nodes' write-ahead logs and free disk pages, until they are overwritten" },
    { "absent_nodes", "nodes that are down, until they have caught up, and removed nodes" },
};
enum { REMAINS_COUNT = sizeof remains / sizeof *remains };

static void print_purge_json(const struct ctl *ctl, const struct cairn_history_report *report,
                             bool exists)
{
    json_t *object = json_object(), *snapshots = json_array(), *places = json_array();
    for (size_t i = 0; i < report->snapshot_count; i++) {
        json_array_append_new(snapshots, json_string(report->snapshots[i].name));
    }
    for (size_t i = 0; i < REMAINS_COUNT; i++) {
        json_array_append_new(places, json_string(remains[i].name));
    }
    ctl_json_bytes(object, "key", ctl->argv[0], strlen(ctl->argv[0]));
    json_object_set_new(object, "purged", json_integer((json_int_t)report->purged));
    json_object_set_new(object, "has_current_value", json_boolean(exists));
    json_object_set_new(object, "snapshots", snapshots);
    json_object_set_new(object, "may_remain_in", places);
    ctl_print_json(object, ctl->output == CTL_JSON);
}

static void print_purge(const char *key, const struct cairn_history_report *report, bool exists)
{
    printf("purged %" PRIu64 " old version%s of ", report->purged, past_plural(report->purged));
    ctl_print_escaped(key, strlen(key));
    puts("\n\nCopies may remain in:");
    if (exists) {
        puts("  - the current value; replace or delete it, and then purge again");
    }
    for (size_t i = 0; i < report->snapshot_count; i++) {
        const char *name = report->snapshots[i].name;
        printf("  - the snapshot %s; run `cairn snapshot remove %s`, and then purge again\n", name,
               name);
    }
    for (size_t i = 0; i < REMAINS_COUNT; i++) {
        printf("  - %s\n", remains[i].text);
    }
    puts("\nIf the value was a secret, treat it as disclosed and change it.");
}

int ctl_history_purge(struct ctl *ctl)
{
    const char *key = ctl->argv[0];
    struct cairn_history_request request = request_for(CAIRN_HISTORY_PURGE, key);
    struct cairn_request get = { .verb = CAIRN_GET_META, .key = key, .key_size = strlen(key) };
    struct cairn_history_report *report;
    struct cairn_result current;
    int status = cairn_history_call(ctl_open(ctl), &request, &report);
    if (status != 0) {
        return ctl_fail_last(ctl, status);
    }
    /* If the read fails, it is safer to report that the key may exist. */
    bool exists = cairn_call(ctl->cairn, &get, &current) != CAIRN_NOT_FOUND;
    cairn_result_free(&current);
    if (ctl_is_json(ctl)) {
        print_purge_json(ctl, report, exists);
    } else {
        print_purge(key, report, exists);
    }
    free(report);
    return 0;
}

/* --- Named snapshots */

int ctl_snapshot_create(struct ctl *ctl)
{
    struct cairn_history_request request =
        request_for(CAIRN_HISTORY_SNAPSHOT_CREATE, ctl->argc > 1 ? ctl->argv[1] : "");
    struct cairn_history_report *report;
    request.name = ctl->argv[0];
    int status = cairn_history_call(ctl_open(ctl), &request, &report);
    if (status == CAIRN_EXISTS) {
        return ctl_fail(status, "the snapshot %s exists; choose another name, or remove it first",
                        request.name);
    }
    if (status != 0) {
        return ctl_fail_last(ctl, status);
    }
    for (size_t i = 0; i < report->snapshot_count; i++) {
        const struct cairn_named_snapshot *snapshot = &report->snapshots[i];
        char prefix[PAST_KEY_TEXT_BYTES];
        if (ctl_is_json(ctl)) {
            ctl_print_json(snapshot_json(snapshot), ctl->output == CTL_JSON);
        } else {
            printf("created the snapshot %s of %s\n", snapshot->name,
                   format_prefix(snapshot->prefix, snapshot->prefix_size, prefix));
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
        printf("%-*s  %-20s  %-*s %10s  %s%s\n", name_width, snapshot->name,
               past_date(snapshot->created_us, date), user_width,
               past_author(snapshot->user, "", user), units_format_bytes(snapshot->bytes, used),
               format_prefix(snapshot->prefix, snapshot->prefix_size, prefix),
               snapshot->is_incomplete ? "  (incomplete: a recovery lost part of it)" : "");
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
            past_json_add(ctl, snapshot_json(&report->snapshots[i]), &count);
        }
        past_json_end(ctl, count);
    } else if (report->snapshot_count > 0) {
        print_snapshots(report);
    } else {
        puts("no snapshots; create one with `cairn snapshot create NAME [PREFIX]`");
    }
    free(report);
    return 0;
}

int ctl_snapshot_remove(struct ctl *ctl)
{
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
