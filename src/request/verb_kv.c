/* Verbs on single keys (get, put, delete, setattr) and multi, which is many of them in one frame.
 * All become operations; each goes to its partition here, or with others of its kind to the node
 * that leads it.
 *
 *   NEW → WRITING → DONE                   the partition here leads: proposed, applied
 *   NEW → READING → READABLE → (DONE)      leadership confirmed, or the leader has told a follower here to
 *                                          where it must have applied; read when the whole request is answered
 *   NEW → FORWARDED → DONE                 another node answered
 *   … → NEW                                no primary, or the wrong one: parked, dispatched again
 *
 * A read's value is taken at the very end, for all operations at once: what the store holds then is
 * committed and no older than what was confirmed, and spans borrowed from the store need not
 * outlive the turn.
 *
 * Reads by lease and stale ones need no leave of others (NEW → READABLE at once, is_alone). Whether
 * they had the right to is judged again after the read, with the clock of that moment: a process
 * that slept between finds out there. Who had not, and who is staler than allowed, goes the
 * linearizable way instead.
 *
 * Keys that a transaction has locked (store/txn/txn_table.h) are waited for: a write before it is proposed, and again if it met the lock only when
 * it was applied; a read, whichever way it came by its leave, before the store is read. It need not wait for a transaction that was prepared
 * after its leave was asked for: what the store holds is what it held then.
 *
 * Keys whose end has come (store.h) are waited for in the same way, until they are removed; stale reads, which wait for nobody, take them for removed.
 *
 * A write stays NEW at its primary until it is its user's turn (share/pacing.h).
 *
 * A write that has missed its deadline (replica/replica_deadline.c) ends with ERR_OVERDUE, unless its session has its result.
 *
 * A read of the past takes the linearizable way, but waits only as past_read.h says.
 *
 * Here: what an operation goes through. verb_kv_take.c takes requests apart, verb_kv_forward.c asks other
 * nodes and hears them, verb_kv_answer.c reads what may be read, judges it and answers, and
 * verb_kv_follow.c reads forwarding notes. */
#include <stdio.h>

#include "base/check.h"
#include "request/files/session_judge.h"
#include "request/files/xattr_guard.h"
#include "request/history/past_read.h"
#include "request/usage/quota_guard.h"
#include "request/verb_kv_private.h"
#include "store/txn/store_range.h"

static const char ended_text[] =
    "the key has expired, and removing it requires a majority of its replicas";

static bool is_locked(const struct operation *operation)
{
    const struct groups *groups = operation->request->host->groups;
    struct replica *replica = groups_find(groups, operation->group);
    uint64_t index = operation->is_alone ? UINT64_MAX : operation->read.index;
    /* A directory's rename locks only a range, so a read of notes waits like a write. */
    bool is_follow = kv_is_follow(operation);
    return replica && (operation->space == CAIRN__V1__SPACE__KEYS || is_follow) &&
           store_is_locked(replica_store(replica), operation->key, is_follow, index);
}

/* A read that began before the end may have the value. */
static bool waits_for_end(const struct operation *operation)
{
    const struct groups *groups = operation->request->host->groups;
    struct replica *replica = groups_find(groups, operation->group);
    bool is_stale = operation->is_alone && kv_is_stale_read(operation);
    return replica && !is_stale &&
           store_is_due(replica_store(replica), operation->key, operation->request->started_us);
}

bool kv_waits_for_lock(const struct operation *operation)
{
    if (kv_is_past_read(operation)) {
        struct replica *replica = groups_find(operation->request->host->groups, operation->group);
        return replica && !past_is_key_final(replica, operation->max_staleness_ms, operation->key);
    }
    if (!kv_is_snapshot_read(operation)) {
        return is_locked(operation) || waits_for_end(operation);
    }
    struct replica *replica =
        groups_find_snapshot_replica(operation->request->host->groups, operation->group);
    const struct store_snapshot *moment =
        snapshot_local(operation->request, operation->max_staleness_ms);
    return replica && moment &&
           store_snapshot_is_key_locked(moment, replica_store(replica), operation->key);
}

