/* A rule's filter on the command line; see ctl_filter.h. The nodes check and match the patterns. */
#include "tools/history/ctl_filter.h"

#include <stdlib.h>
#include <time.h>

#include "base/mem.h"
#include "tools/history/ctl_past.h"

enum {
    VERSIONS_MAX = 100,
    LIFTING_US = 10 * 1000 * 1000, /* partitions lift an exclusion a little after the catalog */
};

/* Such a pattern is valid, but was probably meant as a key. */
static void warn_of_repeated_prefix(struct span prefix, const char *pattern)
{
    char shown[PAST_KEY_TEXT_BYTES];
    if (prefix.size > 0 && prefix.data[prefix.size - 1] == '/' && strlen(pattern) > prefix.size &&
        span_has_prefix(span_of_string(pattern), prefix)) {
        ctl_warn(
            "--exclude %s: a pattern is relative to the rule's prefix, so it need not repeat it",
            ctl_escape(pattern, strlen(pattern), shown, sizeof shown));
    }
}

/* Returns the values of a repeated option. Free the array with mem_free. */
static const char **read_patterns(const struct ctl *ctl, const char *option, size_t *count)
{
    const char **patterns = (const char **)mem_zalloc((ctl->given_count + 1) * sizeof *patterns);
    size_t at = 0;
    for (*count = 0; (patterns[*count] = ctl_next_value(ctl, option, &at));) {
        ++*count;
    }
    return patterns;
}

int filter_read(struct ctl *ctl, struct cairn_rule_edit *edit)
{
    struct cairn_rule_filter *filter = &edit->given.filter;
    filter->exclusions = read_patterns(ctl, "exclude", &filter->exclusion_count);
    edit->lifted = read_patterns(ctl, "unexclude", &edit->lifted_count);
    for (size_t i = 0; i < filter->exclusion_count; i++) {
        warn_of_repeated_prefix(span_of(edit->prefix, edit->prefix_size), filter->exclusions[i]);
    }
    const char *versions = ctl_option(ctl, "versions");
    uint64_t count;
    edit->has_max_versions = versions != NULL;
    if (!versions || strcmp(versions, "none") == 0) {
        return 0;
    }
    if (!ctl_parse_u64("--versions", versions, &count)) {
        return CTL_USAGE_EXIT;
    }
    if (count == 0 || count > VERSIONS_MAX) {
        return ctl_usage("--versions must be from 1 to %d, or none", VERSIONS_MAX);
    }
    filter->max_versions = (uint32_t)count;
    return 0;
}

void filter_fini(struct cairn_rule_edit *edit)
{
    mem_free((void *)(uintptr_t)edit->given.filter.exclusions);
    mem_free((void *)(uintptr_t)edit->lifted);
}

char *filter_list_exclusions(const struct cairn_rule_filter *filter)
{
    struct buf text = { 0 };
    char shown[PAST_KEY_TEXT_BYTES];
    for (size_t i = 0; i < filter->exclusion_count; i++) {
        const char *pattern = filter->exclusions[i];
        buf_printf(&text, "%s%s", i == 0 ? "" : " ",
                   ctl_escape(pattern, strlen(pattern), shown, sizeof shown));
    }
    buf_append(&text, "", 1);
    char *copy = mem_printf("%s", (const char *)text.data);
    buf_fini(&text);
    return copy;
}

char *filter_describe(const struct cairn_rule_filter *filter)
{
    char versions[64] = "";
    bool excludes = filter->exclusion_count > 0;
    if (filter->max_versions > 0) {
        snprintf(versions, sizeof versions, "%u old version%s of each key%s", filter->max_versions,
                 past_plural(filter->max_versions), excludes ? ", " : "");
    }
    char *patterns = filter_list_exclusions(filter);
    char *text = mem_printf("%s%s%s", versions, excludes ? "without " : "", patterns);
    mem_free(patterns);
    return text;
}

void filter_add_json(const struct cairn_rule_filter *filter, json_t *object)
{
    json_t *patterns = json_array();
    for (size_t i = 0; i < filter->exclusion_count; i++) {
        const char *pattern = filter->exclusions[i];
        char shown[PAST_KEY_TEXT_BYTES];
        json_t *text = json_string(pattern); /* NULL unless it is UTF-8 */
        json_array_append_new(
            patterns,
            text ? text : json_string(ctl_escape(pattern, strlen(pattern), shown, sizeof shown)));
    }
    json_object_set_new(object, "exclude", patterns);
    json_object_set_new(object, "max_versions",
                        filter->max_versions ? json_integer(filter->max_versions) : json_null());
}

static void note_rule(const struct ctl *ctl, const struct cairn_history_rule *rule,
                      const struct cairn_rule_details *details)
{
    char room[PAST_KEY_TEXT_BYTES], date[PAST_DATE_BYTES];
    const char *prefix = past_prefix(rule->prefix, rule->prefix_size, room);
    if (details->filter.exclusion_count > 0) {
        char *text = filter_list_exclusions(&details->filter);
        fprintf(stderr, "cairn: the history of %s is kept without %s; such keys are skipped\n",
                prefix, text);
        mem_free(text);
    }
    bool is_recent = details->lifted_us + rule->keep_us > (uint64_t)time(NULL) * 1000 * 1000;
    if (details->lifted_us != 0 &&
        (ctl->past_us != 0 ? ctl->past_us < details->lifted_us + LIFTING_US : is_recent)) {
        fprintf(
            stderr,
            "cairn: until %s the rule for %s excluded other keys, which are skipped for earlier "
            "times\n",
            past_date_since(details->lifted_us, date), prefix);
    }
}

void filter_note_skipped(struct ctl *ctl, struct span prefix)
{
    struct cairn_rules_options options = { .is_unmeasured = true };
    struct cairn_history_report *report;
    if ((ctl->past_us != 0 && !ctl->is_past_ruled) ||
        cairn_history_rules(ctl_open(ctl), &options, &report) != 0) {
        return;
    }
    fflush(stdout);
    for (size_t i = 0; i < report->rule_count; i++) {
        const struct cairn_history_rule *rule = &report->rules[i];
        struct span own = span_of(rule->prefix, rule->prefix_size);
        if (span_has_prefix(prefix, own) || span_has_prefix(own, prefix)) {
            note_rule(ctl, rule, cairn_rule_details(report, i));
        }
    }
    free(report);
}
