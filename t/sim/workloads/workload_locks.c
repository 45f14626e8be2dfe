/* The workload for locks and fences. Each lock protects one key. A session takes a lock, writes the
 * protected key with its fence, and releases or loses the lock. Sometimes it then continues to
 * write. Some clients are paused for longer than the TTL of the locks that they hold.
 *
 *   L1  The fences of a protected key's versions only grow: holders' writes never interleave.
 *   L2  A new fence is greater than every fence that was granted before the lock was requested.
 *   L3  A write is refused for its fence only if a write with a greater fence was sent.
 *   L4  An exclusive holder is the only holder (in runs with config.judges_early).
 *   L5  A waiting client gets a lock that has no holder (in runs with config.judges_lives). */
#include <inttypes.h>
#include <stdio.h>

#include "base/mem.h"
#include "sim/workloads/workload_module.h"

enum {
    NAME_BYTES = 40,
    LOCKS_MAX = 3,
    TTL_LEAST_MS = 1000,
    TTL_MOST_MS = 5000,
    HOLDING_MOST = 20, /* writes while holding a lock */
    LATE_MOST = 5,     /* bound on the writes after losing it */
    STOP_PERCENT = 4,  /* chance of a pause right after a holder's write */
    STOP_MOST_US = 8 * 1000 * 1000,
    /* The nodes' clocks may differ by a second when an expiry goes by date
     * (store/expiry/expiry_table.h). */
    EARLY_MS = 1500,
    /* One TTL for the key and one for a dead holder's line, plus an election and polling each
     * second. */
    FREE_US = 2 * TTL_MOST_MS * 1000 + 6 * 1000 * 1000,
};

/* A version of a protected key. */
struct written {
    uint64_t version, fence;
};

struct lock {
    struct written *seen; /* by version */
    size_t count, capacity;
    uint64_t asked;   /* the greatest fence that a write was sent with */
    uint64_t told;    /* the greatest fence that was granted */
    uint64_t held_us; /* when it was last seen held */
};

struct lock_part {
    uint32_t lock_count;
    struct lock locks[LOCKS_MAX];
    uint32_t next_final;
};

enum host_state {
    FREE,
    WAITING,
    HOLDING,
    LATE, /* no longer holds the lock, but may still write */
};

/* The state of one session. */
struct host {
    enum host_state state;
    uint32_t lock;          /* the lock's number */
    char name[NAME_BYTES];  /* of the protected key */
    struct core_lock *held; /* held, awaited or lost; NULL: none */
    bool is_shared;
    bool is_releasing;    /* a release is in flight */
    uint64_t told_before; /* lock->told at the time of the request */
    uint64_t since_us;    /* when WAITING began */
    uint64_t fence;       /* of the current or last lock */
    uint32_t left;        /* writes left in this state */
    uint64_t write_fence; /* of the write in flight; 0 for a read */
    bool must_repeat;
};

static struct lock *lock_of(const struct session *session, uint32_t number)
{
    return &((struct lock_part *)session->part->own)->locks[number];
}

static uint64_t true_us(const struct session *session)
{
    return session->part->workload->schedule->now_us;
}

/* --- L1 */

static void saw(struct session *session, uint64_t version, uint64_t fence)
{
    const struct host *host = session->own;
    struct lock *lock = lock_of(session, host->lock);
    size_t at = lock->count;
    while (at > 0 && lock->seen[at - 1].version > version) {
        at--;
    }
    const struct written *before = at > 0 ? &lock->seen[at - 1] : NULL;
    const struct written *after = at < lock->count ? &lock->seen[at] : NULL;
    if (before &&
        (before->fence > fence || (before->version == version && before->fence != fence))) {
        part_fail(session->part, "%s: version %lu has the fence %lu, and version %lu had %lu",
                  host->name, version, fence, before->version, before->fence);
    } else if (after && after->fence < fence) {
        part_fail(session->part, "%s: version %lu has the fence %lu, and version %lu has %lu",
                  host->name, version, fence, after->version, after->fence);
    }
    if (before && before->version == version) {
        return;
    }
    if (lock->count == lock->capacity) {
        lock->capacity = lock->capacity ? 2 * lock->capacity : 64;
        lock->seen = mem_realloc(lock->seen, lock->capacity * sizeof *lock->seen);
    }
    memmove(lock->seen + at + 1, lock->seen + at, (lock->count - at) * sizeof *lock->seen);
    lock->seen[at] = (struct written){ version, fence };
    lock->count++;
}

/* --- Calls */

