/* Runs the steps of transactions. A step is one command for one group (verb_txn_private.h). A
 * *patient* step waits for locked keys instead of aborting. This file also has the verb step, by
 * which a node forwards a step to the group's primary.
 *
 *   NEW → WRITING → DONE      the group's primary is here
 *   NEW → FORWARDED → DONE    another node answered
 *   … → NEW                   no primary, the wrong one, or a locked key: parked and retried
 *
 * A step that waits for locks continues as soon as all its keys are free, in any order. That would
 * starve a step whose keys are held by others in turn, so no patient prepare overtakes a step of
 * its group that has waited for OVERDUE_US. This cannot deadlock: the holders that the overdue step
 * waits for are already prepared in this group, and wait only in lower ones.
 *
 * A step can meet a lock when it is applied, because an entry before it in the log took that lock.
 * A patient prepare with ranges then returns to its place in the queue. Range conditions conflict
 * in every partition, so their queue can be seconds long, and a new attempt would start at its end.
 *
 * Preparing or settling a large part takes milliseconds on every replica, and a node applies all
 * committed entries in one turn of its event loop. So a node proposes a large step only while those
 * that it is already proposing cost less than TXN_COST_TURN, over all its groups. The limit is here
 * and not at the coordinator, because recovery sends such steps too (verb_txn_settle.c).
 *
 * Commit times. The node's clock (base/hlc.h) hears the time of every step's result, and every frame
 * between nodes carries the sender's time. So an entry is later than the results of all steps that
 * ended before its own step began: a decision is later than the prepares, and a settle later than
 * the decision.
 *
 * The files listed in verb_txn_private.h allocate steps with txn_make, start them with
 * txn_step_begin and call txn_go_on, which calls txn->next once all are done. The steps live in the
 * request's memory, and txn_drop releases their commands. At the deadline, an unfinished step fails
 * with ERR_UNKNOWN_OUTCOME if it may have been applied, and otherwise with ERR_LOCKED or
 * ERR_UNAVAILABLE. */
#include "base/batch_note.h"
#include "base/check.h"
#include "proto/peer.pb-c.h"
#include "request/files/xattr_guard.h"
#include "request/txn/verb_txn_private.h"
#include "request/usage/quota_guard.h"
#include "store/txn/store_range.h"
#include "store/txn/txn_cost.h"

enum {
    OVERDUE_US = 250 * 1000,
    /* A primary that is out of space refuses every step until it has handed over to another
     * replica. Each refusal wakes the steps behind it, so without a pause they would retry each
     * other for ever within one turn of the event loop. */
    REFUSED_PAUSE_US = 10 * 1000,
};

bool txn_make(struct request *request, uint32_t step_count)
{
    request->txn = request_try_alloc(request, sizeof *request->txn);
    if (request->txn) {
        request->txn->steps = request_try_alloc(request, step_count * sizeof(struct txn_step));
    }
    if (!request->txn || !request->txn->steps) {
        request->txn = NULL;
        return false;
    }
    request->txn->step_count = step_count;
    for (uint32_t i = 0; i < step_count; i++) {
        request->txn->steps[i].request = request;
    }
    return true;
}

/* --- Commands */

static struct blob *pack(const struct request *request, struct command *command)
{
    command->feature_level = (uint16_t)request->host->groups->topology->feature_level;
    return command_try_pack(command, env_gate(request->host->env, MEM_REQUEST));
}

struct blob *txn_make_abort(const struct request *request, const struct txn_id *id,
                            uint64_t client_time)
{
    struct command command = { .type = COMMAND_ABORT,
                               .session = id->session,
                               .number = id->number,
                               .client_time = client_time };
    return pack(request, &command);
}

static void hear(const struct request *request, uint64_t time)
{
    const struct request_host *host = request->host;
    if (time > host->hlc->time) {
        hlc_hear(host->hlc, time, env_now_us(host->env));
    }
}

void txn_note_commit(struct request *request, struct span commit)
{
    struct txn_commit unpacked;
    if (txn_commit_unpack(commit, &unpacked)) {
        memcpy(request->txn->commit, commit.data, commit.size);
        request->txn->commit_size = commit.size;
        hear(request, unpacked.time);
    }
}

