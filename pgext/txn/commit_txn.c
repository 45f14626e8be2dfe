/* commit_txn.c: sends a server's writes as one Cairn transaction.
 *
 *   transact ──reply──▶ success, conflict or error: all or nothing was applied
 *      ▲ └──no reply, or a cancel──▶ query the outcome ──committed──▶ success
 *      │                                 │ └─no reply──▶ error 08007 with the transaction id
 *      └──not committed, time remains────┘
 *
 * Querying the outcome of an undecided transaction aborts it. So a client that cancels gets an
 * accurate result: either nothing was applied, or everything was and the cancel came too late.
 *
 * fdw_commit.c calls commit_transact once for each foreign server. If the cluster has no
 * transactions or this one is too large, nothing is applied and the caller falls back to
 * commit_send.c. The requests are built from the write buffer in a memory context that lasts for
 * the call. */
#include "pgext/txn/commit.h"
#include "pgext/txn/commit_order.h"
#include "pgext/connection.h"
#include "pgext/lock/cluster_lock.h"
#include "pgext/row/segment.h"
#include "pgext/txn/serial.h"
#include "pgext/unique/unique_check.h"
#include "pgext/write/write_buffer.h"

#include "access/xact.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

enum {
    CANCELLED_WAIT_MS = 1000, /* how long to wait for the outcome after a cancel */
    STEP_BYTES = 8 << 20,     /* commit_timeout is granted once per this many bytes */
    RELOCKS_MAX = 5,          /* how often lost locks on unique values are replaced */
};

/* Returns 0 if the transaction was committed, or CAIRN_UNKNOWN_OUTCOME. Any other status means that
 * it was not committed and never will be. */
static int query_outcome(struct connection *connection, const char *id, TimestampTz until)
{
    int status = CAIRN_UNKNOWN_OUTCOME;

    if (id[0] == '\0') {
        return CAIRN_ABORTED; /* never sent */
    }
    do {
        status = connection_txn_outcome(connection, id, until);
    } while (cairn_error(status)->is_retryable && status != CAIRN_ABORTED &&
             GetCurrentTimestamp() < until);
    return status == 0 || status == CAIRN_ABORTED || status == CAIRN_EXISTS ||
                   status == CAIRN_NOT_FOUND || status == CAIRN_CONDITION_FAILED
               ? status
               : CAIRN_UNKNOWN_OUTCOME;
}

/* Makes one attempt, as a single request or as a bulk load. */
static int transact_once(struct connection *connection, struct cairn_transaction *transaction,
                         const struct range_conditions *ranges, struct cairn_outcome *outcome)
{
    return load_is_used(connection->buffer)
               ? load_commit(connection, transaction->checks, transaction->check_count, ranges,
                             (int)transaction->timeout_ms, outcome)
               : connection_transact(connection, transaction, ranges, outcome);
}

/* Retries the transaction until its outcome is known or the timeout expires. */
static int transact(struct connection *connection, struct cairn_transaction *transaction,
                    const struct range_conditions *ranges, struct cairn_outcome *outcome)
{
    int64 steps = (int64)(write_buffer_bytes(connection->buffer) / STEP_BYTES) + 1;
    int timeout_ms = (int)Min(connection->options.commit_timeout_ms * steps, INT_MAX / 2);
    TimestampTz start = GetCurrentTimestamp();
    TimestampTz end = TimestampTzPlusMilliseconds(start, timeout_ms);
    int status;

    for (;;) {
        transaction->timeout_ms =
            (uint32_t)Max(TimestampDifferenceMilliseconds(GetCurrentTimestamp(), end), 1);
        status = transact_once(connection, transaction, ranges, outcome);
        if (status == 0 || (status != CAIRN_UNKNOWN_OUTCOME && connection->pending == NULL)) {
            return status;
        }
        status = query_outcome(connection, outcome->id,
                               TimestampTzPlusMilliseconds(
                                   GetCurrentTimestamp(),
                                   connection->pending != NULL ? CANCELLED_WAIT_MS : timeout_ms));
        if (status == 0 || status == CAIRN_UNKNOWN_OUTCOME || connection->pending != NULL ||
            GetCurrentTimestamp() >= end) {
            return status == 0 || status == CAIRN_UNKNOWN_OUTCOME ? status : CAIRN_ABORTED;
        }
    }
}

/* Looks up the version for the message about a conflict. A statement in autocommit mode is repeated
 * instead, so it saves the round trip. */
static void find_actual(struct connection *connection, struct failure *failure)
{
    struct cairn_request request = { .verb = CAIRN_GET_META,
                                     .key = failure->key->bytes,
                                     .key_size = failure->key->size };
    struct cairn_result result = { .status = CAIRN_FAILED };

    connection_call_many(connection, &request, 1, &result, true);
    if (result.status == 0 || result.status == CAIRN_NOT_FOUND) {
        failure->actual = result.status == 0 ? result.meta.version : 0;
    }
    cairn_result_free(&result);
    connection_rethrow(connection, NULL);
}

