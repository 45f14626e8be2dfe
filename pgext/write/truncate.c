/* truncate.c: TRUNCATE. It deletes the same rows as DELETE without WHERE, but does not conflict
 * with concurrent changes. It reads values only if they decide which keys are rows.
 *
 * Keys below the table's prefix that are not rows of the table are left alone. The deletes wait in
 * the transaction's write buffer like all other writes, so ROLLBACK undoes them.
 *
 * truncate_init installs the callback that PostgreSQL calls. It scans the table's keys and buffers
 * one delete for each row. A row that another client adds after the last scan survives.
 * It raises an error if the table is not updatable, a scan fails, or the deletes exceed the server's
 * write_bytes_max.
 *
 * I1: No row escapes by a change of its key. The last scan reads a snapshot, and each row in it was
 *     locked before that, or has kept its key until it was locked, or is deleted on condition of its
 *     version. */
#include "pgext/cairn_fdw.h"
#include "pgext/cluster/connection.h"
#include "pgext/lock/cluster_lock.h"
#include "pgext/table/advice.h"
#include "pgext/write/fdw_modify.h"
#include "pgext/table/key_set.h"
#include "pgext/table/option.h"
#include "pgext/txn/key_note.h"
#include "pgext/txn/load.h"
#include "pgext/txn/statement.h"
#include "pgext/publish/table_copy.h"
#include "pgext/row/row.h"
#include "pgext/row/segment.h"
#include "pgext/txn/write_buffer.h"
#include "pgext/txn/other_writes.h"

#include "access/xact.h"
#include "executor/executor.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "rewrite/rewriteHandler.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

enum {
    RESCANS_MAX = 3,         /* other clients may keep adding rows */
    SCANS_MAX = 8,           /* or keep changing keys */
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
    struct key_set set;
    struct cairn_snapshot *snapshot; /* during a scan */
    List *found;                     /* the write keys that the last scan has added */
    MemoryContext memory;            /* holds all of this */
    MemoryContext context;           /* reset for each key */
    MemoryContextCallback callback;
};

/* The truncation that has left its locks to the commit, or NULL. */
static struct truncation *unlocked;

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
        MemoryContextSwitchTo(truncation->memory);
        truncation->found =
            lappend(truncation->found, write_buffer_top(truncation->connection->buffer)->key);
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
                                          .consistency = CAIRN_SNAPSHOT,
                                          .snapshot = truncation->snapshot,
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

                truncation->request.version =
                    truncation->request.condition == CAIRN_IF_VERSION ? entry.meta.version : 0;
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

/* Scans the table once. Returns true if it has found further rows. With `traces`, it locks them, and
 * returns true only if one may have left its key before that. */
static bool scan_table(struct truncation *truncation, bool traces)
{
    struct connection *connection = truncation->connection;
    volatile bool has_more = false;

    truncation->found = NIL;
    truncation->snapshot = connection_snapshot_open(connection);
    PG_TRY();
    {
        delete_stored(truncation, &truncation->set.ranges[0]);
        has_more = truncation->found != NIL;
        if (traces) {
            cluster_lock_acquire_deferred();
            has_more = key_note_any(connection, truncation->snapshot, 0, truncation->found);
        }
    }
    PG_FINALLY();
    {
        connection_snapshot_close(connection, truncation->snapshot);
        truncation->snapshot = NULL;
    }
    PG_END_TRY();
    return has_more;
}

static void drop_conditions(struct truncation *truncation)
{
    ListCell *cell;

    truncation->request.condition = CAIRN_ALWAYS;
    foreach (cell, truncation->found) {
        struct write *write = write_oldest(lfirst(cell));

        write->condition = CAIRN_ALWAYS;
        write->version = 0;
    }
    load_spoil(*write_buffer_load(truncation->connection->buffer));
}

