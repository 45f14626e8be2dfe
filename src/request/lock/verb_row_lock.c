/* The verb row_lock (RowLockRequest in client.proto). It is never forwarded, because a lock ends
 * with the connection that asked for it.
 *
 * A request for a lock is parked until the lock is granted or wait_ms has passed. In the second
 * case the answer names the blockers, and the lock keeps its place in the queue until its owner
 * asks again or releases it. With wait_ms 0 it does not queue. */
#include "base/internal_key.h"
#include "request/lock/row_locks_private.h"

enum {
    BLOCKERS_MAX = 256,
    REPORT_MS_MAX = 60 * 1000,
    REPORT_SLACK_MS = 500, /* a report outlasts its period by this much */
};

static void drop(struct request *request)
{
    if (request->row_lock) {
        request->row_lock->request = NULL;
    }
}

static void answer_granted(struct request *request, struct replica *replica)
{
    Cairn__V1__RowLockResponse response = CAIRN__V1__ROW_LOCK_RESPONSE__INIT;
    struct record record;
    struct err err;
    response.token = request->row_lock->token;
    if (store_is_awaited(&request->fetching)) {
        return;
    }
    request_fetch_begin(request);
    if (store_get(replica_store(replica), request->row_lock->row->key, &record, &err) == 0) {
        response.version = record.version;
    }
    if (!request_fetch_end(request)) {
        request_answer(request, 0, 0, &response.base, NULL, 0);
    }
}

static void answer_blocked(struct request *request, uint64_t *blockers, size_t count)
{
    Cairn__V1__RowLockResponse response = CAIRN__V1__ROW_LOCK_RESPONSE__INIT;
    response.blockers = blockers;
    response.n_blockers = count;
    if (!request->row_lock->is_queued) {
        row_locks_remove(request_owner(request)->row_locks, request->row_lock);
    }
    request_answer(request, 0, 0, &response.base, NULL, 0);
}

/* The client asks again. */
static void expire(struct request *request)
{
    request_fail(request, ERR_UNAVAILABLE, NULL);
}

static void continue_acquire(struct request *request)
{
    struct row_locks *locks = request_owner(request)->row_locks;
    struct row_lock *lock = request->row_lock;
    struct replica *replica = lock ? groups_find(request->host->groups, lock->group) : NULL;
    if (!replica || !replica_is_primary(replica) || replica_raft(replica)->term != lock->term) {
        expire(request);
        return;
    }
    if (!row_locks_open(locks, replica)) {
        request_park(request);
        return;
    }
    uint64_t blockers[BLOCKERS_MAX];
    size_t count = lock->token == 0 ? lock_queue_blockers(lock, blockers, BLOCKERS_MAX) : 0;
    if (lock->token == 0 && count == 0) {
        row_locks_grant(locks, lock);
    }
    if (lock->token != 0 && row_locks_is_settled(locks, replica, lock)) {
        answer_granted(request, replica);
    } else if ((count > 0 || lock->is_queued) &&
               env_now_us(request->host->env) >= lock->answer_us) {
        answer_blocked(request, blockers, count);
    } else {
        request_park(request);
    }
}

/* Returns the group's replica if it is the primary. Otherwise it fails the request. */
static struct replica *require_primary(struct request *request, uint32_t group)
{
    struct replica *replica = groups_find(request->host->groups, group);
    if (!replica || !replica_is_primary(replica)) {
        request_fail_elsewhere(request, ERR_NOT_PRIMARY, group);
        return NULL;
    }
    return replica;
}

/* An exclusive lock on a table's definition holds back all its writers. A user who may read it only
 * because of a grant on some rows needs no more than a shared one. */
bool row_lock_is_allowed(const struct requests *requests, const struct rights_user *user,
                         struct span key, uint32_t strength)
{
    enum { STRENGTH_SHARE = 1 };
    return rights_allow(user, RIGHTS_READ, key) || internal_key_is_inside(key) ||
           (strength <= STRENGTH_SHARE && generation_is_used_by(requests, user, key));
}

static int judge_lock(struct request *request, struct span key, uint32_t strength)
{
    int status = request_judge_read(request, key);
    bool is_too_strong = status == 0 && request_is_judged(request) &&
                         !row_lock_is_allowed(request_owner(request),
                                              request->origin->principal->user, key, strength);
    return is_too_strong ? request_deny(request, "lock", key) : status;
}

