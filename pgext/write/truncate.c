/* truncate.c: TRUNCATE. It deletes the same rows as DELETE without WHERE, but does not conflict
 * with concurrent changes. It reads values only if they decide which keys are rows.
 *
 * Keys below the table's prefix that are not rows of the table are left alone. The deletes wait in
 * the transaction's write buffer like all other writes, so ROLLBACK undoes them.
 *
 * truncate_init installs the callback that PostgreSQL calls. It scans the table's keys and buffers
 * one delete for each row. Until a row is locked, another server can give it a new key, so the scan
 * is repeated once the locks are held. A row that another client adds after the last scan survives.
 * It raises an error if the table is not updatable, a scan fails, or the deletes exceed the server's
 * write_bytes_max. */
#include "pgext/cairn_fdw.h"
#include "pgext/cluster/connection.h"
#include "pgext/lock/cluster_lock.h"
#include "pgext/write/fdw_modify.h"
#include "pgext/table/key_set.h"
#include "pgext/table/option.h"
#include "pgext/txn/statement.h"
#include "pgext/publish/table_copy.h"
#include "pgext/row/row.h"
#include "pgext/row/segment.h"
#include "pgext/txn/write_buffer.h"

#include "access/xact.h"
#include "executor/executor.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "rewrite/rewriteHandler.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"

enum {
    RESCANS_MAX = 3,         /* other clients may keep adding rows */
    LOCKED_ROWS_MAX = 65536, /* if the commit follows at once, more rows are left unlocked */
};

/* The state for truncating one table. */
struct truncation {
    struct table *table;
    struct connection *connection;
    struct write_request request;
    TupleTableSlot *slot;
    bool *wanted; /* no column */
    struct oddities oddities;
    uint64 rows;
    MemoryContext context; /* reset for each key */
};

/* Deletes the key if it is a row. `own` is the transaction's write of the key, or NULL. */
static void delete_row(struct truncation *truncation, struct stored_row row,
                       const struct write *own)
{
    static const struct key_filter no_filter;
    const struct table *table = truncation->table;
    MemoryContext old = MemoryContextSwitchTo(truncation->context);

    if (own != NULL && table->skips_values) {
        row.value = write_value(truncation->connection, own);
        row.value_size = own->value_size;
    }
    if (row_store(table, &row, truncation->wanted, &no_filter, truncation->slot,
                  &truncation->oddities)) {
        /* The table's lock excludes the sessions of this server. */
        cluster_lock_acquire(&(struct key_lock){ .connection = truncation->connection,
                                                 .key = row.key,
                                                 .key_size = row.key_size,
                                                 .strength = LCS_FORUPDATE,
                                                 .timing = KEY_LOCK_DEFERRED },
                             LockWaitBlock);
        truncation->request.key = row.key;
        truncation->request.key_size = row.key_size;
        write_buffer_add(truncation->connection, &truncation->request);
        truncation->rows++;
    }
    MemoryContextSwitchTo(old);
    MemoryContextReset(truncation->context);
}

/* Deletes the rows that the transaction itself has written. */
static void delete_own(struct truncation *truncation, const struct key_range *range)
{
    struct write_buffer *buffer = write_buffer_get(truncation->connection);
    struct write_key *own = write_buffer_first_at_least(buffer, range->from.data, range->from.len);

    for (; own != NULL && key_range_contains(range, own->bytes, own->size); own = own->next[0]) {
        if (own->newest != NULL && own->newest->kind == WRITE_PUT) {
            delete_row(truncation, (struct stored_row){ .key = own->bytes, .key_size = own->size },
                       own->newest);
        }
    }
}

static void delete_stored(struct truncation *truncation, const struct key_range *range)
{
    struct connection *connection = truncation->connection;
    struct cairn_scan_options options = { .from = range->from.data,
                                          .from_size = range->from.len,
                                          .to = range->to.data,
                                          .to_size = range->to.len,
                                          .page_entries = FETCH_SIZE_MAX,
                                          .meta_only = !truncation->table->skips_values };
    struct cairn_scan *volatile scan = connection_scan_open(connection, &options);
    struct cairn_entry entry;

    connection->scans++;
    PG_TRY();
    {
        while (connection_scan_next(connection, scan, &entry) == 1) {
            struct write_key *own =
                write_buffer_find(connection->buffer, entry.key, entry.key_size);

            CHECK_FOR_INTERRUPTS();
            if ((entry.meta.attributes.flags & CAIRN_FLAG_DIRECTORY) == 0 &&
                (own == NULL || own->newest == NULL)) {
                struct stored_row row = { .key = entry.key,
                                          .key_size = (int)entry.key_size,
                                          .value = entry.value,
                                          .value_size = (int)entry.value_size,
                                          .size = entry.meta.size };

                delete_row(truncation, row, NULL);
            }
        }
    }
    PG_FINALLY();
    {
        connection->scans--;
        connection_scan_close(connection, scan);
    }
    PG_END_TRY();
}