/* An earlier try was sent, and not heard of again. If it is applied here, at whichever primary it was committed, its session knows the
 * answer. */
static bool recall(struct operation *operation)
{
    const struct request_host *host = operation->request->host;
    struct replica *replica = groups_find(host->groups, operation->group);
    struct command command;
    struct err err;
    return replica && operation->has_session && !operation->ack_all &&
           command_unpack(blob_span(operation->command), &command, &err) == 0 &&
           store_recall(replica_store(replica), command.session, command.number,
                        &operation->result);
}

void kv_finish(struct operation *operation, int status)
{
    CHECK(operation->state != OPERATION_DONE && operation->state != OPERATION_READABLE);
    if (operation->maybe_applied && !err_is_answer(status)) {
        status = recall(operation) ? operation->result.status : ERR_UNKNOWN_OUTCOME;
    }
    operation->status = status;
    operation->state = status == 0 && kv_is_read(operation) && !operation->has_record
                           ? OPERATION_READABLE
                           : OPERATION_DONE;
    operation->request->unfinished--;
}

void kv_ask_again(struct operation *operation)
{
    if (kv_is_stale_read(operation)) {
        kv_bar_weak_way(operation);
        operation->text = NULL; /* the replica that was asked is not heard */
    }
    operation->state = OPERATION_NEW;
    request_park(operation->request);
}

/* --- To the partitions */

static void end_paced_write(struct operation *operation)
{
    if (operation->weight != 0) {
        pacing_end_write(operation->request->account, operation->weight);
        operation->weight = 0;
    }
}

static void on_write_done(struct replica_write *write, int status,
                          const struct store_result *result)
{
    struct operation *operation = container_of(write, struct operation, write);
    if (status != 0 && status != ERR_OVERDUE && status != ERR_SHUTDOWN) {
        session_judge_note_refused(operation, operation->replica);
    }
    operation->replica = NULL;
    end_paced_write(operation);
    if (status == ERR_OVERDUE && recall(operation)) {
        status = 0;
        result = &operation->result;
    }
    if (status == ERR_NOT_PRIMARY || (status == ERR_UNKNOWN_OUTCOME && operation->has_session) ||
        (status == 0 && result->status == ERR_LOCKED)) {
        /* With a session the retry is harmless whatever became of the first try. */
        operation->maybe_applied = operation->maybe_applied || status == ERR_UNKNOWN_OUTCOME;
        operation->state = OPERATION_NEW;
        /* Its user's queue is served in every turn, and would repeat the write without a pause. */
        list_remove(&operation->request->turn_link);
        if (status == 0) {
            request_park_first(operation->request);
        } else {
            request_park(operation->request);
        }
        return;
    }
    if (status == 0) {
        const struct request_host *host = operation->request->host;
        latency_note(&host->latencies->replication,
                     env_now_us(host->env) - operation->request->started_us);
        operation->result = *result;
        status = result->status;
        if (status == ERR_ABORTED && operation->guards_xattrs) {
            status = ERR_LINKED;
        }
    }
    if (status == ERR_IO) { /* any other failure of the disk stops the node */
        operation->text = "the primary has lost its data directory; nothing was applied, see "
                          "`cairn health`";
    } else if (status == ERR_UNSUPPORTED) { /* store_patch_judge */
        operation->text = "the value is stored in chunks, or would grow by more bytes than the "
                          "patch has; put the whole value";
    }
    kv_finish(operation, status);
    kv_settle(operation->request);
}

static void on_read_done(struct replica_read *read, int status)
{
    struct operation *operation = container_of(read, struct operation, read);
    operation->replica = NULL;
    if (status == ERR_NOT_PRIMARY) {
        operation->is_led_only = true;
        operation->state = OPERATION_NEW;
        request_park(operation->request);
        return;
    }
    kv_finish(operation, status);
    kv_settle(operation->request);
}

/* A command that was proposed before may still be on its way somewhere; proposing stamps a new
 * time, so it needs its own copy. False: there is no memory for that. */
