/* repeat.c: reruns an UPDATE or DELETE that conflicted with another client's write.
 *
 * On a local table, the second of two concurrent UPDATEs waits and then rechecks the row. On a
 * Cairn table both proceed, and the later commit finds that its row has changed. It has written
 * nothing at that point, so the whole statement can run again on the current rows, including its
 * triggers. There are two cases:
 *
 * - An autocommit statement. executor_run commits the writes at the end of the run, before the rows
 *   and the row count go to the client. The client sees only the result of the last run.
 * - The only Cairn statement in a transaction block. repeat_note_end saves the plan and the
 *   parameters, and COMMIT runs it again. The client already has the first result, so the rerun
 *   must match it.
 *
 * A statement is rerun only under these conditions:
 *
 * I1: It is the only statement of the transaction that reads or writes Cairn, counting the
 *     statements of triggers and functions.
 * I2: In a transaction block, it returned no rows, and the rerun changes as many rows as were
 *     reported.
 * I3: The first run wrote only rows of one Cairn table, so discarding its buffered writes undoes
 *     all of its effects.
 * I4: The isolation level is READ COMMITTED. The higher levels must report a serialization failure.
 * I5: A run during COMMIT uses no table of another wrapper. That wrapper may have ended its remote
 *     transaction already, or may miss the pre-commit callback; postgres_fdw then raises an error
 *     after the local commit, which is a PANIC. */
#include "cairn_fdw.h"
#include "repeat.h"
#include "connection.h"
#include "fdw_commit.h"
#include "fdw_modify.h"
#include "write_buffer.h"

#include "access/xact.h"
#include "commands/trigger.h"
#include "executor/executor.h"
#include "executor/tstoreReceiver.h"
#include "miscadmin.h"
#include "tcop/pquery.h"
#include "tcop/tcopprot.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/portal.h"
#include "utils/snapmgr.h"
#include "utils/tuplestore.h"

/* The state of the transaction's statement that uses Cairn. */
static struct {
    EState *running;    /* NULL after the statement has ended */
    bool is_used;       /* a statement has used Cairn */
    bool is_alone;      /* no other statement has */
    bool is_candidate;  /* the statement qualifies for a rerun */
    bool is_repeating;  /* a rerun is in progress */
    bool is_unanswered; /* no result has been sent to the client yet */
    bool is_blind;      /* it wrote without reading the row; the commit gives the row count */
    bool commits_first; /* it will be committed before its result is sent */
    PlannedStmt *plan;  /* NULL unless it is a candidate and has ended */
    ParamListInfo params;
    const char *source;
    Tuplestorestate *rows; /* its result rows, held back until the commit */
    uint64 processed;
    Oid user_id;
    int security_context;
} statement;

static ExecutorStart_hook_type next_start;
static ExecutorRun_hook_type next_run;
static ExecutorFinish_hook_type next_finish;

/* --- Tracking the transaction's statements */

static void note_gone(void *arg)
{
    if (statement.running == arg) {
        statement.running = NULL;
    }
}

void repeat_note_use(EState *estate)
{
    MemoryContextCallback *callback;

    if (statement.is_repeating || statement.running == estate) {
        return;
    }
    statement.is_alone = !statement.is_used;
    statement.is_used = true;
    statement.running = estate;
    callback = MemoryContextAllocZero(estate->es_query_cxt, sizeof *callback);
    *callback = (MemoryContextCallback){ .func = note_gone, .arg = estate };
    MemoryContextRegisterResetCallback(estate->es_query_cxt, callback);
}

void repeat_note_command(void)
{
    statement.is_used = true;
    statement.is_alone = false;
}

void repeat_note_modify(EState *estate)
{
    PlannedStmt *plan = estate->es_plannedstmt;

    repeat_note_use(estate);
    statement.is_candidate = (plan->commandType != CMD_SELECT || plan->hasModifyingCTE) &&
                             list_length(plan->resultRelations) == 1 &&
                             !IsolationUsesXactSnapshot() && ActivePortal != NULL &&
                             list_member_ptr(ActivePortal->stmts, plan);
}

static bool is_repeatable(EState *estate)
{
    return !statement.is_repeating && statement.running == estate && statement.is_alone &&
           statement.is_candidate;
}