struct blob *txn_make_settle(const struct request *request, const struct txn_id *ids, size_t count,
                             enum txn_verdict verdict)
{
    struct buf value = { 0 };
    struct mem_gate *gate = env_gate(request->host->env, MEM_REQUEST);
    size_t commit_size = verdict == TXN_COMMITTED ? request->txn->commit_size : 0;
    if (!buf_try_reserve(&value, gate, count * TXN_SETTLED_BYTES + commit_size)) {
        return NULL;
    }
    for (size_t i = 0; i < count; i++) {
        txn_settled_pack(&ids[i], verdict, buf_extend(&value, TXN_SETTLED_BYTES));
    }
    buf_append(&value, request->txn->commit, commit_size);
    struct command command = { .type = COMMAND_SETTLE,
                               .attributes = { .mask = ATTRIBUTE_MTIME },
                               .value = buf_span(&value) };
    struct blob *packed = pack(request, &command);
    buf_fini(&value);
    return packed;
}

/* --- Steps */

static struct command command_of(const struct txn_step *step)
{
    struct command command;
    struct err err;
    int rc = command_unpack_blob(step->command, &command, &err);
    CHECK(rc == 0);
    return command;
}

static bool is_prepare(const struct txn_step *step)
{
    struct command command = command_of(step);
    return command.type == COMMAND_TXN && command.value.data[0] == TXN_PREPARE;
}

static void start_waiting(struct txn_step *step)
{
    if (!list_is_linked(&step->waiting_link)) {
        step->waiting_us = env_now_us(step->request->host->env);
        list_append(&request_owner(step->request)->waiting, &step->waiting_link);
    }
}

/* Returns a step that was proposed in vain to the place at which it waited. */
static void resume_waiting(struct txn_step *step)
{
    struct list *waiting = &request_owner(step->request)->waiting, *later = waiting->next;
    if (step->waiting_us == 0) {
        return; /* it has not waited */
    }
    while (later != waiting &&
           container_of(later, struct txn_step, waiting_link)->waiting_us < step->waiting_us) {
        later = later->next;
    }
    list_append(later, &step->waiting_link); /* inserts it before `later` */
}

static void stop_waiting(struct txn_step *step)
{
    if (list_is_linked(&step->waiting_link)) {
        list_remove(&step->waiting_link);
        request_owner(step->request)->freed++;
    }
}

static void finish(struct txn_step *step, bool is_applied, const struct store_result *result)
{
    CHECK(step->state != STEP_DONE && step->state != STEP_IDLE);
    stop_waiting(step);
    step->state = STEP_DONE;
    step->is_applied = is_applied;
    step->result = *result;
    step->request->txn->open--;
    if (result->time > step->request->newest_time) {
        step->request->newest_time = result->time;
        hear(step->request, result->time);
    }
}

static void fail(struct txn_step *step, int status)
{
    finish(step, false, &(struct store_result){ .status = status });
}

static void try_again(struct txn_step *step)
{
    step->state = STEP_NEW;
    request_park(step->request);
}

void txn_step_begin(struct request *request, struct txn_step *step, struct blob *command)
{
    blob_unref(step->command);
    step->command = command;
    step->state = STEP_NEW;
    step->maybe_applied = step->is_applied = false;
    step->not_after_us = 0;
    step->is_fetched = false;
    request->txn->open++;
    if (!command) {
        fail(step, ERR_NO_MEMORY);
    }
}

/* Called when the step is no longer being proposed to the local replica. */
static void leave_replica(struct txn_step *step)
{
    row_locks_end_use(request_owner(step->request)->row_locks, step->group, &step->lock_use,
                      step->write.index);
    step->replica = NULL;
    if (step->cost > 0) {
        request_owner(step->request)->proposed_cost -= step->cost;
        request_owner(step->request)->freed++;
        step->cost = 0;
    }
    if (list_is_linked(&step->patient_link)) {
        list_remove(&step->patient_link);
        request_owner(step->request)->freed++;
    }
}

/* Call it right after the step was applied here. If the transaction is decided but the decision
 * is gone, all parts are settled and need no commit any more. */
