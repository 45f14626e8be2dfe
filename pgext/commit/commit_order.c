/* commit_order.c: makes Cairn's commit the last step that can fail with an error that clients retry.
 *
 * Cairn's commit cannot be undone, and PostgreSQL has no callback at its own point of no return.
 * The steps of a commit are therefore ordered like this:
 *
 *   1. deferred triggers, and cursors WITH HOLD   PostgreSQL runs them before any callback
 *   2. the check of SERIALIZABLE                  called early, by commit_order_begin
 *   3. Cairn's commit
 *   4. the commits of other wrappers              postgres_fdw cannot undo its commit either
 *   5. NOTIFY, ON COMMIT actions, the commit record
 *
 * Cairn precedes the other wrappers because its commit fails routinely, with every conflict.
 *
 * I1: After step 3, a cancel or a timeout does not abort the transaction.
 * I2: After step 3, any error has SQLSTATE 40003, so that no client repeats the transaction.
 * I3: A cancel between the commits of two servers keeps its SQLSTATE, and says what was applied. */
#include "pgext/cairn_fdw.h"
#include "pgext/commit/commit_order.h"

#include "access/xact.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "storage/predicate.h"
#include "storage/proc.h"
#include "utils/memutils.h"
#include "utils/timeout.h"
#include "utils/timestamp.h"

/* The state of the current transaction. */
static struct {
    bool is_begun, is_applied;
    size_t applied, total; /* numbers of writes */
    bool is_cancel_blocked;
    bool is_cancel_postponed;
    ErrorContextCallback context;
} order;

/* --- Before other wrappers */

static void note_use(struct connection *connection, void *arg)
{
    *(bool *)arg |= connection->buffer != NULL || connection->reads != NULL;
}

bool commit_order_has_work(void)
{
    bool is_used = false;

    connection_each(note_use, &is_used);
    return is_used;
}

/* --- Before Cairn's commit */

/* Returns true for the COMMIT of a procedure, whose statement continues afterwards. */
static bool is_in_procedure(void)
{
    return SPI_inside_nonatomic_context();
}

/* PostgreSQL stops a statement's timer before its commit, which here is part of the work. COMMIT of
 * a transaction block has commit_timeout alone, as it has no limit for local tables. */
static void restart_timer(void)
{
    long spent_ms;

    if (StatementTimeout <= 0 || IsTransactionBlock() || is_in_procedure()) {
        return;
    }
    spent_ms =
        TimestampDifferenceMilliseconds(GetCurrentStatementStartTimestamp(), GetCurrentTimestamp());
    enable_timeout_after(STATEMENT_TIMEOUT, (int)Max(StatementTimeout - spent_ms, 1));
}

void commit_order_begin(void)
{
    /* This is the check that PREPARE TRANSACTION makes. Once it has passed, PostgreSQL resolves
     * conflicts by aborting the other transaction. A rollback remains possible. */
    PreCommit_CheckForSerializationFailure();
    restart_timer();
    order.is_begun = true;
}

/* --- After it */

/* A warning can have any SQLSTATE, and PostgreSQL shows a report's severity only in a copy. */
static bool is_reporting_error(void)
{
    MemoryContext memory, old;
    bool is_error;

    if (CritSectionCount > 0 || geterrcode() == ERRCODE_OUT_OF_MEMORY) { /* it cannot allocate */
        return CritSectionCount == 0;
    }
    memory = AllocSetContextCreate(TopMemoryContext, "cairn_fdw report", ALLOCSET_SMALL_SIZES);
    old = MemoryContextSwitchTo(memory);
    is_error = CopyErrorData()->elevel >= ERROR;
    MemoryContextSwitchTo(old);
    MemoryContextDelete(memory);
    return is_error;
}

static void rewrite_error(void *arg)
{
    int code = geterrcode();

    if (code == ERRCODE_T_R_STATEMENT_COMPLETION_UNKNOWN || !is_reporting_error()) {
        return;
    }
    errhint("The transaction was partially applied. Do not retry it as a whole.");
    if (code == ERRCODE_QUERY_CANCELED) { /* I3; an interrupted request may replace the detail */
        errdetail("%zu of %zu writes were applied and cannot be rolled back.", order.applied,
                  order.total);
        return;
    }
    errcode(ERRCODE_T_R_STATEMENT_COMPLETION_UNKNOWN);
    errcontext("failed with SQLSTATE %s after writes to Cairn had been committed",
               unpack_sql_state(code));
}

/* The callback outlives this function. Any enclosing PG_TRY removes it from the stack when it ends,
 * which is why each commit_order_finish installs it again. */
static void install_rewrite(void)
{
    for (ErrorContextCallback *each = error_context_stack; each != NULL; each = each->previous) {
        if (each == &order.context) {
            return;
        }
    }
    order.context =
        (ErrorContextCallback){ .previous = error_context_stack, .callback = rewrite_error };
    error_context_stack = &order.context;
}

void commit_order_note_applied(size_t applied, size_t total)
{
    order.is_applied = true;
    order.applied = applied;
    order.total = total;
    install_rewrite();
}

void commit_order_postpone_cancel(struct connection *connection)
{
    order.is_cancel_postponed |= connection->pending != NULL;
    connection->pending = NULL;
}

void commit_order_finish(void)
{
    if (order.is_begun && !is_in_procedure() && get_timeout_active(STATEMENT_TIMEOUT)) {
        disable_timeout(STATEMENT_TIMEOUT, false);
    }
    if (!order.is_applied) {
        return;
    }
    install_rewrite();
    if (!order.is_cancel_blocked) {
        order.is_cancel_blocked = true;
        HOLD_CANCEL_INTERRUPTS();
    }
}

void commit_order_transaction_end(void)
{
    if (error_context_stack == &order.context) {
        error_context_stack = order.context.previous;
    }
    if (order.is_cancel_blocked && QueryCancelHoldoffCount > 0) { /* an error has set it to 0 */
        RESUME_CANCEL_INTERRUPTS();
    }
    /* A cancel that came too late for the commit still ends the rest of a procedure. */
    if (order.is_cancel_postponed && is_in_procedure()) {
        QueryCancelPending = InterruptPending = true;
    } else if (order.is_cancel_blocked && !is_in_procedure()) {
        QueryCancelPending = false;
    }
    memset(&order, 0, sizeof order);
}
