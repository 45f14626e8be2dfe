/* unique_check.c: see unique_check.h.
 *
 * I1: A write is checked at its own subtransaction level. So a rollback never releases the lock of a
 *     write that remains.
 * I2: A write that keeps its row's key and value needs no check. Any lookup finds that row, whether
 *     it runs before or after the commit. A recomputed write is the exception: the write that it
 *     replaces may have freed the value for another row of the statement.
 * I3: A row whose value changes is locked FOR UPDATE, like one whose key changes. The nodes cannot
 *     check that at COMMIT, because they take any put for an update that keeps the keys.
 * I4: A table that lacks an indexed column may write only rows whose value every table reads alike.
 *     It could neither lock nor look up any other.
 *
 * The lock of I3 is taken before the AFTER triggers run. The check of the value first acquires it
 * for any row that still lacks it. */
#include "pgext/unique/unique_check.h"
#include "pgext/index/index_cache.h"
#include "pgext/index/index_txn.h"
#include "pgext/lock/cluster_lock.h"
#include "pgext/lock/key_lock.h"
#include "pgext/row/segment.h"
#include "pgext/table/key_set.h"
#include "pgext/cluster/lookups.h"
#include "pgext/txn/serial.h"
#include "pgext/unique/copy_line.h"
#include "pgext/unique/unique_error.h"

#include "access/relation.h"
#include "access/sysattr.h"
#include "access/xact.h"
#include "miscadmin.h"
#include "utils/memutils.h"

enum { BATCH_VALUES = 1024 };

/* --- The transaction's constraints */

static List *constraints_of(const struct connection *connection)
{
    return connection->buffer != NULL ? *write_buffer_uniques(connection->buffer) : NIL;
}

/* With NULL, any variant will do. */
static struct unique_constraint *find_constraint(const struct connection *connection, uint64 id,
                                                 const char *variant)
{
    ListCell *cell;

    foreach (cell, constraints_of(connection)) {
        struct unique_constraint *constraint = lfirst(cell);

        if (constraint->index->definition.id == id &&
            (variant == NULL || strcmp(constraint->variant, variant) == 0)) {
            return constraint;
        }
    }
    return NULL;
}

static char *variant_of(const struct connection *connection, const struct cairn_index *definition,
                        const struct table *writer)
{
    return unique_index_variant(definition, index_cache_extra(connection, definition->id), writer);
}

static struct unique_constraint *add_constraint(struct connection *connection,
                                                const struct cairn_index *definition,
                                                const struct table *writer)
{
    List **constraints = write_buffer_uniques(connection->buffer);
    MemoryContext old = MemoryContextSwitchTo(
        AllocSetContextCreate(GetMemoryChunkContext(connection->buffer), "cairn_fdw unique index",
                              ALLOCSET_DEFAULT_SIZES));
    struct unique_constraint *constraint = palloc0(sizeof *constraint);
    int number = list_length(*constraints);

    constraint->index =
        unique_index_new(definition, index_cache_extra(connection, definition->id), writer);
    constraint->variant = variant_of(connection, definition, writer);
    constraint->locks = (struct unique_locks){ connection, constraint->index };
    constraint->bit = number < (int)sizeof constraint->bit * BITS_PER_BYTE ? 1 << number : 0;
    *constraints = lappend(*constraints, constraint);
    MemoryContextSwitchTo(old);
    return constraint;
}

static bool starts_alike(const struct cairn_index *definition, const char *bytes, int size)
{
    return memcmp(definition->prefix, bytes, Min(definition->prefix_size, (size_t)size)) == 0;
}

/* Returns the tables through which keys under the index have been written. */
static List *find_writers(struct write_buffer *buffer, const struct cairn_index *definition)
{
    List *relids = NIL;

    for (const struct write_key *key =
             write_buffer_first_at_least(buffer, definition->prefix, (int)definition->prefix_size);
         key != NULL && starts_alike(definition, key->bytes, key->size); key = key->next[0]) {
        for (const struct write *write = key->newest; write != NULL; write = write->older) {
            relids = list_append_unique_oid(relids, write->relid);
        }
    }
    return relids;
}

/* Adds constraints for the writes that were made before the index was known. Returns false if there
 * are none. */
