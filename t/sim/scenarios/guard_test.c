/* Shows that a guarded write has no effect after its deadline, however it was delayed, and that its
 * writer learns what became of it (client/write_guard.h, replica/replica_deadline.c). */
#include "sim/scenarios/guard_test.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "client/core_private.h"
#include "client/write_guard.h"
#include "sim/scenarios/script.h"

#define SECOND_US SCRIPT_SECOND_US

enum { HOME = 3, OTHER = 7 }; /* groups */

enum shape { PUT, RENAME_WITHIN, RENAME_ACROSS };
static const char *const shape_names[] = { "a put", "a transaction in one partition",
                                           "a transaction in two partitions" };

/* A write with its guard. */
struct trial {
    struct script *script;
    enum shape shape;
    struct write_guard guard;
    enum write_verdict verdict;
    uint64_t deadline_us;
    struct script_key from, to;
    struct script_call call;
};

static enum write_verdict ask(struct write_guard *guard, uint64_t *deadline_us)
{
    struct trial *trial = container_of(guard, struct trial, guard);
    CHECK(!trial->call.is_done);
    *deadline_us = trial->deadline_us;
    return trial->verdict;
}

/* Sets the deadline as a mount does: from the time of a write that it has just made. */
static void renew(struct trial *trial, uint64_t for_us)
{
    struct script *script = trial->script;
    struct cairn_request put = { .verb = CAIRN_PUT };
    trial->deadline_us = script_do(script, &script->rival, put, "beat").meta.time_us + for_us;
}

static void prepare(struct trial *trial, struct script *script, enum shape shape)
{
    *trial = (struct trial){ .script = script, .shape = shape, .guard.ask = ask };
    trial->from = script_new_key(script, shape == RENAME_ACROSS ? OTHER : HOME);
    trial->to = script_new_key(script, HOME);
    script_do(script, &script->writer, (struct cairn_request){ .verb = CAIRN_PUT },
              trial->from.text);
    script_connect(script, &script->writer);
    renew(trial, SECOND_US);
}

static void submit(struct trial *trial)
{
    struct caller *writer = &trial->script->writer;
    if (trial->shape == PUT) {
        script_create(writer, trial->to.text, &trial->guard, &trial->call);
    } else {
        script_rename(writer, trial->from.text, trial->to.text, &trial->guard, &trial->call);
    }
}

static bool is_applied(struct trial *trial)
{
    return script_version(trial->script, trial->to.text) != 0;
}

static bool waits(struct trial *trial)
{
    return !script_await(trial->script, &trial->call, 2 * SECOND_US) && !is_applied(trial);
}

/* Gives the guard its last verdict. Returns whether the write ends with `status`. */
static bool ends(struct trial *trial, enum write_verdict verdict, int status)
{
    trial->verdict = verdict;
    core_review_guards(trial->script->writer.core);
    caller_rouse(&trial->script->writer);
    bool is_done = script_await(trial->script, &trial->call, 30 * SECOND_US);
    trial->verdict = WRITE_REFUSE;
    bool has_ended = script_await(trial->script, &trial->call, 30 * SECOND_US);
    CHECK(has_ended);
    uint64_t version = script_version(trial->script, trial->to.text);
    return is_done && trial->call.status == status && (version != 0) == (status == 0) &&
           (trial->shape != PUT || trial->call.meta.version == version);
}

/* --- Deadlines */

static void test_overdue(struct script *script, enum shape shape, const char *how)
{
    struct trial trial;
    prepare(&trial, script, shape);
    script_run(script, SECOND_US + SECOND_US / 10);
    submit(&trial);
    bool is_refused = waits(&trial);
    renew(&trial, 8 * SECOND_US);
    script_ok(script, is_refused && ends(&trial, WRITE_GO, 0),
              "%s %s is refused after its deadline, and succeeds with a new one",
              shape_names[shape], how);
}

/* The writer reaches only a node that must forward its writes. */
static void test_forwarded(struct script *script)
{
    uint32_t node = (script_primary(script, HOME) + 1) % SCRIPT_NODES;
    struct caller *writer = &script->writer;
    snprintf(writer->only_address, sizeof writer->only_address, "%s",
             script->cluster.nodes[node].address);
    caller_break_links(writer);
    for (enum shape shape = PUT; shape <= RENAME_ACROSS; shape++) {
        test_overdue(script, shape, "that is forwarded");
    }
    writer->only_address[0] = '\0';
    script_run(script, 2 * SECOND_US);
}

