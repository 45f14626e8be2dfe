/* index_create.c: turns CREATE INDEX into a definition, stores it in the cluster, and waits for the
 * nodes to build the index.
 *
 * I1: An index has the very fields that node_condition.c makes of its columns, so that the nodes
 *     recognize the queries that it serves.
 * I2: The index is among the transaction's changes before anything else can fail, so that the
 *     rollback removes it. */
#include "pgext/index_ddl/index_create.h"
#include "pgext/index_ddl/index_await.h"
#include "pgext/index/index_cache.h"
#include "pgext/index_ddl/index_recipe.h"
#include "pgext/index_ddl/index_tables.h"
#include "pgext/index/index_txn.h"
#include "pgext/lock/index_lock.h"
#include "pgext/publish/table_copy.h"
#include "pgext/query/node_condition.h"
#include "pgext/row/segment.h"
#include "pgext/unique/unique_create.h"
#include "pgext/unique/unique_value.h"

#include "query/index_name.h"

#include "access/htup_details.h"
#include "catalog/namespace.h"
#include "catalog/pg_am.h"
#include "catalog/pg_opclass.h"
#include "catalog/pg_opfamily.h"
#include "commands/defrem.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "optimizer/optimizer.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/typcache.h"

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
               "Copy them into a table with format 'json'. The copy will lack later changes of the "
               "files.");
    }
    if (GetDatabaseEncoding() != PG_UTF8) {
        refuse(table, "Only a database with the encoding UTF8 can use Cairn's indexes.",
               "Create the table in such a database.");
    }
    if (strcmp(statement->accessMethod, "btree") != 0) {
        refuse(table, psprintf("Cairn has no access method \"%s\".", statement->accessMethod),
               "Omit USING. The index then serves equality, ranges and ORDER BY.");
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
               statement->unique
                   ? "Combine the last columns in a stored generated column, and index that."
                   : "Omit the last columns. The nodes still test the conditions on them.");
    }
}

/* Raises PostgreSQL's errors for a column that no index can have. */
static void check_column(const struct table *table, AttrNumber attnum)
{
    if (attnum < 0) {
        ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                        errmsg("index creation on system columns is not supported")));
    }
    if (attnum > 0 && get_attgenerated(table->relid, attnum) != '\0' &&
        get_attgenerated(table->relid, attnum) != ATTRIBUTE_GENERATED_STORED) {
        ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                        errmsg("indexes on virtual generated columns are not supported"),
                        errhint("Add column \"%s\" with GENERATED ALWAYS AS (...) STORED.",
                                table_column(table, attnum)->name)));
    }
}