static bool add_for_writes(struct connection *connection, const struct cairn_index *definition)
{
    List *relids = find_constraint(connection, definition->id, NULL) == NULL
                       ? find_writers(connection->buffer, definition)
                       : NIL;
    ListCell *cell;

    foreach (cell, relids) {
        Relation relation = try_relation_open(lfirst_oid(cell), AccessShareLock);
        const struct table *writer = relation != NULL ? table_describe(relation) : NULL;

        if (find_constraint(connection, definition->id,
                            variant_of(connection, definition, writer)) == NULL) {
            add_constraint(connection, definition, writer);
        }
        if (relation != NULL) {
            relation_close(relation, AccessShareLock);
        }
    }
    return relids != NIL;
}

/* A private variant belongs to one table. After ALTER TABLE has given that table another variant,
 * its new rows are read in that way. A rollback can bring the older one back. */
static void end_older_variants(struct unique_constraint *current, Oid relid)
{
    const struct connection *connection = current->locks.connection;
    const struct write *top = write_buffer_top(connection->buffer);
    ListCell *cell;

    foreach (cell, constraints_of(connection)) {
        struct unique_constraint *other = lfirst(cell);

        if (other->index->definition.id == current->index->definition.id &&
            other->index->table.relid == relid && other->index->is_private &&
            other->end_serial == 0) {
            other->end_serial = top != NULL ? top->serial + 1 : 1;
        }
    }
    current->end_serial = 0;
}

static struct unique_constraint *constraint_for(struct connection *connection,
                                                const struct cairn_index *definition,
                                                const struct table *writer)
{
    char *variant = variant_of(connection, definition, writer);
    struct unique_constraint *constraint;

    add_for_writes(connection, definition);
    constraint = find_constraint(connection, definition->id, variant);
    if (constraint == NULL) {
        const struct write *top = write_buffer_top(connection->buffer);

        constraint = add_constraint(connection, definition, writer);
        constraint->checked_serial =
            top != NULL ? top->serial : 0; /* they have their own variant */
    }
    constraint->is_dropped = false; /* DROP INDEX may have been rolled back */
    end_older_variants(constraint, writer->relid);
    pfree(variant);
    return constraint;
}

static bool is_listed(const struct cairn_index_list *list, uint64 id)
{
    for (size_t i = 0; i < list->count; i++) {
        if (list->items[i].id == id) {
            return true;
        }
    }
    return false;
}

/* Makes the constraints agree with the cached list, as far as they concern the buffered writes.
 * Returns true if there is one more to enforce. */
static bool follow_cache(struct connection *connection)
{
    const struct cairn_index_list *list = index_cache_peek(connection);
    bool has_more = false;
    ListCell *cell;

    foreach (cell, constraints_of(connection)) {
        struct unique_constraint *constraint = lfirst(cell);
        bool was_dropped = constraint->is_dropped;

        constraint->is_dropped = !is_listed(list, constraint->index->definition.id);
        has_more |= was_dropped && !constraint->is_dropped; /* the user's rights have changed */
    }
    for (size_t i = 0; i < list->count; i++) {
        has_more |= list->items[i].is_unique && add_for_writes(connection, &list->items[i]);
    }
    return has_more;
}

static void refresh_cache(struct connection *connection)
{
    int status = index_cache_refresh_used(connection);

    if (status != 0) {
        connection_raise(connection, status, NULL);
    }
}

List *unique_begin(struct connection *connection, const struct table *table, bool refreshes)
{
    const struct cairn_index_list *list;
    List *found = NIL;

    index_cache_use(connection, table);
    if (refreshes) {
        refresh_cache(connection);
    } else {
        index_cache_check(connection, table->relid);
    }
    list = index_cache_peek(connection);
    for (size_t i = 0; i < list->count; i++) {
        const struct cairn_index *definition = &list->items[i];

        if (definition->is_unique && starts_alike(definition, table->prefix, table->prefix_size)) {
            found = lappend(found, constraint_for(connection, definition, table));
        }
    }
    return found;
}

bool unique_is_dropped(struct unique_constraint *constraint)
{
    refresh_cache(constraint->locks.connection);
    follow_cache(constraint->locks.connection);
    return constraint->is_dropped;
}

