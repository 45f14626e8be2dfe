/* commit_txn.c: sends a server's writes as one Cairn transaction.
 *
 * Querying the outcome of an undecided transaction aborts it. So a client that cancels gets an
 * accurate result: either nothing was applied, or everything was and the cancel came too late.
 *
 * The requests are built from the write buffer for each try, in a memory context that lasts for the
 * call. */
#include "pgext/commit/commit.h"
#include "client/txn/txn_refusal.h"
#include "pgext/commit/commit_order.h"
#include "pgext/lock/cluster_lock.h"
#include "pgext/txn/key_note.h"
#include "pgext/txn/load.h"
#include "pgext/txn/move.h"

#include "utils/memutils.h"
#include "utils/timestamp.h"

enum {
    CANCELLED_WAIT_MS = 1000, /* how long to wait for the outcome after a cancel */
    TIMEOUT_BYTES = 8 << 20,  /* commit_timeout is granted once per this many bytes */
    /* A transaction below both of these is certain to be within the cluster's limits. */
    SAFE_BYTES = 128 << 20,
    SAFE_ITEMS = 200 * 1000,
};

/* --- Requests */

/* Returns true if the lock needs a check of its own. It does not if the row is also written on
 * condition of the same version. */
static bool needs_check(const struct write_buffer *buffer, const struct row_lock *lock)
{
    struct write_key *key = write_buffer_find((struct write_buffer *)buffer, lock->key, lock->size);

    return key == NULL || !commit_sends(key) || write_oldest(key)->condition != CAIRN_IF_VERSION ||
           (write_oldest(key)->version != lock->version && lock->version != VERSION_ANY);
}

size_t commit_count_locks(const struct connection *connection)
{
    size_t count = 0;

    for (struct row_lock *lock = connection->buffer != NULL ? write_buffer_locks(connection->buffer)
                                                            : NULL;
         lock != NULL; lock = lock->below) {
        count += needs_check(connection->buffer, lock);
    }
    return count;
}

/* Lists the writes of a transaction that is sent as a single request. */
static void list_writes(struct connection *connection, struct cairn_transaction *transaction,
                        size_t count, MemoryContext context)
{
    struct cairn_request *writes = MemoryContextAllocHuge(context, sizeof *writes * (count + 1));

    for (struct write_key *key = write_buffer_first(connection->buffer); key != NULL;
         key = key->next[0]) {
        if (!commit_sends(key) || move_is_left_by_large(key)) {
            continue;
        }
        writes[transaction->write_count++] = commit_request(connection, key);
        if (write_is_moved(key->newest) && move_is_left_by_large(key->newest->origin)) {
            writes[transaction->write_count++] = commit_request(connection, key->newest->origin);
        }
    }
    transaction->writes = writes;
    move_list(connection, transaction, context);
    key_note_list(connection, transaction, context);
}

static void list_checks(struct connection *connection, struct cairn_transaction *transaction,
                        bool has_writes, size_t count, MemoryContext context)
{
    struct cairn_check *checks =
        commit_lock_checks(connection, has_writes, count, context, &transaction->check_count);

    for (struct row_lock *lock = write_buffer_locks(connection->buffer); lock != NULL && count > 0;
         lock = lock->below) {
        if (needs_check(connection->buffer, lock)) {
            checks[transaction->check_count++] =
                (struct cairn_check){ .key = lock->key,
                                      .key_size = lock->size,
                                      .condition = lock->version == VERSION_ANY ? CAIRN_IF_PRESENT
                                                   : lock->version != 0         ? CAIRN_IF_VERSION
                                                                                : CAIRN_IF_ABSENT,
                                      .version = lock->version };
        }
    }
    transaction->checks = checks;
}

/* A lone write that has not read its row (fdw_direct.c) must learn whether the row existed. Returns
 * true for such a write, after making it fail with CAIRN_NOT_FOUND if not. */
static bool require_row(struct cairn_transaction *transaction)
{
    struct cairn_request *write = (struct cairn_request *)transaction->writes;

    if (transaction->write_count != 1) {
        return false;
    }
    if (write->verb == CAIRN_DELETE && write->condition == CAIRN_ALWAYS) {
        write->condition = CAIRN_IF_PRESENT;
    }
    return write->condition == CAIRN_IF_PRESENT;
}