static bool returns_rows(const PlannedStmt *plan)
{
    return plan->hasReturning || plan->commandType == CMD_SELECT; /* a data-modifying WITH */
}

static void keep_statement(PlannedStmt *plan, ParamListInfo params, const char *source,
                           uint64 processed)
{
    statement.plan = plan;
    statement.params = params;
    statement.source = source;
    statement.processed = processed;
    GetUserIdAndSecContext(&statement.user_id, &statement.security_context);
}

void repeat_note_end(EState *estate)
{
    MemoryContext old;

    if (!is_repeatable(estate) || statement.plan != NULL || returns_rows(estate->es_plannedstmt) ||
        (TransactionIdIsValid(GetTopTransactionIdIfAny()) &&
         GetCurrentCommandId(false) != estate->es_output_cid)) { /* I3 */
        return;
    }
    old = MemoryContextSwitchTo(TopTransactionContext);
    keep_statement(copyObject(estate->es_plannedstmt), copyParamList(estate->es_param_list_info),
                   pstrdup(estate->es_sourceText), estate->es_processed);
    MemoryContextSwitchTo(old);
}

void repeat_transaction_end(void)
{
    memset(&statement, 0, sizeof statement);
}

/* --- Rerunning */

static DestReceiver *rows_receiver(void)
{
    DestReceiver *receiver;

    if (statement.rows == NULL) {
        return None_Receiver;
    }
    receiver = CreateTuplestoreDestReceiver();
    SetTuplestoreDestReceiverParams(receiver, statement.rows, CurrentMemoryContext, false, NULL,
                                    NULL);
    return receiver;
}

static uint64 run(void)
{
    QueryDesc *query;
    uint64 processed;

    PushActiveSnapshot(GetTransactionSnapshot());
    query = CreateQueryDesc(statement.plan, statement.source, GetActiveSnapshot(), InvalidSnapshot,
                            rows_receiver(), statement.params, NULL, 0);
    ExecutorStart(query, 0);
    compat_run_to_end(query);
    processed = query->estate->es_processed;
    ExecutorFinish(query);
    ExecutorEnd(query);
    FreeQueryDesc(query);
    PopActiveSnapshot();
    if (!statement.is_unanswered) {
        AfterTriggerFireDeferred(); /* COMMIT fired only those of the first run */
    }
    return processed;
}

bool repeat_statement(void)
{
    MemoryContext context, old;
    int security_context;
    uint64 processed;
    Oid user_id;

    GetUserIdAndSecContext(&user_id, &security_context);
    if (statement.plan == NULL || !statement.is_alone || user_id != statement.user_id ||
        security_context != statement.security_context) {
        return false;
    }
    connection_each(write_buffer_forget, NULL);
    if (statement.rows != NULL) {
        tuplestore_clear(statement.rows);
    }
    context =
        AllocSetContextCreate(CurrentMemoryContext, "cairn_fdw repeat", ALLOCSET_DEFAULT_SIZES);
    old = MemoryContextSwitchTo(context);
    statement.is_repeating = true; /* after an error, stays set until the transaction ends */
    processed = run();
    statement.is_repeating = false;
    MemoryContextSwitchTo(old);
    MemoryContextDelete(context);
    if (statement.is_unanswered) {
        statement.processed = processed;
    }
    return processed == statement.processed;
}

/* Enforces I5. It is called at every executor start, so it also covers triggers and functions. */
static void refuse_other_wrappers(const PlannedStmt *plan)
{
    ListCell *cell;

    foreach (cell, plan->rtable) {
        const RangeTblEntry *entry = lfirst_node(RangeTblEntry, cell);

        if (entry->rtekind == RTE_RELATION && entry->relkind == RELKIND_FOREIGN_TABLE &&
            !modify_is_ours(entry->relid)) {
            ereport(ERROR, (errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
                            errmsg("could not serialize access due to concurrent update"),
                            errdetail("The statement cannot be repeated during COMMIT, because it "
                                      "uses foreign table \"%s\".",
                                      get_rel_name(entry->relid)),
                            errhint("The transaction might succeed if retried.")));
        }
    }
}

static void executor_start(QueryDesc *query, int flags)
{
    if (statement.is_repeating && !statement.is_unanswered) {
        refuse_other_wrappers(query->plannedstmt);
    }
    if (next_start != NULL) {
        next_start(query, flags);
    } else {
        standard_ExecutorStart(query, flags);
    }
}

