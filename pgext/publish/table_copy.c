/* table_copy.c: see table_copy.h.
 *
 * A table without a stamp costs no round trip. Its first scan asks for its generation together with
 * its rows, and its commits declare it. So it is compared once a definition with its name and
 * prefix exists. Those commits declare the key that the table's name would have, with generation 0.
 * So the first publication refuses them once. A scan asks again when a response shows that the list
 * has changed, and reads the definition only if there is an entry.
 *
 * A reader never waits. If the definition's lock is busy, the old definition is still the committed
 * one, and the reader's snapshot is older than the migration. It asks again in its next statement.
 *
 * Each session also reads a definition at its first use, and then at most every 10 seconds. That
 * notices a key that was changed without raising the generation, as by a writer that has died
 * between the two steps. */
#include "pgext/publish/table_copy.h"
#include "pgext/cluster/as_of.h"
#include "pgext/index/index_cache.h"
#include "pgext/publish/copy_compare.h"
#include "pgext/publish/copy_rows.h"
#include "pgext/publish/published.h"
#include "pgext/row/segment.h"
#include "pgext/table/catalog.h"
#include "pgext/txn/write_buffer.h"
#include "pgext/table/owned.h"
#include "pgext/publish/unique_record.h"

#include "access/htup_details.h"
#include "access/relation.h"
#include "access/sysattr.h"
#include "access/xact.h"
#include "commands/trigger.h"
#include "executor/executor.h"
#include "foreign/foreign.h"
#include "optimizer/optimizer.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/syscache.h"

struct copy_scan {
    struct published *published;
    struct copy_use use;
    uint32 hash; /* of the definition that it has been compared with */
    bool has_fetched;
};

/* What the transaction has written to one table. A rolled-back savepoint does not shrink it. */
struct written_table {
    struct published *published;
    const char *name, *prefix;
    struct copy_use use;
    /* What all of `use` has been compared with, and what COMMIT declares. */
    uint32 hash;
    uint64 generation;
    uint32 checked_serial; /* the writes up to this one satisfy that definition's constraints */
};

static struct {
    List *tables; /* struct written_table *, in TopTransactionContext */
    MemoryContextCallback callback;
} written;

/* --- Comparing */

static bool is_known(const struct published *published)
{
    return published->stamp[0] != '\0' || published->value != NULL;
}

static bool is_outdated(const struct published *published)
{
    return published->value != NULL && !published_has_stamp(published);
}

/* Whether an owned table's definition has been found not to exist. */
static bool is_absent(const struct published *published)
{
    return published->is_owned && published->value == NULL && published->hash == 0;
}

static bool is_ahead(const struct published *published)
{
    return published->value != NULL && published_has_stamp(published) &&
           published_is_altered(published);
}

/* Whether this transaction has altered the table, which always rewrites its stamp. */
static bool is_migrating(const struct published *published)
{
    HeapTuple row = SearchSysCache1(FOREIGNTABLEREL, ObjectIdGetDatum((Oid)published->id.relid));
    bool is_own;

    CHECK(row != NULL);
    is_own = TransactionIdIsCurrentTransactionId(HeapTupleHeaderGetXmin(row->t_data));
    ReleaseSysCache(row);
    return is_own;
}

static int hint_to_publish(const struct published *published)
{
    const char *name = quote_literal_cstr(catalog_table_name((Oid)published->id.relid));

    return errhint("Publish the change with SELECT cairn_publish(%s), or give it up with "
                   "SELECT cairn_refresh(%s).",
                   name, name);
}

static int hint_to_refresh(const struct published *published)
{
    return errhint("Update the table with %s. That does not change its rows.",
                   published->is_owned ? owned_join_sql(published->id.connection->server_id)
                                       : "cairn_refresh()");
}

static void refuse(const struct published *published, const char *name, const char *reason)
{
    if (is_absent(published)) {
        published_refuse_absent(name, published->key);
    }
    if (is_ahead(published)) {
        ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                        errmsg("foreign table \"%s\" has a change that is not published", name),
                        errdetail("By the definition at key %s, which other servers follow: %s",
                                  key_quote(published->key, (int)strlen(published->key)), reason),
                        hint_to_publish(published)));
    }
    ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("the definition of foreign table \"%s\" is outdated", name),
                    errdetail("%s The current definition is published at key %s.", reason,
                              key_quote(published->key, (int)strlen(published->key))),
                    hint_to_refresh(published)));
}

