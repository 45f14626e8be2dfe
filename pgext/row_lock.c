/* row_lock.c: SELECT … FOR UPDATE, FOR SHARE and the other locking clauses.
 *
 * The locks are optimistic, so no session waits. The transaction records the row's version, and
 * COMMIT fails with SQLSTATE 40001 if another client has changed the row since. As for UPDATE, the
 * scan gives each row a read set handle (read_set.c) as its ctid. PostgreSQL's LockRows node passes
 * that handle to lock_row for each row that is returned.
 *
 * row_lock_init installs the two callbacks. lock_row copies the key and version into the write
 * buffer, where they stay until the commit or a rollback. SKIP LOCKED raises SQLSTATE 0A000,
 * because a session cannot see the locks of other sessions. */
#include "cairn_fdw.h"
#include "connection.h"
#include "key_filter.h"
#include "option.h"
#include "read_set.h"
#include "row.h"
#include "write_buffer.h"

#include "executor/executor.h"
#include "miscadmin.h"

/* The state for one locked table in a running statement. */
struct lock_state {
    struct table *table;
    struct connection *connection;
    bool *wanted;
    MemoryContext context; /* holds the row in the slot */
};

static RowMarkType mark_type(RangeTblEntry *rte, LockClauseStrength strength)
{
    switch (strength) {
    case LCS_NONE:
        return ROW_MARK_COPY;
    case LCS_FORKEYSHARE:
        return ROW_MARK_KEYSHARE;
    case LCS_FORSHARE:
        return ROW_MARK_SHARE;
    case LCS_FORNOKEYUPDATE:
        return ROW_MARK_NOKEYEXCLUSIVE;
    default:
        return ROW_MARK_EXCLUSIVE;
    }
}

static struct lock_state *begin(EState *estate, const ExecRowMark *mark)
{
    MemoryContext old = MemoryContextSwitchTo(estate->es_query_cxt);
    Oid user_id = compat_range_table_user(estate, mark->prti);
    struct lock_state *state = palloc0(sizeof *state);
    size_t size;

    if (mark->waitPolicy == LockWaitSkip) {
        ereport(ERROR,
                (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                 errmsg("SKIP LOCKED is not supported for foreign table \"%s\"",
                        RelationGetRelationName(mark->relation)),
                 errdetail("Row locks are checked only at COMMIT, so a session cannot see the "
                           "locks of other sessions.")));
    }
    state->table = table_describe(mark->relation);
    state->connection =
        connection_get(state->table->server_id, OidIsValid(user_id) ? user_id : GetUserId());
    size = sizeof *state->wanted * (state->table->column_count + 1);
    state->wanted = memset(palloc(size), true, size);
    state->context =
        AllocSetContextCreate(estate->es_query_cxt, "cairn_fdw locked row", ALLOCSET_SMALL_SIZES);
    MemoryContextSwitchTo(old);
    return state;
}

/* Records the lock, and stores the row in the slot as it was read. PostgreSQL needs it to recheck a
 * join in which a row of another table has changed. */
static void lock_row(EState *estate, ExecRowMark *mark, Datum handle, TupleTableSlot *slot,
                     bool *updated)
{
    struct read_row *row = read_set_get(estate, (ItemPointer)DatumGetPointer(handle));
    struct stored_row stored = { .key = row->key,
                                 .key_size = row->key_size,
                                 .value = row->value,
                                 .value_size = row->value_size,
                                 .size = row->value_size,
                                 .expires_at_us = row->expires_at_us };
    struct cairn_meta meta = { .version = row->version, .size = row->value_size };
    struct oddities oddities = { 0 }; /* ignored: the scan has reported them */
    struct key_filter filter = { 0 };
    struct lock_state *state;
    MemoryContext old;

    if (mark->ermExtra == NULL) {
        mark->ermExtra = begin(estate, mark);
    }
    state = mark->ermExtra;
    if (row->version != 0) { /* version 0 is a row that this transaction wrote */
        write_buffer_lock(state->connection, row->key, row->key_size, row->version, false);
        stored.meta = &meta;
    }
    ExecClearTuple(slot);
    MemoryContextReset(state->context);
    old = MemoryContextSwitchTo(state->context);
    oddities.context = state->context;
    if (!row_store(state->table, &stored, state->wanted, &filter, slot, &oddities)) {
        ExecStoreAllNullTuple(slot);
    }
    MemoryContextSwitchTo(old);
    *updated = false;
}

void row_lock_init(FdwRoutine *routine)
{
    routine->GetForeignRowMarkType = mark_type;
    routine->RefetchForeignRow = lock_row;
}
