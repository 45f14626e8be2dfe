/* The workload for row locks. Each session runs transactions as the PostgreSQL wrapper does: it
 * locks a few rows, idles, commits with the locks' tokens, and releases. Some transactions also
 * write rows that they have not locked, as a bulk write does. Some release while their commit is in
 * flight, as a killed backend does.
 *
 *   K1  Two transactions that held conflicting locks at the same time do not both commit.
 *   K2  A row does not change under a lock that is still held, unless that is KEY SHARE.
 *   K3  A refused commit has applied nothing. Each commit writes a marker to show that.
 *   K4  A write without a lock does not commit while a transaction that commits later holds a
 *       conflicting one. */
#include "client/lock/row_call.h"
#include "sim/workloads/workload_module.h"

enum { ROWS_MAX = 24, LOCKS_MAX = 3, UNLOCKED_MAX = 3, NAME_BYTES = 32, WAIT_MS = 20 };
enum { KEY_SHARE, SHARE, NO_KEY_UPDATE, UPDATE, STRENGTHS };

/* From the PostgreSQL manual, "Conflicting Row-Level Locks". */
static const bool conflicts[STRENGTHS][STRENGTHS] = {
    [KEY_SHARE] = { [UPDATE] = true },
    [SHARE] = { [NO_KEY_UPDATE] = true, [UPDATE] = true },
    [NO_KEY_UPDATE] = { [SHARE] = true, [NO_KEY_UPDATE] = true, [UPDATE] = true },
    [UPDATE] = { true, true, true, true },
};

/* A write without a lock has token 0. Its `to` comes before its `from`, which is the commit's
 * response, so it overlaps only the holds that span its whole commit. */
struct hold {
    uint32_t row, strength;
    uint64_t owner, token, version;
    uint64_t from, to; /* in real-time order: the grant arrived; the commit was submitted */
};

struct locks_part {
    uint32_t row_count, idle_percent;
    struct buf committed[ROWS_MAX]; /* struct hold */
};

struct locks_session {
    uint64_t owner;         /* 0 between transactions */
    uint64_t refused_owner; /* whose marker is to be read; 0 for none */
    uint32_t transactions, wanted, granted;
    uint32_t idle_calls; /* left before the commit */
    struct hold holds[LOCKS_MAX];
    struct hold unlocked[UNLOCKED_MAX];
    uint32_t unlocked_count;
    size_t lock_checks; /* they come first in the commit */
    struct cairn_row_call *call;
    struct env_timer kill;
    struct session *session;
};

static void release(struct session *session)
{
    const struct locks_session *own = session->own;
    row_call_release(session->caller->core, own->owner, 0, LOCKS_MAX, false);
    session_submitted(session);
}

static void end_transaction(struct session *session)
{
    struct locks_session *own = session->own;
    env_timer_stop(&session->caller->env->env, &own->kill);
    release(session);
    own->owner = 0;
}

static void on_kill(struct env_timer *timer)
{
    release(container_of(timer, struct locks_session, kill)->session);
}

static void begin_transaction(struct session *session)
{
    const struct locks_part *part = session->part->own;
    struct locks_session *own = session->own;
    struct random *random = &session->part->random;
    own->session = session;
    own->kill.fire = on_kill;
    own->owner = (uint64_t)session->writer << 32 | ++own->transactions;
    own->wanted = random_percent(random, 10) ? 0 : (uint32_t)random_between(random, 1, LOCKS_MAX);
    own->granted = 0;
    own->idle_calls =
        random_percent(random, part->idle_percent) ? (uint32_t)random_below(random, 40) : 0;
    for (uint32_t i = 0; i < own->wanted; i++) {
        own->holds[i] = (struct hold){ .row = (uint32_t)random_below(random, part->row_count),
                                       .strength = (uint32_t)random_below(random, STRENGTHS),
                                       .owner = own->owner };
    }
}

/* --- Locking */

static void hear_lock(void *arg)
{
    struct session *session = arg;
    struct locks_session *own = session->own;
    const struct row_result *result = row_call_result(own->call);
    int status = result->status;
    if (status == 0 && result->answer.token != 0) {
        struct hold *hold = &own->holds[own->granted++];
        hold->token = result->answer.token;
        hold->version = result->answer.version;
        hold->from = session_place(session);
    } else if (status != 0 || random_percent(&session->part->random, 50)) {
        end_transaction(session);
    }
    cairn_row_call_free(own->call);
    own->call = NULL;
    session_end(session, "a row lock", status);
}