/* --- Unique columns as keys */

bool unique_has_key_column(const struct table *table, const List *indexes, const Bitmapset *columns)
{
    Bitmapset *keys = NULL;
    ListCell *cell;

    for (int i = 0; i < table->key_count; i++) {
        keys = bms_add_member(keys, table->key_attnums[i] - FirstLowInvalidHeapAttributeNumber);
    }
    foreach (cell, indexes) {
        const struct table_index *index = lfirst(cell);

        if (!index->definition.is_unique || !unique_index_binds(&index->definition, table)) {
            continue;
        }
        for (size_t i = 0; i < index->definition.field_count; i++) {
            keys = bms_add_member(keys, index->attnums[i] - FirstLowInvalidHeapAttributeNumber);
        }
    }
    return bms_overlap(keys, columns);
}

bool unique_changed_since(struct connection *connection, const struct table *table, const char *key,
                          int size, const struct cairn_snapshot *snapshot)
{
    struct lookups *rows;
    bool is_changed;

    write_buffer_get(connection);         /* it holds the constraints */
    index_cache_invalidate(table->relid); /* COMMIT would not notice an index that is missed */
    if (unique_begin(connection, table, false) == NIL) {
        return false;
    }
    rows = lookups_new(2);
    rows->requests[0] = rows->requests[1] =
        (struct cairn_request){ .verb = CAIRN_GET, .key = key, .key_size = size };
    rows->requests[0].consistency = CAIRN_SNAPSHOT;
    rows->requests[0].snapshot = snapshot;
    rows->count = 2;
    lookups_run(rows, connection);
    unique_unchanged(connection, key, size, rows->results[0].value,
                     (int)rows->results[0].value_size, rows->results[1].value,
                     (int)rows->results[1].value_size, &is_changed);
    return is_changed;
}

/* I3. Most statements have these locks already. A bulk write in autocommit mode has deferred them,
 * and others could not compare the values: the index was unknown, or the old row was not read. */
static void lock_changed_rows(const struct unique_constraint *constraint, const List *open)
{
    bool is_first = true;

    for (int i = list_length(open) - 1; i >= 0 && constraint->bit != 0; i--) {
        const struct write *write = list_nth(open, i);

        if (write->is_insert) {
            continue;
        }
        if (is_first) {
            cluster_lock_acquire_deferred();
            is_first = false;
        }
        cluster_lock_acquire(&(struct key_lock){ .connection = constraint->locks.connection,
                                                 .key = write->key->bytes,
                                                 .key_size = write->key->size,
                                                 .strength = LCS_FORUPDATE,
                                                 .timing = KEY_LOCK_DEFERRED },
                             LockWaitBlock);
    }
    if (!is_first) {
        cluster_lock_acquire_deferred();
    }
}

/* --- Other connections
 *
 * Roles with different credentials have separate write buffers, and so have two foreign servers for
 * one cluster. They share the transaction's locks, so a value's lock does not keep them from both
 * writing it. A write is checked after a lookup, so the later of two checks knows both clusters. */

struct claim_search {
    const struct unique_constraint *constraint;
    const struct write *write;
    bool is_found;
};

static void search_connection(struct connection *other, void *arg)
{
    struct claim_search *search = arg;
    const struct connection *own = search->constraint->locks.connection;
    ListCell *cell;

    if (other == own || other->buffer == NULL || !connection_shares_cluster(own, other)) {
        return;
    }
    foreach (cell, constraints_of(other)) {
        struct unique_constraint *twin = lfirst(cell);
        const struct unique_value *value =
            twin->index->definition.id == search->constraint->index->definition.id
                ? unique_write_value(search->constraint, search->write)
                : NULL;

        search->is_found |= value != NULL && unique_is_claimed(twin, value);
    }
}

static bool is_claimed_elsewhere(const struct unique_constraint *constraint,
                                 const struct write *write)
{
    struct claim_search search = { constraint, write };

    connection_each(search_connection, &search);
    return search.is_found;
}

/* --- Values that the writer cannot know (I4) */