/* Handles a failed transaction: sets commit->conflict or raises an error. */
static void report_failure(struct connection *connection, struct failure *failure, const char *id,
                           struct commit *commit)
{
    bool is_unknown = failure->status == CAIRN_UNKNOWN_OUTCOME;
    char *detail = NULL;

    if (is_unknown) {
        detail = psprintf("The transaction was applied either completely or not at all. To find "
                          "out which, run \"cairn txn --outcome %s\" within ten minutes.",
                          id);
    }
    if (is_unknown && commit->total == 1 && write_buffer_count(connection->buffer) == 1) {
        const struct write_key *key = write_buffer_top(connection->buffer)->key;

        detail = psprintf("The write to key %s may have been applied. %s",
                          key_quote(key->bytes, key->size), detail);
    }
    if (commit->applied > 0) { /* on another server */
        detail = psprintf("%zu of %zu writes were applied and cannot be rolled "
                          "back.",
                          commit->applied, commit->total);
        if (is_unknown) {
            detail = psprintf("%s Those to server \"%s\" may have been applied too. To find out, "
                              "run \"cairn txn --outcome %s\" within ten minutes.",
                              detail, connection->server_name, id);
        }
        if (connection->pending == NULL) {
            refuse_part(connection, failure, commit, detail);
        }
    }
    connection_rethrow(connection, detail);
    if (failure->is_duplicate) {
        refuse_duplicate(failure->key);
    }
    if (failure->is_conflict) {
        if (commit->total == 1 && failure->key != NULL && IsTransactionBlock()) {
            find_actual(connection, failure);
        }
        commit->conflict = describe_failure(failure);
        commit->changed = failure->key;
    } else if (failure->status == CAIRN_ABORTED) {
        commit->conflict = MemoryContextStrdup(
            TopTransactionContext, "Every attempt conflicted with other transactions on the same "
                                   "keys.");
    } else {
        connection_raise(connection, failure->status, detail);
    }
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
}