static void learn_commit(struct txn_step *step)
{
    struct txn_table *txns = store_replica_txns(replica_store(step->replica));
    uint8_t type = step->command->data[0];
    if (list_is_empty(&txns->decisions) || (type != COMMAND_TXN && type != COMMAND_ABORT)) {
        return;
    }
    struct command command = command_of(step);
    struct txn_id id = { command.session, command.number };
    const struct txn_decision *decision = txn_table_find_decision(txns, &id);
    if (decision) {
        txn_note_commit(step->request, decision->commit);
    }
}

static void end_reservations(const struct txn_step *step)
{
    struct requests *requests = request_owner(step->request);
    if (requests->reservations.count > 0) {
        struct command command = command_of(step);
        requests->freed += reservations_note_applied(&requests->reservations, &command);
    }
}

/* Returns whether the replica's session table has the step's result. */
static bool recall(const struct txn_step *step, struct store_result *out)
{
    struct command command = command_of(step);
    return store_recall(replica_store(step->replica), command.session, command.number, out);
}

/* Call it right after the step has succeeded here. Returns 0 or the error that fails the step. */
static int tally_moves(const struct txn_step *step)
{
    struct moves_tally *tally = &step->request->txn->tally;
    if (!tally->is_wanted || !is_prepare(step)) {
        return 0;
    }
    struct command command = command_of(step);
    return moves_tally_part(tally, step->request, replica_store(step->replica), &command);
}

static void on_write_done(struct replica_write *write, int status,
                          const struct store_result *result)
{
    struct txn_step *step = container_of(write, struct txn_step, write);
    struct store_result stored;
    if (status == ERR_OVERDUE && recall(step, &stored)) {
        status = 0;
        result = &stored;
    }
    if (status == ERR_NOT_PRIMARY) {
        step->retry_us = env_now_us(step->request->host->env) + REFUSED_PAUSE_US;
    }
    if (status == 0 && result->status == 0) {
        learn_commit(step);
        end_reservations(step);
        status = tally_moves(step);
    }
    leave_replica(step);
    if (status == 0 && result->status == ERR_LOCKED && is_prepare(step)) {
        if (!step->is_patient) {
            fail(step, ERR_LOCKED);
            txn_go_on(step->request);
            return;
        }
        resume_waiting(step);
    }
    if (status == ERR_NOT_PRIMARY || status == ERR_UNKNOWN_OUTCOME ||
        (status == 0 && result->status == ERR_LOCKED)) {
        step->maybe_applied = step->maybe_applied || status == ERR_UNKNOWN_OUTCOME;
        try_again(step);
        if (status == 0) {
            request_park_first(step->request);
        }
        return;
    }
    if (status == 0 && step->is_refused && result->status == ERR_ABORTED) {
        struct store_result refused = { .status = ERR_LINKED,
                                        .version = XATTR_GUARD_REFUSED,
                                        .time = result->time };
        finish(step, true, &refused);
    } else if (status == 0) {
        finish(step, true, result);
    } else {
        fail(step, status);
    }
    txn_go_on(step->request);
}

/* Copies the command if it is shared. Proposing writes a new timestamp into it, and an earlier
 * proposal may still be using the same bytes. Returns false if out of memory. */
static bool own_command(struct txn_step *step)
{
    if (step->command->references > 1) {
        struct blob *copy =
            blob_try_new(env_gate(step->request->host->env, MEM_REQUEST), step->command->size);
        if (!copy) {
            return false;
        }
        memcpy(copy->data, step->command->data, copy->size);
        blob_unref(step->command);
        step->command = copy;
    }
    return true;
}

/* Whether another patient step is being proposed to this replica. They are proposed one at a time.
 * Otherwise one of the steps that waited together would get the locks, and all others would
 * abort. */
static bool is_queued(const struct txn_step *step, const struct replica *replica)
{
    LIST_FOR(link, &request_owner(step->request)->patient)
    {
        if (container_of(link, struct txn_step, patient_link)->replica == replica) {
            return true;
        }
    }
    return false;
}

static bool is_behind_overdue(const struct txn_step *step)
{
    uint64_t now_us = env_now_us(step->request->host->env);
    LIST_FOR(link, &request_owner(step->request)->waiting)
    {
        const struct txn_step *older = container_of(link, struct txn_step, waiting_link);
        if (older == step || now_us - older->waiting_us < OVERDUE_US) {
            return false;
        }
        if (older->group == step->group) {
            return true;
        }
    }
    return false;
}

