/* The history workload. Clients change a few dozen keys in every way, manage rules and named
 * snapshots, read the past and undo changes. Every call is recorded, and judged against the ledger
 * (ledger.h) when the run is over. An answer that a later commit would change is therefore wrong, so
 * equal reads have equal answers, and transactions are seen whole.
 *
 *   workload_history_write.c    writes; the ledger against what clients were told; real-time order
 *   workload_history_read.c     gets and scans
 *   workload_history_journal.c      logs and differences
 *   workload_history_policy.c   rules, named snapshots and purges, and what they guarantee
 *   workload_history_undo.c     undo
 *
 * Clients look into the ledger to choose times, transactions and old values. That aims their reads
 * at the newest commits, which may not be settled yet. */
#include "sim/workloads/workload_history.h"

#include <stdarg.h>
#include <stdio.h>

#include "base/hlc.h"
#include "base/limits.h"
#include "base/mem.h"

enum {
    LONG_SHARED_BYTES = 480, /* long keys differ only after this many bytes */
    UNDOS_IN_FLIGHT = 2,     /* more would mostly abort each other */
    FINAL_READS = 4,         /* at random times, by each session */
};

const char *const past_authors[PAST_AUTHORS] = { "uid:1000", "uid:10000", "role:ann" };

/* --- Calls */

void *past_begin(struct session *session, struct pointers *calls, size_t size)
{
    struct past_call *call = mem_zalloc(size);
    *call = (struct past_call){ .begin_us = past_now_us(past_of(session)),
                                .end_us = UINT64_MAX,
                                .status = CAIRN_UNKNOWN_OUTCOME,
                                .writer = session->writer,
                                .is_final = session->part->workload->is_final };
    pointers_add(calls, call);
    ((struct past_session *)session->own)->call = call;
    return call;
}

void *past_end(struct session *session, int status)
{
    struct past_call *call = past_call_of(session);
    call->end_us = past_now_us(past_of(session));
    call->status = status;
    return call;
}

void past_fail(struct past *past, const struct past_call *call, const char *format, ...)
{
    char text[300];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    part_fail(past->part, "%s (client=%u, %.6f to %.6f s)", text, call->writer,
              (double)call->begin_us / 1e6, (double)call->end_us / 1e6);
}

const char *past_status_name(int status)
{
    return status == 0 ? "success" : err_info(status)->name;
}

bool past_range_has(struct past_range range, const struct ledger_key *key)
{
    return range.is_key ? span_equal(key->name, range.text)
                        : span_has_prefix(key->name, range.text);
}

/* --- Random choices */

uint64_t past_draw(struct past *past, uint64_t bound)
{
    return random_below(&past->part->random, bound);
}

struct ledger_key *past_draw_key(struct past *past, struct span prefix)
{
    struct ledger_key *key;
    do {
        key = past->keys[past_draw(past, PAST_KEYS)];
    } while (!span_has_prefix(key->name, prefix));
    return key;
}

struct past_range past_draw_range(struct past *past, uint32_t key_percent)
{
    if (past_draw(past, 100) < key_percent) {
        return (struct past_range){ past->keys[past_draw(past, PAST_KEYS)]->name, true };
    }
    return (struct past_range){ past->prefixes[past_draw(past, PAST_PREFIXES)], false };
}

const struct ledger_change *past_draw_change(struct past *past, size_t count)
{
    const struct pointers *changes = &past->ledger->changes;
    count = count < changes->count ? count : changes->count;
    return count > 0 ? changes->items[changes->count - 1 - past_draw(past, count)] : NULL;
}

/* Mostly one that has not been removed. Returns NULL if its time is unknown. */
static const struct past_snapshot *draw_snapshot(struct past *past)
{
    const struct past_snapshot *snapshot = NULL;
    for (int i = 0; i < 8 && past->snapshots.count > 0; i++) {
        snapshot = past->snapshots.items[past_draw(past, past->snapshots.count)];
        if (snapshot->time != 0 && snapshot->removing_us == UINT64_MAX) {
            break;
        }
    }
    return snapshot && snapshot->time != 0 ? snapshot : NULL;
}

uint64_t past_draw_time(struct past *past, struct past_range *range)
{
    static const size_t depths[] = { 2, 2, 8, 30, 100, 300, 1000, SIZE_MAX };
    uint64_t kind = past_draw(past, 100);
    const struct past_snapshot *snapshot = kind < 25 ? draw_snapshot(past) : NULL;
    if (snapshot) {
        if (!span_has_prefix(range->text, snapshot->prefix) && past_draw(past, 10) > 0) {
            range->text =
                range->is_key ? past_draw_key(past, snapshot->prefix)->name : snapshot->prefix;
        }
        return snapshot->time;
    }
    const struct ledger_change *change = past_draw_change(past, depths[past_draw(past, 8)]);
    if (kind >= 97 && past->now_time != 0) {
        return past->now_time;
    }
    if (kind >= 88 || !change) { /* most partitions have no entry that late */
        return past->ledger->newest_time + hlc_from_us(past_draw(past, kind % 2 ? 3000 : 100000));
    }
    if (kind >= 75) {
        return change->commit.time - past_draw(past, hlc_from_us(200000));
    }
    if (range->is_key && past_draw(past, 2) == 0 &&
        span_has_prefix(change->key->name, span_of_string(LEDGER_PREFIX))) {
        range->text = change->key->name;
    }
    return change->commit.time - past_draw(past, 2);
}