/* --- Outcomes */

static enum commit_outcome outcome_of_refusal(enum cairn_refusal refusal)
{
    static const enum commit_outcome outcomes[] = {
        [CAIRN_REFUSAL_UNNAMED] = COMMIT_LOCK_CHECK_FAILED,
        [CAIRN_REFUSAL_LOCK_LOST] = COMMIT_LOCK_LOST,
        [CAIRN_REFUSAL_LOCK_HELD] = COMMIT_LOCK_HELD,
        [CAIRN_REFUSAL_INDEX_CHANGED] = COMMIT_INDEX_CHANGED,
        [CAIRN_REFUSAL_DEFINITION_CHANGED] = COMMIT_DEFINITION_CHANGED,
    };

    return outcomes[refusal];
}

/* Returns the result for the write, check or range with index `failed`. A single request numbers
 * its checks before its writes; a bulk load numbers them after. The ranges come last. */
static struct commit_result find_failed(struct connection *connection,
                                        const struct cairn_transaction *transaction, bool is_load,
                                        size_t failed)
{
    struct write_buffer *buffer = connection->buffer;
    size_t first = is_load ? load_size(buffer) : 0;
    const struct cairn_request *write;

    if (failed >= first + transaction->check_count + transaction->write_count) {
        return (struct commit_result){ .outcome = COMMIT_ROW_CHANGED };
    }
    if (failed >= first && failed - first < transaction->check_count) {
        const struct cairn_check *check = &transaction->checks[failed - first];

        if (check->condition != CAIRN_IF_LOCKED) {
            return commit_row_changed(check->key, (int)check->key_size, check->version,
                                      VERSION_UNKNOWN);
        }
        /* Without writes, only a token can fail. */
        return (struct commit_result){ .outcome = !is_load && transaction->write_count == 0
                                                      ? COMMIT_LOCK_LOST
                                                      : outcome_of_refusal(cairn_last_refusal(
                                                            connection->handle)) };
    }
    if (is_load) {
        return commit_write_refused(load_find(buffer, failed), VERSION_UNKNOWN);
    }
    write = &transaction->writes[failed - transaction->check_count];
    return commit_write_refused(write_buffer_find(buffer, write->key, (int)write->key_size),
                                VERSION_UNKNOWN);
}

static struct commit_result result_of(struct connection *connection,
                                      const struct cairn_transaction *transaction, bool is_load,
                                      int status, size_t failed)
{
    struct commit_result result = { .outcome = COMMIT_FAILED };

    if (status == 0) {
        result.outcome = COMMIT_READY;
    } else if (status == CAIRN_UNKNOWN_OUTCOME || connection->pending != NULL) {
        result.outcome = COMMIT_UNKNOWN;
        status = CAIRN_UNKNOWN_OUTCOME;
    } else if (commit_is_failed_condition(status)) {
        result = find_failed(connection, transaction, is_load, failed);
    } else if (status == CAIRN_ABORTED) {
        result.outcome = COMMIT_CONTENDED;
    } else if (status == CAIRN_LINKED && is_load && !load_is_used(connection->buffer)) {
        result.outcome = COMMIT_HAS_LINKS;
    } else if (status == CAIRN_LIMIT) {
        result.outcome = COMMIT_TOO_LARGE;
    }
    result.status = status;
    return result;
}

/* --- Transactions that write */

static TimestampTz timeout_from_now(const struct connection *connection)
{
    int64 grants = (int64)(write_buffer_bytes(connection->buffer) / TIMEOUT_BYTES) + 1;

    return TimestampTzPlusMilliseconds(
        GetCurrentTimestamp(), Min(connection->options.commit_timeout_ms * grants, INT_MAX / 2));
}

static bool note_committed(struct commit *commit)
{
    commit_order_postpone_cancel(commit->connection);
    commit->connection->writes += commit->count;
    commit->applied += commit->count;
    return true;
}

