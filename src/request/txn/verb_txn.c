/* The verb txn: checks conditions and writes many keys atomically. The node that receives the
 * request is the coordinator. A "part" is the set of items for one partition, and the lowest
 * partition involved is the transaction's "home". This file also has the verbs stage and outcome.
 *
 * A partition in which the transaction has only a condition can be home too. Otherwise two
 * transactions, each writing a key that the other only checks, could abort each other forever.
 *
 * A transaction within one partition is a single log entry. Otherwise it is a two-phase commit:
 *
 *   PREPARING  Every partition except home checks its conditions and locks its keys.
 *   DECIDING   One entry at home checks and writes home's part. This is the commit point, after
 *              which the client is answered.
 *   SETTLING   The other partitions write or discard what they prepared, and unlock their keys.
 *   ABORTING   Replaces DECIDING after a failure, if another coordinator might still commit.
 *
 * A range condition (base/batch_range.h) has an item for every partition, so they all take part.
 *
 * If the parts are too large for an entry, the client first "stages" them: it sends them in pieces
 * (the verb stage), which wait in their partitions. Home then prepares too, after all others. The
 * decision contains no items, and home is settled like the others. The client may mark parts as
 * "early", because their keys change often. They prepare before the others, even at home.
 *
 * A client that gets no answer repeats the request with the same session number, perhaps at another
 * node. Two coordinators then run the same attempt, and every partition gives both the same answer.
 * A failure that a partition remembers therefore ends the attempt for both. A failure that it does
 * not remember (no space, no memory, too late) might not hit the other coordinator. In that case
 * home is asked to abort, and its answer is the outcome.
 *
 * In the first attempt all partitions prepare in parallel, and any that meets a lock aborts. The
 * client's next attempt is "patient": it prepares one partition at a time, from the highest down,
 * and waits for locks. All patient transactions use the same order, so they cannot deadlock, and
 * one of two conflicting transactions succeeds.
 *
 * While a quota is exceeded, a transaction that may add to it is first *weighed*: its parts go to
 * their primaries, which propose nothing and report what the part would add (usage/quota_guard.h).
 *
 * A request's deadline (Session.not_after_us) applies to the decision. If that is refused after the
 * others have prepared, the attempt is aborted, and the client makes a new one.
 *
 * If this node dies or is too slow, other nodes settle the transaction (verb_txn_settle.c).
 *
 * request.c calls the handlers in verb_txn, verb_stage and verb_outcome for clients
 * (client/txn/txn.c). The coordinator stores nothing on disk: its struct txn lives in the
 * request, which stays after the answer until SETTLING ends. At the deadline the client gets
 * ERR_UNKNOWN_OUTCOME if the decision may have been applied, and otherwise ERR_LOCKED or
 * ERR_UNAVAILABLE. */
#include <stdlib.h>

#include "base/batch_note.h"
#include "base/batch_range.h"
#include "base/check.h"
#include "base/hash.h"
#include "base/internal_key.h"
#include "base/name.h"
#include "base/reference.h"
#include "request/files/tickets.h"
#include "request/files/xattr_guard.h"
#include "request/held_payloads.h"
#include "request/sampler.h"
#include "request/txn/verb_txn_private.h"
#include "request/usage/quota_guard.h"
#include "store/txn/store_txn_result.h"

enum { SETTLE_TIMEOUT_MS = 3000 };
/* A deadline that has passed by every clock. A decision with it only fetches a stored result. */
enum { LONG_AGO_US = 1 };

/* --- Dividing the items among partitions */

struct placed {
    uint32_t partition; /* index in the topology */
    uint32_t number;    /* position in the client's list of items */
    uint64_t hash;
    struct span key, bytes; /* the packed item */
    bool is_write;
};

static int compare_placed(const void *left, const void *right)
{
    const struct placed *a = left, *b = right;
    int order = (a->partition > b->partition) - (a->partition < b->partition);
    order = order ? order : (a->hash > b->hash) - (a->hash < b->hash);
    order = order ? order : span_compare(a->key, b->key);
    return order ? order : (int)b->is_write - (int)a->is_write;
}

struct division {
    struct placed *items; /* sorted by partition */
    size_t count;
    uint32_t part_count;
    bool has_ranges;
};

/* Returns the index of the item's partition in the topology, or 0 if it names a group that is no
 * partition. */
static uint32_t locate(const struct topology *topology, const struct batch_item *item)
{
    if (!batch_names_group(item)) {
        return (uint32_t)topology_locate(topology, item->key);
    }
    const struct topology_partition *partition =
        topology_find_group(topology, get_u32(item->key.data));
    return partition ? (uint32_t)(partition - topology->partitions) : 0;
}

/* Checks that the user may list every key that the range of a condition could contain. The result
 * would otherwise reveal changes of hidden keys. */
static int judge_range(struct request *request, const struct batch_item *item)
{
    const struct topology *topology = request->host->groups->topology;
    struct batch_range range = batch_range_unpack(item);
    struct span from = range.from, to = range.to, next;
    if (locate(topology, item) == 0) {
        return ERR_BAD_REQUEST;
    }
    bool is_allowed = !request_is_judged(request) ||
                      (rights_narrow(request->origin->principal->user, false, &from, &to, &next) &&
                       span_equal(from, range.from) && span_equal(to, range.to));
    return is_allowed ? 0 : request_deny(request, "list", range.from);
}