static char *find_doubt(const struct unique_constraint *constraint, const struct write *write)
{
    struct unique_index *index = constraint->index;
    const struct write *newest = write->key->newest;
    char *document, *doubt;

    if (!index->is_private || write->relid != index->table.relid || newest->kind != WRITE_PUT) {
        return NULL;
    }
    document = write_value(constraint->locks.connection, newest);
    doubt = unique_value_doubt(index, write->key->bytes, write->key->size, document,
                               newest->value_size);
    if (document != newest->value) {
        pfree(document);
    }
    return doubt;
}

static void refuse_doubt(struct unique_constraint *constraint, const struct write *write)
{
    const struct unique_index *index = constraint->index;
    const char *doubt = find_doubt(constraint, write);

    if (doubt == NULL || unique_is_dropped(constraint) ||
        (index_cache_is_uncommitted(constraint->locks.connection, index->definition.id) &&
         !unique_await_creator(constraint))) {
        return;
    }
    ereport(ERROR,
            (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
             errmsg("cannot check a row of foreign table \"%s\" against unique index \"%s\"",
                    index->table.name, index->definition.name),
             errdetail("%s", doubt),
             errhint("Write through a table that has all columns of the index, or store all its "
                     "members, with dates and times in the form 2026-03-04T05:06:07Z.")));
}

/* --- Writes that need no check */

uint16 unique_unchanged(const struct connection *connection, const char *key, int key_size,
                        const char *old, int old_size, const char *document, int size,
                        bool *is_any_changed)
{
    uint16 settled = 0;
    ListCell *cell;

    *is_any_changed = false;
    foreach (cell, constraints_of(connection)) {
        const struct unique_constraint *constraint = lfirst(cell);

        if (unique_value_changes(constraint->index, key, key_size, old, old_size, document, size)) {
            *is_any_changed |= !constraint->is_dropped;
        } else {
            settled |= constraint->bit; /* I2 */
        }
    }
    return settled;
}

void unique_settle_newest(struct unique_constraint *constraint)
{
    struct write *write = write_buffer_top(constraint->locks.connection->buffer);

    unique_claim_writes(constraint);
    if (!is_claimed_elsewhere(constraint, write) && find_doubt(constraint, write) == NULL) {
        write->unique_settled |= constraint->bit;
    }
}

void unique_reopen_newest(const struct connection *connection)
{
    struct write *write = write_buffer_top(connection->buffer);
    ListCell *cell;

    foreach (cell, constraints_of(connection)) {
        struct unique_constraint *constraint = lfirst(cell);
        const struct unique_value *value = (write->unique_settled & constraint->bit) != 0
                                               ? unique_write_value(constraint, write)
                                               : NULL;

        if (value != NULL && unique_is_claimed(constraint, value)) {
            write->unique_settled &= ~constraint->bit;
        }
    }
}

/* --- Duplicates */

/* Raises 40001 if a SERIALIZABLE transaction has read a range in which the holder did not have the
 * value yet. A duplicate error would contradict that read. */
static void refuse_phantom(struct unique_constraint *constraint, const struct unique_probe *probe,
                           const text *holder)
{
    struct connection *connection = constraint->locks.connection;
    struct cairn_request request = { .verb = CAIRN_GET,
                                     .key = VARDATA(holder),
                                     .key_size = VARSIZE(holder) - VARHDRSZ,
                                     .consistency = CAIRN_SNAPSHOT,
                                     .snapshot = connection->snapshot };
    const struct write_key *own =
        write_buffer_find(connection->buffer, request.key, (int)request.key_size);
    struct lookups *seen;

    if (connection->snapshot == NULL || (own != NULL && own->newest != NULL) ||
        !serial_has_read(connection, request.key, (int)request.key_size)) {
        return;
    }
    seen = lookups_new(1);
    seen->requests[seen->count++] = request;
    lookups_run(seen, connection);
    if (seen->results[0].status != 0 ||
        !unique_value_equals(probe->value,
                             unique_value_of(constraint->index, request.key, (int)request.key_size,
                                             seen->results[0].value,
                                             (int)seen->results[0].value_size))) {
        key_lock_refuse_change(false);
    }
}

