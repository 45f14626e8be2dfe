/* See rule_edit.h.
 *
 *   read_rules ──▶ on_rules ──▶ merge ──▶ on_stored ──▶ done
 *       ▲                                     │
 *       └────────── the rule has changed ─────┘ */
#include "client/history/rule_edit.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "client/client_private.h"
#include "client/core_private.h"
#include "client/history/history_admin.h"

enum { ATTEMPTS_MAX = 100 }; /* each failed one means that another edit has succeeded */

static int read_rules(struct cairn_rule_edit *edit);

static int fail(const struct cairn_rule_edit *edit, int status, const char *detail)
{
    core_set_error(edit->cairn->core, status, detail);
    return status;
}

static bool has_pattern(const char *const *patterns, size_t count, const char *pattern)
{
    for (size_t i = 0; i < count; i++) {
        if (strcmp(patterns[i], pattern) == 0) {
            return true;
        }
    }
    return false;
}

static struct cairn_rule_limits find_limits(const struct cairn_history_report *rules,
                                            struct span prefix)
{
    for (size_t i = 0; i < rules->rule_count; i++) {
        const struct cairn_history_rule *rule = &rules->rules[i];
        if (span_equal(span_of(rule->prefix, rule->prefix_size), prefix)) {
            return (struct cairn_rule_limits){ rule->keep_us, rule->max_bytes,
                                               cairn_rule_details(rules, i)->filter };
        }
    }
    return (struct cairn_rule_limits){ 0 };
}

static int merge_exclusions(struct cairn_rule_edit *edit)
{
    const struct cairn_rule_filter *old = &edit->before.filter, *added = &edit->given.filter;
    for (size_t i = 0; i < edit->lifted_count; i++) {
        if (!has_pattern(old->exclusions, old->exclusion_count, edit->lifted[i])) {
            struct err err;
            err_set(&err, ERR_USAGE,
                    "the rule has no exclusion \"%.100s\"; `cairn history list` shows its patterns",
                    edit->lifted[i]);
            return fail(edit, err.code, err.text);
        }
    }
    size_t room = old->exclusion_count + added->exclusion_count + 1, count = 0;
    const char **all = (const char **)mem_try_alloc(edit->cairn->core->gate, room * sizeof *all);
    if (!all) {
        return fail(edit, ERR_NO_MEMORY, NULL);
    }
    for (size_t i = 0; i < old->exclusion_count; i++) {
        if (!has_pattern(edit->lifted, edit->lifted_count, old->exclusions[i])) {
            all[count++] = old->exclusions[i];
        }
    }
    for (size_t i = 0; i < added->exclusion_count; i++) {
        if (!has_pattern(all, count, added->exclusions[i])) {
            all[count++] = added->exclusions[i];
        }
    }
    edit->after.filter.exclusions = edit->exclusions = all;
    edit->after.filter.exclusion_count = count;
    return 0;
}

/* Sets edit->before and edit->after from edit->rules. */
static int merge(struct cairn_rule_edit *edit)
{
    const struct cairn_rule_limits *given = &edit->given;
    edit->after = edit->before = find_limits(edit->rules, span_of(edit->prefix, edit->prefix_size));
    edit->after.keep_us = given->keep_us;
    if (edit->has_max_bytes) {
        edit->after.max_bytes = given->max_bytes;
    }
    if (edit->has_max_versions) {
        edit->after.filter.max_versions = given->filter.max_versions;
    }
    return merge_exclusions(edit);
}

static void on_stored(void *arg, int status, struct cairn_history_report *report)
{
    struct cairn_rule_edit *edit = arg;
    if (status == ERR_EXISTS) {
        status = edit->attempts < ATTEMPTS_MAX
                     ? read_rules(edit)
                     : fail(edit, ERR_ABORTED, "others keep changing the rule");
        if (status == 0) {
            return;
        }
    }
    edit->done(edit->arg, status, report);
}

static int store(struct cairn_rule_edit *edit)
{
    /* Without a filter, even a coordinator that ignores the condition keeps the present one. */
    bool changes_filter =
        edit->has_max_versions || edit->given.filter.exclusion_count + edit->lifted_count > 0;
    struct history_admin_request keep = {
        .base = { .verb = CAIRN_HISTORY_KEEP,
                  .prefix = edit->prefix,
                  .prefix_size = edit->prefix_size,
                  .keep_us = edit->after.keep_us,
                  .max_bytes = edit->after.max_bytes,
                  .timeout_ms = edit->timeout_ms,
                  .is_forced = edit->is_forced },
        .filter = changes_filter ? &edit->after.filter : NULL,
        .if_rule = &edit->before,
        .claim = edit->claim,
    };
    return history_admin_submit(edit->cairn->core, &keep, on_stored, edit, sockets_now_us(),
                                &edit->request);
}

static void on_rules(void *arg, int status, struct cairn_history_report *rules)
{
    struct cairn_rule_edit *edit = arg;
    edit->rules = rules;
    if (status == 0) {
        status = merge(edit);
    }
    if (status == 0) {
        status = store(edit);
    }
    if (status != 0) {
        edit->done(edit->arg, status, NULL);
    }
}

static int read_rules(struct cairn_rule_edit *edit)
{
    struct history_admin_request list = {
        .base = { .verb = CAIRN_HISTORY_LIST, .timeout_ms = edit->timeout_ms },
        .listing.is_unmeasured = true,
    };
    cairn_rule_edit_fini(edit);
    edit->attempts++;
    return history_admin_submit(edit->cairn->core, &list, on_rules, edit, sockets_now_us(),
                                &edit->request);
}

int cairn_rule_edit_submit(struct cairn *cairn, struct cairn_rule_edit *edit,
                           cairn_history_done done, void *arg)
{
    edit->cairn = cairn;
    edit->done = done;
    edit->arg = arg;
    (void)snprintf(edit->claim, sizeof edit->claim, "%s", cairn->core->claim);
    return read_rules(edit);
}

int cairn_rule_edit_call(struct cairn *cairn, struct cairn_rule_edit *edit,
                         struct cairn_history_report **out)
{
    struct history_waiting waiting = { 0 };
    int status = cairn_rule_edit_submit(cairn, edit, history_waiting_done, &waiting);
    while (status == 0 && !waiting.is_done) {
        status = client_turn(cairn, &waiting.is_done);
        if (status != 0) {
            core_abandon(cairn->core, edit->request);
        }
    }
    *out = waiting.report;
    return status ? status : waiting.status;
}

void cairn_rule_edit_fini(struct cairn_rule_edit *edit)
{
    free(edit->rules);
    mem_free((void *)edit->exclusions);
    edit->rules = NULL;
    edit->exclusions = NULL;
    edit->before = edit->after = (struct cairn_rule_limits){ 0 };
}