static void hear(struct session *session, const struct cairn_result *result, size_t count)
{
    struct host *host = session->own;
    const struct lock *lock = lock_of(session, host->lock);
    struct value value;
    enum cairn_verb verb = host->write_fence ? CAIRN_PUT : CAIRN_GET;
    host->must_repeat = session_outcome(verb, result->status) == LINEAR_NOTHING;
    if (host->write_fence != 0) {
        if (result->status == 0 && session->verbs[0] == CAIRN_PUT) { /* a delete has no version */
            saw(session, result->meta.version, host->write_fence);
        } else if (result->status == CAIRN_FENCED && host->write_fence >= lock->asked) {
            part_fail(session->part, "%s: the fence %lu is refused, and none was greater than %lu",
                      host->name, host->write_fence, lock->asked); /* L3 */
        }
    } else if (result->status == 0) {
        struct span key = span_of_string(host->name);
        if (!value_read(key, span_of(result->value, result->value_size), &value)) {
            part_fail(session->part, "%s: holds what was never written", host->name);
            return;
        }
        saw(session, result->meta.version, value.number);
    }
}

static void ask_read(struct session *session)
{
    struct host *host = session->own;
    struct cairn_request request = { .verb = CAIRN_GET,
                                     .key = host->name,
                                     .key_size = strlen(host->name) };
    host->write_fence = 0;
    session_call(session, &request, 1, hear);
}

static void ask_write(struct session *session)
{
    struct host *host = session->own;
    struct lock *lock = lock_of(session, host->lock);
    struct random *random = &session->part->random;
    struct buf bytes = { 0 };
    struct value value = { .writer = session->writer, .number = host->fence };
    struct cairn_request request = { .verb = random_percent(random, 15) ? CAIRN_DELETE : CAIRN_PUT,
                                     .key = host->name,
                                     .key_size = strlen(host->name),
                                     .fence = host->fence };
    if (request.verb == CAIRN_PUT) {
        value_make(&bytes, span_of_string(host->name), &value, random_below(random, 500));
        request.value = bytes.data;
        request.value_size = bytes.size;
        if (random_percent(random, 15)) { /* the fence must outlive the key */
            request.attributes.mask = CAIRN_ATTR_TTL;
            request.attributes.expires_at_us = random_between(random, 100000, 2000000);
        }
    }
    host->write_fence = host->fence;
    lock->asked = host->fence > lock->asked ? host->fence : lock->asked;
    session_call(session, &request, 1, hear);
    buf_fini(&bytes);
}

/* --- Locks */

/* L4 */
static void check_alone(struct session *session)
{
    const struct host *host = session->own;
    const struct workload *workload = session->part->workload;
    for (uint32_t i = 0; i < workload->config.sessions && workload->config.judges_early; i++) {
        const struct session *other = &workload->sessions[i];
        const struct host *second = other->own;
        if (other == session || other->part != session->part || second->state != HOLDING ||
            second->lock != host->lock || (second->is_shared && host->is_shared)) {
            continue;
        }
        uint32_t left_ms = core_lock_left_ms(second->held, caller_now_us(other->caller));
        if (left_ms > EARLY_MS) {
            part_fail(session->part,
                      "lock/%u: client=%u holds it, and client=%u does for %u ms more", host->lock,
                      session->writer, other->writer, left_ms);
        }
    }
}

/* Called when the requested lock is granted. */
static void begin_to_hold(struct session *session)
{
    struct host *host = session->own;
    struct lock *lock = lock_of(session, host->lock);
    host->state = HOLDING;
    host->left = 1 + (uint32_t)random_below(&session->part->random, HOLDING_MOST);
    host->fence = core_lock_fence(host->held);
    LOG_DEBUG(session->part->workload->logger, "client=%u holds lock/%u fence=%lu", session->writer,
              host->lock, host->fence);
    if (host->fence <= host->told_before) {
        part_fail(session->part, "lock/%u: the fence %lu is not greater than %lu", host->lock,
                  host->fence, host->told_before); /* L2 */
    }
    lock->told = host->fence > lock->told ? host->fence : lock->told;
    if (core_lock_left_ms(host->held, caller_now_us(session->caller)) == 0) {
        part_fail(session->part, "lock/%u: client=%u is told that it holds what it has lost",
                  host->lock, session->writer);
    }
    check_alone(session);
}

static void told(void *arg, int status)
{
    struct session *session = arg;
    struct host *host = session->own;
    if (!session->caller->core) {
        return; /* the run is ending */
    }
    schedule_note(session->part->workload->schedule, (uint64_t)-status);
    if (status == 0) {
        begin_to_hold(session);
    } else {
        bool is_lost = host->state == HOLDING;
        host->state = LATE;
        host->left = is_lost ? (uint32_t)random_below(&session->part->random, LATE_MOST) : 0;
    }
}

static void released(void *arg, int status)
{
    struct session *session = arg;
    ((struct host *)session->own)->is_releasing = false;
}

static void give_back(struct session *session)
{
    struct host *host = session->own;
    struct core_lock *held = host->held;
    host->held = NULL;
    host->is_releasing = true;
    core_lock_end(held, released, session, caller_now_us(session->caller));
    if (session->caller->core) {
        caller_wake(session->caller);
    }
}

