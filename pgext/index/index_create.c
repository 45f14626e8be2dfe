/* index_create.c: turns CREATE INDEX into a definition, stores it in the cluster, and waits for the
 * nodes to build the index.
 *
 * I1: An index has the very fields that node_condition.c makes of its columns, so that the nodes
 *     recognize the queries that it serves.
 * I2: A statement that fails or is canceled removes its index again, if it can reach the
 *     cluster. */
#include "pgext/index/index_create.h"
#include "pgext/index/index_await.h"
#include "pgext/index/index_cache.h"
#include "pgext/index/index_tables.h"
#include "pgext/plan/node_condition.h"
#include "pgext/row/segment.h"
#include "pgext/unique/unique_create.h"

#include "access/htup_details.h"
#include "catalog/namespace.h"
#include "catalog/pg_am.h"
#include "catalog/pg_opclass.h"
#include "catalog/pg_opfamily.h"
#include "commands/defrem.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/typcache.h"

enum { REMOVE_TIMEOUT_MS = 5000 };

static void refuse(const struct table *table, const char *reason, const char *hint)
{
    ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                    errmsg("cannot create this index on foreign table \"%s\"", table->name),
                    errdetail("%s", reason), errhint("%s", hint)));
}

/* --- The definition */

static void check_clauses(const struct table *table, const IndexStmt *statement)
{
    if (table->file_options != NULL) {
        refuse(table, "The rows of a file table are not stored as separate keys.",
               "Copy them into a table with format 'json'.");
    }
    if (GetDatabaseEncoding() != PG_UTF8) {
        refuse(table, "Only a database with the encoding UTF8 can use Cairn's indexes.",
               "Create the table in such a database.");
    }
    if (strcmp(statement->accessMethod, "btree") != 0) {
        refuse(table, psprintf("Cairn has no access method \"%s\".", statement->accessMethod),
               "Omit USING. The index then serves equality, ranges and ORDER BY.");
    }
    if (statement->whereClause != NULL) {
        refuse(table, "Cairn has no partial indexes.",
               statement->unique
                   ? "Use a column that is NULL in the rows that need not be unique."
                   : "Omit WHERE, and make the column that it tests the index's first.");
    }
    if (statement->indexIncludingParams != NIL) {
        refuse(table, "The nodes read the whole row for each entry of an index.", "Omit INCLUDE.");
    }
    if (statement->options != NIL || statement->tableSpace != NULL) {
        refuse(table, "The index is stored in the cluster, and has no storage parameters.",
               "Omit WITH and TABLESPACE.");
    }
    if (list_length(statement->indexParams) > CAIRN_INDEX_FIELDS_MAX) {
        refuse(table, psprintf("An index has at most %d columns.", CAIRN_INDEX_FIELDS_MAX),
               "Omit the last columns. The nodes still test the conditions on them.");
    }
}

static Node *expression_of(const struct table *table, const IndexElem *element)
{
    AttrNumber attnum;
    const struct column *column;

    if (element->name == NULL) {
        return element->expr;
    }
    attnum = get_attnum(table->relid, element->name);
    if (attnum <= 0) {
        ereport(ERROR, (errcode(ERRCODE_UNDEFINED_COLUMN),
                        errmsg("column \"%s\" does not exist", element->name)));
    }
    column = table_column(table, attnum);
    return (Node *)makeVar(1, attnum, column->declared, column->typmod, column->collation, 0);
}

/* The nodes compare text by its bytes, which is the order of text_pattern_ops. */
static void check_operator_class(const struct table *table, const IndexElem *element, Oid type)
{
    Oid family = get_opclass_family(ResolveOpClass(element->opclass, type, "btree", BTREE_AM_OID));

    if (element->opclassopts != NIL ||
        (family != TEXT_PATTERN_BTREE_FAM_OID &&
         family != lookup_type_cache(type, TYPECACHE_BTREE_OPFAMILY)->btree_opf)) {
        refuse(table,
               psprintf("Cairn does not have the operator class \"%s\".",
                        NameListToString(element->opclass)),
               "Omit the operator class.");
    }
}