/* Returns what proposing the step adds to requests->proposed_cost. */
static uint64_t cost_of(const struct txn_step *step, struct replica *replica)
{
    struct command command = command_of(step);
    uint64_t cost = txn_cost_of_command(store_replica_txns(replica_store(replica)), &command);
    return cost < TXN_COST_SMALL ? 0 : cost;
}

static bool keep_outermost_note(void *ctx, const struct batch_item *item)
{
    struct batch_note *outermost = ctx, note;
    if (item->kind == BATCH_DIRECTORY_NOTE && batch_note_unpack(item, &note) &&
        (outermost->from.size == 0 || span_compare(note.from, outermost->from) < 0)) {
        *outermost = note;
    }
    return false;
}

/* Counts the attempt if the part renames a directory (reservations.h). */
static void note_rename(struct request *request, struct store_replica *store,
                        const struct command *command)
{
    struct batch_note note = { 0 };
    store_txn_find_item(store, command, keep_outermost_note, &note);
    if (note.from.size > 0) {
        reservations_note_attempt(&request_owner(request)->reservations,
                                  &(struct txn_id){ command->session, command->number }, &note,
                                  env_now_us(request->host->env));
    }
}

enum admission { ADMIT_NOW, ADMIT_LATER, ADMIT_NEVER };

/* Decides whether the step is proposed. It waits if its keys are locked, or have expired and are
 * about to be removed. A single-partition transaction holds no locks, so it can always wait. One
 * that is already prepared here (a repeated step, or a staged decision) must not wait for its own
 * locks. A prepare that may not wait for locks fails if its ranges are contended. */
static enum admission admit(const struct txn_step *step, struct replica *replica)
{
    struct store_replica *store = replica_store(replica);
    struct command command = command_of(step);
    if (command.type != COMMAND_TXN) {
        return ADMIT_NOW;
    }
    uint64_t now_us = env_now_us(step->request->host->env);
    if (row_locks_delay(request_owner(step->request)->row_locks, replica, &command)) {
        return ADMIT_LATER;
    }
    if (store_txn_is_due(store, command.value, now_us)) {
        return ADMIT_LATER;
    }
    struct txn_id id = { command.session, command.number };
    if (txn_table_find(store_replica_txns(store), &id)) {
        return ADMIT_NOW;
    }
    if (!step->is_blocked) {
        note_rename(step->request, store, &command);
    }
    uint8_t stage = command.value.data[0];
    if (step->request->host->cache_leases->overdue_count > 0 &&
        replica_would_stall(replica, step->command)) {
        return ADMIT_LATER;
    }
    bool may_wait = step->is_patient || stage == TXN_ALONE;
    if (step->is_patient &&
        (is_queued(step, replica) || (stage == TXN_PREPARE && is_behind_overdue(step)))) {
        return ADMIT_LATER;
    }
    if (may_wait && store_txn_is_locked(store, &command)) {
        return ADMIT_LATER;
    }
    enum store_range_delay delay = store_range_delay(store, &command, step->is_patient, now_us);
    if (delay == STORE_RANGE_READY) {
        return ADMIT_NOW;
    }
    /* A decision may wait too. With ranges, home is the lowest of all partitions, so whatever holds
     * locks there waits for no other lock: it is completely prepared, or it is not patient. */
    return delay == STORE_RANGE_EXPIRING || may_wait || stage == TXN_DECIDE ? ADMIT_LATER
                                                                            : ADMIT_NEVER;
}

static void propose(struct txn_step *step, struct replica *replica, uint64_t cost)
{
    struct blob *entry = row_locks_begin_use(request_owner(step->request)->row_locks, replica,
                                             step->command, &step->lock_use);
    if (!entry) {
        request_park(step->request);
        return;
    }
    step->cost = cost;
    request_owner(step->request)->proposed_cost += cost;
    step->replica = replica;
    step->state = STEP_WRITING;
    step->request->may_have_written = true;
    if (step->is_patient) {
        list_append(&request_owner(step->request)->patient, &step->patient_link);
    }
    struct blob *refusal = step->request->txn->guards_xattrs
                               ? xattr_guard_check(step->request, replica, step->command)
                               : NULL;
    step->is_refused = refusal != NULL;
    if (refusal) {
        blob_unref(entry);
        entry = refusal;
    }
    step->write = (struct replica_write){ .payload = entry,
                                          .not_after_us = step->not_after_us,
                                          .done = on_write_done };
    replica_write(replica, &step->write);
}