static void acquire(struct request *request, const Cairn__V1__RowLock *wanted, uint32_t wait_ms)
{
    struct requests *requests = request_owner(request);
    const struct topology *topology = request->host->groups->topology;
    struct span key = span_of(wanted->key.data, wanted->key.len);
    uint32_t group = topology->partitions[topology_locate(topology, key)].group;
    struct replica *replica = require_primary(request, group);
    struct row_lock *lock;
    if (!replica) {
        return;
    }
    row_locks_make_room(requests->row_locks, request->account);
    size_t used = requests->row_locks->table.count;
    int status = judge_lock(request, key, wanted->strength);
    if (status == 0) {
        status =
            row_locks_add(requests->row_locks, group, replica_raft(replica)->term, wanted, &lock);
    }
    if (status != 0) {
        request_fail(request, status,
                     status == ERR_LIMIT ? "the node holds too many row locks" : NULL);
        return;
    }
    struct err err;
    if (requests->row_locks->table.count > used &&
        accounts_judge(requests, request->account, SHARE_ROW_LOCKS, used, &err) != 0) {
        row_locks_remove(requests->row_locks, lock);
        request_fail(request, err.code, err.text);
        return;
    }
    if (!lock->account) {
        lock->account = request->account;
        account_take(lock->account, SHARE_ROW_LOCKS);
    }
    if (lock->request) { /* this request repeats that one */
        lock->request->row_lock = NULL;
    }
    list_remove(&lock->origin_link);
    list_append(&request->origin->row_locks, &lock->origin_link);
    lock->is_orphan = lock->is_revocable = false;
    lock->is_queued = wait_ms > 0;
    lock->answer_us = request->started_us + wait_ms * 1000ULL;
    lock->request = request;
    request->row_lock = lock;
    continue_acquire(request);
}

static void report(struct request *request, const Cairn__V1__RowLockRequest *message)
{
    Cairn__V1__RowLockResponse response = CAIRN__V1__ROW_LOCK_RESPONSE__INIT;
    uint64_t period_ms = message->wait_ms < REPORT_MS_MAX ? message->wait_ms : REPORT_MS_MAX;
    if (!require_primary(request, 0)) {
        return;
    }
    int status = deadlock_report(
        &request_owner(request)->row_locks->detector, env_gate(request->host->env, MEM_REQUEST),
        message->owner, message->edges, message->n_edges / 2,
        request->started_us + (period_ms + REPORT_SLACK_MS) * 1000, message->is_patient);
    response.is_deadlock = status == ERR_ABORTED;
    if (status == 0 || response.is_deadlock) {
        request_answer(request, 0, 0, &response.base, NULL, 0);
    } else {
        request_fail(request, status, NULL);
    }
}

static void release(struct request *request, const Cairn__V1__RowLockRequest *message,
                    struct request_origin *origin)
{
    struct requests *requests = request_owner(request);
    struct row_locks *locks = requests->row_locks;
    struct lock_owner *owner = lock_queue_find_owner(&locks->table, message->owner);
    bool has_moved = owner && owner->has_moved;
    bool was_shared = owner && row_locks_release(locks, owner, message->first, message->last);
    if (message->first == 0 && origin->voucher.owner == message->owner) {
        list_remove(&origin->voucher.link);
    }
    if (!origin->is_node && (has_moved || message->is_for_all_nodes)) {
        lock_handover_broadcast(locks, message);
    }
    request_answer(request, 0, 0, NULL, NULL, 0);
    if (was_shared) {
        requests_sweep(requests, false); /* the next in the queue need not wait for a tick */
    }
}

static void start(struct request *request, const struct frame *frame)
{
    struct row_locks *locks = request_owner(request)->row_locks;
    struct request_origin *origin = request->origin;
    bool is_from_node = origin->is_node;
    const Cairn__V1__RowLockRequest *message = message_unpack(
        &cairn__v1__row_lock_request__descriptor, &request->allocator, frame->message);
    if (request->id == 0) {
        request_leave_origin(request);
    }
    if (!message) {
        request_fail_unpack(request);
    } else if (message->action == CAIRN__V1__ROW_LOCK_REQUEST__ACTION__ACQUIRE &&
               message->n_locks == 1 && request->origin && !is_from_node) {
        int refusal = request_judge_writer(request);
        if (refusal != 0) {
            request_fail(request, refusal, NULL);
            return;
        }
        /* The client counts this node as a voucher, also if it is not the primary. */
        lock_handover_vouch(locks, origin, message->locks[0]->owner);
        acquire(request, message->locks[0], message->wait_ms);
    } else if (message->action == CAIRN__V1__ROW_LOCK_REQUEST__ACTION__RELEASE) {
        release(request, message, origin);
    } else if (message->action == CAIRN__V1__ROW_LOCK_REQUEST__ACTION__REPORT) {
        report(request, message);
    } else if (message->action == CAIRN__V1__ROW_LOCK_REQUEST__ACTION__HAND_OVER && is_from_node) {
        lock_handover_receive(locks, message);
        request_answer(request, 0, 0, NULL, NULL, 0);
    } else if (message->action == CAIRN__V1__ROW_LOCK_REQUEST__ACTION__RENEW && is_from_node) {
        lock_handover_renew(locks, message->owner, message->is_gone);
        request_answer(request, 0, 0, NULL, NULL, 0);
    } else if (message->action == CAIRN__V1__ROW_LOCK_REQUEST__ACTION__RENEW) {
        lock_handover_vouch(locks, origin, message->owner);
        request_answer(request, 0, 0, NULL, NULL, 0);
    } else {
        request_fail(request, ERR_BAD_REQUEST, "malformed row lock request");
    }
}

const struct request_verb verb_row_lock = {
    .start = start,
    .look_again = continue_acquire,
    .expire = expire,
    .drop = drop,
};