/* The same for an expression, which may be NULL. `what` names its place in the statement. */
static void check_expression(const struct table *table, Node *expression, const char *what)
{
    Bitmapset *columns = NULL;

    if (expression != NULL &&
        contain_mutable_functions((Node *)expression_planner((Expr *)copyObject(expression)))) {
        ereport(ERROR, (errcode(ERRCODE_INVALID_OBJECT_DEFINITION),
                        errmsg("functions in index %s must be marked IMMUTABLE", what)));
    }
    pull_varattnos(expression, 1, &columns);
    for (int at = bms_next_member(columns, -1); at >= 0; at = bms_next_member(columns, at)) {
        check_column(table, (AttrNumber)(at + FirstLowInvalidHeapAttributeNumber));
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
    if (attnum == InvalidAttrNumber) {
        ereport(ERROR, (errcode(ERRCODE_UNDEFINED_COLUMN),
                        errmsg("column \"%s\" does not exist", element->name)));
    }
    check_column(table, attnum);
    column = table_column(table, attnum);
    return (Node *)makeVar(1, attnum, column->declared, column->typmod, column->collation, 0);
}

static void check_element(const struct table *table, const IndexElem *element)
{
    Node *expression = expression_of(table, element);

    check_expression(table, expression, "expression");
    if (element->collation != NIL && !type_is_collatable(exprType(expression))) {
        ereport(ERROR, (errcode(ERRCODE_DATATYPE_MISMATCH),
                        errmsg("collations are not supported by type %s",
                               format_type_be(exprType(expression)))));
    }
}

/* The nodes compare text by its bytes, which is the order of text_pattern_ops. */
static void check_operator_class(const struct table *table, const IndexElem *element, Oid type)
{
    Oid family = get_opclass_family(ResolveOpClass(element->opclass, type, "btree", BTREE_AM_OID));

    if (element->opclassopts != NIL ||
        (family != TEXT_PATTERN_BTREE_FAM_OID && family != BPCHAR_PATTERN_BTREE_FAM_OID &&
         family != lookup_type_cache(type, TYPECACHE_BTREE_OPFAMILY)->btree_opf)) {
        refuse(table,
               psprintf("Cairn does not have the operator class \"%s\".",
                        NameListToString(element->opclass)),
               "Omit the operator class.");
    }
}

static void refuse_column(const struct table *table, const struct column *column, Oid collation)
{
    if (table->format != FORMAT_JSON || (column->role != ROLE_FIELD && column->role != ROLE_KEY)) {
        refuse(table,
               psprintf("Column \"%s\" is not a member or a key column of a JSON table.",
                        column->name),
               "Index the columns of a table with format 'json'.");
    } else if (column->role == ROLE_KEY && table->has_path_key) {
        refuse(table, psprintf("Column \"%s\" is a whole path.", column->name),
               "It needs no index. With COLLATE \"C\", the keys are already in its order.");
    } else if (OidIsValid(collation) && !get_collation_isdeterministic(collation)) {
        refuse(
            table, psprintf("Column \"%s\" has a nondeterministic collation.", column->name),
            "Add a stored generated column with a normal form, such as lower(), and index that.");
    } else {
        refuse(
            table,
            psprintf("The nodes cannot compare column \"%s\" of type %s.", column->name,
                     format_type_with_typemod(column->declared, column->typmod)),
            "Use boolean, an integer type, numeric with a scale from 0 to 18, text, varchar, char, "
            "uuid, date, timestamp, timestamptz, an enum, or a domain over one of them. No other "
            "column may show the same member.");
    }
}

static struct cairn_field describe_element(struct translation *translation,
                                           const IndexStmt *statement, const IndexElem *element)
{
    const struct table *table = translation->table;
    Node *expression = expression_of(table, element);
    Oid collation = element->collation != NIL ? get_collation_oid(element->collation, false)
                                              : exprCollation(expression);
    int field = translate_field(translation, expression, USE_EQUALITY, collation);

    if (!IsA(expression, Var) || ((Var *)expression)->varattno == 0) {
        if (field < 0 || statement->unique) {
            refuse(table,
                   statement->unique ? "A unique index cannot have an expression."
                                     : "The only expression that Cairn can index is a member of "
                                       "the document: doc ->> 'name'.",
                   index_recipe(table, statement));
        }
    } else if (field < 0) {
        refuse_column(table, table_column(table, ((Var *)expression)->varattno), collation);
    } else if (statement->unique && OidIsValid(exprCollation(expression)) &&
               !get_collation_isdeterministic(exprCollation(expression))) {
        refuse_column(table, table_column(table, ((Var *)expression)->varattno),
                      exprCollation(expression));
    }
    return translation->fields[field];
}

/* Sets everything but the name. DESC is not stored: a whole index is read in either direction. */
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
    check_expression(table, statement->whereClause, "predicate");
    foreach (cell, statement->indexParams) {
        const IndexElem *element = lfirst(cell);

        check_element(table, element);
        if (element->opclass != NIL) { /* before any recipe, which would omit it */
            check_operator_class(table, element, exprType(expression_of(table, element)));
        }
    }
    if (statement->whereClause != NULL) {
        refuse(table, "Cairn has no partial indexes.", index_recipe(table, statement));
    }
    *out = (struct cairn_index){ .name = "",
                                 .owner = "",
                                 .prefix = table->prefix,
                                 .prefix_size = table->prefix_size,
                                 .shape = shape,
                                 .is_unique = statement->unique,
                                 .are_nulls_equal =
                                     statement->unique && statement->nulls_not_distinct };
    foreach (cell, statement->indexParams) {
        out->fields[out->field_count++] = describe_element(translation, statement, lfirst(cell));
    }
}