static void truncate_table(Relation relation, bool commits_next)
{
    struct table *table = table_describe(relation);
    struct truncation truncation = {
        .table = table,
        .connection = connection_get(table->server_id, GetUserId()),
        .request = { .kind = WRITE_DELETE,
                     .cid = GetCurrentCommandId(true),
                     .condition = CAIRN_ALWAYS,
                     .relid = table->relid },
        .slot = MakeSingleTupleTableSlot(RelationGetDescr(relation), &TTSOpsVirtual),
        .wanted = palloc0(sizeof(bool) * table->column_count),
        .oddities = { .context = CurrentMemoryContext },
        .context = AllocSetContextCreate(CurrentMemoryContext, "cairn_fdw truncated key",
                                         ALLOCSET_SMALL_SIZES),
    };
    struct key_set set;

    if (!table->updatable) {
        ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                        errmsg("foreign table \"%s\" does not allow truncates", table->name)));
    }
    modify_check_allowed(table);
    write_buffer_get(truncation.connection); /* so that COMMIT checks even a table without rows */
    table_copy_begin_write(truncation.connection, table, NULL, NULL, CMD_DELETE);
    if (table->on_invalid == INVALID_IS_ERROR) { /* an invalid key stays, and stops nothing */
        table->on_invalid = INVALID_DEFAULT;
    }
    cluster_lock_acquire_deferred(); /* the holders of an earlier table's rows may add rows here */
    key_set_make(table, NULL, 0, &set);
    delete_own(&truncation, &set.ranges[0]);
    delete_stored(&truncation, &set.ranges[0]);
    if (!truncation.connection->options.has_local_locks &&
        (!commits_next || truncation.rows <= LOCKED_ROWS_MAX)) {
        for (int i = 0; i < RESCANS_MAX && (cluster_lock_acquire_deferred() || i == 0); i++) {
            delete_stored(&truncation, &set.ranges[0]);
        }
    }
    ExecDropSingleTupleTableSlot(truncation.slot);
    MemoryContextDelete(truncation.context);
}

static bool calls_nextval(Node *node, void *arg)
{
    if (node != NULL && IsA(node, FuncExpr) &&
        strcmp(get_func_name(((FuncExpr *)node)->funcid), "cairn_nextval") == 0) {
        return true;
    }
    return expression_tree_walker(node, calls_nextval, arg);
}

/* A Cairn sequence cannot restart safely: sessions on any server may have reserved numbers, and a
 * rollback would bring back the rows but not the sequence. */
static void refuse_restart(Relation relation)
{
    TupleDesc desc = RelationGetDescr(relation);

    for (int i = 0; i < desc->natts; i++) {
        if (!TupleDescAttr(desc, i)->attisdropped &&
            calls_nextval(build_column_default(relation, i + 1), NULL)) {
            ereport(ERROR,
                    (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                     errmsg("cannot restart the Cairn sequence of column \"%s\" of foreign table "
                            "\"%s\"",
                            NameStr(TupleDescAttr(desc, i)->attname),
                            RelationGetRelationName(relation)),
                     errhint("Run TRUNCATE without RESTART IDENTITY. After it has committed, call "
                             "cairn_setval with the sequence's key and 0.")));
        }
    }
}

static void truncate_tables(List *relations, DropBehavior behavior, bool restart_sequences)
{
    bool commits_next = statement_is_whole_transaction(T_TruncateStmt);
    ListCell *cell;

    statement_note_command();
    foreach (cell, relations) {
        Relation relation = lfirst(cell);

        if (restart_sequences) {
            refuse_restart(relation);
        }
        commits_next = commits_next && relation->trigdesc == NULL;
        truncate_table(relation, commits_next);
    }
    if (!commits_next) {
        cluster_lock_acquire_deferred();
    }
}

void truncate_init(FdwRoutine *routine)
{
    routine->ExecForeignTruncate = truncate_tables;
}