static void take(struct session *session)
{
    struct host *host = session->own;
    struct random *random = &session->part->random;
    char name[NAME_BYTES];
    host->lock =
        (uint32_t)random_below(random, ((struct lock_part *)session->part->own)->lock_count);
    name_numbered(name, sizeof name, "lock", host->lock);
    name_numbered(host->name, sizeof host->name, "locked", host->lock);
    host->state = WAITING;
    host->is_shared = random_percent(random, 15);
    host->told_before = lock_of(session, host->lock)->told;
    host->since_us = true_us(session);
    struct cairn_lock_options options = {
        .key = name,
        .key_size = strlen(name),
        .is_shared = host->is_shared,
        .is_try = random_percent(random, 10),
        .ttl_ms = (uint32_t)random_between(random, TTL_LEAST_MS, TTL_MOST_MS),
        .timeout_ms = random_percent(random, 30) ? (uint32_t)random_between(random, 100, 5000) : 0,
    };
    int status = core_lock_begin(session->caller->core, &options, told, session,
                                 caller_now_us(session->caller), &host->held);
    if (status != 0) {
        part_fail(session->part, "a lock can't be asked for: %s", err_info(status)->name);
    }
    caller_wake(session->caller);
}

/* L5 */
static void check_wait(struct session *session)
{
    const struct host *host = session->own;
    const struct workload *workload = session->part->workload;
    const struct lock *lock = lock_of(session, host->lock);
    uint64_t since_us = workload->calm_since_us;
    since_us = host->since_us > since_us ? host->since_us : since_us;
    since_us = lock->held_us > since_us ? lock->held_us : since_us;
    if (workload->config.judges_lives && workload->calm_since_us != 0 &&
        true_us(session) > since_us + FREE_US) {
        part_fail(session->part,
                  "lock/%u: client=%u waits for it, and nobody has held it for %lu ms", host->lock,
                  session->writer, (true_us(session) - since_us) / 1000);
    }
}

/* Pauses the whole client process, including its other sessions. It is not told about the pause. */
static void stop_client(struct session *session)
{
    struct workload *workload = session->part->workload;
    uint64_t for_us = random_below(&session->part->random, STOP_MOST_US);
    if (true_us(session) + for_us >= workload->config.stops_until_us) {
        return;
    }
    LOG_INFO(workload->logger, "client=%u is stopped for %lu ms", session->writer, for_us / 1000);
    workload_stop_client(workload, session->caller, for_us);
}

static void locks_ask(struct session *session)
{
    struct host *host = session->own;
    struct random *random = &session->part->random;
    if (host->state == FREE && !host->is_releasing) {
        take(session);
    } else if (host->state == WAITING) {
        check_wait(session);
    } else if (host->state == HOLDING) {
        lock_of(session, host->lock)->held_us = true_us(session);
    }
    if (host->left > 0) {
        host->left--;
        ask_write(session);
        if (host->state == HOLDING && random_percent(random, STOP_PERCENT)) {
            stop_client(session);
        }
        return;
    }
    if (host->held && host->state >= HOLDING) {
        give_back(session);
    }
    if (host->state == HOLDING) {
        host->left = (uint32_t)random_below(random, LATE_MOST);
    }
    host->state = host->state == HOLDING ? LATE : host->state == LATE ? FREE : host->state;
    ask_read(session);
}

static bool locks_rest(struct session *session)
{
    struct host *host = session->own;
    host->state = FREE;
    if (host->held) {
        give_back(session);
        if (session->caller->core) {
            caller_rouse(session->caller); /* we are outside the client's event loop */
        }
    }
    return !host->is_releasing;
}

static bool locks_ask_final(struct session *session)
{
    struct host *host = session->own;
    struct lock_part *part = session->part->own;
    if (!host->must_repeat && part->next_final >= part->lock_count) {
        return false;
    }
    if (!host->must_repeat) {
        host->lock = part->next_final++;
        name_numbered(host->name, sizeof host->name, "locked", host->lock);
    }
    ask_read(session);
    return true;
}

static void locks_begin(struct part *part)
{
    struct lock_part *own = part->own;
    own->lock_count = 1 + (uint32_t)random_below(&part->random, LOCKS_MAX);
}

static void locks_judge(struct part *part)
{
}

static void locks_fini(struct part *part)
{
    struct lock_part *own = part->own;
    for (uint32_t i = 0; i < own->lock_count; i++) {
        mem_free(own->locks[i].seen);
    }
}

const struct workload_module workload_locks = { .name = "locks",
                                                .part_bytes = sizeof(struct lock_part),
                                                .session_bytes = sizeof(struct host),
                                                .pace = 4,
                                                .begin = locks_begin,
                                                .ask = locks_ask,
                                                .rest = locks_rest,
                                                .ask_final = locks_ask_final,
                                                .judge = locks_judge,
                                                .fini = locks_fini };