/* --- The module */

static void ask_read(struct session *session, uint32_t get_percent)
{
    struct past *past = past_of(session);
    struct past_range range = past_draw_range(past, get_percent);
    uint64_t time = past_draw_time(past, &range);
    if (range.is_key) {
        past_ask_get(session, ledger_key(past->ledger, range.text), time);
    } else {
        past_ask_scan(session, range.text, time);
    }
}

static void history_ask(struct session *session)
{
    struct past *past = past_of(session);
    uint64_t draw = past_draw(past, 100);
    if (draw % 4 == 0 && past_ask_missing_rule(session)) {
        return;
    }
    if (draw < 30) {
        ask_read(session, 75);
    } else if (draw < 33) {
        past_ask_journal(session);
    } else if (draw < 35) {
        past_ask_diff(session);
    } else if (draw < 39) {
        past_ask_policy(session);
    } else if (draw < 41 && past->has_undos && past->undos_in_flight < UNDOS_IN_FLIGHT &&
               past->ledger->changes.count > 0) {
        past_ask_undo(session);
    } else {
        past_ask_write(session);
    }
}

/* Every snapshot that is left is read once more. Then one session gives up all history, so that the
 * world can check that its space is freed. */
static bool history_ask_final(struct session *session)
{
    struct past *past = past_of(session);
    struct past_session *own = session->own;
    if (own->final_reads++ < FINAL_READS) {
        ask_read(session, 50);
        return true;
    }
    while (past->final_snapshot < past->snapshots.count) {
        const struct past_snapshot *snapshot = past->snapshots.items[past->final_snapshot++];
        if (snapshot->time != 0 && snapshot->removing_us == UINT64_MAX) {
            past_ask_scan(session, snapshot->prefix, snapshot->time);
            return true;
        }
    }
    return past_ask_purged(session) || (session->number == 0 && past_ask_cleanup(session));
}

static struct ledger_key *make_key(struct past *past, uint32_t directory, uint32_t file)
{
    char name[LIMIT_KEY_BYTES + 1];
    int size = snprintf(name, sizeof name, LEDGER_PREFIX "%u/%c", directory,
                        (char)('a' + (file < PAST_FILE_LONG ? file : PAST_FILE_LONG)));
    if (file >= PAST_FILE_LONG) { /* the first is a prefix of the others */
        int full = file == PAST_FILE_LONG ? LONG_SHARED_BYTES : LIMIT_KEY_BYTES;
        memset(name + size, '-', (size_t)(full - size));
        if (file > PAST_FILE_LONG) {
            name[full - 1] = (char)('a' + file);
        }
        size = full;
    }
    return ledger_key(past->ledger, span_of(name, (size_t)size));
}

static void history_begin(struct part *part)
{
    struct past *past = part->own;
    past->part = part;
    past->ledger = part->workload->ledger = MEM_NEW(struct ledger);
    past->checked = part->workload->stats.history;
    for (uint32_t i = 0; i < PAST_KEYS; i++) {
        past->keys[i] = make_key(past, i / PAST_FILES, i % PAST_FILES);
        past->prefixes[i / PAST_FILES] =
            span_of(past->keys[i]->name.data, strlen(LEDGER_PREFIX "0/"));
    }
    past->prefixes[PAST_DIRECTORIES] = span_of_string(LEDGER_PREFIX);
    past->has_links = past_draw(past, 100) < 40;
    past->has_ttls = past_draw(past, 100) < 50;
    past->has_purges = past_draw(past, 100) < 40;
    past->has_undos = past_draw(past, 100) < 70;
    past->ends_by_age = past_draw(past, 100) < 50;
    past->has_filters = past->has_purges && (past->ends_by_age || past->has_ttls);
    past_draw_slots(past);
    for (uint32_t i = 0; i < part->workload->config.clients; i++) {
        caller_set_log_page(&part->workload->callers[i], past_draw(past, 2) == 0 ? 600 : 0);
    }
    part->cost = 500;
}

static bool history_rest(struct session *session)
{
    past_close_streams(session);
    return true;
}

static void history_judge(struct part *part)
{
    struct past *past = part->own;
    past_judge_writes(past);
    past_match_undos(past);
    past_judge_policy(past);
    past_judge_reads(past);
    past_judge_logs(past);
    past_judge_undos(past);
}

static void history_fini(struct part *part)
{
    struct past *past = part->own;
    struct pointers *all[] = { &past->writes, &past->questions, &past->reads,
                               &past->logs,   &past->diffs,     &past->undos,
                               &past->rules,  &past->snapshots, &past->purges };
    for (size_t i = 0; i < sizeof all / sizeof all[0]; i++) {
        pointers_free_all(all[i]);
    }
    ledger_fini(past->ledger);
    mem_free(past->ledger);
}

const struct workload_module workload_history = { .name = "history",
                                                  .part_bytes = sizeof(struct past),
                                                  .session_bytes = sizeof(struct past_session),
                                                  .pace = 1,
                                                  .begin = history_begin,
                                                  .ask = history_ask,
                                                  .rest = history_rest,
                                                  .ask_final = history_ask_final,
                                                  .judge = history_judge,
                                                  .fini = history_fini };