/* Locks the rows of the first scan, scans until I1 holds, and frees the truncation. */
static void finish(struct truncation *truncation)
{
    bool has_more = truncation->found != NIL;

    if (truncation->request.condition == CAIRN_IF_VERSION) {
        drop_conditions(truncation);
    }
    for (int scans = 1; has_more; scans++) {
        if (scans == SCANS_MAX) {
            ereport(ERROR, (errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
                            errmsg("could not serialize access due to concurrent change of a key"),
                            errdetail("Other transactions keep changing keys of foreign table "
                                      "\"%s\".",
                                      truncation->table->name),
                            errhint("Retry the transaction.")));
        }
        cluster_lock_acquire_deferred();
        has_more = scan_table(truncation, scans >= RESCANS_MAX);
    }
    MemoryContextDelete(truncation->memory);
}

bool truncate_lock_rows(void)
{
    if (unlocked == NULL) {
        return false;
    }
    PushActiveSnapshot(GetTransactionSnapshot()); /* for the constraints of domains */
    finish(unlocked);
    PopActiveSnapshot();
    return true;
}

static void forget(void *truncation)
{
    unlocked = unlocked != truncation ? unlocked : NULL;
}

static struct truncation *truncation_new(Relation relation)
{
    MemoryContext memory =
        AllocSetContextCreate(CurTransactionContext, "cairn_fdw truncate", ALLOCSET_DEFAULT_SIZES);
    MemoryContext old = MemoryContextSwitchTo(memory);
    struct table *table = table_describe(relation);
    struct truncation *truncation = palloc(sizeof *truncation);

    *truncation = (struct truncation){
        .table = table,
        .connection = connection_get(table->server_id, GetUserId()),
        .request = { .kind = WRITE_DELETE,
                     .cid = GetCurrentCommandId(true),
                     .condition = CAIRN_ALWAYS,
                     .relid = table->relid },
        .slot = MakeSingleTupleTableSlot(CreateTupleDescCopyConstr(RelationGetDescr(relation)),
                                         &TTSOpsVirtual),
        .wanted = palloc0(sizeof(bool) * table->column_count),
        .oddities = { .context = memory },
        .memory = memory,
        .context = AllocSetContextCreate(memory, "cairn_fdw truncated key", ALLOCSET_SMALL_SIZES),
        .callback = { .func = forget, .arg = truncation },
    };
    MemoryContextRegisterResetCallback(memory, &truncation->callback);
    key_set_make(table, NULL, 0, &truncation->set);
    MemoryContextSwitchTo(old);
    return truncation;
}

static void truncate_table(Relation relation, bool commits_next)
{
    struct truncation *truncation = truncation_new(relation);
    struct table *table = truncation->table;

    if (!table->updatable) {
        ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                        errmsg("foreign table \"%s\" does not allow truncates", table->name)));
    }
    modify_check_allowed(table);
    write_buffer_get(truncation->connection); /* so that COMMIT checks even a table without rows */
    table_copy_begin_write(truncation->connection, table, NULL, NULL, CMD_DELETE);
    if (table->on_invalid == INVALID_IS_ERROR) { /* an invalid key stays, and stops nothing */
        table->on_invalid = INVALID_DEFAULT;
    }
    other_writes_refuse((struct intended_read){
        .connection = truncation->connection, .table = table, .curcid = InvalidCommandId });
    truncate_lock_rows();
    cluster_lock_acquire_deferred(); /* the holders of an earlier table's rows may add rows here */
    delete_own(truncation, &truncation->set.ranges[0]);
    truncation->request.condition = commits_next ? CAIRN_IF_VERSION : CAIRN_ALWAYS;
    scan_table(truncation, false);
    if (commits_next && list_length(truncation->found) > LOCKED_ROWS_MAX) {
        unlocked = truncation;
    } else {
        finish(truncation);
    }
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
                     errhint(ADVICE_STOP_WRITERS
                             "Run TRUNCATE without RESTART IDENTITY. After it has committed, call "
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
