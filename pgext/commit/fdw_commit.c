/* fdw_commit.c: sends a transaction's writes before the local commit, and forgets them at a
 * rollback.
 *
 *   deferred triggers -> XACT_EVENT_PRE_COMMIT: check, send -> local commit record
 *
 * "Committed in PostgreSQL" so implies "committed in Cairn". commit_order.c has what is done for the
 * reverse.
 *
 * A server's writes are one transaction of the cluster (commit_txn.c): all or none. They are
 * refused if they are too large for that. A commit to several servers is one transaction for each,
 * and gives a NOTICE once per session.
 *
 * commit_run has the only loop that retries any of this. commit_step.c chooses its steps. */
#include "pgext/commit/commit.h"
#include "pgext/commit/fdw_commit.h"
#include "pgext/commit/commit_order.h"
#include "pgext/lock/cluster_lock.h"
#include "pgext/lock/key_lock.h"
#include "pgext/txn/load.h"
#include "pgext/write/fdw_modify.h"
#include "pgext/write/recompute.h"
#include "pgext/txn/serial.h"
#include "pgext/publish/table_copy.h"
#include "pgext/unique/unique_check.h"
#include "pgext/txn/move.h"

#include "access/xact.h"
#include "miscadmin.h"
#include "utils/timestamp.h"

enum {
    RELOCKS_MAX = 5, /* how often lost locks on unique values are replaced */
    PAUSE_US = 20 * 1000,
};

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

/* --- Before anything is written */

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

static void count_writes(struct connection *connection, void *arg)
{
    struct commit *commit = arg;
    size_t count = count_keys(connection);

    commit->total += count;
    commit->writers = count > 0 ? lappend(commit->writers, connection) : commit->writers;
    commit->has_locks |= commit_count_locks(connection) > 0 || serial_ranges(connection).count > 0;
}

static void longest_timeout(struct connection *connection, void *arg)
{
    if (connection->buffer != NULL) {
        *(int *)arg = Max(*(int *)arg, connection->options.commit_timeout_ms);
    }
}

static void report_several_servers(const struct connection *connection)
{
    static bool is_reported;

    if (!is_reported) {
        is_reported = true;
        ereport(NOTICE, (errmsg("transaction over several keys of server \"%s\" is not applied "
                                "atomically",
                                connection->server_name),
                         errdetail("The transaction writes to several servers. Conflicts are "
                                   "checked first, and then the writes are applied in parts.")));
    }
}

static void turn_to(struct commit *commit, struct connection *connection)
{
    /* Once writes have been applied, failing on a row that was only read could not undo them. */
    bool is_first = commit->applied == 0;

    commit->connection = connection;
    commit->count = count_keys(connection);
    commit->locks = is_first ? commit_count_locks(connection) : 0;
    commit->ranges = is_first ? serial_ranges(connection) : (struct range_conditions){ 0 };
    commit->send_until = 0;
    commit->tried = 0;
}

static void prepare_moves(struct connection *connection, void *arg)
{
    struct commit *commit = arg;
    uint64 actual = 0;
    const struct write_key *origin =
        commit_is_ready(commit) ? move_prepare(connection, &actual) : NULL;

    if (origin != NULL) {
        commit->connection = connection;
        commit->result =
            commit_row_changed(origin->bytes, origin->size, write_oldest(origin)->version, actual);
    }
}

/* Checks what would otherwise be found only after another connection has committed. */
static void check_server(struct connection *connection, void *arg)
{
    struct commit *commit = arg;

    if (!commit_is_ready(commit) ||
        (list_length(commit->writers) == 1 && linitial(commit->writers) == connection)) {
        return;
    }
    turn_to(commit, connection);
    if (commit->count > 0) {
        report_several_servers(connection);
    } else if (commit->locks > 0) {
        commit_check_locks(commit, commit->locks);
    }
    if (commit->count > 0 || commit->result.outcome == COMMIT_TOO_LARGE) {
        commit->result = (struct commit_result){ .outcome = COMMIT_READY };
        check_conditions(commit);
    }
    if (commit->ranges.count > 0 && commit_is_ready(commit)) {
        commit_check_ranges(commit);
    }
    if (commit->count > 0 && connection != linitial(commit->writers) && commit_is_ready(commit)) {
        commit_check_size(commit);
    }
}