static void ask_lock(struct session *session)
{
    struct locks_session *own = session->own;
    const struct hold *hold = &own->holds[own->granted];
    char name[NAME_BYTES];
    name_numbered(name, sizeof name, "rows", hold->row);
    struct cairn_row_request request = {
        .owner = own->owner,
        .key = name,
        .key_size = strlen(name),
        .number = own->granted + 1,
        .strength = hold->strength,
        .wait_ms = random_percent(&session->part->random, 70) ? WAIT_MS : 0,
    };
    int status = row_call_start(session->caller->core, &request, hear_lock, session,
                                session_begin(session), &own->call);
    if (status == 0) {
        session_submitted(session);
    } else {
        session_end(session, "a row lock", status);
    }
}

/* --- Committing */

static void record_hold(struct part *part, const struct hold *hold)
{
    struct buf *committed = &((struct locks_part *)part->own)->committed[hold->row];
    for (size_t at = 0; at < committed->size; at += sizeof *hold) {
        struct hold other;
        memcpy(&other, committed->data + at, sizeof other);
        if (other.owner != hold->owner && conflicts[other.strength][hold->strength] &&
            other.from < hold->to && hold->from < other.to) {
            part_fail(part, "%s: %lx and %lx held rows/%u at once, and both committed",
                      other.token != 0 && hold->token != 0 ? "K1" : "K4", other.owner, hold->owner,
                      hold->row);
        }
    }
    buf_append(committed, hold, sizeof *hold);
}

static void hear_commit(struct session *session, const struct cairn_outcome *outcome)
{
    struct locks_session *own = session->own;
    for (uint32_t i = 0; outcome->status == 0 && i < own->granted; i++) {
        record_hold(session->part, &own->holds[i]);
    }
    for (uint32_t i = 0; outcome->status == 0 && i < own->unlocked_count; i++) {
        own->unlocked[i].from = session_place(session);
        record_hold(session->part, &own->unlocked[i]);
    }
    if (outcome->status == CAIRN_CONDITION_FAILED && outcome->failed >= own->lock_checks) {
        part_fail(session->part, "K2: a row changed while %lx held its lock", own->owner);
    }
    if (outcome->status == CAIRN_CONDITION_FAILED || outcome->status == CAIRN_ABORTED) {
        own->refused_owner = own->owner;
    }
    end_transaction(session);
}

static struct cairn_request put_of(const char *name, const uint64_t *owner)
{
    return (struct cairn_request){ .verb = CAIRN_PUT,
                                   .key = name,
                                   .key_size = strlen(name),
                                   .value = owner,
                                   .value_size = sizeof *owner };
}

struct commit {
    char names[ROWS_MAX][NAME_BYTES], marker[NAME_BYTES];
    struct cairn_check checks[2 * LOCKS_MAX + UNLOCKED_MAX];
    struct cairn_request writes[LOCKS_MAX + UNLOCKED_MAX + 1];
    bool is_written[ROWS_MAX];
    struct cairn_transaction txn;
};

static void add_check(struct commit *commit, const char *name, enum cairn_condition condition,
                      uint64_t version)
{
    commit->checks[commit->txn.check_count++] = (struct cairn_check){
        .key = name, .key_size = strlen(name), .condition = condition, .version = version
    };
}

static void add_write(struct commit *commit, const struct hold *hold)
{
    const char *name = commit->names[hold->row];
    struct cairn_request removal = { .verb = CAIRN_DELETE, .key = name, .key_size = strlen(name) };
    commit->is_written[hold->row] = true;
    commit->writes[commit->txn.write_count++] =
        hold->token == 0 && hold->strength == UPDATE ? removal : put_of(name, &hold->owner);
}

/* One check covers all writes to its partition. */
static void cover_partition(struct commit *commit, const struct topology *topology,
                            const char *name)
{
    for (size_t i = 0; i < commit->txn.check_count; i++) {
        if (topology_locate(topology, span_of_string(commit->checks[i].key)) ==
            topology_locate(topology, span_of_string(name))) {
            return;
        }
    }
    add_check(commit, name, CAIRN_IF_LOCKED, 0);
}