/* The write arrives in time, and waits in the primary's queue. */
static void test_queued(struct script *script, enum shape shape)
{
    struct trial trial;
    prepare(&trial, script, shape);
    struct replica *home = script_replica(script, script_primary(script, HOME), HOME);
    bool is_paused = replica_pause(home);
    submit(&trial);
    script_run(script, SECOND_US + SECOND_US / 10);
    replica_resume(home, 0);
    script_ok(script,
              is_paused && waits(&trial) && ends(&trial, WRITE_REFUSE, ERR_GUARDED) &&
                  script_version(script, trial.from.text) != 0,
              "%s that waits at the primary beyond its deadline is not applied",
              shape_names[shape]);
}

static uint64_t bytes_sent(const struct caller *caller)
{
    struct cairn_stats stats;
    core_stats(caller->core, &stats);
    return stats.bytes_sent;
}

static void on_outcome(void *arg, struct cairn_outcome *outcome)
{
    *(struct script_call *)arg = (struct script_call){ .is_done = true, .status = outcome->status };
}

/* A large write needs longer to arrive than any deadline allows. The guard is renewed meanwhile. */
static void test_slow_link(struct script *script, bool is_transaction, enum write_verdict verdict)
{
    static const uint8_t value[100 << 10];
    struct caller *writer = &script->writer;
    struct trial trial;
    prepare(&trial, script, is_transaction ? RENAME_WITHIN : PUT);
    struct cairn_request put = { .verb = CAIRN_PUT, .value = value, .value_size = sizeof value };
    script_do(script, writer, put, trial.from.text); /* opens the bulk link */
    uint64_t before = bytes_sent(writer);
    script_block(script, writer, true, false);
    if (is_transaction) {
        put.key = trial.to.text;
        put.key_size = strlen(trial.to.text);
        struct cairn_transaction transaction = { .writes = &put, .write_count = 1 };
        struct core_txn *txn;
        int status = core_transact(writer->core, &transaction, on_outcome, &trial.call,
                                   caller_now_us(writer), &txn);
        CHECK(status == 0);
        core_txn_guard(txn, &trial.guard);
        caller_rouse(writer);
    } else {
        script_submit(writer, put, trial.to.text, &trial.guard, &trial.call);
    }
    script_run(script, 3 * SECOND_US / 2);
    renew(&trial, 8 * SECOND_US);
    script_block(script, writer, false, false);
    bool is_right = ends(&trial, verdict, verdict == WRITE_GO ? 0 : ERR_GUARDED);
    struct cairn_request get = { .verb = CAIRN_GET_META };
    uint64_t size = script_do(script, &script->rival, get, trial.to.text).meta.size;
    script_ok(script,
              is_right && size == (verdict == WRITE_GO ? sizeof value : 0) &&
                  bytes_sent(writer) - before < 2 * sizeof value,
              "a large %s that arrives late is %s without being sent again",
              is_transaction ? "transaction" : "put", verdict == WRITE_GO ? "applied" : "refused");
}

/* --- Lost attempts */

static void test_answer_lost(struct script *script, enum shape shape, enum write_verdict verdict)
{
    static const char *const names[] = { "repeats a past deadline", "waits", "refuses" };
    struct trial trial;
    prepare(&trial, script, shape);
    script_block(script, &script->writer, false, true);
    submit(&trial);
    script_run(script, SECOND_US / 10);
    trial.verdict = verdict;
    script_run(script, 2 * SECOND_US);
    caller_break_links(&script->writer);
    script_block(script, &script->writer, false, false);
    script_ok(script, ends(&trial, verdict, 0),
              "%s whose answer was lost succeeds although its guard %s", shape_names[shape],
              names[verdict]);
}