/* A note needs write permission on both keys. Otherwise a user could make the mounts of other users
 * create files where this user cannot. */
static int judge_note(struct request *request, const struct batch_item *item)
{
    struct batch_note note;
    if (!batch_note_unpack(item, &note) || locate(request->host->groups->topology, item) == 0) {
        return ERR_BAD_REQUEST;
    }
    struct batch_item write = { .kind = BATCH_DELETE, .key = note.from };
    int status = request_judge_write(request, &write);
    write.key = note.to.size > 0 ? note.to : note.source;
    return status != 0 || write.key.size == 0 ? status : request_judge_write(request, &write);
}

static const char checking_text[] =
    "hard links cannot be created or removed until the recovered cluster has checked their counts";

/* A client that trusts a link count which is too low deletes an inode that other links still need.
 * Clients change counts only in transactions, and the check of references only outside them. */
static bool must_await_check(const struct topology *topology, const struct batch_item *item)
{
    return topology->check_stage == CHECK_COUNTS && topology_needs_check(topology) &&
           batch_writes(item) && internal_key_parse(item->key).kind == INTERNAL_CONTENT &&
           item->key.size > strlen(INTERNAL_LINKS) + 16; /* the count, and not the inode */
}

/* Checks that the user may execute the item. An item that only checks, or that has a condition on
 * the value, needs read permission. */
static int judge_item(struct request *request, const struct batch_item *item)
{
    if (item->condition == BATCH_IF_LOCKED) {
        return 0; /* it reveals nothing about the record */
    }
    if (item->kind == BATCH_RANGE) {
        return judge_range(request, item);
    }
    if (batch_is_note(item)) {
        return judge_note(request, item);
    }
    if (must_await_check(request->host->groups->topology, item)) {
        return ERR_BUSY;
    }
    if (item->attributes.stamp != 0 && request->host->groups->topology->feature_level < LEVEL_0_8) {
        return ERR_BUSY; /* the client has learnt of the new level before this node */
    }
    sampler_note(request, batch_writes(item) ? TOP_WRITE : TOP_READ, item->key, item->value.size);
    bool reads = !batch_writes(item) || item->condition == BATCH_IF_VALUE;
    int status = reads ? request_judge_read(request, item->key) : 0;
    return status || !batch_writes(item) ? status : request_judge_write(request, item);
}

/* Tracks references to large values that a transaction moves between keys. */
struct moving {
    struct span
        /* the reference that the previous item put; the next item must remove it from its old
         * key */
        taken;
    struct span
        /* when two keys are swapped: the reference that the first put replaced, which the
         * last one must store */
        owed;
};

/* Checks that a reference to a large value is moved correctly. A move is a put of the reference,
 * directly followed by a delete or put of the old key on the condition that it still holds that
 * reference. Every chunk thus has exactly one owner (L1 in store/large/store_large.c). */
static int judge_reference(const struct batch_item *item, struct moving *moving)
{
    struct reference reference;
    bool is_put = item->attributes.form != FORM_INLINE, gives = moves_gives_reference(item);
    bool is_owed = gives && is_put && moving->taken.data == NULL && moving->owed.data == NULL;
    if ((!is_owed && gives != (moving->taken.data != NULL)) ||
        (!is_owed && gives && !span_equal(item->expected, moving->taken))) {
        return ERR_BAD_REQUEST;
    }
    moving->owed = is_owed ? item->expected : moving->owed;
    moving->taken = is_put ? item->value : (struct span){ 0 };
    if (is_put && span_equal(moving->taken, moving->owed)) {
        *moving = (struct moving){ 0 }; /* the swap is complete, and other items may follow */
    }
    bool may_be = item->kind == BATCH_PUT && item->attributes.form == FORM_MOVED;
    return !is_put || (may_be && reference_unpack(item->value, &reference)) ? 0 : ERR_BAD_REQUEST;
}

/* Validates the items and sorts them by partition. Returns 0, ERR_BAD_REQUEST, ERR_DENIED or
 * ERR_NO_MEMORY. */
static int divide(struct request *request, struct span payload, struct division *out)
{
    struct moving moving = { 0 };
    const struct topology *topology = request->host->groups->topology;
    struct batch_item item;
    struct span rest = payload;
    *out = (struct division){ 0 };
    while (batch_next(&rest, &item)) {
        if (!batch_item_is_whole(&item)) {
            return ERR_BAD_REQUEST;
        }
        int status = judge_item(request, &item);
        status = status ? status : judge_reference(&item, &moving);
        if (status != 0) {
            return status;
        }
        out->count++;
        out->has_ranges = out->has_ranges || item.kind == BATCH_RANGE;
    }
    if (rest.size > 0 || out->count == 0 || !span_equal(moving.taken, moving.owed)) {
        return ERR_BAD_REQUEST;
    }
    out->items = request_try_alloc(request, out->count * sizeof *out->items);
    if (!out->items) {
        return ERR_NO_MEMORY;
    }
    rest = payload;
    for (size_t i = 0; i < out->count; i++) {
        const uint8_t *begin = rest.data;
        batch_next(&rest, &item);
        out->items[i] = (struct placed){ .partition = locate(topology, &item),
                                         .number = (uint32_t)i,
                                         .hash = hash_key(topology->hash_seed, item.key),
                                         .key = item.key,
                                         .bytes = span_of(begin, (size_t)(rest.data - begin)),
                                         .is_write = batch_writes(&item) };
    }
    qsort(out->items, out->count, sizeof *out->items, compare_placed);
    out->part_count = 1;
    for (size_t i = 1; i < out->count; i++) {
        const struct placed *before = &out->items[i - 1], *at = &out->items[i];
        out->part_count += before->partition != at->partition;
        if (at->is_write && before->is_write && before->hash == at->hash &&
            span_equal(before->key, at->key)) {
            return ERR_BAD_REQUEST; /* the same key is written twice */
        }
    }
    return 0;
}