static void warn_once(struct published *published)
{
    if (is_outdated(published) && published->stamp[0] != '\0' &&
        published->reported_hash != published->hash) {
        published->reported_hash = published->hash;
        ereport(WARNING, (errmsg("the definition of foreign table \"%s\" is outdated",
                                 get_rel_name((Oid)published->id.relid)),
                          errdetail("A different one has been published at key %s.",
                                    key_quote(published->key, (int)strlen(published->key))),
                          hint_to_refresh(published)));
    }
}

static void explain_constraint(void *published)
{
    if (ERRCODE_TO_CATEGORY(geterrcode()) == ERRCODE_INTEGRITY_CONSTRAINT_VIOLATION &&
        is_ahead(published)) {
        hint_to_publish(published);
    }
}

/* Returns why the use does not fit, or NULL. With `checked_serial`, it also checks the rows. One
 * that breaks a constraint is an error if `raises` is set, and otherwise a reason. */
static const char *compare(struct published *published, const struct copy_use *use,
                           const uint32 *checked_serial, bool raises)
{
    struct copy_comparison comparison = { .is_ahead = is_ahead(published), .use = use };
    const char *reason;

    if (is_absent(published)) {
        return "It has no definition.";
    }
    /* A migration may use its new definition, until it commits without having published it. */
    if (comparison.is_ahead ? checked_serial == NULL && is_migrating(published)
                            : !is_outdated(published)) {
        return NULL;
    }
    comparison.is_stamped = published->stamp[0] != '\0' && !comparison.is_ahead;
    comparison.relation = relation_open((Oid)published->id.relid, AccessShareLock);
    comparison.published = published_parse(published);
    comparison.indexes = index_cache_peek(published->id.connection);
    reason = copy_compare(&comparison);
    if (reason == NULL && checked_serial != NULL && comparison.constraints != NIL) {
        ErrorContextCallback context = { error_context_stack, explain_constraint, published };

        error_context_stack = &context;
        if (!copy_rows_check(published->id.connection, comparison.relation, comparison.constraints,
                             *checked_serial, raises)) {
            reason = "A row breaks a constraint.";
        }
        error_context_stack = context.previous;
    }
    relation_close(comparison.relation, NoLock);
    return reason;
}

/* A statement fails only by a definition that was read for it. */
static void check_statement(struct published *published, const struct copy_use *use,
                            enum published_need need, bool must_read)
{
    const char *reason = must_read ? NULL : compare(published, use, NULL, true);

    if (must_read || reason != NULL) {
        published_read(published, need);
        reason = compare(published, use, NULL, true);
    }
    if (reason != NULL) {
        refuse(published, get_rel_name((Oid)published->id.relid), reason);
    }
    warn_once(published);
}

/* --- Statements */

static Bitmapset *all_columns(const struct table *table)
{
    return bms_add_range(NULL, 1, table->column_count);
}

bool table_copy_must_publish(struct published *published, const struct table *table)
{
    Bitmapset *all = all_columns(table);
    struct copy_use use = { .read = all, .written = all, .inserts = true, .defaulted = all };
    struct copy_comparison comparison = { .is_ahead = true, .use = &use };
    bool must;

    if (!is_ahead(published)) {
        return false;
    }
    comparison.relation = relation_open(table->relid, AccessShareLock);
    comparison.published = published_parse(published);
    comparison.indexes = index_cache_peek(published->id.connection);
    must = copy_compare(&comparison) != NULL || comparison.constraints != NIL ||
           copy_adds_constraint(definition_of(comparison.relation), comparison.published);
    relation_close(comparison.relation, NoLock);
    return must;
}

/* `offset_set` is as PostgreSQL keeps sets of columns. */
static Bitmapset *attnums_in(const struct table *table, const Bitmapset *offset_set)
{
    Bitmapset *attnums = NULL;

    for (int attnum = 1; attnum <= table->column_count; attnum++) {
        if (bms_is_member(attnum - FirstLowInvalidHeapAttributeNumber, offset_set)) {
            attnums = bms_add_member(attnums, attnum);
        }
    }
    return attnums;
}

static Bitmapset *selected_columns(const struct table *table, EState *estate, Index index)
{
    const Bitmapset *selected = compat_executor_selected_columns(estate, index);

    return bms_is_member(0 - FirstLowInvalidHeapAttributeNumber, selected)
               ? all_columns(table)
               : attnums_in(table, selected);
}

