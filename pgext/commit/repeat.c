/* repeat.c: retries an autocommit statement whose commit conflicted with another client's write.
 *
 * Row locks order the sessions of all PostgreSQL servers. A writer that takes none, such as a mount,
 * is noticed only when the commit finds that a row has changed. If the statement is the whole
 * transaction, the client has seen nothing yet. So this file commits the writes itself, holds
 * the result back until that has succeeded, and otherwise undoes the statement and runs it again:
 *
 *   subtransaction ─▶ statement ─▶ deferred triggers ─▶ Cairn's commit ─▶ release ─▶ result
 *         ▲                                                  │ conflict
 *         └───────────────────── roll back ◀─────────────────┘
 *
 * The rollback undoes what triggers and functions did to local tables and through postgres_fdw.
 * Each attempt has an executor of its own, because an executor cannot outlive its subtransaction.
 * Most statements change nothing except their rows. Their first attempt needs no subtransaction,
 * and uses the executor that PostgreSQL has started. attempt_view.c describes what other extensions
 * see of the attempts.
 *
 * A statement that writes many rows could meet a new conflict in every attempt. So recompute.c first
 * tries to replace only the writes of the rows that have changed.
 *
 * I1: The isolation level is READ COMMITTED. The higher levels must report a serialization failure.
 * I2: The executor never runs during COMMIT, when other wrappers may have ended their remote
 *     transactions already. */
#include "pgext/cairn_fdw.h"
#include "pgext/commit/repeat.h"
#include "pgext/commit/attempt_view.h"
#include "pgext/cluster/connection.h"
#include "pgext/index/index_txn.h"
#include "pgext/lock/cluster_lock.h"
#include "pgext/commit/fdw_commit.h"
#include "pgext/write/recompute.h"
#include "pgext/txn/write_buffer.h"
#include "pgext/write/sequence.h"

#include "access/xact.h"
#include "commands/trigger.h"
#include "executor/executor.h"
#include "executor/tstoreReceiver.h"
#include "miscadmin.h"
#include "tcop/pquery.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/portal.h"
#include "utils/resowner.h"
#include "utils/snapmgr.h"
#include "utils/tuplestore.h"

/* An autocommit statement, over all its attempts. */
struct repeat {
    QueryDesc *query;      /* as PostgreSQL started it */
    Tuplestorestate *rows; /* the result, held back until the commit; NULL if there is none */
    DestReceiver *receiver;
    uint64 processed;
    struct commit_attempts commits;
};

/* --- The result */

static void buffer_rows(struct repeat *repeat)
{
    const PlannedStmt *plan = repeat->query->plannedstmt;

    repeat->receiver = None_Receiver;
    if (plan->hasReturning || plan->commandType == CMD_SELECT) { /* a data-modifying WITH */
        repeat->rows = tuplestore_begin_heap(false, false, work_mem);
        repeat->receiver = CreateTuplestoreDestReceiver();
        SetTuplestoreDestReceiverParams(repeat->receiver, repeat->rows, CurrentMemoryContext, false,
                                        NULL, NULL);
    }
}

static void send_rows(struct repeat *repeat, DestReceiver *receiver)
{
    QueryDesc *query = repeat->query;
    TupleTableSlot *slot = MakeSingleTupleTableSlot(query->tupDesc, &TTSOpsMinimalTuple);

    tuplestore_rescan(repeat->rows);
    receiver->rStartup(receiver, query->operation, query->tupDesc);
    while (tuplestore_gettupleslot(repeat->rows, true, false, slot) &&
           receiver->receiveSlot(slot, receiver)) {
    }
    receiver->rShutdown(receiver);
    ExecDropSingleTupleTableSlot(slot);
}

/* Raises the error that sending the result would raise, if the client's encoding lacks one of its
 * characters. PostgreSQL would report that before the commit too. */
static void check_encoding(struct repeat *repeat)
{
    TupleDesc desc = repeat->query->tupDesc;
    TupleTableSlot *slot;
    MemoryContext context, old;

    if (repeat->rows == NULL || pg_get_client_encoding() == GetDatabaseEncoding()) {
        return;
    }
    slot = MakeSingleTupleTableSlot(desc, &TTSOpsMinimalTuple);
    context = AllocSetContextCreate(CurrentMemoryContext, "cairn_fdw output", ALLOCSET_SMALL_SIZES);
    while (tuplestore_gettupleslot(repeat->rows, true, false, slot)) {
        slot_getallattrs(slot);
        old = MemoryContextSwitchTo(context);
        for (int i = 0; i < desc->natts; i++) {
            bool is_varlena;
            Oid output;
            char *text;

            if (!slot->tts_isnull[i]) {
                getTypeOutputInfo(TupleDescAttr(desc, i)->atttypid, &output, &is_varlena);
                text = OidOutputFunctionCall(output, slot->tts_values[i]);
                (void)pg_server_to_client(text, (int)strlen(text));
            }
        }
        MemoryContextSwitchTo(old);
        MemoryContextReset(context);
    }
    MemoryContextDelete(context);
    ExecDropSingleTupleTableSlot(slot);
}

/* --- Attempts */