/* Sends the step to another node. Returns false if out of memory. */
static bool forward(struct txn_step *step, struct peer_link *link)
{
    struct request *request = step->request;
    Cairn__V1__StepRequest message = CAIRN__V1__STEP_REQUEST__INIT;
    struct conn_piece piece = { blob_span(step->command), step->command };
    message.group = step->group;
    message.is_patient = step->is_patient;
    message.not_after_us = step->not_after_us;
    message.guards_xattrs = request->txn->guards_xattrs;
    message.weighs_for = request->txn->weights ? request->txn->weights->version : 0;
    if (request->txn->tally.is_wanted) {
        message.tally_key = (ProtobufCBinaryData){ MOVES_KEY_BYTES, request->txn->tally.key };
    }
    struct forward *made =
        request_forward(request, link, step->group, VERB_STEP, &message.base, &piece, 1);
    if (!made) {
        return false;
    }
    made->step = step;
    step->state = STEP_FORWARDED;
    request->may_have_written = true;
    return true;
}

static void weigh(struct txn_step *step, struct replica *replica)
{
    struct request *request = step->request;
    if (!quota_guard_is_ready(replica)) {
        request_park(request);
        return;
    }
    struct command command = command_of(step);
    int status =
        quota_weights_add_part(request, request->txn->weights, replica_store(replica), &command);
    step->is_blocked = status == ERR_LOCKED;
    if (step->is_blocked) {
        request_park(request);
    } else {
        finish(step, status == 0, &(struct store_result){ .status = status });
    }
}

struct guarded_part {
    const struct txn *txn;
    struct store_replica *store;
};

static bool fetch_guarded(void *ctx, const struct batch_item *item)
{
    const struct guarded_part *part = ctx;
    if (part->txn->weights ? batch_writes(item)
                           : part->txn->guards_xattrs && batch_may_detach_xattrs(item)) {
        store_fetch_key(part->store, item->key);
    }
    return false;
}

/* Whether the step waits for what the primary reads before proposing it: its staged pieces, and the
 * records for the guards of quotas and extended attributes. */
static bool waits_for_disk(struct txn_step *step, struct replica *replica)
{
    struct request *request = step->request;
    if (step->is_fetched || step->command->data[0] != COMMAND_TXN || !request->host->store) {
        return false;
    }
    if (store_is_awaited(&request->fetching)) {
        return true;
    }
    request_fetch_begin(request);
    if (store_fetch_is_wary(request->host->store)) {
        struct guarded_part part = { request->txn, replica_store(replica) };
        struct command command = command_of(step);
        store_txn_find_item(part.store, &command, fetch_guarded, &part);
    }
    step->is_fetched = !request_fetch_end(request);
    return !step->is_fetched;
}

static void send(struct txn_step *step)
{
    struct request *request = step->request;
    struct replica *replica = groups_find(request->host->groups, step->group);
    int status;
    bool is_primary = replica && replica_is_primary(replica);
    if (is_primary && waits_for_disk(step, replica)) {
        return;
    }
    if (is_primary && request->txn->weights) {
        weigh(step, replica);
        return;
    }
    uint64_t cost = is_primary ? cost_of(step, replica) : 0;
    if ((is_primary && env_now_us(request->host->env) < step->retry_us) ||
        (cost > 0 &&
         (request_owner(request)->proposed_cost >= TXN_COST_TURN || replica_is_paced(replica)))) {
        request_park(request);
        return;
    }
    enum admission admission = is_primary ? admit(step, replica) : ADMIT_NOW;
    if (admission == ADMIT_NEVER) {
        fail(step, ERR_LOCKED); /* not ERR_ABORTED, which says that the partition remembers it */
        return;
    }
    step->is_blocked = admission == ADMIT_LATER;
    if (step->is_blocked) {
        start_waiting(step);
        request_park(request);
        return;
    }
    stop_waiting(step);
    if (is_primary) {
        if (!request_has_majority(request->host, step->group) || !own_command(step)) {
            request_park(request);
            return;
        }
        struct command command = command_of(step);
        status = moves_check_keys(request, replica_store(replica), &command);
        if (status != 0) {
            fail(step, status);
        } else {
            propose(step, replica, cost);
        }
        return;
    }
    struct peer_link *link = request_link_to(request, step->group, &status);
    if (status != 0) {
        fail(step, status);
    } else if (!link || !forward(step, link)) {
        request_park(request);
    }
}