static void list_checks(struct connection *connection, struct cairn_transaction *transaction,
                        bool has_writes, size_t count, MemoryContext context)
{
    struct cairn_check *checks =
        commit_lock_checks(connection, has_writes, count, context, &transaction->check_count);

    for (struct row_lock *lock = write_buffer_locks(connection->buffer); lock != NULL && count > 0;
         lock = lock->below) {
        if (commit_checks(connection->buffer, lock)) {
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

/* Finds the write or check with index `failed`. A single request numbers its checks before its
 * writes; a bulk load numbers them after. The ranges come last. */
static void find_failed(struct write_buffer *buffer, const struct cairn_transaction *transaction,
                        size_t failed, struct failure *failure)
{
    bool is_load = transaction->writes == NULL;
    size_t first = is_load ? load_size(buffer) : 0, at = failed - first;

    if (failed >= first && at < transaction->check_count) {
        failure->lock = &transaction->checks[at];
        failure->is_conflict = true;
        return;
    }
    if (failed >= first + transaction->check_count + transaction->write_count) {
        failure->is_conflict = true;
        return;
    }
    if (is_load) {
        failure->key = load_find(buffer, failed);
    } else {
        at = failed - transaction->check_count;
        failure->key = write_buffer_find(buffer, transaction->writes[at].key,
                                         (int)transaction->writes[at].key_size);
    }
    failure_classify(failure);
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

/* Like commit_transact. Sets *lacks_lock instead of a conflict if a row lock's check has failed. */
static int transact_locked(struct connection *connection, size_t count, size_t locks,
                           const struct range_conditions *ranges, struct commit *commit,
                           bool *lacks_lock)
{
    MemoryContext context =
        AllocSetContextCreate(CurrentMemoryContext, "cairn_fdw commit", ALLOCSET_DEFAULT_SIZES);
    struct cairn_transaction transaction = { 0 };
    struct failure failure = { .actual = VERSION_UNKNOWN };
    struct cairn_outcome outcome;
    bool is_blind;

    *lacks_lock = false;
    if (commit->applied == 0) {
        list_checks(connection, &transaction, count > 0, locks, context);
    }
    if (!load_is_used(connection->buffer)) {
        list_writes(connection, &transaction, count, context);
    }
    is_blind = locks + ranges->count == 0 && require_row(&transaction);
    failure.status = transact(connection, &transaction, ranges, &outcome);
    if (is_blind && failure.status == CAIRN_NOT_FOUND) {
        commit->missed++;
        failure.status = 0;
    }
    if (failure.status == CAIRN_LINKED && transaction.writes == NULL &&
        !load_is_used(connection->buffer)) { /* a single request can resolve hard links */
        list_writes(connection, &transaction, count, context);
        failure.status = transact(connection, &transaction, ranges, &outcome);
    }
    if (failure.status == 0 && count == 0) {
        connection_rethrow(connection, NULL); /* it is not too late for a cancel */
    } else if (failure.status == 0) {
        commit_order_postpone_cancel(connection);
        connection->writes += count;
        commit->applied += count;
    } else if (connection->pending != NULL ||
               (failure.status != CAIRN_UNSUPPORTED && failure.status != CAIRN_LIMIT)) {
        if (failure.status == CAIRN_EXISTS || failure.status == CAIRN_CONDITION_FAILED ||
            failure.status == CAIRN_NOT_FOUND) {
            find_failed(connection->buffer, &transaction, outcome.failed, &failure);
        }
        *lacks_lock = failure.lock != NULL && failure.lock->condition == CAIRN_IF_LOCKED &&
                      connection->pending == NULL;
        if (!*lacks_lock) {
            report_failure(connection, &failure, outcome.id, commit);
        }
        failure.status = 0;
    } else if (ranges->count > 0) {
        serial_refuse_ranges(connection, failure.status);
    }
    MemoryContextDelete(context);
    return failure.status;
}

static void note_lost_lock(struct commit *commit)
{
    cluster_lock_note_lost();
    commit->conflict = "A row lock was lost, because a node or the connection to it failed.";
}

/* What a commit has tried after its lock checks failed. */
struct remedies {
    bool has_locked_writes;
    int relocks_left;
};

/* A failed check does not say which write has met a lock, or whether a unique index is new. Taking
 * all locks also keeps a large commit from meeting another one in every attempt. Returns false if
 * nothing is left to try. */
static bool remedy(struct connection *connection, struct remedies *remedies, struct commit *commit)
{
    bool is_load = load_is_used(connection->buffer); /* its locks cost more than the definitions */

    if (is_load && unique_follow_definitions(connection, &commit->conflict)) {
        return true;
    }
    if (!remedies->has_locked_writes) {
        remedies->has_locked_writes = true;
        if (commit_lock_writes(connection, true, commit)) {
            return true;
        }
    }
    if (!is_load && unique_follow_definitions(connection, &commit->conflict)) {
        return true;
    }
    if (remedies->relocks_left-- > 0) {
        remedies->has_locked_writes = false;
        unique_check_again(connection);
        return true;
    }
    return false;
}

int commit_transact(struct connection *connection, size_t count, size_t locks,
                    const struct range_conditions *ranges, struct commit *commit)
{
    struct remedies remedies = { .relocks_left =
                                     unique_has_all_locks(connection) ? RELOCKS_MAX : 0 };
    bool lacks_lock;
    int status;

    do {
        status = transact_locked(connection, count, locks, ranges, commit, &lacks_lock);
        if (lacks_lock && (count == 0 || !remedy(connection, &remedies, commit))) {
            note_lost_lock(commit);
        }
    } while (lacks_lock && commit->conflict == NULL);
    return status;
}

void commit_check_row_locks(struct connection *connection, struct commit *commit)
{
    struct cairn_transaction transaction = { .timeout_ms = connection->options.commit_timeout_ms };
    struct cairn_outcome outcome;
    int status;

    list_checks(connection, &transaction, false, 0, CurrentMemoryContext);
    if (transaction.check_count == 0) {
        return;
    }
    status =
        connection_transact(connection, &transaction, &(struct range_conditions){ 0 }, &outcome);
    connection_rethrow(connection, NULL);
    if (status == CAIRN_CONDITION_FAILED) {
        note_lost_lock(commit);
    } else if (status != 0) {
        connection_raise(connection, status == CAIRN_UNKNOWN_OUTCOME ? CAIRN_TIMEOUT : status,
                         NULL);
    }
}

void commit_check_ranges(struct connection *connection, const struct range_conditions *ranges,
                         struct commit *commit)
{
    struct cairn_transaction transaction = { .timeout_ms = connection->options.commit_timeout_ms };
    struct cairn_outcome outcome;
    int status = connection_transact(connection, &transaction, ranges, &outcome);

    connection_rethrow(connection, NULL);
    if (status == CAIRN_CONDITION_FAILED || status == CAIRN_ABORTED) {
        commit->conflict = describe_failure(&(struct failure){ .is_conflict = true });
    } else if (status != 0) {
        /* It had no writes, so an unknown outcome is a plain failure. */
        serial_refuse_ranges(connection, status == CAIRN_UNKNOWN_OUTCOME ? CAIRN_TIMEOUT : status);
    }
}