/* --- Autocommit statements */

/* Returns true if the transaction is certain to end with this statement.
 *
 * A simple query message with several statements has an implicit transaction block. Simple query
 * portals are invisible to pg_cursors. So are those of EXECUTE, but their source text differs. In
 * the extended protocol, a Sync must follow immediately, because a pipeline is one transaction. */
static bool is_whole_transaction(QueryDesc *query)
{
    Portal portal = ActivePortal;

    if (!is_repeatable(query->estate) || IsTransactionBlock() ||
        GetCurrentTransactionNestLevel() > 1 || MyBackendType != B_BACKEND ||
        whereToSendOutput != DestRemote || list_length(portal->stmts) != 1 ||
        (MyXactFlags & XACT_FLAGS_PIPELINING) != 0) {
        return false;
    }
    return portal->visible ? compat_next_message_type() == 'S'
                           : portal->sourceText == debug_query_string;
}

bool repeat_commits_first(const EState *estate)
{
    statement.is_blind =
        statement.commits_first && statement.running == estate && is_repeatable((EState *)estate);
    return statement.is_blind;
}

static void send_rows(QueryDesc *query, DestReceiver *dest)
{
    TupleTableSlot *slot = MakeSingleTupleTableSlot(query->tupDesc, &TTSOpsMinimalTuple);

    dest->rStartup(dest, query->operation, query->tupDesc);
    while (tuplestore_gettupleslot(statement.rows, true, false, slot) &&
           dest->receiveSlot(slot, dest)) {
    }
    dest->rShutdown(dest);
    ExecDropSingleTupleTableSlot(slot);
}

static void run_next(COMPAT_RUN_PARAMETERS)
{
    if (next_run != NULL) {
        next_run(COMPAT_RUN_ARGUMENTS);
    } else {
        standard_ExecutorRun(COMPAT_RUN_ARGUMENTS);
    }
}

static void executor_run(COMPAT_RUN_PARAMETERS)
{
    DestReceiver *dest = query->dest;
    MemoryContext old;
    uint64 missed;

    if (statement.running == NULL || count != 0 || !is_whole_transaction(query)) {
        run_next(COMPAT_RUN_ARGUMENTS);
        return;
    }
    old = MemoryContextSwitchTo(query->estate->es_query_cxt);
    if (returns_rows(query->plannedstmt)) {
        statement.rows = tuplestore_begin_heap(false, false, work_mem);
        query->dest = rows_receiver();
    }
    /* The row count may be left to the commit only if nothing else can run before this statement
     * ends. */
    statement.commits_first = (query->plannedstmt->commandType == CMD_DELETE ||
                               query->plannedstmt->commandType == CMD_UPDATE) &&
                              query->plannedstmt->subplans == NIL &&
                              !TransactionIdIsValid(GetTopTransactionIdIfAny());
    run_next(COMPAT_RUN_ARGUMENTS);
    ExecutorFinish(query);
    if (is_repeatable(query->estate) &&
        (statement.is_blind || !TransactionIdIsValid(GetTopTransactionIdIfAny()))) {
        statement.is_unanswered = true;
        keep_statement(query->plannedstmt, query->params, query->sourceText,
                       query->estate->es_processed);
        missed = commit_writes();
        connection_each(write_buffer_forget, NULL);
        query->estate->es_processed = statement.processed - missed;
    }
    if (statement.rows != NULL) {
        send_rows(query, dest);
        tuplestore_end(statement.rows);
        statement.rows = NULL;
    }
    query->dest = dest;
    MemoryContextSwitchTo(old);
}

/* Finishes the query, unless executor_run has already done so. */
static void executor_finish(QueryDesc *query)
{
    if (query->estate->es_finished) {
        return;
    }
    if (next_finish != NULL) {
        next_finish(query);
    } else {
        standard_ExecutorFinish(query);
    }
}

void repeat_init(void)
{
    next_start = ExecutorStart_hook;
    ExecutorStart_hook = executor_start;
    next_run = ExecutorRun_hook;
    ExecutorRun_hook = executor_run;
    next_finish = ExecutorFinish_hook;
    ExecutorFinish_hook = executor_finish;
}