/* Whether the range conditions of each partition are within the limits. */
static bool do_ranges_fit(const struct division *division, const struct topology *topology)
{
    struct range_cost part = { 0 };
    for (size_t i = 0; division->has_ranges && i < division->count; i++) {
        const struct placed *placed = &division->items[i];
        struct span bytes = placed->bytes;
        struct batch_item item;
        if (i > 0 && placed[-1].partition != placed->partition) {
            part = (struct range_cost){ 0 };
        }
        if (batch_next(&bytes, &item) && item.kind == BATCH_RANGE) {
            struct batch_range range = batch_range_unpack(&item);
            if (!range_cost_add(&part, &range.summary, topology->partition_count - 1)) {
                return false;
            }
        }
    }
    return true;
}

/* Returns the command for one partition's items. On failure returns NULL, with ERR_LIMIT or
 * ERR_NO_MEMORY in *status. */
static struct blob *make_part(struct request *request, const struct command *head,
                              const struct placed *items, size_t count, enum txn_stage stage,
                              const uint32_t *groups, uint32_t group_count, int *status)
{
    size_t size = TXN_PART_HEAD_BYTES + 4 * (size_t)group_count;
    for (size_t i = 0; i < count; i++) {
        size += items[i].bytes.size;
    }
    *status = size > LIMIT_PART_BYTES ? ERR_LIMIT : ERR_NO_MEMORY;
    struct buf value = { 0 };
    struct mem_gate *gate = env_gate(request->host->env, MEM_REQUEST);
    if (size > LIMIT_PART_BYTES || !buf_try_reserve(&value, gate, size)) {
        return NULL;
    }
    txn_part_begin(buf_extend(&value, TXN_PART_HEAD_BYTES), stage, group_count);
    buf_append(&value, groups, 4 * (size_t)group_count);
    for (size_t i = 0; i < count; i++) {
        buf_append_span(&value, items[i].bytes);
    }
    struct command command = *head;
    command.value = buf_span(&value);
    if (stage == TXN_PREPARE) {
        command.author = (struct author){ 0 }; /* the settle brings it */
    }
    struct blob *packed = command_try_pack(&command, gate);
    buf_fini(&value);
    return packed;
}

/* Sets up one step and one command per partition; home's command is the decision. Returns 0,
 * ERR_LIMIT or ERR_NO_MEMORY. */
static int make_parts(struct request *request, const struct command *head,
                      const struct division *division)
{
    struct txn *txn = request->txn;
    const struct topology *topology = request->host->groups->topology;
    uint32_t count = txn->step_count;
    txn->prepares = request_try_alloc(request, count * sizeof *txn->prepares);
    txn->numbers = request_try_alloc(request, count * sizeof *txn->numbers);
    uint32_t *numbers = request_try_alloc(request, division->count * sizeof *numbers);
    uint32_t *groups = request_try_alloc(request, count * sizeof *groups);
    size_t *firsts = request_try_alloc(request, (count + 1) * sizeof *firsts);
    if (!txn->prepares || !txn->numbers || !numbers || !groups || !firsts) {
        return ERR_NO_MEMORY;
    }
    uint32_t part = 0;
    for (size_t i = 0; i < division->count; i++) {
        const struct placed *item = &division->items[i];
        numbers[i] = item->number;
        if (i == 0 || item[-1].partition != item->partition) {
            firsts[part] = i;
            groups[part++] = topology->partitions[item->partition].group;
        }
    }
    firsts[part] = division->count;
    for (uint32_t i = 0; i < count; i++) {
        /* step 0 is home; the other partitions follow from the highest down */
        uint32_t from = i == 0 ? 0 : count - i;
        enum txn_stage stage = count == 1 ? TXN_ALONE : i == 0 ? TXN_DECIDE : TXN_PREPARE;
        int status;
        txn->steps[i].group = groups[from];
        txn->steps[i].is_patient = txn->is_patient;
        txn->numbers[i] = numbers + firsts[from];
        txn->prepares[i] =
            make_part(request, head, division->items + firsts[from],
                      firsts[from + 1] - firsts[from], stage, i == 0 ? groups + 1 : groups,
                      stage == TXN_DECIDE ? count - 1 : stage == TXN_PREPARE, &status);
        if (!txn->prepares[i]) {
            return status;
        }
    }
    return 0;
}

/* --- Answering */

/* Whether a partition remembers this failure, so that every repetition of the attempt gets the same
 * answer. */
static bool is_final(int status)
{
    return status == ERR_EXISTS || status == ERR_NOT_FOUND || status == ERR_CONDITION_FAILED ||
           status == ERR_FENCED || status == ERR_LINKED || status == ERR_MOVED ||
           status == ERR_ABORTED;
}

