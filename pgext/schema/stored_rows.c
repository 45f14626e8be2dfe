/* stored_rows.c: scans a table's prefix for a migration, and then the transaction's writes. */
#include "pgext/schema/stored_rows.h"
#include "pgext/cluster/connection.h"
#include "pgext/cluster/function.h"
#include "pgext/cluster/as_of.h"
#include "pgext/txn/write_buffer.h"
#include "pgext/txn/other_writes.h"

#include "access/relation.h"
#include "miscadmin.h"

struct walk {
    struct connection *connection;
    struct write_buffer *buffer; /* NULL if the own writes do not count */
    MemoryContext row_context;
    void (*visit)(void *arg, const struct stored_row *row);
    void *arg;
};

static void visit_row(const struct walk *walk, struct stored_row row, const struct write *own)
{
    MemoryContext old = MemoryContextSwitchTo(walk->row_context);

    CHECK_FOR_INTERRUPTS();
    if (own != NULL) {
        row.value = write_value(walk->connection, own);
        row.size = row.value_size = own->value_size;
        row.expires_at_us = own->expires_at_us;
    }
    row.value = row.value != NULL ? row.value : "";
    walk->visit(walk->arg, &row);
    MemoryContextSwitchTo(old);
    MemoryContextReset(walk->row_context);
}

static void visit_stored(const struct walk *walk, struct cairn_scan *scan)
{
    struct cairn_entry entry;

    while (connection_scan_next(walk->connection, scan, &entry) == 1) {
        const struct write_key *own =
            walk->buffer != NULL ? write_buffer_find(walk->buffer, entry.key, (int)entry.key_size)
                                 : NULL;

        if ((own == NULL || own->newest == NULL) &&
            (entry.meta.attributes.flags & CAIRN_FLAG_DIRECTORY) == 0) {
            visit_row(walk,
                      (struct stored_row){ entry.key, (int)entry.key_size, entry.value,
                                           (int)entry.value_size, &entry.meta, entry.meta.size },
                      NULL);
        }
    }
}

static void visit_own(const struct walk *walk, const struct table *table)
{
    for (const struct write_key *key =
             write_buffer_first_at_least(walk->buffer, table->prefix, table->prefix_size);
         key != NULL && key->size >= table->prefix_size &&
         memcmp(key->bytes, table->prefix, table->prefix_size) == 0;
         key = key->next[0]) {
        if (key->newest != NULL && key->newest->kind == WRITE_PUT) {
            visit_row(walk, (struct stored_row){ key->bytes, key->size }, key->newest);
        }
    }
}

void stored_rows_each(const struct table *table,
                      void (*visit)(void *arg, const struct stored_row *row), void *arg)
{
    struct cairn_scan_options options = { .prefix = table->prefix,
                                          .prefix_size = table->prefix_size };
    struct walk walk = { .visit = visit, .arg = arg };
    struct cairn_scan *scan;

    relation_close(function_open_table(table->relid), NoLock);
    walk.connection = connection_get(table->server_id, GetUserId());
    walk.buffer = walk.connection->buffer;
    walk.row_context =
        AllocSetContextCreate(CurrentMemoryContext, "cairn_fdw stored row", ALLOCSET_DEFAULT_SIZES);
    if (table->as_of != NULL && table->as_of[0] != '\0') {
        options.consistency = CAIRN_SNAPSHOT;
        options.snapshot = as_of_snapshot(
            walk.connection, as_of_resolve(walk.connection, table->as_of), CurrentMemoryContext);
        walk.buffer = NULL;
    } else {
        other_writes_refuse((struct intended_read){
            .connection = walk.connection, .table = table, .curcid = InvalidCommandId });
    }
    scan = connection_scan_open(walk.connection, &options);
    walk.connection->scans++;
    PG_TRY();
    {
        visit_stored(&walk, scan);
    }
    PG_FINALLY();
    {
        walk.connection->scans--;
        connection_scan_close(walk.connection, scan);
    }
    PG_END_TRY();
    if (walk.buffer != NULL) {
        visit_own(&walk, table);
    }
    MemoryContextDelete(walk.row_context);
}

TupleTableSlot *stored_rows_slot(TupleDesc desc)
{
    return MakeSingleTupleTableSlot(CreateTupleDescCopy(desc), &TTSOpsVirtual);
}

bool stored_rows_decode(const struct table *table, const struct stored_row *row,
                        const Bitmapset *attnums, TupleTableSlot *slot, bool *is_valid)
{
    bool *wanted = palloc(sizeof *wanted * table->column_count);
    struct oddities oddities = { 0 };
    bool is_row;

    for (int i = 0; i < table->column_count; i++) {
        wanted[i] = bms_is_member(i + 1, attnums);
    }
    is_row = row_store(table, row, wanted, &(struct key_filter){ 0 }, slot, &oddities);
    slot->tts_tableOid = table->relid;
    if (is_valid != NULL) {
        *is_valid = is_row && !bms_overlap(oddities.refused, attnums);
    }
    return is_row;
}