static bool own_command(struct operation *operation)
{
    if (operation->command->references > 1) {
        struct mem_gate *gate = env_gate(operation->request->host->env, MEM_REQUEST);
        struct blob *copy = blob_try_new(gate, operation->command->size);
        if (!copy) {
            return false;
        }
        memcpy(copy->data, operation->command->data, copy->size);
        blob_unref(operation->command);
        operation->command = copy;
    }
    return true;
}

bool kv_may_read_alone(struct operation *operation, struct replica *replica)
{
    if (kv_is_snapshot_read(operation)) {
        return true; /* or it is lost, which reading has found out */
    }
    if (!kv_is_stale_read(operation)) {
        return operation->is_tentative ? replica_seems_current(replica)
                                       : replica_use_lease(replica);
    }
    operation->staleness_ms = replica_staleness_ms(replica);
    return replica_is_readable(replica) && (operation->max_staleness_ms == 0 ||
                                            operation->staleness_ms <= operation->max_staleness_ms);
}

static const char *tell_staleness(struct operation *operation)
{
    enum { TEXT_BYTES = 160 };
    char *text = request_try_alloc(operation->request, TEXT_BYTES);
    if (!text) {
        return "the replica is too stale, and no primary could be reached";
    }
    if (operation->staleness_ms == UINT64_MAX) {
        snprintf(text, TEXT_BYTES,
                 "the replica's staleness is unknown (the limit is %lu ms), and no primary could "
                 "be reached",
                 operation->max_staleness_ms);
    } else {
        snprintf(
            text, TEXT_BYTES,
            "the replica is %lu ms stale (the limit is %lu ms), and no primary could be reached",
            operation->staleness_ms, operation->max_staleness_ms);
    }
    return text;
}

void kv_bar_weak_way(struct operation *operation)
{
    if (kv_is_stale_read(operation) && operation->max_staleness_ms != 0) {
        operation->text = tell_staleness(operation);
    }
    operation->consistency = CAIRN__V1__CONSISTENCY__LINEARIZABLE;
    operation->staleness_ms = 0;
    operation->is_alone = false;
}

static void start_read(struct operation *operation, struct replica *replica,
                       void (*begin)(struct replica *replica, struct replica_read *read))
{
    operation->replica = replica;
    operation->state = OPERATION_READING;
    operation->read = (struct replica_read){ .done = on_read_done };
    begin(replica, &operation->read);
}

static bool yields_to_rename(const struct operation *operation)
{
    struct session_id session = { 0 };
    struct span key;
    command_peek(operation->command, &session, &key);
    return operation->space == CAIRN__V1__SPACE__KEYS &&
           request_yields(operation->request, session, operation->key);
}

static bool exceeds_quota(struct operation *operation, struct replica *replica)
{
    operation->text = operation->is_control
                          ? NULL
                          : quota_guard_key(operation->request, replica_store(replica),
                                            operation->key, operation->command);
    return operation->text != NULL;
}

/* Stays new when there is no memory, or a transaction, a rename or an overdue cache holds the key. */
static void start_here(struct operation *operation, struct replica *replica)
{
    if (kv_is_read(operation)) {
        start_read(operation, replica, replica_read);
    } else if (operation->space == CAIRN__V1__SPACE__KEYS &&
               store_is_locked(replica_store(replica), operation->key, true, UINT64_MAX)) {
        operation->text = err_info(ERR_LOCKED)->text;
        store_range_note_writer(replica_store(replica), operation->key);
    } else if (store_is_due(replica_store(replica), operation->key,
                            env_now_us(operation->request->host->env))) {
        operation->text = ended_text;
    } else if (operation->request->host->cache_leases->overdue_count > 0 &&
               replica_would_stall(replica, operation->command)) {
        operation->text = "a client that caches the key has not answered the recall of its lease";
    } else if (request_owner(operation->request)->reservations.count > 0 &&
               yields_to_rename(operation)) {
        operation->text = "a directory above the key is being renamed";
    } else if (request_owner(operation->request)->quotas && exceeds_quota(operation, replica)) {
        if (!quota_guard_is_ready(replica)) {
            operation->text = NULL;
        } else if (operation->text != quota_guard_wait) {
            kv_finish(operation, ERR_QUOTA);
        }
    } else if (session_judge_refuses(operation, replica)) {
        kv_finish(operation, operation->result.status);
    } else if (own_command(operation)) {
        struct blob *refusal =
            operation->guards_xattrs
                ? xattr_guard_check(operation->request, replica, operation->command)
                : NULL;
        struct blob *payload = refusal ? refusal : blob_ref(operation->command);
        operation->text = NULL;
        operation->replica = replica;
        operation->request->may_have_written = true;
        operation->state = OPERATION_WRITING;
        operation->write = (struct replica_write){ .payload = payload,
                                                   .not_after_us = operation->not_after_us,
                                                   .ack_all = operation->ack_all,
                                                   .done = on_write_done };
        if (operation->request->account) {
            operation->weight = pacing_begin_write(operation->request, 1, payload->size);
        }
        replica_write(replica, &operation->write);
    }
}

