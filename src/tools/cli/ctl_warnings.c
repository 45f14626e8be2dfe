/* Warnings about arguments that match nothing; see ctl_warnings.h. */
#include "tools/cli/ctl_warnings.h"

#include <string.h>

#include "base/nearest.h"
#include "client/scan/client_query.h"
#include "tools/history/ctl_past.h"

enum {
    SAMPLE_RECORDS = 100,       /* in which the members of a filter are looked for */
    SAMPLE_BYTES_MAX = 4 << 20, /* the sample ends early if its values are large */
    SHOWN_BYTES = 200,
};

/* --- Keys, prefixes and authors */

static void check(struct ctl *ctl, struct cairn_selection selection)
{
    char warning[CAIRN_WARNING_BYTES];
    if (cairn_selection_warning(ctl_open(ctl), &selection, warning)) {
        ctl_warn("%s", warning);
    }
}

void warnings_check_key(struct ctl *ctl, const char *key, const char *prefix_usage)
{
    struct cairn_selection selection = { .text = key, .is_key = true };
    char warning[CAIRN_WARNING_BYTES];
    if (cairn_selection_warning(ctl_open(ctl), &selection, warning)) {
        ctl_warn("%s (%s)", warning, prefix_usage);
    }
}

/* Like ctl_option, but the command need not have the option. */
static const char *find_value(const struct ctl *ctl, const char *name)
{
    const char *last = NULL;
    size_t at = 0;
    for (const char *value; (value = ctl_next_value(ctl, name, &at));) {
        last = value;
    }
    return last;
}

static void check_argument(struct ctl *ctl, int index)
{
    struct cairn_selection selection = { .text = ctl->argv[index],
                                         .by = find_value(ctl, "by"),
                                         .is_past = find_value(ctl, "at") != NULL };
    struct cairn_commit commit;
    if (ctl_has_placeholder(ctl->command, index, "TRANSACTION") &&
        cairn_commit_parse(selection.text, &commit)) {
        return;
    }
    if (ctl_has_placeholder(ctl->command, index, "KEY|PREFIX")) {
        selection.is_key = past_scope_of(ctl, selection.text).key.size > 0;
        selection.is_past = true;
    }
    check(ctl, selection);
}

void warnings_check_arguments(struct ctl *ctl)
{
    if (ctl->command->has_literal_prefix) {
        return;
    }
    for (int i = 0; i < ctl->argc; i++) {
        if (ctl_has_placeholder(ctl->command, i, "PREFIX")) {
            check_argument(ctl, i);
        }
    }
    for (size_t i = 0; i < ctl->given_count; i++) {
        const struct ctl_option *option = &ctl->command->options[ctl->given[i].option];
        if (strcmp(option->argument, "PREFIX") == 0) {
            check(ctl, (struct cairn_selection){ .text = ctl->given[i].value });
        } else if (strcmp(option->argument, "KEY") == 0 && strcmp(option->name, "key") == 0) {
            warnings_check_key(ctl, ctl->given[i].value, "pass a prefix without --key");
        }
    }
}

/* --- Scans */

/* Returns true after a warning if no key can be in both the range and the prefix. */
static bool check_range(const struct cairn_scan_options *options)
{
    struct span prefix = span_of(options->prefix, options->prefix_size);
    struct span from = span_of(options->from, options->from_size);
    struct span to = span_of(options->to, options->to_size);
    if (to.size > 0 && span_compare(from, to) > 0) {
        ctl_warn("--from comes after --to, so no key matches; swap them, also with --reverse");
        return true;
    }
    bool is_before = to.size > 0 && span_compare(to, prefix) < 0;
    bool is_after = span_compare(from, prefix) > 0 && !span_has_prefix(from, prefix);
    if (is_before || is_after) {
        ctl_warn("--%s excludes every key with the prefix; give it a whole key, prefix included",
                 is_before ? "to" : "from");
    }
    return is_before || is_after;
}

/* Adds the paths of an object's members, such as "addr.city", as the names of members of `paths`. */
static void add_paths(json_t *paths, json_t *record)
{
    json_t *pending = json_pack("[[s,O]]", "", record); /* pairs of a path and its value */
    for (size_t i = 0; i < json_array_size(pending); i++) {
        const json_t *pair = json_array_get(pending, i);
        const char *parent = json_string_value(json_array_get(pair, 0)), *name;
        json_t *object = json_array_get(pair, 1), *member;
        json_object_foreach(object, name, member)
        {
            json_t *path = json_sprintf("%s%s%s", parent, i > 0 ? "." : "", name);
            json_object_set_new(paths, json_string_value(path), json_true());
            json_array_append_new(pending, json_pack("[o,O]", path, member));
        }
    }
    json_decref(pending);
}

/* Returns the paths that occur in the first records of the scan, as add_paths stores them. */
static json_t *sample_paths(struct ctl *ctl, struct cairn_scan_options options)
{
    json_t *paths = json_object();
    struct cairn_scan *scan;
    struct cairn_entry entry;
    options.limit = SAMPLE_RECORDS;
    options.keys_only = false;
    options.references = true; /* a large value is not fetched, and does not parse */
    if (cairn_scan_open(ctl_open(ctl), &options, &scan) != 0) {
        return paths;
    }
    for (size_t bytes = 0; bytes < SAMPLE_BYTES_MAX && cairn_scan_next(scan, &entry) == 1;) {
        json_t *record = json_loadb(entry.value, entry.value_size, 0, NULL);
        if (json_is_object(record)) {
            add_paths(paths, record);
        }
        json_decref(record);
        bytes += entry.value_size;
    }
    cairn_scan_close(scan);
    return paths;
}

/* A member that no sampled record has may be rare, so it needs a similar name to be a mistake. */
static void check_member(void *arg, struct span member)
{
    json_t *paths = arg, *unused;
    char typed[SHOWN_BYTES], shown[SHOWN_BYTES], meant[SHOWN_BYTES];
    const char *path;
    snprintf(typed, sizeof typed, "%.*s", (int)member.size, (const char *)member.data);
    if (member.size >= sizeof typed || json_object_get(paths, typed)) {
        return;
    }
    struct nearest nearest = nearest_to(typed);
    json_object_foreach(paths, path, unused)
    {
        nearest_weigh(&nearest, path);
    }
    if (nearest.name) {
        ctl_warn("--where: the first records have no member \"%s\"; did you mean \"%s\"?",
                 ctl_escape(member.data, member.size, shown, sizeof shown),
                 ctl_escape(nearest.name, strlen(nearest.name), meant, sizeof meant));
    }
}

void warnings_check_empty_scan(struct ctl *ctl, const struct cairn_scan_options *options,
                               const char *where)
{
    if (check_range(options) || !where) {
        return;
    }
    json_t *paths = sample_paths(ctl, *options);
    client_query_visit_members(where, check_member, paths);
    json_decref(paths);
}

void warnings_check_staleness(uint64_t staleness_ms)
{
    static bool has_warned;
    if (staleness_ms == CAIRN_STALENESS_UNKNOWN && !has_warned) {
        has_warned = true;
        ctl_warn("the age of this data is unknown, and any number of writes may be missing: a "
                 "replica has not caught up with a primary since its node started. If the majority "
                 "is lost for good, `cairnd recover` also finds the writes in the node's log");
    }
}
