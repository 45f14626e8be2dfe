/* Runs a transaction in the client: sends it, retries it after conflicts, and performs its reads if
 * a condition fails.
 *
 *   TRYING ──committed, or failed permanently──▶ callback
 *     │ ▲ └─aborted: others held its keys──▶ TRYING, with is_patient (see TxnRequest)
 *     │ └───────────the conditions hold now──┐
 *     └─a condition failed─▶ READING ──▶ VALIDATING ──nothing changed──▶ callback with the reads
 *                              ▲             │
 *                              └──changed────┘
 *
 * Each attempt is a separate write in the session (call.c), so it is resent if its response is
 * lost, and applied at most once. The next attempt starts only when the previous one is known to
 * have had no effect.
 *
 * An attempt that meets hard links (txn_names.c) or has a value condition on a large value
 * (txn_values.h) is refused. The client then rewrites the batch, in that order, and tries again.
 * An attempt that detaches extended attributes is refused too. The next one has further conditions
 * (txn_xattrs.h), and the attributes are removed between its commit and the callback.
 *
 * Values over 8 MiB are uploaded before the first attempt, which then moves them (txn_uploads.h).
 *
 * A large transaction stages its items first (stage.h), and each attempt only refers to them. So
 * does a *load*, a transaction that the caller writes item by item (core_load_open).
 *
 * The reads must all come from one point in time at which a condition fails. So the keys of the
 * conditions are read together with them. A second transaction (the *validation*), which only checks
 * versions, then validates that all those values existed at the same time. A single key needs no
 * validation.
 *
 * client_txn.c and names.c start a transaction with core_transact, which copies the items. Unless
 * that call fails, the callback runs once and the transaction is then freed; core_txn_abandon frees
 * it earlier, without a callback. Conflicts that last until the deadline end in ERR_ABORTED, and
 * nothing was applied. After ERR_UNKNOWN_OUTCOME the transaction may have committed, and
 * core_txn_outcome finds out by outcome.id. */
#include <stdio.h>
#include <stdlib.h>

#include "base/batch.h"
#include "base/reference.h"
#include "client/core_private.h"
#include "client/file_access.h"
#include "client/files/names.h"
#include "client/files/side_records.h"
#include "client/write_session.h"
#include "client/txn/range.h"
#include "client/txn/stage.h"
#include "client/files/ticket_cache.h"
#include "client/txn/txn_moves.h"
#include "client/txn/txn_uploads.h"
#include "client/txn/txn_values.h"
#include "client/txn/txn_xattrs.h"
#include "client/write_outcome.h"
#include "client/write_fence.h"

enum { ATTEMPTS_MAX = 1000 }; /* then CAIRN_ABORTED; the deadline usually comes first */
/* Room for 256 MiB of values and the keys and headers of about 100,000 items. */
#define BATCH_BYTES_MAX (320ull << 20)

struct core_txn {
    struct core *core;
    cairn_done_transaction done;
    void *arg;
    struct guarded_task guarded;
    struct buf batch;     /* the packed items; of a staged load, those for txn_xattrs_find */
    struct buf validation; /* packed checks of the versions that were read */
    struct span home;     /* the first key, which routes requests until the topology is known */
    uint64_t deadline_us, timeout_us, request;
    uint32_t attempts;
    bool was_overtaken; /* others changed or locked its keys while it read or validated them */
    struct cairn_request *
        asked; /* the reads, then the conditions' other keys; borrows from `keys` and `batch` */
    size_t read_count, asked_count;
    uint32_t *places; /* for each condition, the index of its key in `asked` */
    struct buf keys;
    struct buf definitions; /* keys to announce (index/announce.c) */
    struct cairn_outcome outcome;
    struct stage *stage;     /* NULL if the transaction fits in one frame */
    bool is_sent_outdated;   /* what was sent has conditions that `values` no longer knows */
    struct span rest;        /* the part of the batch that is not staged yet */
    struct buf named;        /* the output of stage_name */
    struct txn_names *names; /* the batch rewritten for hard links; NULL if none was found */
    struct txn_values *values; /* the last comparison of large values; NULL if there is none */
    struct txn_xattrs *xattrs; /* the attribute lists that it detaches; NULL if none was met */
    size_t xattr_checks_at;    /* the position of the first of txn_xattrs_checks */
    struct side_records *removal; /* of those lists, while it is in progress */
    struct txn_uploads uploads;
    char error[sizeof((struct core *)0)->last_error]; /* kept while they are discarded */
    size_t item_count;                                /* in `batch`, unless it is a staged load */
    bool may_detach_xattrs, keeps_xattrs;
    bool is_replacing; /* during core_load_replace */
    bool is_finished; /* the outcome is final */
    /* Range conditions. In `batch` they follow the `key_items` other items. */
    struct range_cost *range_costs; /* by partition; NULL if there is no range */
    size_t range_parts, range_count, key_items;
    size_t range_next; /* the partition at which add_range continues */
    /* The caller's progress callback, set while it is still adding items to a load. */
    void (*moved)(void *arg);
    void *moved_arg;
    char claim[AUTHOR_TEXT_BYTES_MAX + 1];
    bool has_own_claim; /* a load does not use the handle's */
    bool is_load;
};

static void try(struct core_txn *txn);
static void read_else(struct core_txn *txn);
static void resend(struct core_txn *txn);
static bool needs_stage(const struct core_txn *txn);
static void fill_stage(void *arg);

static void txn_free(struct core_txn *txn)
{
    list_remove(&txn->guarded.link);
    side_records_detach(txn->removal);
    txn_uploads_fini(&txn->uploads);
    txn_xattrs_free(txn->xattrs);
    stage_free(txn->stage);
    txn_values_free(txn->values);
    txn_names_free(txn->names);
    buf_fini(&txn->named);
    cairn_outcome_free(&txn->outcome);
    buf_fini(&txn->batch);
    buf_fini(&txn->validation);
    buf_fini(&txn->keys);
    buf_fini(&txn->definitions);
    mem_free(txn->asked);
    mem_free(txn->places);
    mem_free(txn->range_costs);
    mem_free(txn);
}

void cairn_outcome_free(struct cairn_outcome *outcome)
{
    struct cairn_result *reads = outcome->reads;
    for (size_t i = 0; reads && reads[i].status != INT32_MIN; i++) {
        cairn_result_free(&reads[i]);
    }
    mem_free(reads);
    outcome->reads = NULL;
}

