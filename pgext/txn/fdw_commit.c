/* fdw_commit.c: sends a transaction's writes before the local commit, and forgets them at a
 * rollback.
 *
 *   deferred triggers -> XACT_EVENT_PRE_COMMIT: check, send -> local commit record
 *
 * "Committed in PostgreSQL" so implies "committed in Cairn". commit_order.c has what is done for the
 * reverse.
 *
 * One key is one conditional write. Several are one transaction of the cluster (commit_txn.c): all or
 * none. Two things remain that can't be one, and are sent piece by piece (commit_send.c), with a NOTICE once per
 * session: what is larger than the cluster's transactions, or older than them; and writes to two servers.
 *
 * Errors tell clients what to do, so their class follows what was applied:
 *
 *   nothing             40001 (but see repeat.c and recompute.c), 23505, 08...
 *   all, maybe          08007
 *   a part, or maybe    40003 statement_completion_unknown, piece by piece or if the
 *                       local commit fails after ours. Not 08007, which Npgsql and
 *                       what builds on it repeat by themselves: the part would be applied twice */
#include "pgext/txn/commit.h"
#include "pgext/txn/fdw_commit.h"
#include "pgext/txn/commit_order.h"
#include "pgext/connection.h"
#include "pgext/row/dump_loss.h"
#include "pgext/lock/cluster_lock.h"
#include "pgext/lock/key_lock.h"
#include "pgext/option.h"
#include "pgext/txn/recompute.h"
#include "pgext/row/row.h"
#include "pgext/row/segment.h"
#include "pgext/txn/serial.h"
#include "pgext/unique/unique_check.h"
#include "pgext/write/write_buffer.h"

#include "access/relation.h"
#include "access/table.h"
#include "access/xact.h"
#include "miscadmin.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

/* Why a commit is no transaction; each is told once per session. */
enum piecemeal { PIECEMEAL_SERVERS, PIECEMEAL_OLD, PIECEMEAL_LARGE, PIECEMEAL_COUNT };
static bool is_told[PIECEMEAL_COUNT];

static void subtransaction_abort(struct connection *connection, void *arg)
{
    if (connection->buffer != NULL) {
        write_buffer_subtransaction_abort(connection->buffer, *(int *)arg);
    }
}

static void subtransaction_commit(struct connection *connection, void *arg)
{
    if (connection->buffer != NULL) {
        write_buffer_subtransaction_commit(connection->buffer, *(int *)arg);
    }
}

void commit_subtransaction_end(bool is_commit)
{
    int level = GetCurrentTransactionNestLevel();

    connection_each(is_commit ? subtransaction_commit : subtransaction_abort, &level);
}

static void refuse_prepare(struct connection *connection, void *arg)
{
    const struct write_buffer *buffer = connection->buffer;
    bool has_writes = buffer != NULL && write_buffer_count(buffer) > 0;

    if (has_writes || (buffer != NULL && write_buffer_locks(buffer) != NULL)) {
        ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                        has_writes ? errmsg("cannot PREPARE a transaction that has written to "
                                            "server \"%s\"",
                                            connection->server_name)
                                   : errmsg("cannot PREPARE a transaction that has locked rows of "
                                            "server \"%s\"",
                                            connection->server_name)));
    }
    if (serial_must_check(connection)) {
        ereport(ERROR,
                (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                 errmsg("cannot PREPARE a SERIALIZABLE transaction that has read from server "
                        "\"%s\" and has written",
                        connection->server_name)));
    }
}

void commit_check_prepare(void)
{
    connection_each(refuse_prepare, NULL);
}

struct cairn_request commit_request(const struct connection *connection,
                                    const struct write_key *key)
{
    bool is_sent = !key->newest->is_end && !write_is_carried(key->newest);

    return commit_request_of(connection, key,
                             is_sent ? write_value(connection, key->newest) : NULL);
}

struct cairn_request commit_request_of(const struct connection *connection,
                                       const struct write_key *key, const char *value)
{
    const struct write *newest = key->newest, *oldest = write_oldest(key);
    bool is_put = newest->kind == WRITE_PUT && !newest->is_end;
    bool has_end = newest->is_end || (is_put && newest->expires_at_us != 0);
    struct cairn_attributes end = { .mask = CAIRN_ATTR_EXPIRES,
                                    .expires_at_us = newest->expires_at_us };
    struct cairn_request request = {
        .verb = newest->is_end ? CAIRN_SETATTR
                : is_put       ? CAIRN_PUT
                               : CAIRN_DELETE,
        .key = key->bytes,
        .key_size = key->size,
        .value = is_put ? value : NULL,
        .value_size = is_put ? newest->value_size : 0,
        .condition = oldest->condition,
        .version = oldest->version,
        .attributes = has_end ? end : (struct cairn_attributes){ 0 },
        .timeout_ms = connection->options.commit_timeout_ms,
    };

    if (key->move != NULL) {
        move_complete(key, &request);
    }
    return request;
}