static void raise_duplicate(struct unique_constraint *constraint, const struct write *write)
{
    const struct unique_index *index = constraint->index;
    char *detail =
        unique_value_detail(constraint->index, write->key->bytes, write->key->size,
                            write_value(constraint->locks.connection, write), write->value_size);

    ereport(
        ERROR,
        (errcode(ERRCODE_UNIQUE_VIOLATION),
         errmsg("duplicate key value violates unique constraint \"%s\"", index->definition.name),
         detail != NULL ? errdetail("Key %s already exists.", detail) : 0,
         copy_line_errcontext(write), unique_error_names(index->definition.name, write->relid)));
}

/* Returns the write to refuse if another row has the value, or else NULL. Of two lines of a COPY,
 * that is the later one, as in a local table. */
static struct write *find_duplicate(struct unique_constraint *constraint,
                                    struct unique_probe *probe)
{
    struct write *write = probe->except->newest;
    const struct write_key *own;
    const text *holder;

    if (is_claimed_elsewhere(constraint, write)) {
        return write;
    }
    holder = unique_probe_await(constraint, probe);
    if (holder == NULL) {
        return NULL;
    }
    refuse_phantom(constraint, probe, holder);
    own = write_buffer_find(constraint->locks.connection->buffer, VARDATA(holder),
                            (int)VARSIZE(holder) - VARHDRSZ);
    return own != NULL && own->newest != NULL && own->newest->cid == write->cid &&
                   own->newest->copy_line > write->copy_line
               ? own->newest
               : write;
}

/* --- Checking */

/* Checks writes, which are newest first. Returns one that has a duplicate value, or NULL. */
static struct write *check_batch(struct unique_constraint *constraint, struct write **writes,
                                 int count)
{
    struct unique_probe *probes = palloc0(sizeof *probes * count);
    int probe_count = 0;

    for (int i = count - 1; i >= 0; i--) {
        const struct write_key *key = writes[i]->key;
        const struct unique_value *value = unique_write_value(constraint, writes[i]);

        refuse_doubt(constraint, writes[i]);
        /* A later write that has replaced the value is checked itself. */
        if (value != NULL &&
            (writes[i] == key->newest ||
             unique_value_equals(value, unique_write_value(constraint, key->newest)))) {
            probes[probe_count++] = (struct unique_probe){ .value = value, .except = key };
        }
    }
    if (probe_count > 0) {
        unique_lock_expect(&constraint->locks, probe_count);
        unique_probe_all(constraint, probes, probe_count, true);
    }
    for (int i = 0; i < probe_count; i++) {
        struct write *duplicate = find_duplicate(constraint, &probes[i]);

        if (duplicate != NULL) {
            return duplicate;
        }
    }
    for (int i = 0; i < count; i++) {
        writes[i]->unique_settled |= constraint->bit;
    }
    return NULL;
}

/* Checks the writes of this subtransaction level and above. Returns as check_batch does. */
static struct write *check_constraint(struct unique_constraint *constraint, int level)
{
    struct write *top = write_buffer_top(constraint->locks.connection->buffer), *write = top;
    struct write *duplicate = NULL;
    MemoryContext batch, old;
    List *open = NIL;

    for (; write != NULL && write->serial > constraint->checked_serial && write->level >= level;
         write = write->below) {
        open = unique_write_is_open(constraint, write) ? lappend(open, write) : open;
    }
    if (open != NIL) {
        lock_changed_rows(constraint, open);
        unique_claim_writes(constraint);
        if (list_length(open) > BATCH_VALUES) {
            unique_lock_expect(&constraint->locks, list_length(open));
        }
        batch = AllocSetContextCreate(CurrentMemoryContext, "cairn_fdw unique values",
                                      ALLOCSET_DEFAULT_SIZES);
        old = MemoryContextSwitchTo(batch);
        for (int end = list_length(open); end > 0 && duplicate == NULL; end -= BATCH_VALUES) {
            int count = Min(end, BATCH_VALUES);
            struct write **writes = palloc(sizeof(void *) * count);

            for (int i = 0; i < count; i++) {
                writes[i] = list_nth(open, end - count + i);
            }
            duplicate = check_batch(constraint, writes, count);
            MemoryContextReset(batch);
        }
        MemoryContextSwitchTo(old);
        MemoryContextDelete(batch);
        list_free(open);
    }
    if (duplicate == NULL && top != NULL &&
        (write == NULL || write->serial <= constraint->checked_serial)) {
        constraint->checked_serial = Max(constraint->checked_serial, top->serial);
    }
    return duplicate;
}