/* Returns a description of the limit for which add_item returned `status`, or NULL. */
static const char *name_limit(int status)
{
    if (status == ERR_LIMIT) {
        return "a transaction has at most 320 MiB in all, which leaves room for 256 MiB of values, "
               "and at most 400,000 keys per partition if there are fewer than 16 partitions";
    }
    return status == ERR_VALUE_TOO_LARGE ? "8 MiB for a value in a condition or a load" : NULL;
}

static void call_back(void *arg)
{
    struct core_txn *txn = arg;
    txn->removal = NULL;
    txn->done(txn->arg, &txn->outcome);
    txn_free(txn);
}

static void on_discarded(void *arg, int status)
{
    struct core_txn *txn = arg;
    memcpy(txn->core->last_error, txn->error, sizeof txn->error);
    call_back(txn);
}

static void finish(struct core_txn *txn, int status)
{
    txn->outcome.status = status;
    if (status == ERR_ABORTED) {
        core_set_error(txn->core, status, NULL);
    }
    txn->is_finished = true;
    stage_free(txn->stage); /* its pieces in flight must not call back any more */
    txn->stage = NULL;
    if (status == 0) {
        txn_uploads_mark_moved(&txn->uploads);
    } else if (txn_uploads_discard(&txn->uploads, on_discarded)) {
        memcpy(txn->error, txn->core->last_error, sizeof txn->error);
        return;
    }
    if (status == 0 && txn->xattrs) {
        size_t count;
        const uint32_t *numbers = txn_xattrs_numbers(txn->xattrs, &count);
        txn->removal = side_records_remove(txn->core, numbers, count, txn->claim, call_back, txn,
                                           txn->core->now_us);
    }
    if (!txn->removal) {
        call_back(txn);
    }
}

/* Returns the batch with its hard links resolved. */
static struct span linked_batch(const struct core_txn *txn)
{
    return txn->names ? txn_names_batch(txn->names) : buf_span(&txn->batch);
}

/* Returns that batch with the results of comparing large values. */
static struct span compared_batch(const struct core_txn *txn)
{
    return txn->values ? txn_values_batch(txn->values) : linked_batch(txn);
}

/* Returns the batch that is sent to the nodes. */
static struct span sent_batch(const struct core_txn *txn)
{
    return txn->uploads.count > 0 ? buf_span(&txn->uploads.batch) : compared_batch(txn);
}

static void drop_values(struct core_txn *txn)
{
    txn->is_sent_outdated |= txn->values != NULL;
    txn_values_free(txn->values);
    txn->values = NULL;
}

static uint32_t left_ms(const struct core_txn *txn)
{
    return core_left_ms(txn->core->now_us, txn->deadline_us);
}

static bool is_refusal(int status)
{
    return status == ERR_EXISTS || status == ERR_NOT_FOUND || status == ERR_CONDITION_FAILED ||
           status == ERR_LINKED;
}

/* --- Attempts */

/* Returns the group that decides the transaction. The core must have a topology. */
static uint32_t home_group(const struct core_txn *txn)
{
    return txn->stage ? stage_home(txn->stage) : write_home_group(txn->core, sent_batch(txn));
}

/* Sets outcome.id to identify the attempt that has just ended or is being abandoned. */
static void note_id(struct core_txn *txn)
{
    const struct core *core = txn->core;
    struct session_mark mark = call_mark(txn->core, txn->request);
    if (!core->topology || mark.client_time == 0) {
        return; /* never sent */
    }
    uint32_t group = home_group(txn);
    snprintf(txn->outcome.id, sizeof txn->outcome.id, "%016lx%016lx-%lx-%lx-%x",
             core->session.id_high, mark.id_low, mark.number, mark.client_time, group);
}

/* Returns whether a request may have failed only because the deadline was near. Nodes answer
 * slightly before it (operation_answer_due_us), and their error then, that no primary was elected
 * in time, is rarely the real cause. A request can end up to 1 ms earlier still, because left_ms
 * rounds its timeout down. */
static bool is_time_over(const struct core_txn *txn)
{
    uint64_t fifth = txn->timeout_us / 5;
    uint64_t ahead_us = fifth < CORE_WORD_US ? fifth : CORE_WORD_US;
    return txn->core->now_us + ahead_us + 1000 > txn->deadline_us;
}

/* Returns whether time ran out during repeated conflicts. A node returns ERR_LOCKED only when its
 * own deadline has passed, and that deadline is earlier with each forwarding of the step. */
static bool is_crowded_out(const struct core_txn *txn, int status)
{
    bool is_late = is_time_over(txn) && (status == ERR_UNAVAILABLE || status == ERR_TIMEOUT);
    return (txn->attempts > 0 || txn->was_overtaken) && (is_late || status == ERR_LOCKED);
}

/* Returns whether there is time for another attempt. The answer to an attempt that is sent just
 * before the deadline may come too late, and its outcome would be unknown. That matters with range
 * conditions, whose attempts often wait until the nodes give up. */
static bool has_time_to_retry(const struct core_txn *txn)
{
    return txn->range_costs ? !is_time_over(txn) : txn->core->now_us < txn->deadline_us;
}

/* Returns whether there may be another attempt. */
static bool count_attempt(struct core_txn *txn)
{
    txn->attempts += txn->attempts < ATTEMPTS_MAX;
    return txn->attempts < ATTEMPTS_MAX || (txn->timeout_us == CORE_NEVER_US && !txn->is_load);
}

/* Returns whether the items should be staged again. Nodes discard unused pieces, and then abort
 * every attempt. Without a deadline, nothing else would end that. */
static bool may_restage(const struct core_txn *txn)
{
    return txn->stage && txn->timeout_us == CORE_NEVER_US && !txn->is_load &&
           stage_is_old(txn->stage);
}

static void on_names(void *arg, int status)
{
    struct core_txn *txn = arg;
    if (status != 0) {
        finish(txn, status);
    } else {
        resend(txn);
    }
}

/* If the attempt failed because keys are hard links, or because resolved links have changed, starts
 * resolving them for another attempt. Returns false if it did not start. */
static bool find_names(struct core_txn *txn, int status, size_t failed)
{
    bool is_due = status == ERR_LINKED ||
                  (txn->names && is_refusal(status) && txn_names_is_ours(txn->names, failed));
    if (!is_due || txn->is_load || !count_attempt(txn) ||
        txn->core->now_us >= txn->deadline_us) {
        return false;
    }
    drop_values(txn);
    txn_names_free(txn->names);
    txn->names = txn_names_find(txn->core, buf_span(&txn->batch), left_ms(txn), on_names, txn);
    return txn->names != NULL;
}

