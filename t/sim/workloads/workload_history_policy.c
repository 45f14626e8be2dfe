/* The rules, named snapshots and purges of the history workload, and what they guarantee to reads.
 *
 *   H6  A named snapshot has one time. It is listed and resolved from its creation until its removal
 *       begins, and never after its removal.
 *
 * A request whose outcome is unknown may take effect at any later time, so it weakens the guarantees
 * for the rest of the run. Retention is judged in virtual time, which no wrong clock affects. */
#include "sim/workloads/workload_history.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "client/history/history_admin.h"

enum {
    SECOND_US = 1000 * 1000,
    LONG_KEEP_S = 600, /* longer than any run, and shorter than the jumps of clocks */
    SHORT_KEEP_MAX_S = 8,
    KEEP_TRUSTED_PERCENT = 85, /* monotonic clocks may be a tenth fast */
    REQUEST_MS = 6000,         /* it needs all primaries, and some may be changing */
    SNAPSHOTS_ALIVE = 5,
};

/* A pattern, and the first letters of the files that it matches in every directory. */
static const struct exclusion {
    const char *pattern, *letters;
} exclusions[] = { { "e", "e" }, { "[bf]", "bf" }, { "**/g", "g" }, { "j*", "j" } };

/* A KEEP, or a STOP if keep_us is 0. */
struct rule {
    struct past_call call;
    struct past_slot *slot;
    uint64_t keep_us, max_bytes, since;
    const struct exclusion *exclusion; /* may be NULL */
    uint32_t max_versions;
};

struct purge {
    struct past_call call;
    struct ledger_key *key;
};

/* A LIST, a RESOLVE, or a SNAPSHOT_REMOVE. */
struct question {
    struct past_call call;
    struct past_snapshot *snapshot;
    uint64_t now_time;
};

/* --- Asking */

typedef void heard_fn(struct session *session, void *call,
                      const struct cairn_history_report *report);

static void on_report(void *arg, int status, struct cairn_history_report *report)
{
    struct session *session = arg;
    if (session->caller->core) {
        struct past_session *own = session->own;
        own->heard(session, past_end(session, status), report);
        session_end(session, "a request about history", status);
    }
    free(report);
}

static void submit_admin(struct session *session, struct history_admin_request request,
                         struct span prefix, heard_fn *heard)
{
    ((struct past_session *)session->own)->heard = heard;
    request.base.timeout_ms = REQUEST_MS;
    request.base.prefix = prefix.data;
    request.base.prefix_size = prefix.size;
    uint64_t now_us = session_begin(session);
    int status =
        history_admin_submit(session->caller->core, &request, on_report, session, now_us, NULL);
    CHECK(status == 0);
    session_submitted(session);
}

static void submit(struct session *session, struct cairn_history_request request,
                   struct span prefix, heard_fn *heard)
{
    bool finds_keys = request.verb == CAIRN_HISTORY_LIST && past_of(session)->has_filters;
    submit_admin(session,
                 (struct history_admin_request){ .base = request,
                                                 .listing.largest_count = finds_keys ? 3 : 0 },
                 prefix, heard);
}

void past_draw_slots(struct past *past)
{
    for (uint32_t i = 0; i < PAST_PREFIXES; i++) {
        past->slots[i].prefix = past->prefixes[i];
        past->slots[i].style = past_draw(past, 4);
    }
    struct past_slot *outer = &past->slots[PAST_DIRECTORIES];
    if (past_draw(past, 100) < 60) {
        outer->style = SLOT_NONE;
    }
    if (past->part->workload->config.keeps_all_keys) {
        outer->style = SLOT_SHORT;
        outer->prefix.size = 0;
    }
}

static void hear_rule(struct session *session, void *call,
                      const struct cairn_history_report *report)
{
    struct rule *rule = call;
    LOG_DEBUG(session->part->workload->logger,
              "history: rule for '%s' keep_us=%lu max_bytes=%lu: %s since=%016lx",
              ledger_name(rule->slot->prefix), rule->keep_us, rule->max_bytes,
              past_status_name(rule->call.status),
              report && report->rule_count > 0 ? report->rules[0].since : 0);
    rule->slot->is_busy = false;
    rule->slot->is_set = report && rule->keep_us != 0;
    if (rule->slot->is_set && report->rule_count != 1) {
        past_fail(past_of(session), call, "a KEEP reports %zu rules", report->rule_count);
    } else if (rule->slot->is_set) {
        /* It is 0 if some partition did not answer in time. */
        uint64_t since = report->rules[0].since;
        rule->since = since != 0 ? since : past_of(session)->ledger->newest_time;
    }
}