/* A scan for UPDATE, DELETE or a locking clause wants all columns, but the statement uses fewer. */
static Bitmapset *scanned_columns(const struct table *table, ForeignScanState *node,
                                  const bool *wanted)
{
    const Scan *plan = (const Scan *)node->ss.ps.plan;
    EState *estate = node->ss.ps.state;
    Bitmapset *columns = NULL;

    if (plan->scanrelid > 0 && (ExecRelationIsTargetRelation(estate, plan->scanrelid) ||
                                ExecFindRowMark(estate, plan->scanrelid, true) != NULL)) {
        pull_varattnos((Node *)list_concat_copy(plan->plan.targetlist, plan->plan.qual),
                       plan->scanrelid, &columns);
        return bms_join(attnums_in(table, columns),
                        selected_columns(table, estate, plan->scanrelid));
    }
    for (int attnum = 1; attnum <= table->column_count; attnum++) {
        columns = wanted[attnum - 1] ? bms_add_member(columns, attnum) : columns;
    }
    return columns;
}

static bool are_reads_checked(const struct table *table)
{
    return table->published != NULL ||
           (table->format == FORMAT_JSON && published_is_possible(table, table->name));
}

static bool is_to_read(const struct published *published, bool is_stale)
{
    return is_known(published) && (is_stale || published_may_have_changed(published));
}

/* Call after reading rows. Afterwards the session knows a definition that is as new as they are. */
static void catch_up(struct published *published, bool is_stale)
{
    if (!is_known(published) && published->is_settled) {
        published_end_search(published);
    } else if (is_stale || published_may_have_changed(published)) {
        published_read(published, PUBLISHED_FOR_READING);
    }
}

void table_copy_check_read(struct connection *connection, const struct table *table,
                           Bitmapset *attnums)
{
    struct copy_use use = { .read = attnums != NULL ? attnums : all_columns(table),
                            .is_scan = true };
    struct published *published;

    if (are_reads_checked(table) && table->file_options == NULL &&
        (table->as_of == NULL || table->as_of[0] == '\0')) {
        published = published_get(connection, table);
        catch_up(published, true);
        check_statement(published, &use, PUBLISHED_FOR_READING, false);
    }
}

void table_copy_check_default(struct connection *connection, const struct table *table, int attnum)
{
    struct copy_use use = { .read = bms_make_singleton(attnum), .inserts = true };

    use.defaulted = use.read;
    check_statement(published_get(connection, table), &use, PUBLISHED_FOR_READING, true);
}

struct copy_scan *table_copy_begin_scan(struct connection *connection, const struct table *table,
                                        ForeignScanState *node, const bool *wanted)
{
    struct published *published;
    struct copy_scan *scan;

    if (!are_reads_checked(table)) {
        return NULL;
    }
    published = published_get(connection, table);
    /* Files are only ever viewed, and an older definition suits the past. */
    if (wanted == NULL || as_of_point(table) != NULL) {
        if (is_known(published) && published_is_due(published)) {
            published_read(published, PUBLISHED_FOR_READING);
        }
        warn_once(published);
        return NULL;
    }
    scan = palloc0(sizeof *scan);
    scan->published = published;
    scan->use.read = scanned_columns(table, node, wanted);
    scan->use.is_scan = true;
    if (!is_known(published)) {
        published_begin_search(published);
    }
    check_statement(published, &scan->use, PUBLISHED_FOR_READING,
                    is_to_read(published, published_is_due(published)));
    scan->hash = published->hash;
    return scan;
}

void table_copy_check_scan(struct copy_scan *scan)
{
    struct published *published = scan->published;

    /* The end of a migration changes no generation. But the scan's snapshot is taken by now, so it
     * precedes a migration that is found to be still under way. */
    catch_up(published, !scan->has_fetched && !published->is_settled);
    scan->has_fetched = true;
    if (scan->hash != published->hash) {
        check_statement(published, &scan->use, PUBLISHED_FOR_READING, false);
        scan->hash = published->hash;
    }
}

static bool is_in_word(char c)
{
    return isalnum((unsigned char)c) || c == '_' || c == '\'' || c == '"';
}

/* The rewriter leaves no trace of the keyword DEFAULT, so this looks at the statement's text. It
 * errs towards true, also for the stored statements of rules and functions, which have no text. */
static bool may_say_default(const EState *estate)
{
    static const char word[] = "default";
    const PlannedStmt *plan = estate->es_plannedstmt;
    const char *text = estate->es_sourceText;
    size_t size = strlen(word), start, end;

    if (plan == NULL) { /* COPY */
        return false;
    }
    if (text == NULL || plan->stmt_location < 0) {
        return true;
    }
    start = plan->stmt_location;
    end = plan->stmt_len > 0 ? start + plan->stmt_len : strlen(text);
    if (end <= start || strnlen(text, end) < end) {
        return true;
    }
    for (size_t at = start; at + size <= end; at++) {
        if ((text[at] == 'd' || text[at] == 'D') && pg_strncasecmp(text + at, word, size) == 0 &&
            (at == 0 || !is_in_word(text[at - 1])) && !is_in_word(text[at + size])) {
            return true;
        }
    }
    return false;
}