static void add_unlocked_writes(struct session *session, struct commit *commit)
{
    const struct locks_part *part = session->part->own;
    struct locks_session *own = session->own;
    struct random *random = &session->part->random;
    uint64_t count = own->granted == 0 || random_percent(random, 20)
                         ? random_between(random, 1, UNLOCKED_MAX)
                         : 0;
    for (own->unlocked_count = 0; count > 0; count--) {
        uint32_t row = (uint32_t)random_below(random, part->row_count);
        if (commit->is_written[row]) {
            continue;
        }
        struct hold *write = &own->unlocked[own->unlocked_count++];
        *write = (struct hold){ .row = row,
                                .strength = random_percent(random, 30) ? UPDATE : NO_KEY_UPDATE,
                                .owner = own->owner,
                                .to = session_place(session) };
        add_write(commit, write);
        cover_partition(commit, core_topology(session->caller->core), commit->names[row]);
    }
}

static void ask_commit(struct session *session)
{
    struct locks_session *own = session->own;
    struct random *random = &session->part->random;
    struct commit commit = { .txn = { .checks = commit.checks, .writes = commit.writes } };
    for (uint32_t row = 0; row < ROWS_MAX; row++) {
        name_numbered(commit.names[row], NAME_BYTES, "rows", row);
    }
    for (uint32_t i = 0; i < own->granted; i++) {
        struct hold *hold = &own->holds[i];
        hold->to = session_place(session);
        add_check(&commit, commit.names[hold->row], CAIRN_IF_LOCKED, hold->token);
        if (hold->strength >= NO_KEY_UPDATE && !commit.is_written[hold->row] &&
            random_percent(random, 70)) {
            add_write(&commit, hold);
        }
    }
    add_unlocked_writes(session, &commit);
    own->lock_checks = commit.txn.check_count;
    for (uint32_t i = 0; i < own->granted; i++) {
        const struct hold *hold = &own->holds[i];
        if (hold->strength != KEY_SHARE && hold->version != 0) {
            add_check(&commit, commit.names[hold->row], CAIRN_IF_VERSION, hold->version);
        }
    }
    name_numbered(commit.marker, sizeof commit.marker, "markers", session->writer);
    commit.writes[commit.txn.write_count++] = put_of(commit.marker, &own->owner);
    if (random_percent(random, 20)) {
        env_timer_start(&session->caller->env->env, &own->kill, random_below(random, 5000));
    }
    session_transact(session, &commit.txn, hear_commit);
}

static void hear_marker(struct session *session, const struct cairn_result *result, size_t count)
{
    struct locks_session *own = session->own;
    if (result->status == 0 && get_u64(result->value) == own->refused_owner) {
        part_fail(session->part, "K3: the commit of %lx was refused, but applied",
                  own->refused_owner);
    }
    own->refused_owner = 0;
}

static void ask_marker(struct session *session)
{
    char name[NAME_BYTES];
    name_numbered(name, sizeof name, "markers", session->writer);
    struct cairn_request get = { .verb = CAIRN_GET, .key = name, .key_size = strlen(name) };
    session_call(session, &get, 1, hear_marker);
}

/* --- The module */

static void locks_ask(struct session *session)
{
    struct locks_session *own = session->own;
    if (own->refused_owner != 0 || !core_topology(session->caller->core)) {
        ask_marker(session);
        return;
    }
    if (own->owner == 0) {
        begin_transaction(session);
    }
    if (own->granted < own->wanted) {
        ask_lock(session);
    } else if (own->idle_calls > 0) {
        own->idle_calls--;
        ask_marker(session);
    } else {
        ask_commit(session);
    }
}

static bool locks_ask_final(struct session *session)
{
    bool is_due = ((const struct locks_session *)session->own)->refused_owner != 0;
    if (is_due) {
        ask_marker(session);
    }
    return is_due;
}

static void locks_begin(struct part *part)
{
    struct locks_part *own = part->own;
    own->row_count = (uint32_t)random_between(&part->random, 2, ROWS_MAX);
    own->idle_percent = (uint32_t)random_below(&part->random, 40);
}

/* Each commit was judged when it ended. */
static void locks_judge(struct part *part)
{
    (void)part;
}

static void locks_fini(struct part *part)
{
    struct locks_part *own = part->own;
    for (uint32_t i = 0; i < ROWS_MAX; i++) {
        buf_fini(&own->committed[i]);
    }
}

const struct workload_module workload_row_locks = { .name = "rowlocks",
                                                    .part_bytes = sizeof(struct locks_part),
                                                    .session_bytes = sizeof(struct locks_session),
                                                    .pace = 1,
                                                    .begin = locks_begin,
                                                    .ask = locks_ask,
                                                    .ask_final = locks_ask_final,
                                                    .judge = locks_judge,
                                                    .fini = locks_fini };