/* A unique index keeps the option `missing`, for the writers whose table lacks the column. A mere
 * default is no part of it: a NULL is stored as an absent member once NOT NULL is dropped. */
static void describe_absent(const struct table *table, const struct cairn_index *index,
                            struct cairn_index_extra *out)
{
    const AttrNumber *attnums = index_cache_map(table, index)->attnums;

    for (size_t i = 0; index->is_unique && i < index->field_count; i++) {
        struct column *column;

        CHECK(attnums[i] != 0); /* I1 */
        column = table_column(table, attnums[i]);
        if (column->role == ROLE_FIELD && column->missing != NULL) {
            out->absent[i] = unique_absent_json(table, column);
        }
    }
}

/* --- The name */

/* As for a local index, a name must be new in the table's schema, or DROP INDEX could not find it. */
bool index_create_is_name_taken(struct connection *connection, Oid relid, const char *name)
{
    Oid namespace_id = get_rel_namespace(relid);
    ListCell *cell;

    if (index_name_is_uncommitted(name)) {
        ereport(ERROR,
                (errcode(ERRCODE_RESERVED_NAME),
                 errmsg("the name of an index cannot begin with \"%s\"", INDEX_NAME_UNCOMMITTED)));
    }
    for (const char *at = name; *at != '\0'; at++) { /* the nodes would refuse it only at COMMIT */
        if ((unsigned char)*at < ' ' || *at == 0x7f) {
            ereport(ERROR, (errcode(ERRCODE_INVALID_NAME),
                            errmsg("the name of an index cannot have control characters")));
        }
    }
    foreach (cell, index_tables_list(false)) {
        const struct table_place *other = lfirst(cell);

        if (other->server_id == connection->server_id && other->namespace_id == namespace_id &&
            index_tables_find(other, index_cache_peek(connection), name) != NULL) {
            return true;
        }
    }
    return OidIsValid(get_relname_relid(name, namespace_id));
}

bool index_create_is_alike(const struct cairn_index *a, const struct cairn_index *b)
{
    bool is_same = a->prefix_size == b->prefix_size &&
                   memcmp(a->prefix, b->prefix, a->prefix_size) == 0 &&
                   strcmp(a->shape, b->shape) == 0 && a->field_count == b->field_count &&
                   a->is_unique == b->is_unique && a->are_nulls_equal == b->are_nulls_equal;

    for (size_t i = 0; is_same && i < a->field_count; i++) {
        is_same = translate_fields_are_alike(&a->fields[i], &b->fields[i]) &&
                  (a->fields[i].source == CAIRN_FROM_KEY ||
                   a->fields[i].required == b->fields[i].required);
    }
    return is_same;
}

/* Returns a name like PostgreSQL's. Returns NULL if such an index exists already, as it does when a
 * second server runs the same script. */