/* Without a deadline, as below feature level 15, only the inquiry stops the delayed attempt. */
static void test_attempt_delayed(struct script *script, enum shape shape,
                                 enum write_verdict verdict)
{
    struct trial trial;
    prepare(&trial, script, shape);
    trial.deadline_us = 0;
    uint32_t machine = script->writer.env->machine, primary = script_primary(script, HOME);
    network_block(&script->cluster.network, machine, primary, true);
    submit(&trial);
    script_run(script, SECOND_US / 10);
    trial.verdict = verdict;
    script_run(script, 2 * SECOND_US);
    bool has_ended = trial.call.is_done;
    network_block(&script->cluster.network, machine, primary, false);
    script_run(script, SECOND_US);
    if (verdict == WRITE_REFUSE) {
        script_ok(script, has_ended && ends(&trial, verdict, ERR_GUARDED),
                  "%s that its guard refuses is not applied by a delayed attempt",
                  shape_names[shape]);
    } else {
        script_ok(script, waits(&trial) && ends(&trial, WRITE_GO, 0),
                  "%s that waits for its guard is applied only when that allows it",
                  shape_names[shape]);
    }
}

/* The coordinator's first try of the decision is logged, but not committed before the primary gives
 * up on it. The second try is overdue, which says nothing about the first. */
static void test_decision_unanswered(struct script *script, enum shape shape)
{
    struct trial trial;
    struct caller *writer = &script->writer;
    uint32_t primary = script_primary(script, HOME);
    snprintf(writer->only_address, sizeof writer->only_address, "%s",
             script->cluster.nodes[(primary + 1) % SCRIPT_NODES].address);
    caller_break_links(writer);
    prepare(&trial, script, shape);
    struct replica *home = script_replica(script, primary, HOME);
    bool is_held = replica_hold(home);
    submit(&trial);
    script_run(script, 11 * SECOND_US); /* an attempt has 10 */
    trial.verdict = WRITE_REFUSE;
    bool has_ended = script_await(script, &trial.call, SECOND_US);
    replica_release(home);
    script_ok(script, ends(&trial, WRITE_REFUSE, 0) && is_held && !has_ended,
              "%s whose decision got no answer is not reported as refused", shape_names[shape]);
    writer->only_address[0] = '\0';
    script_run(script, 2 * SECOND_US);
}

/* --- An entry that is logged in time and commits late */

enum way { BY_GET, BY_LEASE, AT_FOLLOWER, BY_LOOKUP, BY_LOOKUP_AT_NODE };
static const char *const way_names[] = { "get", "lease read", "get at a follower", "lookup",
                                         "lookup that a node confirms" };

static void on_looked(void *arg, int status, const struct cairn_look *found)
{
    struct script_call *call = arg;
    call->is_done = true;
    call->status = status != 0 ? status : found->has_key ? 0 : ERR_NOT_FOUND;
}

static void begin_read(struct script *script, enum way way, const char *key,
                       struct script_call *call)
{
    struct caller *rival = &script->rival;
    if (way < BY_LOOKUP) {
        struct cairn_request get = { .verb = CAIRN_GET,
                                     .consistency =
                                         way == BY_LEASE ? CAIRN_LEASE : CAIRN_LINEARIZABLE };
        script_submit(rival, get, key, NULL, call);
        return;
    }
    struct core_lookup *lookup;
    *call = (struct script_call){ 0 };
    int status = core_lookup(rival->core, span_of_string(key), on_looked, call,
                             caller_now_us(rival), &lookup);
    CHECK(status == 0);
    caller_rouse(rival);
}

/* Returns whether a read that begins now finds the key absent within a second. */
static bool is_seen_absent(struct script *script, enum way way, const char *key,
                           struct script_call *call)
{
    begin_read(script, way, key, call);
    return script_await(script, call, SECOND_US) && call->status == ERR_NOT_FOUND;
}

