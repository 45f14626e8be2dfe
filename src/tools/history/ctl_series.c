/* See ctl_series.h. */
#include <stdlib.h>

#include "client/history/schedules.h"
#include "tools/cli/printed_command.h"
#include "tools/cli/shell_word.h"
#include "tools/history/ctl_series.h"

/* A log without a limit searches the whole history for hard links before its first entry. */
enum { FIRST_LIMIT = 256, LIMIT_GROWTH = 8 };

void series_author(const struct cairn_log_entry *entry, const char *label,
                   char out[SERIES_BY_BYTES])
{
    if (label[0]) {
        snprintf(out, SERIES_BY_BYTES, "label:%.*s", (int)strcspn(label, ","), label);
    } else {
        snprintf(out, SERIES_BY_BYTES, "%s%s%s", entry->user, entry->user[0] ? "/" : "",
                 entry->claim);
    }
}

bool series_is_deletion(const struct cairn_log_entry *entry)
{
    return entry->kind == CAIRN_LOG_DELETE && entry->other_key_size == 0;
}

void series_take(struct deletion_series *series, const struct cairn_log_entry *entry)
{
    if (series_is_deletion(entry)) {
        series_add(series, entry);
    } else if (series_is_write(entry)) {
        series_note_write(series, entry, true);
    }
}

/* A log also ends where its rule was created, which is no sign of a loss. A busy rule that keeps
 * an hour has always been trimmed within a series' longest pause. So unless the rule is short, only
 * a trim near the series counts as a loss. */
int series_check_start(struct ctl *ctl, const struct past_scope *scope, uint64_t since,
                       struct deletion_series *series)
{
    struct cairn_history_report *catalog = NULL;
    if (scope->key.size > 0 || !series_may_reach(series, since)) {
        return 0;
    }
    int status = cairn_history_rules(ctl_open(ctl), &(struct cairn_rules_options){ 0 }, &catalog);
    for (size_t i = 0; status == 0 && i < catalog->rule_count; i++) {
        const struct cairn_history_rule *rule = &catalog->rules[i];
        if (span_has_prefix(scope->prefix, span_of(rule->prefix, rule->prefix_size))) {
            bool is_unknown = rule->since == 0;
            series->follows_trim |= is_unknown || history_extras_of(catalog)->trimmed[i] >= since;
            series->is_trimmed |= cairn_rule_details(catalog, i)->is_short ||
                                  (series->follows_trim && series_begins_near(series, since));
        }
    }
    free(catalog);
    return status;
}

/* Returns 1 if the limit was too low, 0, or an error. */
static int read_series(struct ctl *ctl, const struct past_scope *scope,
                       const struct cairn_log_options *options, struct deletion_series *series)
{
    struct cairn_log *log;
    struct cairn_log_entry entry;
    uint64_t count = 0;
    int status = cairn_log_open(ctl_open(ctl), options, &log);
    if (status != 0) {
        return status;
    }
    while ((status = cairn_log_next(log, &entry)) == 1 &&
           !series_ends_at(series, &entry, series_is_deletion(&entry))) {
        series_take(series, &entry);
        count++;
    }
    uint64_t since = cairn_log_since(log);
    cairn_log_close(log);
    if (status == 0 && count < options->limit) {
        return series_check_start(ctl, scope, since, series);
    }
    return status < 0 ? status : count == options->limit;
}

int series_extend(struct ctl *ctl, const struct past_scope *scope, const char *by, uint64_t until,
                  struct deletion_series *series)
{
    struct cairn_log_options options = { .prefix = scope->prefix.data,
                                         .prefix_size = scope->prefix.size,
                                         .key = scope->key.data,
                                         .key_size = scope->key.size,
                                         .by = by[0] ? by : NULL,
                                         .until = until,
                                         .newest_first = true,
                                         .limit = FIRST_LIMIT };
    struct deletion_series known = *series;
    int status;
    while ((status = read_series(ctl, scope, &options, series)) == 1) {
        options.limit *= LIMIT_GROWTH;
        known.deleted = series->deleted; /* adding the same deletions again does not change it */
        *series = known;
    }
    return status;
}

void series_print_undo(const struct ctl *ctl, FILE *file, const struct past_scope *scope,
                       const char *by, struct cairn_commit first)
{
    bool is_path = ctl->path && strcmp(scope->text, ctl->path_key) == 0;
    const char *argument = is_path ? ctl->path : scope->text;
    bool is_literal = !is_path && (argument[0] == '-' || ctl->literal_from == 0);
    char id[CAIRN_COMMIT_ID_BYTES];
    cairn_commit_format(first, id);
    fputs(printed_command(ctl, "undo").text, file);
    if (scope->prefix.size > 0 && !key_is_directory(scope->prefix)) {
        fputs(" --prefix", file);
    }
    if (!is_literal) {
        fprintf(file, " %s", shell_word(argument).text);
    }
    fprintf(file, " --to %s~", id);
    if (by[0]) {
        fprintf(file, " --by %s", shell_word(by).text);
    }
    if (is_literal) {
        fprintf(file, " -- %s", shell_word(argument).text);
    }
    fputc('\n', file);
}