static void ask_rule(struct session *session, struct past_slot *slot, uint64_t keep_us,
                     uint64_t max_bytes)
{
    struct rule *rule = past_begin(session, &past_of(session)->rules, sizeof *rule);
    rule->slot = slot;
    rule->keep_us = keep_us;
    rule->max_bytes = max_bytes;
    slot->is_busy = true;
    struct past *past = past_of(session);
    struct cairn_rule_filter filter = { 0 };
    if (past->has_filters && keep_us != 0 && past_draw(past, 3) == 0) {
        rule->exclusion = &exclusions[past_draw(past, sizeof exclusions / sizeof *exclusions)];
        filter.exclusions = &rule->exclusion->pattern;
        filter.exclusion_count = 1;
    }
    if (past->has_filters && keep_us != 0 && past_draw(past, 3) == 0) {
        filter.max_versions = rule->max_versions = 1 + (uint32_t)past_draw(past, 4);
    }
    struct cairn_history_request request = { .verb =
                                                 keep_us ? CAIRN_HISTORY_KEEP : CAIRN_HISTORY_STOP,
                                             .keep_us = keep_us,
                                             .max_bytes = max_bytes,
                                             .is_forced = true };
    submit_admin(session, (struct history_admin_request){ .base = request, .filter = &filter },
                 slot->prefix, hear_rule);
}

static void ask_keep(struct session *session, struct past_slot *slot)
{
    struct past *past = past_of(session);
    bool is_wild = slot->style == SLOT_WILD;
    bool is_long = slot->style == SLOT_LONG || (is_wild && past_draw(past, 2) == 0);
    uint64_t keep_s = is_long ? LONG_KEEP_S : 1 + past_draw(past, SHORT_KEEP_MAX_S);
    uint64_t max_bytes = is_wild && past_draw(past, 2) == 0 ? 20000 + past_draw(past, 200000) : 0;
    ask_rule(session, slot, keep_s * SECOND_US, max_bytes);
}

bool past_ask_missing_rule(struct session *session)
{
    struct past *past = past_of(session);
    struct past_slot *slot = &past->slots[past_draw(past, PAST_PREFIXES)];
    if (slot->style == SLOT_NONE || slot->style == SLOT_WILD || slot->is_set || slot->is_busy) {
        return false;
    }
    ask_keep(session, slot);
    return true;
}

/* H6 */
static void learn_time(struct past *past, const struct past_call *call,
                       struct past_snapshot *snapshot, uint64_t time)
{
    if (snapshot->removed_us < call->begin_us) {
        past_fail(past, call, "snapshot %s exists after its removal", snapshot->name);
    } else if (time == 0 || (snapshot->time != 0 && snapshot->time != time)) {
        past_fail(past, call, "snapshot %s had time %016lx, and now has %016lx", snapshot->name,
                  snapshot->time, time);
    } else if (snapshot->time == 0) {
        snapshot->time = time;
        snapshot->known_us = call->end_us;
        LOG_DEBUG(past->part->workload->logger, "history: snapshot %s of %s has time %016lx",
                  snapshot->name, ledger_name(snapshot->prefix), time);
    }
}

/* H6 */
static void learn_absence(struct past *past, const struct past_call *call,
                          const struct past_snapshot *snapshot)
{
    if (snapshot->time != 0 && snapshot->known_us < call->begin_us &&
        snapshot->removing_us > call->end_us) {
        past_fail(past, call, "snapshot %s is gone, and nobody removed it", snapshot->name);
    }
}

static void hear_created(struct session *session, void *call,
                         const struct cairn_history_report *report)
{
    struct past_snapshot *snapshot = call;
    if (report) {
        learn_time(past_of(session), call, snapshot, report->time);
    } else if (snapshot->create.status == CAIRN_EXISTS) {
        past_fail(past_of(session), call, "the new name %s is refused as taken", snapshot->name);
    }
}