static void refuse_element(const struct table *table, Node *expression, Oid collation)
{
    const struct column *column = IsA(expression, Var) && ((Var *)expression)->varattno > 0
                                      ? table_column(table, ((Var *)expression)->varattno)
                                      : NULL;

    if (column == NULL) {
        refuse(
            table,
            "The only expression that Cairn can index is a member of the document: doc ->> 'name'.",
            "Add a stored generated column with the expression, and index that.");
    } else if (table->format != FORMAT_JSON ||
               (column->role != ROLE_FIELD && column->role != ROLE_KEY)) {
        refuse(table,
               psprintf("Column \"%s\" is not a member or a key column of a JSON table.",
                        column->name),
               "Index the columns of a table with format 'json'.");
    } else if (OidIsValid(collation) && !get_collation_isdeterministic(collation)) {
        refuse(
            table, psprintf("Column \"%s\" has a nondeterministic collation.", column->name),
            "Add a stored generated column with a normal form, such as lower(), and index that.");
    } else {
        refuse(table,
               psprintf("The nodes cannot compare column \"%s\" of type %s.", column->name,
                        format_type_with_typemod(column->declared, column->typmod)),
               "Use boolean, an integer type, numeric, text, varchar, uuid, date, or a timestamp "
               "without a precision. No other column may show the same member.");
    }
}

static struct cairn_field describe_element(struct translation *translation,
                                           const IndexElem *element, bool is_unique)
{
    const struct table *table = translation->table;
    Node *expression = expression_of(table, element);
    Oid collation = element->collation != NIL ? get_collation_oid(element->collation, false)
                                              : exprCollation(expression);
    int field = translate_field(translation, expression, USE_EQUALITY, collation);

    if (field < 0) {
        refuse_element(table, expression, collation);
    }
    if (is_unique && !IsA(expression, Var)) {
        refuse(table, "A unique index cannot have an expression.",
               "Declare a column for the member, and index that.");
    }
    if (is_unique && OidIsValid(exprCollation(expression)) &&
        !get_collation_isdeterministic(exprCollation(expression))) {
        refuse_element(table, expression, exprCollation(expression));
    }
    if (element->opclass != NIL) {
        check_operator_class(table, element, exprType(expression));
    }
    return translation->fields[field];
}

/* Sets everything but the name. An index is read in both directions, so DESC changes nothing. */
static void describe_index(const struct table *table, const IndexStmt *statement,
                           struct cairn_index *out)
{
    struct translation *translation;
    char *shape = palloc(KEY_SHAPE_SIZE);
    ListCell *cell;

    check_clauses(table, statement);
    translation = translation_new(table, 1, NIL, NULL);
    if (translation == NULL || !table_key_shape(table, shape)) {
        refuse(table, "The nodes cannot read the rows of this table.",
               "Index the columns of a table with format 'json'.");
    }
    *out = (struct cairn_index){ .prefix = table->prefix,
                                 .prefix_size = table->prefix_size,
                                 .shape = shape,
                                 .is_unique = statement->unique,
                                 .are_nulls_equal =
                                     statement->unique && statement->nulls_not_distinct };
    foreach (cell, statement->indexParams) {
        out->fields[out->field_count++] =
            describe_element(translation, lfirst(cell), statement->unique);
    }
}

/* --- The name */

/* As for a local index, a name must be new in the table's schema, or DROP INDEX could not find it.
 * `tables` are those that the user can see. */
static bool is_name_taken(const struct table *table, List *tables,
                          const struct cairn_index_list *list, const char *name)
{
    Oid namespace_id = get_rel_namespace(table->relid);
    ListCell *cell;

    foreach (cell, tables) {
        const struct table_place *other = lfirst(cell);

        if (other->server_id == table->server_id && other->namespace_id == namespace_id &&
            index_tables_find(other, list, name) != NULL) {
            return true;
        }
    }
    return OidIsValid(get_relname_relid(name, namespace_id));
}

static bool is_alike(const struct cairn_index *a, const struct cairn_index *b)
{
    bool is_same = a->prefix_size == b->prefix_size &&
                   memcmp(a->prefix, b->prefix, a->prefix_size) == 0 &&
                   strcmp(a->shape, b->shape) == 0 && a->field_count == b->field_count &&
                   a->is_unique == b->is_unique && a->are_nulls_equal == b->are_nulls_equal;

    for (size_t i = 0; is_same && i < a->field_count; i++) {
        is_same = translate_fields_are_alike(&a->fields[i], &b->fields[i]) &&
                  a->fields[i].required == b->fields[i].required;
    }
    return is_same;
}

/* Returns a name like PostgreSQL's. Returns NULL if such an index exists already, as it does when a
 * second server runs the same script. */