static void fill_response(struct request *request, Cairn__V1__TxnResponse *response,
                          Cairn__V1__Hint *hint, uint8_t ticket[TICKET_BYTES])
{
    const struct txn *txn = request->txn;
    const struct store_result *home = &txn->steps[0].result;
    cairn__v1__txn_response__init(response);
    request_make_hint(request, txn->steps[0].group, hint);
    response->hint = hint;
    response->failed = txn->failed;
    response->failed_group = txn->failed_group;
    if (txn->status == 0) {
        response->version = txn->step_count == 1 ? home->version : 0;
        struct txn_commit commit;
        bool has_commit = txn_commit_unpack(span_of(txn->commit, txn->commit_size), &commit);
        response->time = has_commit ? commit.time : home->time;
        response->home = txn->steps[0].group;
        response->ticket = tickets_issue_created(request, ticket);
    } else if (txn->status == ERR_CONDITION_FAILED) {
        response->version = txn->is_uncompared;
        response->refusal = txn->refusal;
    } else if (txn->status == ERR_LINKED) {
        response->version = txn->has_xattrs;
    }
}

static void answer(struct request *request)
{
    Cairn__V1__TxnResponse response;
    Cairn__V1__Hint hint;
    int status = request->txn->status;
    if (status != 0 && !is_final(status)) {
        status = request->txn->may_be_decided ? ERR_UNKNOWN_OUTCOME : status;
        bool is_reach = status == ERR_UNAVAILABLE;
        request_fail(request, status,
                     is_reach ? request_tell_reach(request, request->txn->steps[0].group) : NULL);
        return;
    }
    uint8_t ticket[TICKET_BYTES];
    fill_response(request, &response, &hint, ticket);
    request_answer(request, status, 0, &response.base, NULL, 0);
}

/* Notes the first failure. */
static void note(struct txn *txn, uint32_t step, int status, uint64_t reported)
{
    if (txn->status == 0) {
        uint32_t item = (uint32_t)reported; /* see store/txn/store_txn_result.h */
        bool is_condition = is_final(status) && status != ERR_ABORTED;
        txn->status = status;
        txn->failed = !is_condition ? 0 : txn->numbers ? txn->numbers[step][item] : item;
        txn->is_uncompared = is_condition && (reported & STORE_TXN_UNCOMPARED);
        txn->has_xattrs = is_condition && reported == XATTR_GUARD_REFUSED;
        txn->refusal = txn->steps[step].lock_use.refusal;
        txn->failed_group = txn->is_staged ? txn->steps[step].group : 0;
    }
}

/* Sends home's command, and calls `next` with its result. */
static void decide(struct request *request, void (*next)(struct request *request))
{
    struct txn *txn = request->txn;
    txn->phase = TXN_DECIDING;
    txn->next = next;
    struct blob *command = txn->prepares[0];
    txn->prepares[0] = NULL;
    txn_step_begin(request, &txn->steps[0], command);
    txn->steps[0].not_after_us = txn->not_after_us;
    txn_go_on(request);
}

static void alone_done(struct request *request)
{
    struct txn *txn = request->txn;
    txn->may_be_decided = txn->steps[0].maybe_applied;
    const struct store_result *result = &txn->steps[0].result;
    txn->status = 0;
    note(txn, 0, result->status, result->version);
    answer(request);
}

/* --- Several partitions */

/* Called when the outcome is known. Answers the client, then sends the outcome to the partitions
 * that may hold locks. */
static void settle(struct request *request)
{
    struct txn *txn = request->txn;
    Cairn__V1__TxnResponse response;
    Cairn__V1__Hint hint;
    enum txn_verdict verdict = txn->status == 0 ? TXN_COMMITTED : TXN_ABORTED;
    uint8_t ticket[TICKET_BYTES];
    fill_response(request, &response, &hint, ticket);
    if (!request_answer_and_stay(request, txn->status, &response.base)) {
        request_starve(request);
        return;
    }
    txn->phase = TXN_SETTLING;
    txn->next = txn->expired = txn_settled;
    request->deadline_us = env_now_us(request->host->env) + SETTLE_TIMEOUT_MS * 1000ull;
    for (uint32_t i = txn->is_staged ? 0 : 1; i < txn->step_count; i++) {
        const struct txn_step *step = &txn->steps[i];
        /* A partition holds no locks if it was never asked to prepare, or if it has refused and
         * remembers that. A commit is sent to all, because another coordinator may have prepared
         * them. */
        bool is_free =
            step->state == STEP_IDLE || (step->is_applied && is_final(step->result.status));
        if (verdict == TXN_COMMITTED || !is_free) {
            txn_step_begin(request, &txn->steps[i], txn_make_settle(request, &txn->id, 1, verdict));
        }
    }
    txn_go_on(request);
}

static void aborted(struct request *request)
{
    struct txn *txn = request->txn;
    const struct txn_step *home = &txn->steps[0];
    int status = home->result.status;
    if (home->is_applied && (status == ERR_LATE || status == ERR_UNKNOWN_OUTCOME)) {
        txn->status = status; /* only the client knows whether it used another coordinator too */
    }
    if (!home->is_applied || (status != 0 && !is_final(status))) {
        /* This coordinator will send no further decision. Its locks are settled later. */
        answer(request);
        return;
    }
    /* Status 0 means that another coordinator has already committed this attempt. */
    bool needs_new_attempt = txn->status == ERR_LATE || txn->status == ERR_OVERDUE ||
                             (txn->status == ERR_LOCKED && !txn->is_patient);
    txn->status = status == 0 ? 0 : needs_new_attempt ? ERR_ABORTED : txn->status;
    settle(request);
}