static void ask_create(struct session *session)
{
    struct past *past = past_of(session);
    struct past_snapshot *snapshot = past_begin(session, &past->snapshots, sizeof *snapshot);
    snapshot->prefix = past->prefixes[past_draw(past, PAST_PREFIXES)];
    snapshot->removing_us = snapshot->removed_us = UINT64_MAX;
    snprintf(snapshot->name, sizeof snapshot->name, "s%u", (unsigned)past->snapshots.count);
    submit(session,
           (struct cairn_history_request){ .verb = CAIRN_HISTORY_SNAPSHOT_CREATE,
                                           .name = snapshot->name },
           snapshot->prefix, hear_created);
}

static void ask_about(struct session *session, enum cairn_history_verb verb,
                      struct past_snapshot *snapshot, heard_fn *heard)
{
    struct question *question = past_begin(session, &past_of(session)->questions, sizeof *question);
    const char *name = snapshot ? snapshot->name : verb == CAIRN_HISTORY_RESOLVE ? "now" : NULL;
    question->snapshot = snapshot;
    submit(session, (struct cairn_history_request){ .verb = verb, .name = name }, span_of(NULL, 0),
           heard);
}

static void hear_removed(struct session *session, void *call,
                         const struct cairn_history_report *report)
{
    const struct question *question = call;
    struct past_snapshot *snapshot = question->snapshot;
    bool is_gone = report || (question->call.status == CAIRN_NOT_FOUND && snapshot->time != 0);
    if (is_gone && snapshot->removed_us == UINT64_MAX) {
        snapshot->removed_us = question->call.end_us;
    }
}

static void ask_remove(struct session *session, struct past_snapshot *snapshot)
{
    if (snapshot->removing_us == UINT64_MAX) {
        snapshot->removing_us = past_now_us(past_of(session));
    }
    ask_about(session, CAIRN_HISTORY_SNAPSHOT_REMOVE, snapshot, hear_removed);
}

static void hear_resolved(struct session *session, void *call,
                          const struct cairn_history_report *report)
{
    struct question *question = call;
    struct past *past = past_of(session);
    if (report && question->snapshot) {
        learn_time(past, call, question->snapshot, report->time);
    } else if (report) {
        past->now_time = question->now_time = report->time;
    } else if (question->snapshot && question->call.status == CAIRN_NOT_FOUND) {
        learn_absence(past, call, question->snapshot);
    }
}

static void hear_list(struct session *session, void *call,
                      const struct cairn_history_report *report)
{
    struct past *past = past_of(session);
    for (size_t i = 0; report && i < past->snapshots.count; i++) {
        struct past_snapshot *snapshot = past->snapshots.items[i];
        size_t at = 0;
        while (at < report->snapshot_count &&
               strcmp(report->snapshots[at].name, snapshot->name) != 0) {
            at++;
        }
        if (at < report->snapshot_count) {
            learn_time(past, call, snapshot, report->snapshots[at].time);
        } else {
            learn_absence(past, call, snapshot);
        }
    }
    past->is_listed = report && ((struct past_call *)call)->is_final;
}

static void hear_purged(struct session *session, void *call,
                        const struct cairn_history_report *report)
{
    past_of(session)->checked[CHECKED_PURGES] += report && report->purged > 0;
}

static void ask_purge(struct session *session)
{
    struct past *past = past_of(session);
    struct purge *purge = past_begin(session, &past->purges, sizeof *purge);
    purge->key = past->keys[past_draw(past, PAST_KEYS)];
    submit(session, (struct cairn_history_request){ .verb = CAIRN_HISTORY_PURGE }, purge->key->name,
           hear_purged);
}

/* Counts the snapshots that are known and not known to be removed, and picks one of them. */
static size_t draw_alive(struct past *past, struct past_snapshot **out)
{
    size_t count = 0;
    for (size_t i = 0; i < past->snapshots.count; i++) {
        struct past_snapshot *snapshot = past->snapshots.items[i];
        if (snapshot->time != 0 && snapshot->removed_us == UINT64_MAX &&
            past_draw(past, ++count) == 0) {
            *out = snapshot;
        }
    }
    return count;
}