/* `conflict` may be NULL. */
static void check_all(struct connection *connection, int level, char **conflict)
{
    /* unique_is_dropped may add constraints. */
    for (int i = 0; i < list_length(constraints_of(connection)); i++) {
        struct unique_constraint *constraint = list_nth(constraints_of(connection), i);
        const struct write *duplicate =
            constraint->is_dropped ? NULL : check_constraint(constraint, level);

        if (duplicate == NULL || unique_is_dropped(constraint)) {
            continue;
        }
        if (conflict != NULL && write_oldest(duplicate->key)->is_upsert) {
            *conflict = "A unique index was created while the transaction ran.";
            return;
        }
        raise_duplicate(constraint, duplicate);
    }
}

void unique_check_statement(struct connection *connection)
{
    check_all(connection, GetCurrentTransactionNestLevel(), NULL); /* I1 */
}

void unique_check_commit(struct connection *connection, void *arg)
{
    if (connection->buffer != NULL && write_buffer_count(connection->buffer) > 0) {
        follow_cache(connection);
        check_all(connection, 0, NULL);
    }
}

uint64 *unique_declaration(const struct connection *connection, MemoryContext context, size_t *size)
{
    const List *constraints = constraints_of(connection);
    uint64 *numbers =
        MemoryContextAllocZero(context, sizeof *numbers * (list_length(constraints) +
                                                           list_length(index_txn_changes()) + 1));
    size_t count = 1;
    ListCell *cell;

    foreach (cell, constraints) {
        const struct unique_constraint *constraint = lfirst(cell);

        if (!constraint->is_dropped) {
            numbers[count++] = constraint->index->declared;
        }
    }
    foreach (cell, index_txn_changes()) { /* the nodes have a dropped index until after the rows */
        const struct index_change *change = lfirst(cell);

        if (change->name == NULL) {
            numbers[count++] = change->declared;
        }
    }
    *size = sizeof *numbers * count;
    return numbers;
}

bool unique_follow_definitions(struct connection *connection, char **conflict)
{
    /* While the control group is down, no index is created, and the nodes have the older ones. */
    int status = index_cache_refresh(connection) == 0 ? 0 : index_cache_ask_node(connection);

    if (status != 0) {
        connection_raise(connection, status, NULL);
    }
    if (!follow_cache(connection)) {
        return false;
    }
    check_all(connection, 0, conflict);
    return true;
}

/* --- Lost locks */

/* Returns true for the key of a lock on a unique index, or on one of its values. */
static bool owns_lock(const struct connection *connection, const char *key, size_t size)
{
    ListCell *cell;

    foreach (cell, constraints_of(connection)) {
        if (unique_lock_owns(&((struct unique_constraint *)lfirst(cell))->locks, key, size)) {
            return true;
        }
    }
    return false;
}

bool unique_has_all_locks(struct connection *connection)
{
    size_t count = constraints_of(connection) != NIL ? cluster_lock_checks(connection, NULL) : 0;
    struct cairn_check *checks;
    bool is_ours = count > 0 && count == cluster_lock_count();

    if (!is_ours) {
        return false;
    }
    checks = MemoryContextAllocHuge(CurrentMemoryContext, sizeof *checks * count);
    cluster_lock_checks(connection, checks);
    for (size_t i = 0; i < count && is_ours; i++) {
        is_ours = owns_lock(connection, checks[i].key, checks[i].key_size);
    }
    pfree(checks);
    return is_ours;
}

void unique_check_again(struct connection *connection)
{
    ListCell *cell;

    cluster_lock_release_all();
    for (struct write *write = write_buffer_top(connection->buffer); write != NULL;
         write = write->below) {
        write->unique_settled = 0;
    }
    foreach (cell, constraints_of(connection)) {
        struct unique_constraint *constraint = lfirst(cell);

        constraint->checked_serial = 0;
        constraint->locks.count = 0;
    }
    check_all(connection, 0, NULL);
}