static struct copy_use describe_write(const struct table *table, EState *estate,
                                      ResultRelInfo *target, CmdType operation)
{
    struct copy_use use = { .inserts = operation == CMD_INSERT };
    const TriggerDesc *triggers = target != NULL ? target->ri_TrigDesc : NULL;

    if (target == NULL) {
        return use;
    }
    if (target->ri_RangeTableIndex > 0) {
        use.read = selected_columns(table, estate, target->ri_RangeTableIndex);
    }
    if (use.inserts) {
        use.written = attnums_in(table, ExecGetInsertedCols(target, estate));
        use.defaulted = bms_difference(all_columns(table), use.written);
    }
    if (operation != CMD_DELETE) {
        use.written = bms_join(use.written, attnums_in(table, ExecGetUpdatedCols(target, estate)));
    }
    if (use.written != NULL && may_say_default(estate)) {
        use.defaulted = bms_add_members(use.defaulted, use.written);
    }
    if (triggers != NULL && ((use.inserts && triggers->trig_insert_before_row) ||
                             (operation != CMD_DELETE && triggers->trig_update_before_row))) {
        use.written = all_columns(table);
    }
    return use;
}

static void forget_written(void *arg)
{
    written.tables = NIL;
}

static struct written_table *get_written(struct published *published, const struct table *table)
{
    struct written_table *entry;
    ListCell *cell;

    foreach (cell, written.tables) {
        if (((struct written_table *)lfirst(cell))->published == published) {
            return lfirst(cell);
        }
    }
    if (written.tables == NIL) {
        written.callback = (MemoryContextCallback){ .func = forget_written };
        MemoryContextRegisterResetCallback(TopTransactionContext, &written.callback);
    }
    entry = palloc(sizeof *entry);
    *entry = (struct written_table){ .published = published,
                                     .name = pstrdup(table->name),
                                     .prefix = pstrdup(table->prefix),
                                     .hash = published->hash,
                                     .generation = published->generation };
    written.tables = lappend(written.tables, entry);
    return entry;
}

void table_copy_begin_write(struct connection *connection, const struct table *table,
                            EState *estate, ResultRelInfo *target, CmdType operation)
{
    struct published *published;
    struct written_table *entry;
    struct copy_use use;
    MemoryContext old;

    if (!published_is_possible(table, published_name(table))) {
        return;
    }
    published = published_get(connection, table);
    use = describe_write(table, estate, target, operation);
    if (is_known(published) || !published->is_settled) {
        check_statement(published, &use, PUBLISHED_FOR_WRITING,
                        published_is_due(published) || published_may_have_changed(published) ||
                            !published->is_settled);
        published_list(published, table->prefix);
    }
    if (table->is_owned && (use.inserts || use.written != NULL)) {
        index_cache_use(connection, table);
        index_cache_check(connection, table->relid);
        unique_record_check(published);
    }
    old = MemoryContextSwitchTo(TopTransactionContext);
    entry = get_written(published, table);
    entry->use.read = bms_add_members(entry->use.read, use.read);
    entry->use.written = bms_add_members(entry->use.written, use.written);
    entry->use.defaulted = bms_add_members(entry->use.defaulted, use.defaulted);
    entry->use.inserts |= use.inserts;
    MemoryContextSwitchTo(old);
}

/* --- Committing */

/* A transaction has the lock on an owned table's definition only if its copy was current. */
static bool is_changed_elsewhere(const struct published *published)
{
    return (is_outdated(published) || is_absent(published)) &&
           !(published->is_owned && published_is_locked(published->id.connection, published->key));
}