/* The replica here follows, and may answer with its leader's word. */
static bool may_follow(const struct operation *operation, const struct replica *replica)
{
    return kv_is_read(operation) && !operation->is_led_only && replica_may_follow(replica);
}

/* What another node holds of it is asked there. */
static void find_snapshot(struct operation *operation)
{
    const struct request *request = operation->request;
    uint64_t holder = snapshot_holder(request, operation->max_staleness_ms, operation->group);
    if (holder == 0) {
        kv_finish(operation, ERR_SNAPSHOT_LOST);
    } else if (holder == request->host->node_id) {
        operation->is_alone = true;
        kv_finish(operation, 0);
    }
}

/* Whether a write waits for its user's turn. */
static bool is_paced(struct operation *operation)
{
    struct request *request = operation->request;
    operation->is_paced = request->account && !operation->is_control && !pacing_may_write(request);
    if (operation->is_paced) {
        operation->text = "the write waited behind other writes of its user; see `cairn top`";
    }
    return operation->is_paced;
}

/* Begins what the replicas here can do. */
static void dispatch_here(struct request *request)
{
    bool has_write = false, is_delayed = false;
    for (size_t i = 0; i < request->operation_count; i++) {
        struct operation *operation = &request->operations[i];
        struct replica *replica = groups_find(request->host->groups, operation->group);
        if (operation->state == OPERATION_NEW && kv_is_snapshot_read(operation)) {
            find_snapshot(operation);
            continue;
        }
        if (operation->state != OPERATION_NEW || !replica) {
            continue;
        }
        if (kv_is_weak_read(operation) && kv_may_read_alone(operation, replica)) {
            operation->is_alone = true;
            kv_finish(operation, 0);
            continue;
        }
        if (kv_is_stale_read(operation)) {
            kv_bar_weak_way(operation);
        }
        if (replica_is_primary(replica)) {
            if (!kv_is_read(operation)) {
                is_delayed = has_write ? is_delayed : kv_delay_writes(request);
                has_write = true;
                if (is_delayed) {
                    operation->text = request_cold_text;
                    continue;
                }
            }
            if (kv_is_read(operation) ||
                (!is_paced(operation) && request_has_majority(request->host, operation->group))) {
                start_here(operation, replica);
            } /* else it waits: proposed, it might be committed long after its asker gave up */
        } else if (may_follow(operation, replica)) {
            start_read(operation, replica, replica_follow);
        }
    }
    if (request->is_delayed && !is_delayed) {
        kv_end_delay(request);
    }
}

void kv_dispatch(struct request *request)
{
    bool must_park = false;
    dispatch_here(request);
    for (size_t i = 0; i < request->operation_count; i++) {
        struct operation *operation = &request->operations[i];
        if (operation->state != OPERATION_NEW) {
            continue;
        }
        if (operation->is_paced) {
            operation->is_paced = false;
            continue;
        }
        int status;
        struct peer_link *link = kv_choose_link(operation, &status);
        if (status != 0) {
            kv_finish(operation, operation->maybe_applied ? ERR_UNKNOWN_OUTCOME : status);
        } else if (link && !kv_forward_to(request, link, i)) {
            must_park = true; /* what is still new gets another try */
            break;
        } else if (link) {
            continue;
        } else if (operation->text && kv_is_read(operation)) {
            kv_finish(operation,
                      ERR_UNAVAILABLE); /* too stale here: another replica may do better */
        } else {
            must_park = true;
        }
    }
    if (must_park) {
        request_park(request);
    }
    kv_settle(request);
}