/* Converts the position of an item in the batch to the caller's, for whom a range is one item. */
static size_t caller_index(const struct core_txn *txn, size_t item)
{
    return txn->range_parts == 0 || item < txn->key_items
               ? item
               : txn->key_items + (item - txn->key_items) / txn->range_parts;
}

/* Converts a position in the stage, where a range is one item, to that in the batch. */
static size_t batch_index(const struct core_txn *txn, size_t staged)
{
    size_t ranges = staged > txn->key_items ? staged - txn->key_items : 0;
    ranges = ranges < txn->range_count ? ranges : txn->range_count;
    return staged - ranges + ranges * txn->range_parts;
}

/* Ends the attempts. If a condition has failed, performs the caller's reads first. */
static void conclude(struct core_txn *txn, int status)
{
    if (is_refusal(status) && txn->read_count > 0) {
        txn->outcome.status = status;
        read_else(txn);
    } else {
        finish(txn, status);
    }
}

/* Sends the batch again after its conditions have changed, which makes staged pieces useless. */
static void resend(struct core_txn *txn)
{
    CHECK(!txn->is_load || !txn->stage);
    txn_xattrs_free(txn->xattrs);
    txn->xattrs = NULL;
    txn->is_sent_outdated = false;
    if (txn_uploads_rewrite(&txn->uploads, compared_batch(txn)) != 0) {
        finish(txn, ERR_NO_MEMORY);
        return;
    }
    if (!txn->stage && !(txn->uploads.has_links && needs_stage(txn))) {
        try(txn);
        return;
    }
    stage_free(txn->stage);
    txn->stage = NULL;
    buf_clear(&txn->named);
    txn->rest = sent_batch(txn);
    txn->timeout_us = core_timeout_us(left_ms(txn)); /* fill_stage restarts the timeout */
    int status = stage_new(txn->core, txn->timeout_us, fill_stage, txn, &txn->stage);
    if (status != 0) {
        finish(txn, status);
    }
}

static void on_compared(void *arg, int status, size_t failed)
{
    struct core_txn *txn = arg;
    if (status == 0) {
        resend(txn);
        return;
    }
    drop_values(txn);
    txn->outcome.failed = failed;
    conclude(txn, status);
}

/* Returns whether the failed item's value condition may hold nevertheless, because the node could
 * not compare it or because it was resolved. A load has no batch to send again, so it fails. */
static bool needs_comparison(const struct core_txn *txn, const struct cairn_result *result)
{
    size_t failed = txn->outcome.failed;
    if (result->status != ERR_CONDITION_FAILED || txn->is_load) {
        return false;
    }
    bool is_uncompared = result->meta.version != 0; /* see TxnResponse */
    return (is_uncompared && txn_values_has_condition(linked_batch(txn), failed)) ||
           (txn->values && txn_values_is_resolved(txn->values, failed));
}

static void compare_values(struct core_txn *txn)
{
    int status = ERR_ABORTED;
    drop_values(txn);
    txn->outcome.failed = 0;
    if (count_attempt(txn) && txn->core->now_us < txn->deadline_us) {
        status = txn_values_compare(txn->core, linked_batch(txn), txn->deadline_us, on_compared,
                                    txn, &txn->values);
    }
    if (status != 0) {
        finish(txn, status);
    }
}

static void on_xattrs_found(void *arg, int status)
{
    struct core_txn *txn = arg;
    if (status != 0) {
        finish(txn, status);
    } else if (txn->stage) { /* the nodes still have the pieces, so the checks are added to them */
        txn->xattr_checks_at = stage_count(txn->stage);
        txn->rest = txn_xattrs_checks(txn->xattrs);
        buf_clear(&txn->named);
        fill_stage(txn);
    } else {
        struct batch_item item;
        txn->xattr_checks_at = 0;
        for (struct span rest = sent_batch(txn); batch_next(&rest, &item);) {
            txn->xattr_checks_at++;
        }
        try(txn);
    }
}

/* Handles an attempt that has met an attribute list, or in which one of txn_xattrs_checks has
 * failed. A load cannot take back those checks. */
static void find_xattrs(struct core_txn *txn)
{
    if (!count_attempt(txn) || !has_time_to_retry(txn) ||
        (txn->xattrs && txn->is_load)) {
        finish(txn, ERR_ABORTED);
    } else if (txn->xattrs) {
        resend(txn);
    } else {
        int status = txn_xattrs_find(txn->core, linked_batch(txn), left_ms(txn), on_xattrs_found,
                                     txn, &txn->xattrs);
        if (status != 0) {
            finish(txn, status);
        }
    }
}

static void on_tried(void *arg, struct cairn_result *result)
{
    struct core_txn *txn = arg;
    int status = is_crowded_out(txn, result->status) ? ERR_ABORTED : result->status;
    note_id(txn);
    if (status == ERR_ABORTED && count_attempt(txn) && has_time_to_retry(txn)) {
        if (may_restage(txn)) {
            resend(txn);
        } else {
            try(txn);
        }
        return;
    }
    size_t failed =
        txn->stage ? stage_item(txn->stage, result->meta.size) : result->meta.size & UINT32_MAX;
    bool has_xattrs = status == ERR_LINKED && result->meta.version != 0; /* see TxnResponse */
    if (has_xattrs || (txn->xattrs && is_refusal(status) && failed >= txn->xattr_checks_at)) {
        find_xattrs(txn);
        return;
    }
    failed = txn_uploads_original_index(&txn->uploads, failed);
    if (failed == SIZE_MAX) { /* the temporary key has expired or was deleted */
        finish(txn, ERR_ABORTED);
        return;
    }
    if (find_names(txn, status, txn->stage ? batch_index(txn, failed) : failed)) {
        return;
    }
    uint64_t version = status == 0 ? result->meta.version : 0;
    txn->outcome.version = txn->names ? txn_names_version(txn->names, version) : version;
    txn->outcome.commit = call_mark(txn->core, txn->request).commit;
    bool has_failed_item = is_refusal(status) || status == ERR_FENCED || status == ERR_MOVED;
    txn->outcome.failed = !has_failed_item ? 0 : txn->stage ? failed : caller_index(txn, failed);
    if (needs_comparison(txn, result)) {
        compare_values(txn);
    } else {
        conclude(txn, status);
    }
}