bool commit_transact(struct commit *commit, bool is_resend)
{
    MemoryContext context =
        AllocSetContextCreate(CurrentMemoryContext, "cairn_fdw commit", ALLOCSET_DEFAULT_SIZES);
    struct connection *connection = commit->connection;
    struct cairn_transaction transaction = { 0 };
    struct cairn_outcome outcome;
    bool is_load = load_is_used(connection->buffer), is_blind;
    int status;

    list_checks(connection, &transaction, true, commit->locks, context);
    if (!is_load) {
        list_writes(connection, &transaction, commit->count, context);
    }
    is_blind = commit->locks + commit->ranges.count == 0 && require_row(&transaction);
    if (!is_resend) {
        commit->send_until = timeout_from_now(connection);
    }
    transaction.timeout_ms = (uint32_t)Max(
        TimestampDifferenceMilliseconds(GetCurrentTimestamp(), commit->send_until), 1);
    status = is_load ? load_commit(connection, transaction.checks, transaction.check_count,
                                   &commit->ranges, (int)transaction.timeout_ms, &outcome)
                     : connection_transact(connection, &transaction, &commit->ranges, &outcome);
    if (is_blind && status == CAIRN_NOT_FOUND && connection->pending == NULL) {
        commit->missed++;
        status = 0;
    }
    strlcpy(commit->id, outcome.id, sizeof commit->id);
    cairn_generation_cluster(connection->handle, commit->cluster_id);
    commit->result = result_of(connection, &transaction, is_load, status, outcome.failed);
    MemoryContextDelete(context);
    return status == 0 && note_committed(commit);
}

/* A cancel only shortens the wait. PostgreSQL sends two signals for one request, and the second can
 * arrive here. */
bool commit_ask(struct commit *commit)
{
    struct connection *connection = commit->connection;
    TimestampTz until = timeout_from_now(connection);
    int status = CAIRN_ABORTED; /* if it was never sent */
    bool is_open = commit->id[0] != '\0';

    while (is_open) {
        if (connection->pending != NULL) {
            TimestampTz soon =
                TimestampTzPlusMilliseconds(GetCurrentTimestamp(), CANCELLED_WAIT_MS);

            until = Min(until, soon);
        }
        status = connection_txn_outcome(connection, commit->id, until);
        is_open = (status == CAIRN_CANCELLED ||
                   (cairn_error(status)->is_retryable && status != CAIRN_ABORTED)) &&
                  GetCurrentTimestamp() < until;
    }
    if (status == CAIRN_ABORTED || commit_is_failed_condition(status)) {
        commit->result =
            (struct commit_result){ .outcome = GetCurrentTimestamp() < commit->send_until
                                                   ? COMMIT_UNDELIVERED
                                                   : COMMIT_CONTENDED,
                                    .status = CAIRN_ABORTED };
    }
    return status == 0 && note_committed(commit);
}

/* --- Transactions that only check */

static void check(struct commit *commit, struct cairn_transaction *transaction,
                  const struct range_conditions *ranges)
{
    struct connection *connection = commit->connection;
    struct cairn_outcome outcome;
    int status;

    transaction->timeout_ms = connection->options.commit_timeout_ms;
    status = connection_transact(connection, transaction, ranges, &outcome);
    connection_rethrow(connection, NULL);
    /* It had no writes, so an unknown outcome is a plain failure. */
    commit->result =
        result_of(connection, transaction, false,
                  status == CAIRN_UNKNOWN_OUTCOME ? CAIRN_TIMEOUT : status, outcome.failed);
}

void commit_check_size(struct commit *commit)
{
    struct connection *connection = commit->connection;
    struct cairn_transaction transaction = { 0 };
    int status;

    if (write_buffer_bytes(connection->buffer) < SAFE_BYTES &&
        commit->count + commit->locks + cluster_lock_count() < SAFE_ITEMS) {
        return;
    }
    list_checks(connection, &transaction, true, commit->locks, CurrentMemoryContext);
    status = load_rehearse(connection, transaction.checks, transaction.check_count);
    if (status == CAIRN_LIMIT) {
        commit->result = (struct commit_result){ .outcome = COMMIT_TOO_LARGE, .status = status };
    }
}

void commit_check_locks(struct commit *commit, size_t locks)
{
    struct cairn_transaction transaction = { 0 };

    list_checks(commit->connection, &transaction, false, locks, CurrentMemoryContext);
    if (transaction.check_count > 0) {
        check(commit, &transaction, &(struct range_conditions){ 0 });
    }
}

void commit_check_ranges(struct commit *commit)
{
    check(commit, &(struct cairn_transaction){ 0 }, &commit->ranges);
}