bool commit_has_large_value(const struct write_buffer *buffer)
{
    for (const struct write *write = write_buffer_top(buffer); write != NULL;
         write = write->below) {
        if (write_is_large(write) && write == write->key->newest) {
            return true;
        }
    }
    return false;
}

static size_t count_keys(const struct connection *connection)
{
    size_t count = 0;

    for (struct write_key *key = connection->buffer != NULL ? write_buffer_first(connection->buffer)
                                                            : NULL;
         key != NULL; key = key->next[0]) {
        count += commit_sends(key);
    }
    return count;
}

bool commit_checks(const struct write_buffer *buffer, const struct row_lock *lock)
{
    struct write_key *key = write_buffer_find((struct write_buffer *)buffer, lock->key, lock->size);

    return key == NULL || !commit_sends(key) || write_oldest(key)->condition != CAIRN_IF_VERSION ||
           (write_oldest(key)->version != lock->version && lock->version != VERSION_ANY);
}

static size_t count_locks(const struct connection *connection)
{
    size_t count = 0;

    for (struct row_lock *lock = connection->buffer != NULL ? write_buffer_locks(connection->buffer)
                                                            : NULL;
         lock != NULL; lock = lock->below) {
        count += commit_checks(connection->buffer, lock);
    }
    return count;
}

static void count_writes(struct connection *connection, void *arg)
{
    struct commit *commit = arg;
    size_t count = count_keys(connection);

    commit->total += count;
    commit->servers += count > 0;
    commit->has_locks =
        commit->has_locks || count_locks(connection) > 0 || serial_ranges(connection).count > 0;
}

static void longest_timeout(struct connection *connection, void *arg)
{
    if (connection->buffer != NULL) {
        *(int *)arg = Max(*(int *)arg, connection->options.commit_timeout_ms);
    }
}

static void tell_piecemeal(const struct connection *connection, enum piecemeal why)
{
    static const char *const reasons[] = {
        [PIECEMEAL_SERVERS] = "The transaction writes to several servers.",
        [PIECEMEAL_OLD] = "Not all of the cluster's nodes run a version that has transactions.",
        [PIECEMEAL_LARGE] = "The transaction exceeds the cluster's size limit.",
    };

    if (!is_told[why]) {
        is_told[why] = true;
        ereport(NOTICE, (errmsg("transaction over several keys of server \"%s\" is not applied "
                                "atomically",
                                connection->server_name),
                         errdetail("%s Conflicts are checked first, and then the writes are "
                                   "applied one partition at a time.",
                                   reasons[why])));
    }
}

/* Checks what would otherwise be found only after another connection has committed. */
static void check_server(struct connection *connection, void *arg)
{
    struct commit *commit = arg;
    size_t count = count_keys(connection), locks = count_locks(connection);
    struct range_conditions ranges = serial_ranges(connection);

    if (commit->conflict != NULL || (count > 0 && commit->servers == 1)) {
        return;
    }
    if (count > 0) {
        tell_piecemeal(connection, PIECEMEAL_SERVERS);
        check_conditions(connection, locks, commit);
    } else if (locks > 0 && commit_transact(connection, 0, locks, &(struct range_conditions){ 0 },
                                            commit) != 0) {
        check_conditions(connection, locks, commit);
    }
    if (ranges.count > 0 && commit->conflict == NULL) {
        commit_check_ranges(connection, &ranges, commit);
    }
}

static void commit_server(struct connection *connection, void *arg)
{
    struct commit *commit = arg;
    /* Once writes have been applied, failing on a row that was only read could not undo them. */
    bool is_first = commit->applied == 0;
    size_t count = count_keys(connection), locks = is_first ? count_locks(connection) : 0;
    struct range_conditions ranges =
        is_first ? serial_ranges(connection) : (struct range_conditions){ 0 };
    bool is_sent = false;

    if (count == 0 || commit->conflict != NULL) {
        return;
    }
    if (count > 1 || locks + ranges.count > 0 ||
        (is_first && commit_has_lock_checks(connection))) {
        int status = commit_transact(connection, count, locks, &ranges, commit);

        is_sent = status == 0;
        if (!is_sent && commit_has_large_value(connection->buffer)) {
            connection_raise(connection, status, NULL); /* send_writes takes one only alone */
        }
        if (!is_sent) {
            move_refuse_piecemeal(connection);
            tell_piecemeal(connection, status == CAIRN_LIMIT ? PIECEMEAL_LARGE : PIECEMEAL_OLD);
        }
        /* check_server has checked a later server. A conflict would repeat applied writes. */
        if (!is_sent && is_first) {
            check_conditions(connection, locks, commit);
        }
    }
    if (!is_sent && commit->conflict == NULL) {
        send_writes(connection, commit);
    }
    if (commit->applied > 0) {
        commit_order_note_applied(commit->applied, commit->total);
    }
}

static void refuse_conflict(const struct commit_attempts *attempts)
{
    ereport(ERROR, (errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
                    errmsg("could not serialize access due to concurrent update"),
                    errdetail("%s", attempts->conflict),
                    errhint("The transaction might succeed if retried.")));
}

