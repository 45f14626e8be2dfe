/* The functions of cairn.h for transactions, loads (streamed transactions) and read snapshots.
 *
 * They wrap txn/txn.c and snapshot/snapshot.c, and add the waiting. If the program's wait hook
 * gives up during a commit, the transaction is abandoned but may still commit; cairn_txn_outcome
 * finds out by outcome->id. The caller frees an outcome's reads with cairn_outcome_free.
 * cairn_load_commit and cairn_load_abandon free the load whatever the result, and
 * cairn_snapshot_close frees the snapshot. */
#include "base/hlc.h"
#include "base/reference.h"
#include "client/client_private.h"
#include "client/core_private.h"
#include "client/restorer.h"
#include "client/txn/key_notes.h"
#include "client/txn/txn_refusal.h"

/* --- Transactions */

int cairn_submit_transaction(struct cairn *cairn, const struct cairn_transaction *transaction,
                             cairn_done_transaction done, void *arg)
{
    struct cairn_transacting *transacting;
    return cairn_transact_begin(cairn, transaction, done, arg, &transacting);
}

int cairn_transact_begin(struct cairn *cairn, const struct cairn_transaction *transaction,
                         cairn_done_transaction done, void *arg, struct cairn_transacting **out)
{
    struct core_txn *txn;
    sockets_touch(cairn->sockets);
    int status = core_transact(cairn->core, transaction, done, arg, sockets_now_us(), &txn);
    if (status == 0) {
        core_txn_guard(txn, cairn->guard);
        *out = (struct cairn_transacting *)txn;
    }
    return status;
}

void cairn_transact_cancel(struct cairn *cairn, struct cairn_transacting *transacting)
{
    char id[CAIRN_TXN_ID_BYTES];
    sockets_touch(cairn->sockets);
    core_txn_abandon(cairn->core, (struct core_txn *)transacting, id);
}

struct waiting_txn {
    bool is_done;
    struct cairn_outcome *outcome;
};

static void transaction_done(void *arg, struct cairn_outcome *outcome)
{
    struct waiting_txn *waiting = arg;
    waiting->is_done = true;
    *waiting->outcome = *outcome;
    outcome->reads = NULL; /* the waiting caller owns the reads now */
}

/* Returns the outcome's status, or why the wait hook gave up. */
static int wait_for_transaction(struct cairn *cairn, struct core_txn *txn,
                                struct waiting_txn *waiting)
{
    while (!waiting->is_done) {
        int status = client_turn(cairn, &waiting->is_done);
        if (status) {
            struct cairn_outcome *final = core_txn_peek_outcome(txn);
            waiting->outcome->status = status;
            if (final) {
                transaction_done(waiting, final);
            }
            core_txn_abandon(cairn->core, txn, waiting->outcome->id);
            sockets_touch(cairn->sockets);
            sockets_step(cairn->sockets); /* sends the deletes of its uploads */
            break;
        }
    }
    return waiting->outcome->status;
}

int cairn_transact(struct cairn *cairn, const struct cairn_transaction *transaction,
                   struct cairn_outcome *outcome)
{
    struct waiting_txn waiting = { .outcome = outcome };
    struct core_txn *txn;
    memset(outcome, 0, sizeof *outcome);
    sockets_touch(cairn->sockets);
    outcome->status = core_transact_borrowing(cairn->core, transaction, transaction_done, &waiting,
                                              sockets_now_us(), &txn);
    return outcome->status ? outcome->status : wait_for_transaction(cairn, txn, &waiting);
}

int cairn_transact_ranges(struct cairn *cairn, const struct cairn_transaction *transaction,
                          const struct cairn_range *const *ranges, size_t range_count,
                          struct cairn_outcome *outcome)
{
    struct cairn_transaction whole = *transaction;
    whole.ranges = ranges;
    whole.range_count = range_count;
    return cairn_transact(cairn, &whole, outcome);
}

_Static_assert((int)CAIRN_REFUSAL_LOCK_LOST == (int)CAIRN__V1__REFUSAL__LOCK_LOST &&
                   (int)CAIRN_REFUSAL_LOCK_HELD == (int)CAIRN__V1__REFUSAL__LOCK_HELD &&
                   (int)CAIRN_REFUSAL_INDEX_CHANGED == (int)CAIRN__V1__REFUSAL__INDEX_CHANGED &&
                   (int)CAIRN_REFUSAL_DEFINITION_CHANGED ==
                       (int)CAIRN__V1__REFUSAL__DEFINITION_CHANGED,
               "enum cairn_refusal has the protocol's numbers");