static int submit_attempt(struct core_txn *txn)
{
    struct core_question question = {
        .verb = CORE_TXN,
        .is_patient = txn->attempts > 0,
        .is_staged = txn->stage != NULL,
        .is_unguarded = !txn->may_detach_xattrs || txn->keeps_xattrs || txn->xattrs,
        .key = txn->home,
        .value = txn->stage ? buf_span(&txn->named) : sent_batch(txn),
        .claim = txn->claim,
        .group = txn->core->topology ? home_group(txn) : 0,
        .timeout_ms = left_ms(txn),
    };
    struct buf joined = { 0 };
    if (txn->xattrs && !txn->stage) {
        struct span checks = txn_xattrs_checks(txn->xattrs);
        if (!buf_try_reserve(&joined, txn->core->gate, question.value.size + checks.size)) {
            return ERR_NO_MEMORY;
        }
        buf_append_span(&joined, question.value);
        buf_append_span(&joined, checks);
        question.value = buf_span(&joined);
    }
    int status = call_submit_question(txn->core, &question, on_tried, txn, &txn->request);
    buf_fini(&joined);
    if (status == 0) {
        core_guard(txn->core, txn->request, txn->guarded.guard);
        announce_after(txn->core, txn->request, &txn->definitions);
    }
    if (status == 0 && txn->stage) {
        session_join(txn->core, txn->request, stage_session(txn->stage));
    }
    return status;
}

static void try(struct core_txn *txn)
{
    buf_clear(&txn->validation);
    int status = submit_attempt(txn);
    if (status) {
        finish(txn, status);
    }
}

/* --- Large transactions */

/* Stages the remaining items. Once the nodes have all of them, makes the first attempt. */
static void fill_stage(void *arg)
{
    struct core_txn *txn = arg;
    struct batch_item item;
    if (txn->moved) { /* the caller is still adding items */
        txn->moved(txn->moved_arg);
        return;
    }
    int status = stage_status(txn->stage);
    while (status == 0 && batch_next(&txn->rest, &item)) {
        int added = stage_add(txn->stage, &item);
        status = added < 0 ? added : stage_status(txn->stage);
    }
    status = status == 0 ? stage_end(txn->stage) : status;
    if (status == CORE_LOAD_WAITS) {
        return;
    }
    if (status == ERR_ABORTED && may_restage(txn)) {
        resend(txn);
        return;
    }
    if (status == 0 && !stage_name(txn->stage, &txn->named)) {
        status = ERR_NO_MEMORY;
    }
    if (status == ERR_LIMIT) {
        core_set_error(txn->core, status, name_limit(status));
    }
    if (status != 0) {
        finish(txn, status);
        return;
    }
    /* staging does not count toward the timeout */
    txn->deadline_us = txn->core->now_us + txn->timeout_us;
    try(txn);
}

/* --- Reads after a failed condition */

/* Returns whether the item depends on the key's state. A setattr requires the key to exist. */
static bool has_condition(const struct batch_item *item)
{
    return item->condition != BATCH_ALWAYS || item->kind == BATCH_SETATTR;
}

/* Would the transaction's conditions hold for what was read? */
static bool do_conditions_hold(const struct core_txn *txn, const struct cairn_result *results)
{
    struct batch_item item;
    size_t at = 0;
    for (struct span rest = buf_span(&txn->batch); batch_next(&rest, &item);) {
        if (!has_condition(&item)) {
            continue;
        }
        const struct cairn_result *result = &results[txn->places[at++]];
        bool exists = result->status == 0;
        bool holds =
            item.condition == BATCH_IF_ABSENT    ? !exists
            : item.condition == BATCH_IF_VERSION ? exists && result->meta.version == item.version
            : item.condition == BATCH_IF_ID
                ? exists && meta_file_id(item.key, &result->meta) == item.version
            : item.condition == BATCH_IF_UNNUMBERED
                ? exists && meta_file_id(item.key, &result->meta) == item.version &&
                      side_records_number(&result->meta) == 0
            : item.condition == BATCH_IF_VALUE
                ? exists && span_equal(span_of(result->value, result->value_size), item.expected) &&
                      (item.version == 0 || result->meta.version == item.version)
                : exists;
        if (!holds) {
            return false;
        }
    }
    return true;
}

/* Moves the results of the caller's reads into the outcome. Returns false if out of memory. */
static bool keep_reads(struct core_txn *txn, struct cairn_result *results)
{
    cairn_outcome_free(&txn->outcome);
    txn->outcome.reads =
        mem_try_zalloc(txn->core->gate, (txn->read_count + 1) * sizeof *txn->outcome.reads);
    if (!txn->outcome.reads) {
        return false;
    }
    memcpy(txn->outcome.reads, results, txn->read_count * sizeof *results);
    memset(results, 0, txn->read_count * sizeof *results);  /* the outcome owns the values now */
    txn->outcome.reads[txn->read_count].status = INT32_MIN; /* end marker */
    return true;
}

static void on_validated(void *arg, struct cairn_result *result)
{
    struct core_txn *txn = arg;
    if (result->status == 0 ||
        result->status == ERR_LINKED) { /* reads through hard links cannot be validated */
        finish(txn, txn->outcome.status);
    } else if ((is_refusal(result->status) || result->status == ERR_ABORTED) &&
               txn->core->now_us < txn->deadline_us) {
        txn->was_overtaken = true;
        cairn_outcome_free(&txn->outcome);
        read_else(txn);
    } else {
        /* The validation writes nothing, so an unknown outcome is reported as a timeout. */
        bool is_late = result->status == ERR_UNKNOWN_OUTCOME || result->status == ERR_LOCKED ||
                       is_time_over(txn);
        cairn_outcome_free(&txn->outcome);
        finish(txn, is_late ? ERR_TIMEOUT : result->status);
    }
}

/* Submits the validation, which checks that no key has changed since it was read. Returns false if
 * out of memory. */