static const char *choose_name(struct connection *connection, const struct table *table,
                               const IndexStmt *statement, const struct cairn_index *index)
{
    const struct cairn_index_list *list = index_cache_peek(connection);
    StringInfoData columns;
    const char *name;
    ListCell *cell;

    for (size_t i = 0; i < list->count; i++) {
        if (list->items[i].is_valid && index_create_is_alike(&list->items[i], index) &&
            !index_cache_is_of_key(&list->items[i])) {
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
    for (int number = 1; index_create_is_name_taken(connection, table->relid, name); number++) {
        name = makeObjectName(table->name, columns.data, psprintf("idx%d", number));
    }
    return name;
}

static bool shows_all_fields(const struct table *table, const struct cairn_index *definition)
{
    const struct table_index *index = index_cache_map(table, definition);

    for (size_t i = 0; i < definition->field_count; i++) {
        if (index->attnums[i] == 0) {
            return false;
        }
    }
    return true;
}

static void report_existing(struct connection *connection, const struct table *table,
                            const IndexStmt *statement, const struct cairn_index *wanted)
{
    const char *name = statement->idxname;
    const struct cairn_index *existing =
        index_tables_find(index_tables_place(table->relid), index_cache_peek(connection), name);

    /* A native index would have gone with its column, so IF NOT EXISTS must not accept it. */
    if (table->is_owned && existing != NULL && !index_create_is_alike(existing, wanted) &&
        !shows_all_fields(table, existing)) {
        ereport(ERROR,
                (errcode(ERRCODE_DUPLICATE_TABLE),
                 errmsg("index \"%s\" already exists, but does not fit the columns of owned "
                        "table \"%s\"",
                        name, table->name),
                 errhint("If an undo or a restore has left it behind, run DROP INDEX first.")));
    }
    if (!statement->if_not_exists) {
        ereport(ERROR,
                (errcode(ERRCODE_DUPLICATE_TABLE), errmsg("relation \"%s\" already exists", name),
                 errhint("Use CREATE INDEX IF NOT EXISTS. All servers share Cairn's indexes, "
                         "which outlast DROP FOREIGN TABLE.")));
    }
    if (existing != NULL && !existing->is_valid) {
        ereport(ERROR,
                (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                 errmsg("the existing rows have not been checked for unique index \"%s\"", name),
                 errhint("Unless another client is still creating the index, drop it and create "
                         "it again.")));
    }
    ereport(NOTICE, (errcode(ERRCODE_DUPLICATE_TABLE),
                     errmsg("relation \"%s\" already exists, skipping", name)));
}

/* --- Creating */

/* On an outdated copy, the index could cover a member that nobody writes any more. */
static void check_definition(struct connection *connection, const struct table *table,
                             const IndexStmt *statement)
{
    Bitmapset *attnums = NULL;
    ListCell *element, *var;

    foreach (element, statement->indexParams) {
        foreach (var, pull_var_clause(expression_of(table, lfirst(element)), 0)) {
            attnums = bms_add_member(attnums, lfirst_node(Var, var)->varattno);
        }
    }
    table_copy_check_read(connection, table, attnums);
}

static void report_mixed_directions(const IndexStmt *statement, const char *name)
{
    int descending = 0;
    ListCell *cell;

    foreach (cell, statement->indexParams) {
        descending += lfirst_node(IndexElem, cell)->ordering == SORTBY_DESC;
    }
    if (descending > 0 && descending < list_length(statement->indexParams)) {
        ereport(
            NOTICE,
            (errmsg("index \"%s\" sorts all its columns in the same direction", name),
             errdetail(
                 "If ORDER BY mixes ASC and DESC, the query examines all rows that tie "
                 "before the direction changes. Columns that WHERE compares with = do not count."),
             errhint("If many rows tie, sort in one direction. For example, store a smaller "
                     "number for a higher priority.")));
    }
}

int index_create_store(struct connection *connection, struct cairn_index *index,
                       const struct cairn_index_extra *extra, const char *name)
{
    int status = connection_index_create(connection, index, extra, &index->id);

    index_cache_invalidate(InvalidOid);
    if (status == 0) {
        index_txn_add((struct index_change){ connection, index->id, name, true }); /* I2 */
        index->name = name;
    }
    return status;
}

bool index_create(const struct table *table, const IndexStmt *statement)
{
    struct connection *connection = connection_get(table->server_id, GetUserId());
    const char *name = statement->idxname;
    struct cairn_index_extra extra = { 0 };
    struct cairn_index index;
    int status;

    describe_index(table, statement, &index);
    describe_absent(table, &index, &extra);
    index_lock_acquire(connection, table);
    if (name != NULL && index_create_is_name_taken(connection, table->relid, name)) {
        report_existing(connection, table, statement, &index);
        return false;
    }
    name = name != NULL ? name : choose_name(connection, table, statement, &index);
    if (name == NULL) {
        return false;
    }
    check_definition(connection, table, statement);
    index.name = index_txn_provisional_name(name);
    status = index_create_store(connection, &index, &extra, name);
    if (status != 0) {
        connection_raise(connection, status, NULL);
    }
    if (index.is_unique) {
        unique_create_finish(connection, table, &index);
    }
    index_await(connection, &index);
    status = index_cache_refresh(connection); /* a node's copy may not have it yet */
    if (status != 0) {
        connection_raise(connection, status, NULL);
    }
    report_mixed_directions(statement, name);
    return true;
}