/* Turns to the first server whose writes are not applied yet. */
static void next_server(struct commit *commit)
{
    commit->result = (struct commit_result){ .outcome = commit->writers != NIL ? COMMIT_READY
                                                                               : COMMIT_COMMITTED };
    if (commit->writers != NIL) {
        turn_to(commit, linitial(commit->writers));
        commit->relocks_left = unique_has_all_locks(commit->connection) ? RELOCKS_MAX : 0;
    }
}

static void begin(struct commit *commit, struct commit_attempts *attempts)
{
    *commit = (struct commit){ .result.outcome = COMMIT_READY };
    connection_each(check_vanished_inserts, commit);
    if (!commit_is_ready(commit)) {
        return;
    }
    connection_each(table_copy_begin_commit, NULL);
    connection_each(unique_check_commit, NULL);
    connection_each(count_writes, commit);
    if (commit->total > 0 || commit->has_locks) {
        if (attempts->deadline == 0) {
            int timeout_ms = 0;

            commit_order_begin();
            connection_each(longest_timeout, &timeout_ms);
            attempts->deadline = TimestampTzPlusMilliseconds(GetCurrentTimestamp(), timeout_ms);
        }
        connection_each(prepare_moves, commit);
        connection_each(check_server, commit);
    }
    if (commit_is_ready(commit)) {
        next_server(commit);
    }
}

/* --- The steps */

static bool follow_tables(struct commit *commit, bool waits)
{
    TimestampTz start = GetCurrentTimestamp();
    enum copy_news news = table_copy_follow(commit->connection, true, waits);

    commit->waited_us += GetCurrentTimestamp() - start;
    if (news == COPY_IS_LOCKED) {
        commit->result.outcome = COMMIT_MIGRATING;
    }
    return news == COPY_ADVANCED;
}

/* Returns true if the remedy has changed something, so that the writes can be sent again. */
static bool remedy(struct commit *commit, enum commit_step step)
{
    struct connection *connection = commit->connection;

    switch (step) {
    case STEP_LOCK_WRITES:
        /* Taking all locks keeps a large commit from meeting another one in every attempt. */
        return commit_lock_writes(connection, true, commit);
    case STEP_READ_INDEXES:
        if (unique_follow_definitions(connection, &commit->result.detail) &&
            commit->result.detail == NULL) {
            return true;
        }
        if (commit->result.detail != NULL) {
            commit->result.outcome = COMMIT_UPSERT_OUTDATED;
        }
        return false;
    case STEP_READ_DEFINITIONS:
    case STEP_AWAIT_MIGRATION:
        return follow_tables(commit, step == STEP_AWAIT_MIGRATION);
    case STEP_RELOCK_VALUES:
        commit->relocks_left--;
        unique_check_again(connection);
        return true;
    default:
        CHECK(step == STEP_PAUSE);
        pg_usleep(PAUSE_US);
        CHECK_FOR_INTERRUPTS();
        return true;
    }
}

static bool lock_truncated(struct commit_attempts *attempts)
{
    TimestampTz start = GetCurrentTimestamp();
    bool has_locked = truncate_lock_rows();

    attempts->deadline += GetCurrentTimestamp() - start;
    return has_locked;
}