void txn_go_on(struct request *request)
{
    struct txn *txn = request->txn;
    uint32_t busy = 0;
    for (uint32_t i = 0; i < txn->step_count && txn->is_staged; i++) {
        busy += txn->steps[i].state == STEP_WRITING || txn->steps[i].state == STEP_FORWARDED;
    }
    for (uint32_t i = 0; i < txn->step_count; i++) {
        if (txn->steps[i].state == STEP_NEW && busy < TXN_STAGED_STEPS) {
            send(&txn->steps[i]);
            busy += txn->is_staged && txn->steps[i].state != STEP_DONE;
        }
    }
    if (txn->open == 0) {
        txn->next(request);
    }
}

void txn_answered(struct forward *forward, const struct frame *frame)
{
    struct txn_step *step = forward->step;
    struct request *request = step->request;
    if (request_is_elsewhere(frame->status) || frame->status == ERR_UNKNOWN_OUTCOME) {
        step->maybe_applied = step->maybe_applied || frame->status == ERR_UNKNOWN_OUTCOME;
        try_again(step);
        return;
    }
    Cairn__V1__StepResponse *answer = frame->status == 0
                                          ? message_unpack(&cairn__v1__step_response__descriptor,
                                                           &request->allocator, frame->message)
                                          : NULL;
    if (frame->status == 0 && !answer) { /* treat an unreadable answer as lost */
        txn_lost(forward);
        return;
    }
    if (answer && request->txn->weights) {
        quota_weights_add_packed(request->txn->weights,
                                 span_of(answer->weights.data, answer->weights.len));
    }
    if (answer) {
        txn_note_commit(request, span_of(answer->commit.data, answer->commit.len));
        moves_tally_add(&request->txn->tally, span_of(answer->tally.data, answer->tally.len));
        step->lock_use.refusal = answer->refusal;
        finish(step, true,
               &(struct store_result){
                   .status = answer->status, .version = answer->version, .time = answer->time });
    } else {
        fail(step, frame->status);
    }
    txn_go_on(request);
}

void txn_lost(struct forward *forward)
{
    forward->step->maybe_applied = true;
    try_again(forward->step);
}

static void forget(struct txn_step *step)
{
    if (step->state == STEP_WRITING) {
        step->maybe_applied = step->maybe_applied || step->write.index != 0;
        replica_write_forget(step->replica, &step->write);
        leave_replica(step);
    }
    step->maybe_applied = step->maybe_applied || step->state == STEP_FORWARDED;
}

void txn_expire(struct request *request)
{
    struct txn *txn = request->txn;
    for (uint32_t i = 0; i < txn->step_count; i++) {
        struct txn_step *step = &txn->steps[i];
        if (step->state != STEP_IDLE && step->state != STEP_DONE) {
            forget(step);
            fail(step, step->maybe_applied ? ERR_UNKNOWN_OUTCOME
                       : step->is_blocked  ? ERR_LOCKED
                                           : ERR_UNAVAILABLE);
        }
    }
    struct list *taken;
    while ((taken = list_take_first(&request->forwards))) {
        container_of(taken, struct forward, link_in_request)->request = NULL;
    }
    store_wait_cancel(&request->fetching);
    txn->expired(request);
}

void txn_drop(struct request *request)
{
    struct txn *txn = request->txn;
    for (uint32_t i = 0; txn && i < txn->step_count; i++) {
        struct txn_step *step = &txn->steps[i];
        if (step->state == STEP_WRITING) {
            replica_write_forget(step->replica, &step->write);
            leave_replica(step);
        }
        stop_waiting(step);
        blob_unref(step->command);
        if (txn->prepares) {
            blob_unref(txn->prepares[i]);
        }
    }
    if (txn) {
        blob_unref(txn->own);
    }
    if (txn && txn->weight != 0) {
        pacing_end_write(request->account, txn->weight);
    }
    request->txn = NULL;
}