static void abort_at_home(struct request *request)
{
    struct txn *txn = request->txn;
    CHECK(txn->status != 0); /* else the client would be told that it committed */
    txn->phase = TXN_ABORTING;
    txn->next = aborted;
    txn_step_begin(request, &txn->steps[0], txn_make_abort(request, &txn->id, txn->client_time));
    txn_go_on(request);
}

static void decided(struct request *request)
{
    struct txn *txn = request->txn;
    const struct txn_step *home = &txn->steps[0];
    int status = home->result.status;
    txn->may_be_decided = home->maybe_applied;
    if (status != 0) {
        note(txn, 0, status, home->result.version);
    }
    if (status == 0 || (home->is_applied && is_final(status))) {
        settle(request);
    } else if (status == ERR_UNKNOWN_OUTCOME || txn->not_after_us == LONG_AGO_US) {
        answer(request);
    } else {
        abort_at_home(request);
    }
}

/* Begins the next prepare of a patient transaction, or all prepares of another. Returns false if
 * none was left. */
static bool prepare_more(struct request *request)
{
    struct txn *txn = request->txn;
    bool has_begun = false;
    for (uint32_t i = 1; i < txn->step_count && !(txn->is_patient && has_begun); i++) {
        if (txn->steps[i].state == STEP_IDLE) {
            struct blob *command = txn->prepares[i];
            txn->prepares[i] = NULL;
            txn_step_begin(request, &txn->steps[i], command);
            has_begun = true;
        }
    }
    return has_begun;
}

/* Begins the prepares of the early parts, and returns false if there is none. Only patient
 * transactions depend on the order, and they have no early parts. */
static bool begin_early(struct request *request)
{
    struct txn *txn = request->txn;
    bool has_begun = false;
    for (uint32_t i = 0; i < txn->step_count; i++) {
        if (txn->steps[i].is_early) {
            struct blob **command = i == 0 ? &txn->own : &txn->prepares[i];
            txn_step_begin(request, &txn->steps[i], *command);
            *command = NULL;
            has_begun = true;
        }
    }
    return has_begun;
}

static void prepared(struct request *request)
{
    struct txn *txn = request->txn;
    uint32_t failed = UINT32_MAX; /* none */
    /* One remembered failure ends the attempt: no coordinator can prepare all parts any more. */
    bool is_over = false;
    for (uint32_t i = txn->is_staged ? 0 : 1; i < txn->step_count && !is_over; i++) {
        const struct txn_step *step = &txn->steps[i];
        bool has_failed = step->state == STEP_DONE && step->result.status != 0;
        is_over = has_failed && step->is_applied && is_final(step->result.status);
        failed = has_failed && (is_over || failed == UINT32_MAX) ? i : failed;
    }
    if (failed != UINT32_MAX) {
        note(txn, failed, txn->steps[failed].result.status, txn->steps[failed].result.version);
    }
    if (is_over) {
        settle(request);
    } else if (failed != UINT32_MAX) {
        abort_at_home(request);
    } else if (prepare_more(request)) {
        txn_go_on(request);
    } else if (txn->own) {
        struct blob *command = txn->own;
        txn->own = NULL;
        txn_step_begin(request, &txn->steps[0], command);
        txn_go_on(request);
    } else if (!moves_are_matched(&txn->tally)) {
        note(txn, 0, ERR_BAD_REQUEST, 0);
        abort_at_home(request);
    } else {
        decide(request, decided);
    }
}

/* Called at the deadline. A coordinator that has not sent its decision by now never will. The
 * primaries settle any remaining locks (verb_txn_settle.c). */
static void expired(struct request *request)
{
    struct txn *txn = request->txn;
    bool may_be_decided = txn->phase == TXN_DECIDING && txn->steps[0].maybe_applied;
    bool is_blocked = false;
    for (uint32_t i = 0; i < txn->step_count; i++) {
        is_blocked = is_blocked || txn->steps[i].result.status == ERR_LOCKED;
    }
    txn->status = may_be_decided ? ERR_UNKNOWN_OUTCOME : is_blocked ? ERR_LOCKED : ERR_UNAVAILABLE;
    answer(request);
}

/* --- Starting a transaction */

/* Sets up the steps of a staged transaction, whose message lists the partitions that hold its
 * pieces. Returns 0, ERR_BAD_REQUEST or ERR_NO_MEMORY. */