enum cairn_refusal cairn_last_refusal(const struct cairn *cairn)
{
    uint32_t refusal = cairn->core->last_refusal;
    return refusal <= CAIRN_REFUSAL_DEFINITION_CHANGED ? refusal : CAIRN_REFUSAL_UNNAMED;
}

/* --- Loads */

struct cairn_load {
    struct cairn *cairn;
    struct core_txn *txn;
    bool has_moved;
    bool is_replacing; /* during restorer_load_replace */
};

static void load_moved(void *arg)
{
    ((struct cairn_load *)arg)->has_moved = true;
}

int cairn_load_open(struct cairn *cairn, struct cairn_load **out)
{
    struct cairn_load *load = MEM_TRY_NEW(NULL, struct cairn_load);
    sockets_touch(cairn->sockets);
    int status = load ? core_load_open(cairn->core, load_moved, load, sockets_now_us(), &load->txn)
                      : ERR_NO_MEMORY;
    if (status) {
        mem_free(load);
        return status;
    }
    load->cairn = cairn;
    *out = load;
    return 0;
}

static int load_add_once(struct cairn_load *load, const struct cairn_request *write,
                         const struct cairn_check *check, const struct cairn_range *range)
{
    uint64_t now_us = sockets_now_us();
    if (range) {
        return core_load_range(load->txn, range, now_us);
    }
    return load->is_replacing ? core_load_replace(load->txn, write, now_us)
                              : core_load_add(load->txn, write, check, now_us);
}

/* Adds one item and sends any piece that is ready. Blocks only while too much is in flight. */
static int load_add(struct cairn_load *load, const struct cairn_request *write,
                    const struct cairn_check *check, const struct cairn_range *range)
{
    struct cairn *cairn = load->cairn;
    int status;
    while ((status = load_add_once(load, write, check, range)) == CORE_LOAD_WAITS) {
        load->has_moved = false;
        status = client_turn(cairn, &load->has_moved);
        if (status) {
            return status;
        }
    }
    if (status == 1) {
        sockets_touch(cairn->sockets);
        sockets_step(cairn->sockets);
        sockets_poll(cairn->sockets, 0);
        sockets_step(cairn->sockets);
        status = 0;
    }
    return status;
}

/* The nodes cannot compare a value that is in chunks, and a load cannot be sent again as a
 * transaction is (txn_values.h). So the client compares it first. If the key has that value in chunks,
 * and has *version unless that is 0, this changes the condition to one on its version. */
static int resolve_value(struct cairn *cairn, struct span key, struct span expected,
                         enum cairn_condition *condition, uint64_t *version)
{
    if (expected.size <= CHUNK_BYTES || expected.size > LIMIT_VALUE_BYTES) {
        return 0;
    }
    struct cairn_request get = {
        .verb = CAIRN_GET_META, .key = key.data, .key_size = key.size, .attributes.form = CAIRN_NAME
    };
    struct cairn_result found = { 0 };
    int status = cairn_call(cairn, &get, &found);
    if (status == 0 && found.meta.attributes.form == CAIRN_LARGE &&
        found.meta.size == expected.size && (*version == 0 || *version == found.meta.version)) {
        uint64_t compared = found.meta.version;
        cairn_result_free(&found);
        get.verb = CAIRN_GET;
        get.attributes.form = 0;
        status = cairn_call(cairn, &get, &found);
        if (status == 0 && found.meta.version == compared &&
            span_equal(span_of(found.value, found.value_size), expected)) {
            *condition = CAIRN_IF_VERSION;
            *version = compared;
        }
    }
    cairn_result_free(&found);
    return status == ERR_NOT_FOUND ? 0 : status;
}

int cairn_load_write(struct cairn_load *load, const struct cairn_request *write)
{
    const struct cairn_result *replaced = write->replaced;
    if (write->condition != CAIRN_IF_VALUE || write->verb != CAIRN_PUT || !replaced) {
        return load_add(load, write, NULL, NULL);
    }
    struct cairn_request put = *write;
    put.version = replaced->meta.version;
    int status =
        resolve_value(load->cairn, span_of(put.key, put.key_size),
                      span_of(replaced->value, replaced->value_size), &put.condition, &put.version);
    return status ? status : load_add(load, &put, NULL, NULL);
}

int restorer_load_open(struct cairn *cairn, struct cairn_load **out)
{
    int status = cairn_load_open(cairn, out);
    if (status == 0) {
        core_load_keep_xattrs((*out)->txn);
    }
    return status;
}