static const char *choose_name(const struct table *table, const IndexStmt *statement,
                               const struct cairn_index *index, const struct cairn_index_list *list)
{
    List *tables = index_tables_list();
    StringInfoData columns;
    const char *name;
    ListCell *cell;

    for (size_t i = 0; i < list->count; i++) {
        if (list->items[i].is_valid && is_alike(&list->items[i], index)) {
            ereport(NOTICE, (errmsg("index \"%s\" already has these columns, skipping",
                                    list->items[i].name)));
            return NULL;
        }
    }
    initStringInfo(&columns);
    foreach (cell, statement->indexParams) {
        name = lfirst_node(IndexElem, cell)->name;
        appendStringInfo(&columns, "%s%s", columns.len > 0 ? "_" : "",
                         name != NULL ? name : "expr");
    }
    name = makeObjectName(table->name, columns.data, "idx");
    for (int number = 1; is_name_taken(table, tables, list, name); number++) {
        name = makeObjectName(table->name, columns.data, psprintf("idx%d", number));
    }
    return name;
}

static void report_existing(struct connection *connection, const struct table *table,
                            const IndexStmt *statement, const char *name)
{
    const struct cairn_index *existing;

    if (!statement->if_not_exists) {
        ereport(ERROR,
                (errcode(ERRCODE_DUPLICATE_TABLE), errmsg("relation \"%s\" already exists", name),
                 errhint("Use CREATE INDEX IF NOT EXISTS. All servers share Cairn's indexes, "
                         "which outlast a rollback and DROP FOREIGN TABLE.")));
    }
    ereport(NOTICE, (errcode(ERRCODE_DUPLICATE_TABLE),
                     errmsg("relation \"%s\" already exists, skipping", name)));
    existing =
        index_tables_find(index_tables_place(table->relid), index_cache_peek(connection), name);
    if (existing != NULL && !existing->is_valid) {
        ereport(WARNING,
                (errmsg("the existing rows have not been checked for unique index \"%s\"", name),
                 errhint("Unless another session is still creating the index, drop it and create "
                         "it again.")));
    }
}

/* --- Creating */

static void complete(struct connection *connection, const struct table *table,
                     const struct cairn_index *index)
{
    if (index->is_unique) {
        unique_create_finish(connection, table, index);
    }
}

static void complete_or_remove(struct connection *connection, const struct table *table,
                               const struct cairn_index *index)
{
    MemoryContext context = CurrentMemoryContext;

    connection->scans++; /* keeps the handle open */
    PG_TRY();
    {
        complete(connection, table, index);
        index_await(connection, index);
    }
    PG_CATCH();
    {
        ErrorData *error;

        MemoryContextSwitchTo(context);
        error = CopyErrorData();
        FlushErrorState();
        connection->scans--;
        HOLD_INTERRUPTS();
        if (connection_index_remove(connection, index->id, REMOVE_TIMEOUT_MS) != 0) {
            ereport(WARNING, (errmsg("could not remove the unfinished index \"%s\"", index->name),
                              errhint("Remove it with DROP INDEX.")));
        }
        RESUME_INTERRUPTS();
        index_cache_invalidate(InvalidOid);
        ReThrowError(error);
    }
    PG_END_TRY();
    connection->scans--;
}

bool index_create(const struct table *table, const IndexStmt *statement)
{
    struct connection *connection = connection_get(table->server_id, GetUserId());
    const struct cairn_index_list *list;
    struct cairn_index index;
    int status;

    describe_index(table, statement, &index);
    status = index_cache_refresh(connection);
    if (status != 0) {
        connection_raise(connection, status, NULL);
    }
    list = index_cache_peek(connection);
    index.name = statement->idxname != NULL ? statement->idxname
                                            : choose_name(table, statement, &index, list);
    if (index.name == NULL) {
        return false;
    }
    status = is_name_taken(table, index_tables_list(), list, index.name)
                 ? CAIRN_EXISTS
                 : connection_index_create(connection, &index, &index.id);
    index_cache_invalidate(InvalidOid);
    if (status == CAIRN_EXISTS) {
        report_existing(connection, table, statement, index.name);
        return false;
    }
    if (status != 0) {
        connection_raise(connection, status, NULL);
    }
    complete_or_remove(connection, table, &index);
    index_cache_invalidate(InvalidOid);
    return true;
}