/* --- The verb step */

static void step_done(struct request *request)
{
    const struct txn_step *step = &request->txn->steps[0];
    if (!step->is_applied) {
        int status = step->maybe_applied ? ERR_UNKNOWN_OUTCOME : step->result.status;
        request_fail_elsewhere(request, status, step->group);
        return;
    }
    Cairn__V1__StepResponse response = CAIRN__V1__STEP_RESPONSE__INIT;
    response.status = step->result.status;
    response.version = step->result.version;
    response.time = step->result.time;
    response.refusal = step->lock_use.refusal;
    response.commit = (ProtobufCBinaryData){ request->txn->commit_size, request->txn->commit };
    struct moves_tally *tally = &request->txn->tally;
    if (tally->is_wanted) {
        response.tally = (ProtobufCBinaryData){ sizeof tally->sums, (uint8_t *)tally->sums };
    }
    if (request->txn->weights) {
        response.weights = quota_weights_pack(request, request->txn->weights);
        if (!response.weights.data) {
            request_fail(request, ERR_NO_MEMORY, NULL);
            return;
        }
    }
    request_answer(request, 0, 0, &response.base, NULL, 0);
}

static void step_start(struct request *request, const struct frame *frame)
{
    Cairn__V1__StepRequest *message =
        message_unpack(&cairn__v1__step_request__descriptor, &request->allocator, frame->message);
    struct command command;
    struct err err;
    if (!request->origin->is_node) {
        request_fail(request, ERR_UNKNOWN_VERB, "only cluster nodes may send this request");
        return;
    }
    if (!message || !txn_make(request, 1)) {
        request_fail_unpack(request);
        return;
    }
    if (command_unpack(frame->payload, &command, &err) != 0 || command.type < COMMAND_TXN) {
        request_fail(request, ERR_BAD_REQUEST, "the payload is not a valid transaction command");
        return;
    }
    if (message->weighs_for != 0) {
        request->txn->weights = quota_weights_new(request);
        if (!request->txn->weights || request->txn->weights->version != message->weighs_for) {
            request_fail(request, request->txn->weights ? ERR_BUSY : ERR_NO_MEMORY, NULL);
            return;
        }
    }
    struct blob *copy =
        blob_try_new(env_gate(request->host->env, MEM_REQUEST), frame->payload.size);
    if (copy) {
        memcpy(copy->data, frame->payload.data, copy->size);
    }
    request->txn->next = request->txn->expired = step_done;
    request->txn->steps[0].group = message->group;
    request->txn->steps[0].is_patient = message->is_patient;
    request->txn->guards_xattrs = message->guards_xattrs;
    request->txn->tally.is_wanted = message->tally_key.len == MOVES_KEY_BYTES;
    if (request->txn->tally.is_wanted) {
        memcpy(request->txn->tally.key, message->tally_key.data, MOVES_KEY_BYTES);
    }
    txn_step_begin(request, &request->txn->steps[0], copy);
    request->txn->steps[0].not_after_us = message->not_after_us;
    txn_go_on(request);
}

const struct request_verb verb_step = {
    .start = step_start,
    .look_again = txn_go_on,
    .answered = txn_answered,
    .lost = txn_lost,
    .expire = txn_expire,
    .drop = txn_drop,
};

/* --- Background requests of the node itself */

static const struct request_verb verb_own = {
    .look_again = txn_go_on,
    .answered = txn_answered,
    .lost = txn_lost,
    .expire = txn_expire,
    .drop = txn_drop,
};

void txn_end_own(struct request *request)
{
    request_answer(request, 0, 0, NULL, NULL, 0);
}

struct request *txn_begin_own(struct requests *requests, uint32_t try_ms, uint32_t step_count)
{
    struct request *request = request_begin_own(requests, &verb_own, try_ms);
    if (request && !txn_make(request, step_count)) {
        txn_end_own(request);
        return NULL;
    }
    if (request) {
        request->txn->next = request->txn->expired = txn_end_own;
    }
    return request;
}