/* Looks up the version for the message about a conflict. */
static void find_actual(struct commit *commit)
{
    struct commit_result *changed = &commit->result;
    struct cairn_request request = { .verb = CAIRN_GET_META,
                                     .key = changed->row,
                                     .key_size = changed->row_size };
    struct cairn_result result = { .status = CAIRN_FAILED };

    if (changed->outcome != COMMIT_ROW_CHANGED || changed->key == NULL || commit->total != 1 ||
        changed->actual != VERSION_UNKNOWN || !IsTransactionBlock()) {
        return;
    }
    connection_call_many(commit->connection, &request, 1, &result, true);
    if (result.status == 0 || result.status == CAIRN_NOT_FOUND) {
        changed->actual = result.status == 0 ? result.meta.version : 0;
    }
    cairn_result_free(&result);
}

/* --- The loop */

static enum commit_step choose_step(const struct commit *commit,
                                    const struct commit_attempts *attempts)
{
    const struct connection *connection = commit->connection;
    struct commit_state state = {
        .is_partial = commit->applied > 0 || commit_is_part_unknown(commit),
        .is_cancelled = connection != NULL && connection->pending != NULL,
        .is_late = GetCurrentTimestamp() >= attempts->deadline,
        .has_locks = cluster_lock_count() > 0,
        .can_relock = commit->relocks_left > 0,
        .can_rerun = attempts->can_rerun,
        .tried = commit->tried,
    };

    /* This visits every write. */
    if (connection != NULL && commit->result.outcome == COMMIT_LOCK_CHECK_FAILED) {
        state.is_load = load_is_used(connection->buffer);
    }
    return commit_next_step(commit->result.outcome, &state);
}

bool commit_run(struct commit_attempts *attempts)
{
    struct commit commit;

    begin(&commit, attempts);
    for (;;) {
        const struct commit_result *result = &commit.result;
        bool is_applied = false;
        enum commit_step step;

        attempts->deadline += commit.waited_us;
        commit.waited_us = 0;
        if (result->outcome == COMMIT_ROW_CHANGED && result->row != NULL) {
            key_lock_note_conflict(result->row, result->row_size);
        }
        step = choose_step(&commit, attempts);
        commit.tried = commit_note_step(commit.tried, step);
        switch (step) {
        case STEP_SEND:
        case STEP_RESEND:
            is_applied = commit_transact(&commit, step == STEP_RESEND);
            break;
        case STEP_ASK:
            is_applied = commit_ask(&commit);
            break;
        case STEP_LOCK_WRITES:
        case STEP_READ_INDEXES:
        case STEP_READ_DEFINITIONS:
        case STEP_AWAIT_MIGRATION:
        case STEP_RELOCK_VALUES:
        case STEP_PAUSE:
            if (remedy(&commit, step)) {
                commit.result = (struct commit_result){ .outcome = COMMIT_READY };
            }
            break;
        case STEP_RECOMPUTE:
            CHECK(commit.applied == 0);
            CHECK_FOR_INTERRUPTS();
            if (lock_truncated(attempts) || recompute_writes(result->key)) {
                begin(&commit, attempts);
            }
            break;
        case STEP_FINISH:
            attempts->missed = commit.missed;
            commit_order_finish();
            return true;
        case STEP_RERUN:
        case STEP_RERUN_UNLOCKED:
            CHECK(commit.applied == 0);
            CHECK_FOR_INTERRUPTS();
            if (step == STEP_RERUN_UNLOCKED) {
                cluster_lock_release_all();
            }
            return false;
        case STEP_FAIL:
        case STEP_FAIL_PARTIAL:
            find_actual(&commit);
            commit_report(&commit, step == STEP_FAIL_PARTIAL);
        }
        if (is_applied) {
            commit_order_note_applied(commit.applied, commit.total);
            commit.writers = list_delete_first(commit.writers);
            next_server(&commit);
        }
    }
}

void commit_writes(void)
{
    connection_each(serial_collect, NULL);
    commit_run(&(struct commit_attempts){ .can_rerun = false });
    connection_each(write_buffer_forget, NULL);
    connection_each(serial_forget, NULL);
}