static void test_late_commit(struct script *script, enum way way)
{
    struct trial trial;
    struct script_call read;
    struct caller *rival = &script->rival;
    uint32_t primary = script_primary(script, HOME);
    if (way == AT_FOLLOWER) {
        snprintf(rival->only_address, sizeof rival->only_address, "%s",
                 script->cluster.nodes[(primary + 1) % SCRIPT_NODES].address);
        caller_break_links(rival);
    }
    rival->core->quorum_again_us = way == BY_LOOKUP_AT_NODE ? UINT64_MAX : 0;
    for (int i = 0; i < 3; i++) { /* the first lookups make the nodes build their index */
        (void)is_seen_absent(script, way, "absent", &read);
        script_run(script, SECOND_US);
    }
    prepare(&trial, script, PUT);
    bool has_arisen = is_seen_absent(script, way, trial.to.text, &read);
    struct replica *home = script_replica(script, primary, HOME);
    has_arisen = replica_hold(home) && has_arisen;
    submit(&trial);
    script_run(script, SECOND_US / 10);
    if (way != BY_LOOKUP_AT_NODE) { /* that one is refused at once, and the client scans instead */
        has_arisen = is_seen_absent(script, way, trial.to.text, &read) && has_arisen;
    }
    script_run(script, SECOND_US);
    bool is_missed = is_seen_absent(script, way, trial.to.text, &read);
    replica_release(home);
    bool is_done = script_await(script, &read, 10 * SECOND_US);
    CHECK(is_done);
    rival->only_address[0] = '\0';
    script_ok(script, ends(&trial, WRITE_GO, 0) && has_arisen && !is_missed,
              "a %s waits for an uncommitted write after its deadline", way_names[way]);
    script_run(script, 2 * SECOND_US);
}

/* --- Clocks */

static void test_clock_behind(struct script *script)
{
    struct trial trial;
    prepare(&trial, script, PUT);
    script_run(script, 2 * SECOND_US);
    struct env_sim *env = script->cluster.nodes[script_primary(script, HOME)].env;
    env->wall_offset_us -= (int64_t)SCRIPT_MINUTE_US;
    submit(&trial);
    script_ok(script, waits(&trial) && ends(&trial, WRITE_REFUSE, ERR_GUARDED),
              "a primary whose clock is a minute behind refuses a late write");
    env->wall_offset_us += (int64_t)SCRIPT_MINUTE_US;
    script_run(script, 30 * SECOND_US);
}

/* The log's time stays ahead for days after such a leap. */
static void test_after_leap(struct script *script)
{
    const int64_t day_us = (int64_t)(SCRIPT_MINUTE_US * 60 * 24);
    for (uint32_t node = 0; node < SCRIPT_NODES; node++) {
        script->cluster.nodes[node].env->wall_offset_us += day_us;
    }
    script_do(script, &script->rival, (struct cairn_request){ .verb = CAIRN_PUT }, "leap");
    for (uint32_t node = 0; node < SCRIPT_NODES; node++) {
        script->cluster.nodes[node].env->wall_offset_us -= day_us;
    }
    script_run(script, 30 * SECOND_US);
    test_overdue(script, PUT, "after the clocks were a day ahead");
}

void guard_test(void (*ok)(void *ctx, bool passed, const char *name), void *ctx)
{
    struct script *script = script_begin("guard", ok, ctx);
    for (enum shape shape = PUT; shape <= RENAME_ACROSS; shape++) {
        test_overdue(script, shape, "at its primary");
        test_queued(script, shape);
        for (enum write_verdict verdict = WRITE_GO; verdict <= WRITE_REFUSE; verdict++) {
            test_answer_lost(script, shape, verdict);
        }
        test_attempt_delayed(script, shape, WRITE_WAIT);
        test_attempt_delayed(script, shape, WRITE_REFUSE);
    }
    size_t frame_bytes = caller_swap_frame_bytes(&script->writer, 0);
    test_overdue(script, RENAME_ACROSS, "that is staged");
    caller_swap_frame_bytes(&script->writer, frame_bytes);
    for (int is_transaction = 0; is_transaction <= 1; is_transaction++) {
        test_slow_link(script, is_transaction, WRITE_GO);
        test_slow_link(script, is_transaction, WRITE_REFUSE);
    }
    test_forwarded(script);
    test_decision_unanswered(script, RENAME_WITHIN);
    test_decision_unanswered(script, RENAME_ACROSS);
    for (enum way way = BY_GET; way <= BY_LOOKUP_AT_NODE; way++) {
        test_late_commit(script, way);
    }
    test_clock_behind(script);
    test_after_leap(script);
    script_end(script);
}