static bool validate_reads(struct core_txn *txn, const struct cairn_result *results)
{
    buf_clear(&txn->validation);
    for (size_t i = 0; i < txn->asked_count; i++) {
        struct batch_item item = { .kind = BATCH_CHECK,
                                   .condition =
                                       results[i].status == 0 ? BATCH_IF_VERSION : BATCH_IF_ABSENT,
                                   .version = results[i].status == 0 ? results[i].meta.version : 0,
                                   .key = span_of(txn->asked[i].key, txn->asked[i].key_size) };
        if (!batch_try_append(&txn->validation, txn->core->gate, &item)) {
            return false;
        }
    }
    struct core_question question = { .verb = CORE_TXN,
                                      .is_patient = true,
                                      .key = txn->home,
                                      .value = buf_span(&txn->validation),
                                      .timeout_ms = left_ms(txn) };
    return call_submit_question(txn->core, &question, on_validated, txn, &txn->request) == 0;
}

static void on_read(void *arg, struct cairn_result *results, size_t count)
{
    struct core_txn *txn = arg;
    for (size_t i = 0; i < count; i++) {
        if (results[i].status != 0 && results[i].status != ERR_NOT_FOUND) {
            finish(txn, is_crowded_out(txn, results[i].status) ? ERR_TIMEOUT : results[i].status);
            return;
        }
    }
    if (do_conditions_hold(txn, results)) { /* nothing was written, so it is safe to try again */
        txn->was_overtaken = true;
        if (txn->is_sent_outdated) {
            resend(txn);
        } else {
            try(txn);
        }
        return;
    }
    bool is_validated = count > 1;
    if ((is_validated && !validate_reads(txn, results)) || !keep_reads(txn, results)) {
        core_abandon(txn->core, txn->request); /* the validation, if it was submitted */
        finish(txn, ERR_NO_MEMORY);
    } else if (!is_validated) {
        finish(txn, txn->outcome.status);
    }
}

static void read_else(struct core_txn *txn)
{
    for (size_t i = 0; i < txn->asked_count; i++) {
        txn->asked[i].timeout_ms = left_ms(txn);
    }
    int status = core_submit_many(txn->core, txn->asked, txn->asked_count, on_read, txn,
                                  txn->core->now_us, &txn->request);
    if (status) {
        finish(txn, status);
    }
}

/* --- Building and starting */

/* Adds an item. Returns 0 or an error; for a load, 1 if a piece is ready to be sent. */
static int add_item(struct core_txn *txn, const struct batch_item *item)
{
    struct mem_gate *gate = txn->core->gate;
    if (item->key.size == 0) {
        return ERR_KEY_EMPTY;
    }
    if (item->key.size > LIMIT_KEY_BYTES) {
        return ERR_KEY_TOO_LONG;
    }
    if (item->value.size > LIMIT_VALUE_BYTES || item->expected.size > LIMIT_VALUE_BYTES) {
        return ERR_VALUE_TOO_LARGE;
    }
    txn->may_detach_xattrs = txn->may_detach_xattrs || batch_may_detach_xattrs(item);
    if (txn->stage && !txn->keeps_xattrs && txn_xattrs_needs(item)) {
        struct batch_item bare = *item;
        bare.value = bare.expected = span_of(NULL, 0);
        if (!batch_try_append(&txn->batch, gate, &bare)) {
            return ERR_NO_MEMORY;
        }
    }
    if (txn->stage) {
        return stage_add(txn->stage, item);
    }
    if (txn->batch.size + batch_item_size(item) > BATCH_BYTES_MAX) {
        return ERR_LIMIT;
    }
    txn->item_count++;
    return batch_try_append(&txn->batch, gate, item) ? 0 : ERR_NO_MEMORY;
}

static int add_check(struct core_txn *txn, const struct cairn_check *check)
{
    struct batch_item item = { .kind = BATCH_CHECK,
                               .condition = (uint8_t)check->condition,
                               .version = check->condition == CAIRN_IF_VERSION ? check->version : 0,
                               .key = span_of(check->key, check->key_size),
                               .expected = check->condition == CAIRN_IF_VALUE
                                               ? span_of(check->value, check->value_size)
                                               : span_of(NULL, 0) };
    bool is_right = check->condition > CAIRN_ALWAYS && check->condition <= CAIRN_IF_ID;
    if (check->condition == CAIRN_IF_ID) {
        item.version = check->id;
        is_right = check->id != 0;
    } else if (check->condition == CAIRN_IF_LOCKED) {
        item.version = check->version;
        item.expected = span_of(check->value, check->value_size);
        is_right = check->value_size % 8 == 0 && check->value_size <= LIMIT_VALUE_BYTES;
    }
    return is_right ? add_item(txn, &item) : ERR_USAGE;
}

/* Returns whether the write moves a large value's reference to another key (see batch.h and
 * request/txn/verb_txn.c). An ordinary value that merely carries the attributes of a large one does not
 * count. */
static bool is_reference(const struct cairn_request *request)
{
    struct reference reference;
    return request->attributes.form == CAIRN_LARGE && request->verb != CAIRN_SETATTR &&
           reference_unpack(span_of(request->value, request->value_size), &reference);
}

static int add_large_put(struct core_txn *txn, const struct batch_item *put)
{
    struct batch_item empty = *put;
    empty.value = span_of(NULL, 0);
    int status = add_item(txn, &empty);
    return status ? status : txn_uploads_add(&txn->uploads, txn->item_count - 1, put);
}

_Static_assert((int)FILE_ACCESS_IF_UNNUMBERED == (int)BATCH_IF_UNNUMBERED, "it is passed on");