static int take_staged(struct request *request, const Cairn__V1__TxnRequest *message,
                       const struct command *head)
{
    struct txn *txn = request->txn;
    uint32_t count = txn->step_count;
    uint32_t *groups = request_try_alloc(request, count * sizeof *groups);
    txn->prepares = request_try_alloc(request, count * sizeof *txn->prepares);
    if (!groups || !txn->prepares) {
        return ERR_NO_MEMORY;
    }
    /* The parts are in the order of the topology. After a recovery, the group numbers are not. */
    const struct topology *topology = request->host->groups->topology;
    const struct topology_partition *before = &topology->partitions[0];
    for (uint32_t i = 0; i < count; i++) {
        groups[i] = message->parts[i]->group;
        const struct topology_partition *partition = topology_find_group(topology, groups[i]);
        if (!partition || partition <= before || message->parts[i]->pieces > TXN_PIECES_MAX) {
            return ERR_BAD_REQUEST;
        }
        before = partition;
    }
    uint8_t *value =
        request_try_alloc(request, TXN_PART_HEAD_BYTES + 4 * (size_t)count + TXN_STAGED_BYTES);
    for (uint32_t i = 0; i <= count && value; i++) { /* the last is home's decision */
        bool is_decision = i == count;
        uint32_t from = is_decision || i == 0 ? 0 : count - i, named = is_decision ? count : 1;
        enum txn_stage stage = is_decision ? TXN_DECIDE : TXN_PREPARE;
        uint8_t *at = txn_part_begin(value, (enum txn_stage)((int)stage | (int)TXN_STAGED), named);
        memcpy(at, groups, 4 * (size_t)named);
        at += 4 * (size_t)named;
        put_u64(at, message->staged);
        put_u32(at + 8, is_decision ? 0 : message->parts[from]->pieces);
        struct command command = *head;
        command.value = span_of(value, (size_t)(at + TXN_STAGED_BYTES - value));
        struct blob *packed = command_try_pack(&command, env_gate(request->host->env, MEM_REQUEST));
        *(is_decision ? &txn->prepares[0] : i == 0 ? &txn->own : &txn->prepares[i]) = packed;
        if (!packed) {
            return ERR_NO_MEMORY;
        }
        if (!is_decision) {
            txn->steps[i].group = groups[from];
            txn->steps[i].is_patient = txn->is_patient;
            txn->steps[i].is_early = message->parts[from]->is_early && !txn->is_patient;
        }
    }
    txn->is_staged = true;
    txn->tally.is_wanted = !request_is_by_admin(request);
    if (txn->tally.is_wanted) {
        env_random(request->host->env, txn->tally.key, sizeof txn->tally.key);
    }
    txn->pieces = (struct txn_id){ head->session, message->staged };
    return value ? 0 : ERR_NO_MEMORY;
}

static struct command make_head(const struct request *request, const Cairn__V1__Session *session)
{
    return (struct command){ .type = COMMAND_TXN,
                             .feature_level =
                                 (uint16_t)request->host->groups->topology->feature_level,
                             .session = { session->id_high, session->id_low },
                             .number = session->number,
                             .lowest = session->lowest,
                             .client_time = session->client_time,
                             .attributes = { .mask = ATTRIBUTE_MTIME } };
}

/* Sets up the transaction's steps and their commands. Returns 0 or an error. After ERR_LIMIT,
 * *limit describes the limit. */
static int take_txn(struct request *request, const Cairn__V1__TxnRequest *message,
                    struct span payload, const char **limit)
{
    struct division division = { .part_count = (uint32_t)message->n_parts };
    struct command head = make_head(request, message->session);
    if (!request_take_author(request, message->session, &head.author)) {
        return ERR_BAD_REQUEST;
    }
    bool is_staged = message->staged != 0;
    int status = !is_staged ? divide(request, payload, &division)
                 : message->n_parts == 0 || message->n_parts > LIMIT_PARTITIONS_MAX
                     ? ERR_BAD_REQUEST
                     : 0;
    if (status != 0 || !txn_make(request, division.part_count)) {
        return status ? status : ERR_NO_MEMORY;
    }
    struct txn *txn = request->txn;
    txn->id = (struct txn_id){ head.session, head.number };
    txn->client_time = head.client_time;
    txn->not_after_us = message->session->not_after_us;
    txn->is_patient = message->is_patient;
    txn->guards_xattrs = message->guards_xattrs;
    txn->next = txn->expired = expired;
    if (!do_ranges_fit(&division, request->host->groups->topology)) {
        *limit = batch_range_limit_text;
        return ERR_LIMIT;
    }
    return is_staged ? take_staged(request, message, &head) : make_parts(request, &head, &division);
}

static bool yields_to_rename(struct request *request)
{
    const struct txn *txn = request->txn;
    for (uint32_t i = 0; i < txn->step_count && !txn->is_staged; i++) {
        struct command command;
        struct txn_part part;
        struct batch_item item;
        bool is_sound = command_unpack_blob(txn->prepares[i], &command, NULL) == 0 &&
                        txn_part_unpack(command.value, &part);
        while (is_sound && batch_next(&part.items, &item)) {
            if (batch_writes(&item) && request_yields(request, txn->id.session, item.key)) {
                return true;
            }
        }
    }
    return false;
}

/* Whether it must wait for its user's turn. If not, it counts as one write for each partition. A
 * staged transaction has done most of its work already. */
static bool waits_for_turn(struct request *request)
{
    struct txn *txn = request->txn;
    size_t bytes = 0;
    if (!request->account || txn->is_staged) {
        return false;
    }
    if (!pacing_may_write(request)) {
        return true;
    }
    for (uint32_t i = 0; i < txn->step_count; i++) {
        bytes += txn->prepares[i]->size;
    }
    txn->weight = pacing_begin_write(request, txn->step_count, bytes);
    return false;
}

/* An overdue decision is sent without its prepares, because the primary of home will refuse it. */
static bool is_overdue(const struct request *request)
{
    const struct txn *txn = request->txn;
    if (txn->not_after_us == 0) {
        return false;
    }
    const struct replica *home = groups_find(request->host->groups, txn->steps[0].group);
    return txn->not_after_us == LONG_AGO_US ||
           (home && replica_is_primary(home) &&
            replica_deadline_clock_us(home) > txn->not_after_us);
}