bool commit_attempt(struct commit_attempts *attempts)
{
    struct commit commit = { 0 };

    connection_each(check_vanished_inserts, &commit);
    connection_each(unique_check_commit, NULL);
    connection_each(count_writes, &commit);
    if (commit.total == 0 && !commit.has_locks) {
        commit_order_finish(); /* an autocommit statement may have committed already */
        return true;
    }
    if (attempts->deadline == 0) {
        int timeout_ms = 0;

        commit_order_begin();
        connection_each(longest_timeout, &timeout_ms);
        attempts->deadline = TimestampTzPlusMilliseconds(GetCurrentTimestamp(), timeout_ms);
    }
    connection_each(move_prepare, &commit);
    connection_each(check_server, &commit);
    connection_each(commit_server, &commit);
    if (commit.conflict == NULL) {
        attempts->missed = commit.missed;
        commit_order_finish();
        return true;
    }
    CHECK(commit.applied == 0); /* the caller may run the statement again */
    attempts->deadline += commit.waited_us;
    attempts->conflict = commit.conflict;
    attempts->changed = commit.changed;
    CHECK_FOR_INTERRUPTS();
    if (GetCurrentTimestamp() >= attempts->deadline) {
        refuse_conflict(attempts);
    }
    return false;
}

void commit_writes(void)
{
    struct commit_attempts attempts = { 0 };

    connection_each(serial_collect, NULL);
    while (!commit_attempt(&attempts)) {
        if (cluster_lock_is_lost() || !recompute_writes(attempts.changed)) {
            refuse_conflict(&attempts);
        }
    }
    connection_each(write_buffer_forget, NULL);
    connection_each(serial_forget, NULL);
}

/* --- What the client is told */

void failure_classify(struct failure *failure)
{
    bool is_refused = failure->status == CAIRN_EXISTS || failure->status == CAIRN_NOT_FOUND ||
                      failure->status == CAIRN_CONDITION_FAILED;

    failure->is_duplicate = is_refused && commit_wants_absence(failure->key);
    failure->is_conflict = is_refused && !failure->is_duplicate;
}

static char *describe_duplicate(const struct write_key *key, const char **table_name)
{
    Relation relation = try_relation_open(write_oldest(key)->relid, AccessShareLock);
    char *detail = key_quote(key->bytes, key->size);

    *table_name = "?";
    if (relation != NULL) {
        struct table *table = table_describe(relation);

        *table_name = table->name;
        detail = row_key_detail(table, key->bytes, key->size);
        relation_close(relation, AccessShareLock);
    }
    return psprintf("Key %s already exists.", detail);
}

void refuse_duplicate(const struct write_key *key)
{
    const char *table_name;
    char *detail = describe_duplicate(key, &table_name);

    ereport(ERROR, (errcode(ERRCODE_UNIQUE_VIOLATION),
                    errmsg("duplicate key value in foreign table \"%s\"", table_name),
                    errdetail("%s", detail), dump_duplicate_hint()));
}

char *describe_conflict(const char *key, int size, uint64 version, uint64 actual)
{
    char *now = actual == VERSION_UNKNOWN ? pstrdup("has changed since")
                : actual != 0             ? psprintf("has version " UINT64_FORMAT " now", actual)
                                          : pstrdup("is gone");
    char *text = version == 0
                     ? psprintf("Key %s was absent when it was looked up.", key_quote(key, size))
                 : version == VERSION_ANY
                     ? psprintf("Key %s was deleted after it was locked.", key_quote(key, size))
                     : psprintf("Key %s had version " UINT64_FORMAT " when it was read and %s.",
                                key_quote(key, size), version, now);

    key_lock_note_conflict(key, size); /* every conflict is described here */
    return MemoryContextStrdup(TopTransactionContext, text);
}

char *describe_failure(const struct failure *failure)
{
    if (failure->lock == NULL && failure->key == NULL) {
        return "Rows were inserted, changed or deleted in a range of keys that the transaction has "
               "scanned.";
    }
    if (failure->lock != NULL) {
        return describe_conflict(failure->lock->key, (int)failure->lock->key_size,
                                 failure->lock->version, failure->actual);
    }
    return describe_conflict(failure->key->bytes, failure->key->size,
                             write_oldest(failure->key)->version, failure->actual);
}

void refuse_part(const struct connection *connection, const struct failure *failure,
                 const struct commit *commit, const char *counts)
{
    const char *table_name;
    char *reason = failure->is_duplicate  ? describe_duplicate(failure->key, &table_name)
                   : failure->is_conflict ? describe_failure(failure)
                                          : psprintf("Server \"%s\": %s.", connection->server_name,
                                                     cairn_error(failure->status)->text);

    ereport(ERROR, (errcode(ERRCODE_T_R_STATEMENT_COMPLETION_UNKNOWN),
                    commit->applied > 0 ? errmsg("transaction was partially applied")
                                        : errmsg("transaction may have been partially applied"),
                    errdetail("%s %s", counts, reason),
                    errhint("Check which writes were applied before retrying the transaction.")));
}