static int add_write(struct core_txn *txn, const struct cairn_request *request)
{
    bool is_moved = is_reference(request);
    const struct cairn_result *replaced =
        request->condition == CAIRN_IF_VALUE ? request->replaced : NULL;
    static const uint8_t kinds[] = {
        [CAIRN_PUT] = BATCH_PUT, [CAIRN_DELETE] = BATCH_DELETE, [CAIRN_SETATTR] = BATCH_SETATTR
    };
    bool gives_number =
        request->condition == FILE_ACCESS_IF_UNNUMBERED && request->verb == CAIRN_SETATTR;
    if (request->verb < CAIRN_PUT || request->verb > CAIRN_SETATTR ||
        (request->condition == CAIRN_IF_VALUE
             ? !replaced || request->verb != CAIRN_PUT
             : (unsigned)request->condition > CAIRN_IF_ID && !gives_number) ||
        !identity_is_sound(request) ||
        request->attributes.mask >= 2 * RECORD_STAMP_STATED ||
        (request->verb != CAIRN_PUT && request->value_size > 0 && !is_moved) ||
        (request->verb == CAIRN_DELETE && request->attributes.mask != 0 && !is_moved) ||
        (request->verb == CAIRN_SETATTR && request->id == 0 && request->ctime_us == 0 &&
         (request->attributes.mask & ~CAIRN_ATTR_UNFINISHED) == 0)) {
        return ERR_USAGE;
    }
    struct batch_item item = { .kind = kinds[request->verb],
                               .condition = (uint8_t)request->condition,
                               .version =
                                   request->condition == CAIRN_IF_VERSION ? request->version : 0,
                               .attributes = attributes_of_caller(&request->attributes),
                               .fence = write_fence_of(request),
                               .key = span_of(request->key, request->key_size),
                               .value = span_of(request->value, request->value_size),
                               .ancestors = ancestors_of_caller(request) };
    if (request->verb != CAIRN_DELETE && !gives_number) {
        attributes_set_identity(&item.attributes, request->id, request->ctime_us);
        attributes_set_stamp(&item.attributes, core_has_stamps(txn->core)
                                                   ? record_stamp_stated(&request->attributes)
                                                   : 0);
    }
    if (request->verb == CAIRN_PUT) {
        announce_note(txn->core, &txn->definitions, item.key, item.value);
    }
    item.attributes.mask |= txn->is_replacing ? ATTRIBUTE_REPLACES : 0;
    if (request->condition == CAIRN_IF_ID || gives_number) {
        item.version = request->id;
    }
    if (replaced) {
        item.version = replaced->meta.version;
        item.expected = span_of(replaced->value, replaced->value_size);
    }
    if (is_moved && request->verb == CAIRN_PUT) {
        item.attributes.form = FORM_MOVED;
        item.attributes.mask |= ATTRIBUTE_FLAGS;
    } else if (is_moved) {
        /* A reference has one owner, so the condition on the value implies that on the id. */
        item.version = item.condition == BATCH_IF_ID ? 0 : item.version;
        item.condition = BATCH_IF_VALUE;
        item.expected = item.value;
        item.value = span_of(NULL, 0);
        item.attributes = (struct attributes){ 0 };
    }
    return !is_moved && !txn->is_load && item.value.size > LIMIT_VALUE_BYTES
               ? add_large_put(txn, &item)
               : add_item(txn, &item);
}

/* Adds a range to the transaction's costs. Returns 0, ERR_LIMIT, ERR_USAGE or ERR_NO_MEMORY. */
static int count_range(struct core_txn *txn, const struct cairn_range *range)
{
    if (!txn->range_costs) {
        txn->range_costs =
            mem_try_zalloc(txn->core->gate, range->part_count * sizeof *txn->range_costs);
        txn->range_parts = range->part_count;
    }
    int status = !txn->range_costs                       ? ERR_NO_MEMORY
                 : range->part_count != txn->range_parts ? ERR_USAGE
                                                         : 0;
    for (size_t i = 0; i < range->part_count && status == 0; i++) {
        const struct range_summary *summary = &range->parts[i].summary;
        status = range_cost_add(&txn->range_costs[i], summary, range->part_count) ? 0 : ERR_LIMIT;
    }
    return status;
}

/* Adds a range's item for each partition. Returns like add_item, and sets the handle's error. For a
 * load it may also return CORE_LOAD_WAITS, and must then be called again with the same range. */
static int add_range(struct core_txn *txn, const struct cairn_range *range)
{
    int status = txn->range_next == 0 ? count_range(txn, range) : 0;
    if (status != 0) {
        core_set_error(txn->core, status, status == ERR_LIMIT ? batch_range_limit_text : NULL);
        return status;
    }
    bool has_piece = false;
    while (status == 0 && txn->range_next < range->part_count) {
        uint8_t room[BATCH_RANGE_ROOM];
        struct batch_item item = range_item(range, txn->range_next++, room);
        status = add_item(txn, &item);
        has_piece = has_piece || status == 1;
        if (status >= 0) {
            status =
                txn->stage && txn->range_next < range->part_count ? stage_status(txn->stage) : 0;
        }
    }
    if (status < 0) {
        core_set_error(txn->core, status, name_limit(status));
    }
    txn->range_next = status == CORE_LOAD_WAITS ? txn->range_next : 0;
    return status ? status : has_piece;
}

/* Adds the condition's key to `asked` unless it is there already, and returns its index. */
static uint32_t place_condition(struct core_txn *txn, const struct batch_item *item)
{
    enum { SEARCHED_MAX = 64 }; /* a missed duplicate only costs an extra read */
    size_t at = 0, end = txn->asked_count < SEARCHED_MAX ? txn->asked_count : SEARCHED_MAX;
    while (at < end &&
           !span_equal(item->key, span_of(txn->asked[at].key, txn->asked[at].key_size))) {
        at++;
    }
    at = at == end ? txn->asked_count++ : at;
    struct cairn_request *asked = &txn->asked[at];
    if (!asked->key) {
        *asked = (struct cairn_request){ .verb = CAIRN_GET_META,
                                         .key = item->key.data,
                                         .key_size = item->key.size };
    }
    asked->verb = item->condition == BATCH_IF_VALUE ? CAIRN_GET : asked->verb;
    if (item->condition == BATCH_IF_VALUE && item->kind == BATCH_DELETE) {
        asked->attributes.form = CAIRN_LARGE;
    }
    return (uint32_t)at;
}

/* Prepares what is read if a condition fails: the caller's reads and the keys of all conditions. */
static int add_reads(struct core_txn *txn, const struct cairn_transaction *transaction)
{
    size_t count = transaction->read_count, bytes = 0;
    for (size_t i = 0; i < count; i++) {
        const struct cairn_request *read = &transaction->reads[i];
        if (read->verb > CAIRN_GET_META || read->condition ||
            read->consistency != CAIRN_LINEARIZABLE) {
            return ERR_USAGE;
        }
        bytes += read->key_size;
    }
    txn->read_count = txn->asked_count = count;
    txn->asked = mem_try_zalloc(txn->core->gate,
                                (count + transaction->check_count + transaction->write_count) *
                                    sizeof *txn->asked);
    txn->places =
        mem_try_zalloc(txn->core->gate, (transaction->check_count + transaction->write_count + 1) *
                                            sizeof *txn->places);
    if (!txn->asked || !txn->places || !buf_try_reserve(&txn->keys, txn->core->gate, bytes)) {
        return ERR_NO_MEMORY;
    }
    for (size_t i = 0; i < count; i++) {
        const struct cairn_request *read = &transaction->reads[i];
        uint8_t *key = buf_extend(&txn->keys, read->key_size);
        memcpy(key, read->key, read->key_size);
        txn->asked[i] =
            (struct cairn_request){ .verb = read->verb, .key = key, .key_size = read->key_size };
    }
    struct batch_item item;
    size_t conditions = 0;
    for (struct span rest = buf_span(&txn->batch); batch_next(&rest, &item);) {
        if (has_condition(&item)) {
            txn->places[conditions++] = place_condition(txn, &item);
        }
    }
    return 0;
}