/* Begins the first steps, or parks the transaction while it holds no locks (V2 in reservations.h). */
static void begin(struct request *request)
{
    struct txn *txn = request->txn;
    if (request_owner(request)->reservations.count > 0 && yields_to_rename(request)) {
        txn->next = begin;
        request_park(request);
        return;
    }
    if (waits_for_turn(request)) {
        txn->next = begin;
        return;
    }
    if (txn->step_count == 1 && !txn->is_staged) {
        decide(request, alone_done);
        return;
    }
    if (is_overdue(request)) { /* it locks nothing, and its number stays unused */
        txn->not_after_us = LONG_AGO_US;
        decide(request, decided);
        return;
    }
    txn->next = prepared;
    if (!begin_early(request)) {
        prepare_more(request);
    }
    txn_go_on(request);
}

/* --- Weighing. A refusal is like a denial: the client knows if an earlier attempt is in doubt. */

static void weighed(struct request *request)
{
    struct txn *txn = request->txn;
    const char *text = NULL;
    int status = 0;
    for (uint32_t i = 0; i < txn->step_count; i++) {
        status = status ? status : txn->steps[i].result.status;
        blob_unref(txn->steps[i].command);
        txn->steps[i].command = NULL;
        txn->steps[i].state = STEP_IDLE;
        txn->steps[i].is_applied = txn->steps[i].maybe_applied = txn->steps[i].is_blocked = false;
    }
    status = status ? status : quota_weights_judge(request, txn->weights, &text);
    txn->weights = NULL;
    if (status == 0) {
        begin(request);
        return;
    }
    txn_discard_if_full(request, status);
    request_fail(request, status, text);
}

static void weigh(struct request *request)
{
    struct txn *txn = request->txn;
    txn->weights = quota_weights_new(request);
    if (!txn->weights) {
        request_fail(request, ERR_NO_MEMORY, NULL);
        return;
    }
    for (uint32_t i = 0; i < txn->step_count; i++) {
        struct blob *part = i == 0 && txn->is_staged ? txn->own : txn->prepares[i];
        txn_step_begin(request, &txn->steps[i], blob_ref(part));
    }
    txn->next = weighed;
    txn_go_on(request);
}

static void txn_start(struct request *request, const struct frame *frame)
{
    Cairn__V1__TxnRequest *message =
        message_unpack(&cairn__v1__txn_request__descriptor, &request->allocator, frame->message);
    if (!message) {
        request_fail_unpack(request);
        return;
    }
    const Cairn__V1__Session *session = message->session;
    if (!session || session->number == 0 || session->lowest > session->number) {
        request_fail(request, ERR_BAD_REQUEST, "a transaction needs a session");
        return;
    }
    /* A staged transaction ignores the payload, so nothing in it would be checked. */
    struct span batch = message->staged ? span_of(NULL, 0) : frame->payload;
    int status = message->staged ? 0 : held_payloads_exchange(request, session, &batch);
    status = status ? status : tickets_take(request, message->tickets, message->lock_place, batch);
    if (status == 0 && message->tickets.len == 0) {
        status = tickets_take_renames(request, &batch);
    }
    const char *limit =
        "the transaction has more than 8 MiB for one partition; split it into smaller transactions";
    status = status ? status : take_txn(request, message, batch, &limit);
    if (status != 0) {
        bool is_checking = status == ERR_BUSY && topology_needs_check(request->host->groups->topology);
        request_fail(request, status,
                     status == ERR_BAD_REQUEST
                         ? "the transaction has a malformed item or claim, or writes a key twice"
                     : status == ERR_LIMIT ? limit
                     : is_checking         ? checking_text
                                           : NULL);
        return;
    }
    struct batch_item first;
    struct span items = batch;
    if (batch_next(&items, &first)) {
        request_name_key(request, first.key);
    }
    request->host->counters->txns++;
    if (request_owner(request)->quotas && quota_guard_concerns(request, batch)) {
        weigh(request);
    } else {
        begin(request);
    }
}

/* Without a route to its home partition this node cannot decide the transaction. The client repeats
 * it at another node under the same number. A staged transaction is costly to start again, so it
 * waits for an election unless this node is cut off from the majority. */
static bool txn_is_stranded(const struct request *request)
{
    const struct txn *txn = request->txn;
    return txn && request_is_stranded(request, txn->steps[0].group) &&
           !(txn->is_staged && request_has_majority(request->host, txn->steps[0].group));
}

const struct request_verb verb_txn = {
    .is_stranded = txn_is_stranded,
    .start = txn_start,
    .look_again = txn_go_on,
    .answered = txn_answered,
    .lost = txn_lost,
    .expire = txn_expire,
    .drop = txn_drop,
};

/* --- The verb stage: stores one piece of a large transaction */

static void stage_done(struct request *request)
{
    const struct txn_step *step = &request->txn->steps[0];
    Cairn__V1__StageResponse response = CAIRN__V1__STAGE_RESPONSE__INIT;
    txn_discard_if_full(request, step->result.status);
    if (step->result.status == 0) {
        request_answer(request, 0, 0, &response.base, NULL, 0);
    } else { /* staging is idempotent, so an unknown outcome is safe to retry */
        request_fail(request,
                     step->result.status == ERR_UNKNOWN_OUTCOME ? ERR_UNAVAILABLE
                                                                : step->result.status,
                     NULL);
    }
}