void past_ask_policy(struct session *session)
{
    struct past *past = past_of(session);
    struct past_slot *slot = &past->slots[past_draw(past, PAST_PREFIXES)];
    struct past_snapshot *snapshot = NULL;
    size_t alive = draw_alive(past, &snapshot);
    uint64_t kind = past_draw(past, 100);
    if (kind < 30 && slot->style != SLOT_NONE && !slot->is_busy) {
        if (slot->style == SLOT_WILD && slot->is_set && kind < 12) {
            ask_rule(session, slot, 0, 0);
        } else {
            ask_keep(session, slot);
        }
    } else if (kind < 65 && past_draw(past, SNAPSHOTS_ALIVE) + 1 < alive && snapshot) {
        ask_remove(session, snapshot);
    } else if (kind < 65) {
        ask_create(session);
    } else if (kind < 75 && past->has_purges) {
        ask_purge(session);
    } else if (kind < 92) {
        ask_about(session, CAIRN_HISTORY_RESOLVE, kind % 3 == 0 ? snapshot : NULL, hear_resolved);
    } else {
        ask_about(session, CAIRN_HISTORY_LIST, NULL, hear_list);
    }
}

bool past_ask_purged(struct session *session)
{
    struct past *past = past_of(session);
    while (past->final_purge < past->purges.count) {
        const struct purge *purge = past->purges.items[past->final_purge++];
        const struct ledger_change *change = ledger_change_at(purge->key, UINT64_MAX);
        while (change && change->decided_us >= purge->call.begin_us) {
            change = change->previous;
        }
        if (change) {
            past_ask_get(session, purge->key, change->commit.time - 1);
            return true;
        }
    }
    return false;
}

bool past_ask_cleanup(struct session *session)
{
    struct past *past = past_of(session);
    struct past_snapshot *snapshot = NULL;
    if (!past->is_listed) { /* some creations had an unknown outcome */
        ask_about(session, CAIRN_HISTORY_LIST, NULL, hear_list);
        return true;
    }
    if (draw_alive(past, &snapshot) > 0 && snapshot) {
        ask_remove(session, snapshot);
        return true;
    }
    while (past->final_slot < PAST_PREFIXES) {
        struct past_slot *slot = &past->slots[past->final_slot++];
        if (slot->style != SLOT_NONE) {
            ask_rule(session, slot, past->ends_by_age ? SECOND_US : 0, 0);
            return true;
        }
    }
    return false;
}

/* --- Guarantees */

/* Returns the least retention that the slot may have had between the end of `keep` and `until_us`.
 * A byte limit guarantees nothing. */
static uint64_t find_least_keep_us(const struct past *past, const struct rule *keep,
                                   uint64_t until_us)
{
    uint64_t least_us = UINT64_MAX;
    for (size_t i = 0; i < past->rules.count; i++) {
        const struct rule *rule = past->rules.items[i];
        bool is_superseded = rule->call.status == 0 && rule->call.end_us < keep->call.begin_us;
        if (rule->slot == keep->slot && !is_superseded && rule->call.begin_us <= until_us) {
            uint64_t keep_us = rule->max_bytes ? 0 : rule->keep_us;
            least_us = keep_us < least_us ? keep_us : least_us;
        }
    }
    return least_us;
}

bool past_rule_covers(const struct past *past, const struct past_call *call,
                      struct past_range range, uint64_t time)
{
    uint64_t age_us = call->end_us - ledger_reached_us(past->ledger, time);
    if (call->end_us >= past->part->workload->squeezed_us ||
        (range.is_key && past_may_be_excluded(past, call, range.text))) {
        return false;
    }
    for (size_t i = 0; i < past->rules.count; i++) {
        const struct rule *rule = past->rules.items[i];
        if (rule->call.status == 0 && rule->keep_us != 0 && rule->call.end_us < call->begin_us &&
            rule->since <= time && span_has_prefix(range.text, rule->slot->prefix) &&
            age_us < find_least_keep_us(past, rule, call->end_us) / 100 * KEEP_TRUSTED_PERCENT) {
            return true;
        }
    }
    return false;
}

bool past_rule_recorded(const struct past *past, struct past_range range, uint64_t time)
{
    for (size_t i = 0; i < past->rules.count; i++) {
        const struct rule *rule = past->rules.items[i];
        if (rule->call.status == 0 && rule->keep_us != 0 && rule->slot->style != SLOT_WILD &&
            rule->since <= time && span_has_prefix(range.text, rule->slot->prefix)) {
            return true;
        }
    }
    return false;
}