static int add_note(void *txn, const struct batch_item *item)
{
    return add_item(txn, item);
}

/* Packs the caller's items. Sets the handle's error on failure. */
static int fill(struct core_txn *txn, const struct cairn_transaction *transaction)
{
    if (transaction->range_count > 0 && transaction->read_count > 0) {
        core_set_error(txn->core, ERR_USAGE, "a transaction with ranges cannot have reads");
        return ERR_USAGE;
    }
    if (!core_check_claim(txn->core, transaction->claim)) {
        return ERR_USAGE;
    }
    core_copy_claim(txn->core, transaction->claim, txn->claim);
    int status = 0;
    for (size_t i = 0; i < transaction->check_count && status == 0; i++) {
        status = add_check(txn, &transaction->checks[i]);
    }
    for (size_t i = 0; i < transaction->write_count && status == 0; i++) {
        status = add_write(txn, &transaction->writes[i]);
    }
    txn->key_items = transaction->check_count + transaction->write_count;
    txn->range_count = transaction->range_count;
    for (size_t i = 0; i < transaction->range_count && status == 0; i++) {
        int added = add_range(txn, transaction->ranges[i]);
        if (added != 0) {
            return added;
        }
    }
    int noted = status == 0 ? txn_moves_pack(txn->core, transaction, add_note, txn) : 0;
    if (noted != 0) {
        return noted;
    }
    struct batch_item first;
    struct span rest = buf_span(&txn->batch);
    if (status == 0 && !batch_next(&rest, &first)) {
        status = ERR_USAGE; /* the transaction is empty */
    }
    txn->home = status == 0 ? first.key : span_of(NULL, 0);
    status = status == 0 && transaction->read_count > 0 ? add_reads(txn, transaction) : status;
    if (status) {
        core_set_error(txn->core, status, name_limit(status));
    }
    return status;
}

static bool needs_stage(const struct core_txn *txn)
{
    struct span batch = sent_batch(txn);
    return batch.size > txn->core->frame_bytes &&
           (batch.size > LIMIT_PART_BYTES || !tickets_need_one_frame(batch));
}

/* Starts staging the items, or makes the first attempt if they fit in one frame. */
static int send_first(struct core_txn *txn)
{
    if (!needs_stage(txn)) {
        return submit_attempt(txn);
    }
    txn->rest = sent_batch(txn);
    return stage_new(txn->core, txn->timeout_us, fill_stage, txn, &txn->stage);
}

static void on_uploaded(void *arg, int status)
{
    struct core_txn *txn = arg;
    txn->deadline_us = txn->core->now_us + txn->timeout_us; /* uploading does not count */
    if (status == 0 && txn->uploads.has_links && find_names(txn, ERR_LINKED, 0)) {
        return; /* the upload is in the partition of the inode, so the put must go there at once */
    }
    status = status ? status : txn_uploads_rewrite(&txn->uploads, compared_batch(txn));
    status = status ? status : send_first(txn);
    if (status != 0) {
        finish(txn, status);
    }
}

static int start(struct core *core, const struct cairn_transaction *transaction,
                 bool borrows_values, cairn_done_transaction done, void *arg, uint64_t now_us,
                 struct core_txn **out)
{
    struct core_txn *txn = MEM_TRY_NEW(core->gate, struct core_txn);
    if (!txn) {
        core_set_error(core, ERR_NO_MEMORY, NULL);
        return ERR_NO_MEMORY;
    }
    uint32_t timeout_ms = transaction->timeout_ms ? transaction->timeout_ms : core->timeout_ms;
    core->now_us = now_us > core->now_us ? now_us : core->now_us;
    txn->core = core;
    txn->done = done;
    txn->arg = arg;
    txn->timeout_us = core_timeout_us(timeout_ms);
    txn->deadline_us = core->now_us + txn->timeout_us;
    txn->uploads = (struct txn_uploads){ .core = core, .borrows_values = borrows_values };
    int status = fill(txn, transaction);
    if (status) {
        txn_free(txn);
        return status;
    }
    status = txn->uploads.count > 0 ? txn_uploads_start(&txn->uploads, timeout_ms, on_uploaded, txn)
                                    : send_first(txn);
    if (status) {
        core_set_error(core, status, name_limit(status));
        txn_free(txn);
        return status;
    }
    *out = txn;
    return 0;
}

int core_transact(struct core *core, const struct cairn_transaction *transaction,
                  cairn_done_transaction done, void *arg, uint64_t now_us, struct core_txn **out)
{
    return start(core, transaction, false, done, arg, now_us, out);
}

int core_transact_borrowing(struct core *core, const struct cairn_transaction *transaction,
                            cairn_done_transaction done, void *arg, uint64_t now_us,
                            struct core_txn **out)
{
    return start(core, transaction, true, done, arg, now_us, out);
}

static void give_up(struct guarded_task *task)
{
    struct core_txn *txn = container_of(task, struct core_txn, guarded);
    if (!txn->is_finished) { /* otherwise it only cleans up */
        bool is_open =
            txn->validation.size == 0 && call_may_have_written(txn->core, txn->request);
        if (is_open) {
            note_id(txn);
        }
        cairn_outcome_free(&txn->outcome);
        txn->outcome.status = is_open ? ERR_UNKNOWN_OUTCOME : ERR_TIMEOUT;
        core_set_error(txn->core, txn->outcome.status, NULL);
        core_abandon(txn->core, txn->request);
    }
    txn->done(txn->arg, &txn->outcome);
    txn_free(txn);
}

void core_txn_guard(struct core_txn *txn, struct write_guard *guard)
{
    write_guard_task(txn->core, &txn->guarded, guard, give_up);
    if (txn->request != 0) { /* the first attempt */
        core_guard(txn->core, txn->request, guard);
    }
}

void core_txn_abandon(struct core *core, struct core_txn *txn, char *id)
{
    if (txn->validation.size == 0 && !txn->is_finished) {
        /* otherwise the attempt has ended and the validation is in flight */
        note_id(txn);
    }
    memcpy(id, txn->outcome.id, sizeof txn->outcome.id);
    core_abandon(core, txn->request);
    txn_free(txn);
}