/* Call after an attempt has run. For a single row, another attempt is as fast as recomputing. */
static void note_run(struct repeat *repeat, const QueryDesc *query)
{
    repeat->processed = query->estate->es_processed;
    if (repeat->processed > 1 && !statement_has_effects()) {
        recompute_save(query);
    }
}

/* Returns false after a conflict. Either way, the transaction has no buffered writes afterwards. */
static bool commit(struct repeat *repeat)
{
    bool is_committed;

    check_encoding(repeat);
    sequence_advance();
    is_committed = commit_run(&repeat->commits);
    if (is_committed && index_txn_changes() == NIL) { /* those are sent later, under their lock */
        cluster_lock_release_all();
    }
    recompute_forget();
    connection_each(write_buffer_forget, NULL);
    return is_committed;
}

static void execute(struct repeat *repeat, Snapshot snapshot)
{
    QueryDesc *original = repeat->query;
    QueryDesc *query;

    CHECK(!IsolationUsesXactSnapshot());               /* I1 */
    CHECK(!statement_has_committed(original->estate)); /* I2 */
    PushActiveSnapshot(snapshot);
    query = CreateQueryDesc(original->plannedstmt, original->sourceText, GetActiveSnapshot(),
                            InvalidSnapshot, repeat->receiver, original->params, original->queryEnv,
                            original->instrument_options);
    attempt_view_start(query);
    compat_run_to_end(query);
    note_run(repeat, query);
    ExecutorFinish(query);
    attempt_view_copy_counts(query, original);
    ExecutorEnd(query);
    FreeQueryDesc(query);
    PopActiveSnapshot();
}

static bool attempt_in_subtransaction(struct repeat *repeat, Snapshot snapshot)
{
    MemoryContext context = CurrentMemoryContext;
    ResourceOwner owner = CurrentResourceOwner;
    volatile bool is_committed = false;

    if (repeat->rows != NULL) {
        tuplestore_clear(repeat->rows);
    }
    BeginInternalSubTransaction(NULL);
    PG_TRY();
    {
        execute(repeat, snapshot);
        AfterTriggerFireDeferred();
        is_committed = commit(repeat);
        if (is_committed) {
            ReleaseCurrentSubTransaction();
        }
    }
    PG_CATCH();
    {
        ErrorData *error;

        MemoryContextSwitchTo(context);
        error = CopyErrorData();
        FlushErrorState();
        RollbackAndReleaseCurrentSubTransaction();
        MemoryContextSwitchTo(context);
        CurrentResourceOwner = owner;
        ReThrowError(error);
    }
    PG_END_TRY();
    if (!is_committed) {
        RollbackAndReleaseCurrentSubTransaction();
    }
    MemoryContextSwitchTo(context);
    CurrentResourceOwner = owner;
    return is_committed;
}

static void attempt_until_committed(struct repeat *repeat, bool is_committed)
{
    while (!is_committed) {
        cluster_lock_acquire_deferred(); /* so that other sessions cannot starve a bulk write */
        is_committed = attempt_in_subtransaction(repeat, GetTransactionSnapshot());
    }
    repeat->query->estate->es_processed = repeat->processed - repeat->commits.missed;
}

static void run_all_attempts(void *arg)
{
    struct repeat *repeat = arg;

    attempt_until_committed(repeat, attempt_in_subtransaction(repeat, repeat->query->snapshot));
}

void repeat_run_and_commit(ExecutorRun_hook_type run_next, COMPAT_RUN_PARAMETERS)
{
    MemoryContext old = MemoryContextSwitchTo(query->estate->es_query_cxt);
    struct repeat repeat = { .query = query, .commits.can_rerun = true };
    DestReceiver *receiver = query->dest;

    buffer_rows(&repeat);
    if (statement_has_effects()) {
        query->estate->es_auxmodifytables = NIL; /* or ExecutorFinish would run the WITH queries */
        ExecutorFinish(query);
        query->dest = None_Receiver;
        attempt_view_substitute(query, run_all_attempts, &repeat);
        run_next(COMPAT_RUN_ARGUMENTS);
    } else {
        query->dest = repeat.receiver;
        statement_note_commits_first();
        run_next(COMPAT_RUN_ARGUMENTS);
        ExecutorFinish(query);
        note_run(&repeat, query);
        attempt_until_committed(&repeat, commit(&repeat));
    }
    statement_note_committed();
    query->dest = receiver;
    if (repeat.rows != NULL) {
        send_rows(&repeat, receiver);
        tuplestore_end(repeat.rows);
    }
    MemoryContextSwitchTo(old);
}

/* --- Choosing what to repeat */

enum repeat_scope repeat_choose(const QueryDesc *query, uint64 count)
{
    if (!statement_is_sole_candidate(query->estate) || count != 0) {
        return REPEAT_NOTHING;
    }
    return statement_ends_transaction(ActivePortal) ? REPEAT_STATEMENT : REPEAT_EXPRESSIONS;
}

void repeat_save_expressions(const QueryDesc *query)
{
    if (statement_is_alone() && !statement_has_effects()) {
        recompute_save(query);
    }
}