/* A move between partitions arrives in two pieces, so this node cannot check that its put and its
 * delete match. The coordinator does that (staged_moves.h). */
static bool is_valid_staged_value(const struct batch_item *item)
{
    struct reference reference;
    return item->attributes.form == FORM_INLINE ||
           (item->kind == BATCH_PUT && item->attributes.form == FORM_MOVED &&
            reference_unpack(item->value, &reference));
}

/* Validates the items of a piece. Returns ERR_BAD_REQUEST if one is malformed or belongs to another
 * group, and otherwise the first error of judge_item, or 0. */
static int judge_items(struct request *request, struct span items, uint32_t group)
{
    const struct topology *topology = request->host->groups->topology;
    struct batch_item item;
    while (batch_next(&items, &item)) {
        if (!batch_item_is_whole(&item) || !is_valid_staged_value(&item) ||
            topology->partitions[locate(topology, &item)].group != group) {
            return ERR_BAD_REQUEST;
        }
        int status = judge_item(request, &item);
        if (status != 0) {
            return status;
        }
    }
    return items.size > 0 ? ERR_BAD_REQUEST : 0;
}

static void stage_start(struct request *request, const struct frame *frame)
{
    Cairn__V1__StageRequest *message =
        message_unpack(&cairn__v1__stage_request__descriptor, &request->allocator, frame->message);
    struct buf value = { 0 };
    struct mem_gate *gate = env_gate(request->host->env, MEM_REQUEST);
    size_t size = TXN_PIECE_HEAD_BYTES + frame->payload.size;
    if (!message || !message->session || message->piece >= TXN_PIECES_MAX ||
        frame->payload.size == 0 || size > LIMIT_PART_BYTES) {
        request_fail_unpack(request);
        return;
    }
    int status =
        tickets_take(request, message->tickets, (ProtobufCBinaryData){ 0 }, span_of(NULL, 0));
    status = status ? status : judge_items(request, frame->payload, message->group);
    if (status != 0) {
        request_fail(request, status,
                     status == ERR_BAD_REQUEST ? "the transaction has a malformed item"
                     : status == ERR_BUSY      ? checking_text
                                               : NULL);
        return;
    }
    if (!txn_make(request, 1) || !buf_try_reserve(&value, gate, size)) {
        request_fail(request, ERR_NO_MEMORY, NULL);
        return;
    }
    struct txn_id id = { { message->session->id_high, message->session->id_low }, message->staged };
    txn_id_pack(&id, buf_extend(&value, TXN_ID_BYTES));
    put_u32(buf_extend(&value, 4), message->piece);
    buf_append_span(&value, frame->payload);
    struct command command = { .type = COMMAND_STAGE,
                               .feature_level =
                                   (uint16_t)request->host->groups->topology->feature_level,
                               .attributes = { .mask = ATTRIBUTE_MTIME },
                               .value = buf_span(&value) };
    struct blob *packed = command_try_pack(&command, gate);
    buf_fini(&value);
    request->txn->pieces = id;
    request->txn->next = request->txn->expired = stage_done;
    request->txn->steps[0].group = message->group;
    txn_step_begin(request, &request->txn->steps[0], packed);
    txn_go_on(request);
}

const struct request_verb verb_stage = {
    .is_stranded = txn_is_stranded,
    .start = stage_start,
    .look_again = txn_go_on,
    .answered = txn_answered,
    .lost = txn_lost,
    .expire = txn_expire,
    .drop = txn_drop,
};

/* --- The verb outcome: asks home for the outcome, and aborts an undecided transaction */

static void outcome_known(struct request *request)
{
    const struct txn_step *step = &request->txn->steps[0];
    Cairn__V1__OutcomeResponse response = CAIRN__V1__OUTCOME_RESPONSE__INIT;
    int status = step->result.status;
    if (status == 0 || is_final(status)) {
        request_answer(request, status, 0, &response.base, NULL, 0);
    } else {
        request_fail(request, status == ERR_LATE ? ERR_UNKNOWN_OUTCOME : status, NULL);
    }
}

static void outcome_start(struct request *request, const struct frame *frame)
{
    Cairn__V1__OutcomeRequest *message = message_unpack(&cairn__v1__outcome_request__descriptor,
                                                        &request->allocator, frame->message);
    if (!message || !message->session || message->session->number == 0) {
        request_fail_unpack(request);
        return;
    }
    const Cairn__V1__Session *session = message->session;
    struct txn_id id = { { session->id_high, session->id_low }, session->number };
    if (!txn_make(request, 1)) {
        request_fail(request, ERR_NO_MEMORY, NULL);
        return;
    }
    request->txn->id = id;
    request->txn->next = request->txn->expired = outcome_known;
    request->txn->steps[0].group = message->group;
    txn_step_begin(request, &request->txn->steps[0],
                   txn_make_abort(request, &id, session->client_time));
    txn_go_on(request);
}

const struct request_verb verb_outcome = {
    .is_stranded = txn_is_stranded,
    .start = outcome_start,
    .look_again = txn_go_on,
    .answered = txn_answered,
    .lost = txn_lost,
    .expire = txn_expire,
    .drop = txn_drop,
};