int restorer_load_replace(struct cairn_load *load, const struct cairn_request *put)
{
    load->is_replacing = true;
    int status = load_add(load, put, NULL, NULL);
    load->is_replacing = false;
    return status;
}

int cairn_load_check(struct cairn_load *load, const struct cairn_check *check)
{
    if (check->condition != CAIRN_IF_VALUE) {
        return load_add(load, NULL, check, NULL);
    }
    struct cairn_check resolved = *check;
    resolved.version = 0;
    int status = resolve_value(load->cairn, span_of(check->key, check->key_size),
                               span_of(check->value, check->value_size), &resolved.condition,
                               &resolved.version);
    return status ? status : load_add(load, NULL, &resolved, NULL);
}

int cairn_load_range(struct cairn_load *load, const struct cairn_range *range)
{
    return load_add(load, NULL, NULL, range);
}

int cairn_load_move(struct cairn_load *load, const struct cairn_move *move)
{
    return core_load_move(load->txn, move);
}

uint64_t cairn_key_note_time(uint64_t time_us)
{
    return hlc_from_us(time_us);
}

int cairn_load_flush(struct cairn_load *load)
{
    int status;
    sockets_touch(load->cairn->sockets);
    while ((status = core_load_flush(load->txn, sockets_now_us())) == CORE_LOAD_WAITS) {
        load->has_moved = false;
        status = client_turn(load->cairn, &load->has_moved);
        if (status) {
            break;
        }
    }
    return status;
}

int cairn_load_commit(struct cairn_load *load, uint32_t timeout_ms, struct cairn_outcome *outcome)
{
    struct cairn *cairn = load->cairn;
    struct waiting_txn waiting = { .outcome = outcome };
    memset(outcome, 0, sizeof *outcome);
    sockets_touch(cairn->sockets);
    int status =
        core_load_commit(load->txn, timeout_ms, transaction_done, &waiting, sockets_now_us());
    if (status) {
        core_txn_abandon(cairn->core, load->txn, outcome->id);
    } else {
        status = wait_for_transaction(cairn, load->txn, &waiting);
    }
    mem_free(load);
    return status;
}

void cairn_load_abandon(struct cairn_load *load)
{
    char id[CAIRN_TXN_ID_BYTES];
    core_txn_abandon(load->cairn->core, load->txn, id);
    mem_free(load);
}

int cairn_submit_txn_outcome(struct cairn *cairn, const char *txn_id, cairn_done done, void *arg,
                             uint64_t *id)
{
    sockets_touch(cairn->sockets);
    return core_txn_outcome(cairn->core, txn_id, done, arg, sockets_now_us(), id);
}

int cairn_txn_outcome(struct cairn *cairn, const char *id)
{
    struct cairn_result result = { 0 };
    struct client_waiting waiting = { .results = &result };
    uint64_t request;
    int status = cairn_submit_txn_outcome(cairn, id, client_done_one, &waiting, &request);
    if (status == 0) {
        status = client_wait_for(cairn, &waiting.is_done, request);
    }
    return status ? status : result.status;
}

/* --- Snapshots */

int cairn_snapshot_open(struct cairn *cairn, uint32_t timeout_ms, struct cairn_snapshot **out)
{
    struct cairn_result result = { 0 };
    struct client_waiting waiting = { .results = &result };
    uint64_t request;
    struct cairn_snapshot *snapshot = MEM_TRY_NEW(NULL, struct cairn_snapshot);
    if (!snapshot) {
        return ERR_NO_MEMORY;
    }
    sockets_touch(cairn->sockets);
    int status = core_snapshot_open(cairn->core, timeout_ms, client_done_one, &waiting,
                                    sockets_now_us(), &request);
    if (status == 0) {
        status = client_wait_for(cairn, &waiting.is_done, request);
    }
    status = status ? status : result.status;
    if (status) {
        mem_free(snapshot);
        return status;
    }
    *snapshot = (struct cairn_snapshot){ .cairn = cairn, .id = result.meta.version };
    *out = snapshot;
    return 0;
}

void cairn_snapshot_close(struct cairn_snapshot *snapshot)
{
    if (snapshot && snapshot->is_tentative) {
        core_tentative_close(snapshot->cairn->core, snapshot->id);
    }
    if (!snapshot || snapshot->is_past || snapshot->is_tentative) {
        mem_free(snapshot);
        return;
    }
    struct sockets *sockets = snapshot->cairn->sockets;
    core_snapshot_close(snapshot->cairn->core, snapshot->id, sockets_now_us());
    sockets_touch(sockets);
    sockets_step(sockets); /* send the release now, because the program may exit next */
    mem_free(snapshot);
}
