/* modify_state.h: the state of a running INSERT, UPDATE, DELETE or COPY. It is shared by
 * fdw_modify.c and, for ON CONFLICT, conflict.c.
 *
 * fdw_modify.c allocates the state in the statement's memory and stores it in ri_FdwState.
 * Callbacks of that memory free the client library's results, so an error leaks nothing. None of
 * these functions writes to the cluster: they add to the write buffer, which COMMIT sends. */
#ifndef MODIFY_STATE_H
#define MODIFY_STATE_H

#include "pgext/cairn_fdw.h"
#include "pgext/cluster/connection.h"
#include "pgext/plan/effects.h"
#include "pgext/lock/key_lock.h"
#include "pgext/table/option.h"
#include "pgext/scan/read_set.h"

struct modify_state {
    struct table *table;
    struct connection *connection;
    EState *estate;
    CommandId cid;
    AttrNumber ctid_attnum, row_attnum; /* junk columns of the plan */
    ModifyTableState *upsert;           /* NULL without ON CONFLICT */
    enum effects effects;
    uint64 rows_written;
    Bitmapset *updated;  /* the targets of SET, as ExecGetUpdatedCols returns them */
    bool *is_set;        /* UPDATE: the columns to write, indexed by attnum - 1 */
    bool checks_at_once; /* report duplicate keys in this statement, not at commit */
    bool has_checked_collations; /* of the key columns, once for each statement */
    MemoryContext row_context, pending_context;
    MemoryContextCallback callback;
    struct cairn_request *pending; /* inserted keys, not yet looked up */
    struct cairn_result *results;
    int pending_count, pending_capacity;
    List *uniques; /* struct unique_constraint *: those that can cover the table's keys */
    List *serials; /* of sequence_begin_insert */
    List *moved; /* struct read_row *: those whose locks modify_lock_old_keys has to strengthen */

    /* The rest is for ON CONFLICT. */
    struct reading *reading; /* NULL at READ COMMITTED */
    bool is_key_arbiter;     /* an existing key is a conflict, and not an error */
    List *arbiters;          /* the same for these of `uniques` */
    bool are_arbiters_confirmed;
    LockClauseStrength conflict_strength; /* of the locks on proposed and existing rows */
    bool has_after_insert;                /* the table has such a row trigger */
    uint64 proposed_count;
    HeapTuple proposed;     /* the row to insert, if there was only one (recompute.c) */
    struct existing *batch; /* the lookups of the current batch, or NULL */
    int batch_index;        /* the current row's position in it */
    MemoryContext batch_context;
    TupleTableSlot **inserted; /* the rows of a batch that were inserted or updated */
};

/* --- fdw_modify.c */

/* Raises an error if the row violates CHECK, NOT NULL, or a row-level security policy of the parent
 * table that the statement names. PostgreSQL checks none of these for a foreign table. */
extern void modify_check_values(EState *estate, ResultRelInfo *target, TupleTableSlot *slot);
/* Checks those and the partition's bounds, unless overlap.c does that later. */
extern void modify_check_constraints(EState *estate, ResultRelInfo *target, TupleTableSlot *slot,
                                     bool is_update);
/* Returns false if this command has changed the row already. Raises an error if a function or
 * trigger of the command has. */
extern bool modify_row_is_unchanged(struct modify_state *state, const struct read_row *row);
/* Buffers the writes that change `row` to the contents of `slot`. Call it in the per-row memory
 * context. */
extern void modify_write_change(EState *estate, ResultRelInfo *target, const struct read_row *row,
                                TupleTableSlot *old_slot, TupleTableSlot *slot);
/* Returns the lock that writing the key needs. */
extern struct key_lock modify_lock_of(const struct modify_state *state, const char *key, int size,
                                      LockClauseStrength strength);
/* Completes the locks on the keys that a bulk UPDATE has moved its rows away from. Call it after the
 * statement's last row. */
extern void modify_lock_old_keys(struct modify_state *state);
/* Buffers the delete of `row`. */
extern void modify_write_delete(struct modify_state *state, const struct read_row *row);
extern TupleTableSlot *modify_insert(EState *estate, ResultRelInfo *target, TupleTableSlot *slot,
                                     TupleTableSlot *plan_slot);

/* --- lock_step.c */

/* Makes an UPDATE or DELETE lock and recheck each row before it is modified. */
extern void lock_step_install(ModifyTableState *modify);

/* --- conflict.c */

/* Prepares the state for a statement with ON CONFLICT. `target` has the attnums of the conflict
 * target, or is NIL. Raises invalid_column_reference (42P10) unless they are those of the key or of
 * a unique index. */
extern void conflict_begin(ResultRelInfo *result, ModifyTableState *mtstate, List *target);
/* Locks the key of the proposed row, and finds the existing row with this key or with an arbiter's
 * value, among the transaction's own writes or in the cluster. Returns false if there is none.
 * `document` is the proposed row's value, or NULL if it has not been built yet. Call it in the
 * per-row memory context. */
extern bool conflict_find(struct modify_state *state, const StringInfo key,
                          TupleTableSlot *proposed, const char *document, int size,
                          struct stored_row *row);
/* Call after buffering a row for which conflict_find has returned false. */
extern void conflict_note_insert(ResultRelInfo *target);
/* Applies DO UPDATE to the existing row, with its row triggers, and returns the new row. Returns
 * NULL for DO NOTHING, or if the WHERE condition or a trigger rejects the row. */
extern TupleTableSlot *conflict_change(EState *estate, ResultRelInfo *target,
                                       TupleTableSlot *excluded, const struct stored_row *stored);
/* The GetForeignModifyBatchSize and ExecForeignBatchInsert callbacks. */
extern int conflict_batch_size(ResultRelInfo *target);
extern TupleTableSlot **conflict_insert_batch(EState *estate, ResultRelInfo *target,
                                              TupleTableSlot **slots, TupleTableSlot **plan_slots,
                                              int *count);

#endif