/* Returns true if that has changed what COMMIT declares. */
static bool check_written(struct written_table *entry)
{
    struct published *published = entry->published;
    const struct write_buffer *buffer = published->id.connection->buffer;
    const struct write *newest = buffer != NULL ? write_buffer_top(buffer) : NULL;
    const char *reason = NULL;
    bool is_new, advances;

    if (newest != NULL && (entry->use.inserts || entry->use.written != NULL)) {
        unique_record_check(published);
    }
    is_new = entry->hash != published->hash;
    advances = is_new || entry->generation != published->generation;
    entry->checked_serial = is_new ? 0 : entry->checked_serial;
    if (buffer != NULL && get_rel_name((Oid)published->id.relid) != NULL) {
        reason = compare(published, &entry->use, &entry->checked_serial, true);
        entry->checked_serial = newest != NULL ? newest->serial : 0;
    } else if (newest != NULL && is_new && is_changed_elsewhere(published)) {
        reason = "This transaction has written to the table and has dropped it.";
    }
    if (reason != NULL) {
        entry->checked_serial = 0;
        refuse(published, entry->name, reason);
    }
    entry->hash = published->hash;
    entry->generation = published->generation;
    return advances;
}

/* A rollback to a savepoint may have undone cairn_refresh. */
static void follow_stamp(const struct published *published)
{
    Oid relid = (Oid)published->id.relid;
    const char *stamp;
    Relation relation;

    if (published->stamp[0] == '\0' || get_rel_name(relid) == NULL) {
        return;
    }
    stamp = definition_option(GetForeignTable(relid)->options, "published");
    if (stamp == NULL || strcmp(stamp, published->stamp) != 0) {
        relation = relation_open(relid, AccessShareLock);
        published_get(published->id.connection, table_describe(relation));
        relation_close(relation, NoLock);
    }
}

/* A commit that is refused here sends no request, so it would not hear of a newer definition. */
static bool would_refuse(const struct written_table *entry)
{
    static const uint32 none_checked = 0;

    return get_rel_name((Oid)entry->published->id.relid) != NULL &&
           compare(entry->published, &entry->use, &none_checked, false) != NULL;
}

static void check_tables(struct connection *connection, bool is_afresh)
{
    ListCell *cell;

    foreach (cell, written.tables) {
        struct written_table *entry = lfirst(cell);
        struct published *published = entry->published;
        bool is_doubtful;

        if (published->id.connection != connection || connection->buffer == NULL) {
            continue;
        }
        if (is_afresh) {
            follow_stamp(published);
        }
        /* The session may have read its own publication, which a savepoint has undone since. */
        is_doubtful = is_afresh && (published->read_at == 0 || would_refuse(entry));
        if (is_known(published) && (is_doubtful || published_may_have_changed(published))) {
            published_read(published, PUBLISHED_FOR_READING);
        }
        entry->checked_serial = is_afresh ? 0 : entry->checked_serial;
        check_written(entry);
    }
}

/* checked_serial holds only within one attempt to commit. A repeated statement numbers its writes
 * from 1 again, and a rollback to a savepoint uncovers older ones. */
void table_copy_begin_commit(struct connection *connection, void *arg)
{
    check_tables(connection, true);
}

void table_copy_check_commit(struct connection *connection, void *arg)
{
    check_tables(connection, false);
}

enum copy_news table_copy_follow(struct connection *connection, bool is_refused, bool waits)
{
    enum copy_news news = COPY_UNCHANGED;
    ListCell *cell;

    foreach (cell, written.tables) {
        struct written_table *entry = lfirst(cell);
        struct published *published = entry->published;

        if (published->id.connection != connection ||
            !(is_refused || is_known(published) || published_may_have_changed(published))) {
            continue;
        }
        published_read(published, waits ? PUBLISHED_FOR_WRITING : PUBLISHED_FOR_READING);
        if (!published->is_settled) {
            return COPY_IS_LOCKED;
        }
        news = check_written(entry) ? COPY_ADVANCED : news;
    }
    return news;
}

/* Returns the size of the tables' entries, and writes them unless `out` is NULL. */
static size_t pack_tables(const struct connection *connection, char *out)
{
    size_t size = 0;
    ListCell *cell;

    foreach (cell, written.tables) {
        const struct written_table *entry = lfirst(cell);
        const struct published *published = entry->published;

        if (published->id.connection == connection) {
            size += cairn_generation_declare(
                published->key, published->stamp[0] == '\0' ? entry->prefix : "", entry->generation,
                entry->hash, out != NULL ? out + size : NULL);
        }
    }
    return size;
}

uint64 *table_copy_declare(struct connection *connection, uint64 *declaration, size_t *size)
{
    size_t bytes = pack_tables(connection, NULL), words = *size / sizeof *declaration;
    size_t total = *size + sizeof *declaration + bytes;

    if (bytes == 0) {
        return declaration;
    }
    declaration = repalloc(declaration, total);
    declaration[words] = 0;
    pack_tables(connection, (char *)&declaration[words + 1]);
    *size = total;
    return declaration;
}
