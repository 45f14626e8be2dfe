/* index_commit.c: see index_commit.h.
 *
 * The rows are committed first, because their commit fails routinely, and because a new unique index
 * holds only with them. An error after that has SQLSTATE 40003 (commit_order.c).
 *
 * I1: A rollback never removes an index that has been committed, even if the answer was lost. The
 *     nodes discard an index only under its provisional name.
 *
 * A crash between the commit of the rows and that of the indexes leaves the old indexes with the
 * new rows. Those can include duplicates under a unique index that the transaction has dropped. The
 * client has not been told of a success, and PostgreSQL has not recorded the migration. */
#include "pgext/index_ddl/index_commit.h"
#include "pgext/index/index_cache.h"
#include "pgext/index/index_txn.h"
#include "pgext/commit/commit_order.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "miscadmin.h"

enum { DISCARD_TIMEOUT_MS = 5000, SWEEP_TIMEOUT_MS = 2000 };

/* --- Committing */

static void send_edits(struct connection *connection, void *arg)
{
    const List *changes = index_txn_changes();
    struct cairn_index_edit *edits = palloc(sizeof *edits * list_length(changes));
    size_t count = 0;
    ListCell *cell;
    int status;

    foreach (cell, changes) {
        const struct index_change *change = lfirst(cell);

        if (change->connection == connection && change == index_txn_find(change->id)) {
            edits[count++] = (struct cairn_index_edit){ change->id, change->name };
        }
    }
    if (count == 0) {
        return;
    }
    status = connection_index_edit(connection, edits, count);
    if (status == CAIRN_NOT_FOUND) {
        ereport(ERROR,
                (errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
                 errmsg("an index of this transaction was removed before the commit"),
                 errdetail("Another client has removed it, or the transaction has lost its lock."),
                 errhint("The transaction might succeed if retried.")));
    }
    if (status != 0) {
        connection_raise(connection, status, NULL);
    }
    commit_order_note_applied(count, count);
    (void)index_cache_refresh(connection); /* a node's copy may not have the edits yet */
}

void index_commit_send(void)
{
    if (index_txn_changes() == NIL) {
        return;
    }
    commit_order_begin();
    CHECK_FOR_INTERRUPTS();
    HOLD_CANCEL_INTERRUPTS(); /* a cancel would leave the outcome unknown */
    connection_each(send_edits, NULL);
    index_txn_forget(0);
    commit_order_finish();
    RESUME_CANCEL_INTERRUPTS();
}

void index_commit_check_prepare(void)
{
    if (index_txn_changes() != NIL) {
        ereport(ERROR,
                (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                 errmsg("cannot PREPARE a transaction that has changed an index of server \"%s\"",
                        ((const struct index_change *)linitial(index_txn_changes()))
                            ->connection->server_name)));
    }
}

/* --- Rolling back */

static void roll_back(int level)
{
    int status = 0;
    ListCell *cell;

    foreach (cell, index_txn_changes()) {
        const struct index_change *change = lfirst(cell);

        /* The process may be exiting from inside a call on the handle. */
        if (change->level >= level && change->is_creation && status == 0 &&
            change->connection->depth == 0) {
            status = connection_index_discard(change->connection, change->id, DISCARD_TIMEOUT_MS);
            index_cache_invalidate(InvalidOid);
        }
    }
    index_txn_forget(level);
}

void index_commit_subtransaction_end(bool is_commit)
{
    if (is_commit) {
        index_txn_pass_up();
    } else {
        roll_back(GetCurrentTransactionNestLevel());
    }
}

void index_commit_roll_back(void)
{
    roll_back(0);
}

/* --- What dead sessions have left */

static void sweep(struct connection *connection, void *arg)
{
    const struct cairn_index_list *list;
    int status = 0;

    if (connection->handle == NULL || connection->depth > 0 || !connection->options.updatable) {
        return;
    }
    list = index_cache_stored(connection);
    for (size_t i = 0; i < list->count && status != CAIRN_TIMEOUT; i++) {
        if (index_txn_is_foreign(&list->items[i])) {
            status = connection_index_sweep(connection, &list->items[i], SWEEP_TIMEOUT_MS);
        }
    }
}

void index_commit_sweep(void)
{
    if (index_txn_has_met_foreign() && !RecoveryInProgress()) {
        connection_each(sweep, NULL);
    }
}