/* --- The end */

/* The deadline passed: what is not finished becomes unavailable, or unknown if it may have been
 * applied. */
static void kv_expire(struct request *request)
{
    for (size_t i = 0; i < request->operation_count; i++) {
        struct operation *operation = &request->operations[i];
        int status = operation->maybe_applied ? ERR_UNKNOWN_OUTCOME : ERR_UNAVAILABLE;
        bool is_told = operation->text != NULL;
        switch (operation->state) {
        case OPERATION_WRITING:
            if (operation->write.index != 0) {
                status = ERR_UNKNOWN_OUTCOME;
            }
            if (operation->write.is_applied) {
                operation->text =
                    "applied by a majority; not every reachable replica confirmed in time";
            }
            replica_write_forget(operation->replica, &operation->write);
            end_paced_write(operation);
            break;
        case OPERATION_READING:
            replica_read_forget(operation->replica, &operation->read);
            break;
        case OPERATION_FORWARDED:
            status = kv_is_read(operation) ? ERR_UNAVAILABLE : ERR_UNKNOWN_OUTCOME;
            break;
        case OPERATION_NEW:
            break;
        case OPERATION_READABLE:
            if (kv_waits_for_lock(operation)) {
                operation->status = ERR_UNAVAILABLE;
                operation->text = kv_is_past_read(operation) ? past_waiting_text
                                  : is_locked(operation)     ? err_info(ERR_LOCKED)->text
                                                             : ended_text;
                operation->state = OPERATION_DONE;
            }
            continue;
        case OPERATION_DONE:
            continue;
        }
        if (status == ERR_UNAVAILABLE && kv_is_snapshot_read(operation)) {
            status = ERR_SNAPSHOT_LOST; /* nobody else has that moment */
        }
        if (status == ERR_UNAVAILABLE && !is_told) {
            operation->text = request_tell_reach(request, operation->group);
        }
        kv_finish(operation,
                  status == ERR_UNAVAILABLE && request->is_given_up ? ERR_NOT_PRIMARY : status);
    }
    struct list *taken;
    while ((taken = list_take_first(&request->forwards))) {
        container_of(taken, struct forward, link_in_request)->request = NULL;
    }
    kv_settle(request);
}

/* A write without a session cannot be repeated once it is under way, so it waits for its outcome.
 * Only one node can answer a snapshot read. */
static bool kv_is_stranded(const struct request *request)
{
    for (size_t i = 0; i < request->operation_count; i++) {
        const struct operation *operation = &request->operations[i];
        if (operation->state == OPERATION_DONE || operation->state == OPERATION_READABLE) {
            continue;
        }
        bool may_move = kv_is_read(operation)
                            ? !kv_is_snapshot_read(operation)
                            : operation->has_session || operation->state == OPERATION_NEW;
        if (!may_move || !request_is_stranded(request, operation->group)) {
            return false;
        }
    }
    return request->unfinished > 0;
}

static void kv_drop(struct request *request)
{
    for (size_t i = 0; i < request->operation_count; i++) {
        struct operation *operation = &request->operations[i];
        if (operation->state == OPERATION_WRITING) {
            replica_write_forget(operation->replica, &operation->write);
            end_paced_write(operation);
        } else if (operation->state == OPERATION_READING) {
            replica_read_forget(operation->replica, &operation->read);
        }
        blob_unref(operation->command);
        operation->command = NULL;
    }
    request->operation_count = 0;
    if (request->is_delayed) {
        kv_end_delay(request);
    }
}

const struct request_verb verb_kv = {
    .start = kv_start,
    .look_again = kv_dispatch,
    .answered = kv_forward_answered,
    .lost = kv_forward_lost,
    .expire = kv_expire,
    .is_stranded = kv_is_stranded,
    .drop = kv_drop,
};