bool past_snapshot_covers(const struct past *past, const struct past_call *call,
                          struct past_range range, uint64_t time)
{
    for (size_t i = 0; i < past->snapshots.count; i++) {
        const struct past_snapshot *snapshot = past->snapshots.items[i];
        if (snapshot->time == time && snapshot->removing_us > call->end_us &&
            span_has_prefix(range.text, snapshot->prefix)) {
            return true;
        }
    }
    return false;
}

bool past_may_be_excluded(const struct past *past, const struct past_call *call, struct span key)
{
    size_t letter_at = strlen(LEDGER_PREFIX "0/");
    for (size_t i = 0; key.size > letter_at && i < past->rules.count; i++) {
        const struct rule *rule = past->rules.items[i];
        if (rule->exclusion && rule->call.begin_us <= call->end_us &&
            span_has_prefix(key, rule->slot->prefix) &&
            strchr(rule->exclusion->letters, key.data[letter_at])) {
            return true;
        }
    }
    return false;
}

uint32_t past_least_versions(const struct past *past, const struct past_call *call,
                             struct past_range range)
{
    uint32_t least = UINT32_MAX;
    for (size_t i = 0; i < past->rules.count; i++) {
        const struct rule *rule = past->rules.items[i];
        if (rule->max_versions != 0 && rule->max_versions < least &&
            rule->call.begin_us <= call->end_us &&
            (span_has_prefix(range.text, rule->slot->prefix) ||
             span_has_prefix(rule->slot->prefix, range.text))) {
            least = rule->max_versions;
        }
    }
    return least;
}

bool past_may_be_purged(const struct past *past, const struct past_call *call,
                        struct past_range range)
{
    return past_has_purge(past, call, range) ||
           past_least_versions(past, call, range) != UINT32_MAX;
}

bool past_has_purge(const struct past *past, const struct past_call *call, struct past_range range)
{
    bool has_links = range.is_key && ledger_key(past->ledger, range.text)->was_link;
    for (size_t i = 0; i < past->purges.count; i++) {
        const struct purge *purge = past->purges.items[i];
        if (purge->call.begin_us <= call->end_us &&
            (past_range_has(range, purge->key) || (has_links && purge->key->was_link))) {
            return true;
        }
    }
    return false;
}

/* Whether a named snapshot, finished or not, may have protected the version from the purge. */
static bool may_be_in_snapshot(const struct past *past, const struct purge *purge,
                               const struct ledger_change *record)
{
    for (size_t i = 0; i < past->snapshots.count; i++) {
        const struct past_snapshot *snapshot = past->snapshots.items[i];
        bool is_pending = snapshot->time == 0 || snapshot->known_us >= purge->call.begin_us;
        if (snapshot->create.begin_us <= purge->call.end_us &&
            span_has_prefix(record->key->name, snapshot->prefix) &&
            (is_pending || ledger_change_at(record->key, snapshot->time) == record)) {
            return true;
        }
    }
    return false;
}

bool past_must_be_purged(const struct past *past, const struct past_call *call,
                         const struct ledger_change *record)
{
    /* A transaction replaces a version only when it is settled, which the ledger does not date. */
    if (!call->is_final || record->value.size == 0 || !record->next || !record->next->is_single) {
        return false;
    }
    for (size_t i = 0; i < past->purges.count; i++) {
        const struct purge *purge = past->purges.items[i];
        if (purge->key == record->key && purge->call.status == 0 &&
            purge->call.end_us + SECOND_US < call->begin_us &&
            record->next->decided_us < purge->call.begin_us &&
            !may_be_in_snapshot(past, purge, record)) {
            return true;
        }
    }
    return false;
}

void past_judge_policy(struct past *past)
{
    for (size_t i = 0; i < past->snapshots.count; i++) {
        const struct past_snapshot *snapshot = past->snapshots.items[i];
        if (snapshot->time != 0) {
            past_judge_snapshot_time(past, &snapshot->create, snapshot->known_us, snapshot->time,
                                     true);
            past->checked[CHECKED_SNAPSHOTS]++;
        }
    }
    for (size_t i = 0; i < past->questions.count; i++) {
        const struct question *question = past->questions.items[i];
        if (question->now_time != 0) {
            past_judge_snapshot_time(past, &question->call, 0, question->now_time, false);
        }
    }
}