struct cairn_outcome *core_txn_peek_outcome(struct core_txn *txn)
{
    return txn->is_finished ? &txn->outcome : NULL;
}

/* --- Loads */

static void on_commit(void *arg, int status, const struct frame *frame)
{
    struct core_txn *txn = arg;
    txn->moved = NULL;
    if (status) {
        finish(txn, status);
    } else if (txn->stage) {
        fill_stage(txn);
    } else {
        txn->deadline_us = txn->core->now_us + txn->timeout_us;
        try(txn);
    }
}

int core_load_open(struct core *core, void (*moved)(void *arg), void *arg, uint64_t now_us,
                   struct core_txn **out)
{
    struct core_txn *txn = MEM_TRY_NEW(core->gate, struct core_txn);
    core->now_us = now_us > core->now_us ? now_us : core->now_us;
    int status = txn ? stage_new(core, 0, fill_stage, txn, &txn->stage) : ERR_NO_MEMORY;
    if (status) {
        core_set_error(core, status, NULL);
        mem_free(txn);
        return status;
    }
    txn->core = core;
    txn->moved = moved;
    txn->moved_arg = arg;
    txn->is_load = true;
    *out = txn;
    return 0;
}

void core_load_unstage(struct core_txn *txn)
{
    CHECK(txn->keys.size == 0);
    stage_free(txn->stage);
    txn->stage = NULL;
}

void core_load_keep_xattrs(struct core_txn *txn)
{
    txn->keeps_xattrs = true;
}

void core_load_claim(struct core_txn *txn, const char *claim)
{
    core_copy_claim(txn->core, claim, txn->claim);
    txn->has_own_claim = true;
}

/* The first key of a load routes the transaction. Returns 0 or ERR_NO_MEMORY. */
static int route_load(struct core_txn *txn, struct span key)
{
    if (txn->keys.size == 0) {
        if (!buf_try_reserve(&txn->keys, txn->core->gate, key.size)) {
            return ERR_NO_MEMORY;
        }
        buf_append_span(&txn->keys, key);
        txn->home = buf_span(&txn->keys);
    }
    return 0;
}

int core_load_add(struct core_txn *txn, const struct cairn_request *write,
                  const struct cairn_check *check, uint64_t now_us)
{
    struct core *core = txn->core;
    core->now_us = now_us > core->now_us ? now_us : core->now_us;
    int status = txn->stage ? stage_status(txn->stage) : 0;
    struct span key =
        write ? span_of(write->key, write->key_size) : span_of(check->key, check->key_size);
    status = status ? status : route_load(txn, key);
    status = status ? status : write ? add_write(txn, write) : add_check(txn, check);
    if (status < 0) {
        core_set_error(core, status, name_limit(status));
    }
    return status;
}

int core_load_replace(struct core_txn *txn, const struct cairn_request *put, uint64_t now_us)
{
    CHECK(put->verb == CAIRN_PUT && put->attributes.mask != 0);
    txn->is_replacing = true;
    int status = core_load_add(txn, put, NULL, now_us);
    txn->is_replacing = false;
    return status;
}

/* A piece that an item fills is sent by the next step, so that result is of no use here. */
static int add_load_note(void *txn, const struct batch_item *item)
{
    int status = add_item(txn, item);
    return status < 0 ? status : 0;
}

int core_load_move(struct core_txn *txn, const struct cairn_move *move)
{
    const struct cairn_transaction moving = { .moves = move, .move_count = 1 };
    int status = txn->stage ? stage_status(txn->stage) : 0;
    return status ? status : txn_moves_pack(txn->core, &moving, add_load_note, txn);
}

int core_load_range(struct core_txn *txn, const struct cairn_range *range, uint64_t now_us)
{
    struct core *core = txn->core;
    core->now_us = now_us > core->now_us ? now_us : core->now_us;
    int status = stage_status(txn->stage);
    status = status ? status : route_load(txn, span_of_string("/")); /* any key will do */
    if (status < 0) {
        core_set_error(core, status, name_limit(status));
    }
    return status ? status : add_range(txn, range);
}

int core_load_flush(struct core_txn *txn, uint64_t now_us)
{
    struct core *core = txn->core;
    core->now_us = now_us > core->now_us ? now_us : core->now_us;
    int status = stage_flush(txn->stage);
    if (status < 0) {
        core_set_error(core, status, name_limit(status));
    }
    return status;
}

int core_load_commit(struct core_txn *txn, uint32_t timeout_ms, cairn_done_transaction done,
                     void *arg, uint64_t now_us)
{
    struct core *core = txn->core;
    core->now_us = now_us > core->now_us ? now_us : core->now_us;
    txn->done = done;
    txn->arg = arg;
    if (!txn->has_own_claim) {
        core_copy_claim(core, NULL, txn->claim);
    }
    txn->timeout_us = core_timeout_us(timeout_ms ? timeout_ms : core->timeout_ms);
    return txn->keys.size == 0 ? ERR_USAGE
                               : core_want_topology(core, on_commit, txn, core->timeout_ms,
                                                    core->now_us, &txn->request);
}

/* --- Outcomes */

int core_txn_outcome(struct core *core, const char *id, cairn_done done, void *arg, uint64_t now_us,
                     uint64_t *request_id)
{
    Cairn__V1__Session session = CAIRN__V1__SESSION__INIT;
    unsigned long high, low, number, client_time;
    unsigned group;
    int end = 0;
    if (sscanf(id, "%16lx%16lx-%lx-%lx-%x%n", &high, &low, &number, &client_time, &group, &end) !=
            5 ||
        id[end] != '\0' || number == 0) {
        core_set_error(core, ERR_USAGE, "malformed transaction id");
        return ERR_USAGE;
    }
    session.id_high = high;
    session.id_low = low;
    session.number = number;
    session.client_time = client_time;
    core->now_us = now_us > core->now_us ? now_us : core->now_us;
    /* any key will do: every node can find the outcome */
    struct core_question question = { .key = span_of_string(id), .timeout_ms = core->timeout_ms };
    uint64_t request;
    request_id = request_id ? request_id : &request;
    int status = write_ask_outcome(core, &session, group, question, done, arg, request_id);
    if (status == 0) {
        announce_after(core, *request_id, &core->doubtful_definitions);
    }
    return status;
}
