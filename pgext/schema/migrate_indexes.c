/* migrate_indexes.c: replaces a unique index that no longer describes how its columns are read.
 *
 * A writer whose table lacks the column, such as a raw table, knows only the index's definition. If
 * the column has got more digits, or a value for absent members, that writer could store a row which
 * the table shows as a duplicate. So the statement drops the index and creates it again, as ALTER
 * TYPE does on a local table. */
#include "pgext/schema/migration.h"
#include "pgext/index/index_cache.h"
#include "pgext/index_ddl/index_create.h"
#include "pgext/index_ddl/index_ddl.h"
#include "pgext/query/node_condition.h"
#include "pgext/schema/index_alter.h"
#include "pgext/unique/unique_value.h"

#include "miscadmin.h"
#include "nodes/makefuncs.h"

/* Returns true if the statement may have changed how the column's member is read. */
static bool is_reinterpreted(const struct migration *migration, const struct table *table,
                             AttrNumber attnum)
{
    const struct shape *old = migration->old, *new = migration->new;
    struct column *column = table_column(table, attnum);

    if (!migration->columns[attnum - 1].is_kept || column->role != ROLE_FIELD) {
        return false;
    }
    return migration->columns[attnum - 1].is_retyped ||
           ((shape_column(old, attnum)->attnotnull != shape_column(new, attnum)->attnotnull ||
             !equal(old->defaults[attnum - 1], new->defaults[attnum - 1])) &&
            unique_absent_json(table, column) != NULL);
}

/* The index has a copy of the option `missing`, which a cast can round. */
static bool has_other_missing(const struct migration *migration, AttrNumber attnum)
{
    const char *was = shape_option(migration->old, attnum, "missing");
    const char *is = shape_option(migration->new, attnum, "missing");

    return was != NULL && is != NULL && strcmp(was, is) != 0;
}

static bool is_outdated(const struct migration *migration, const struct table *table,
                        const struct table_index *index, const Bitmapset *changed)
{
    bool differs = false;

    for (size_t i = 0; i < index->definition.field_count; i++) {
        const struct cairn_field *indexed = &index->definition.fields[i];
        struct column *column;
        struct cairn_field own;
        int rounding = translate_field_rounding(indexed);

        if (index->attnums[i] == 0) {
            return false; /* it is another table's */
        }
        column = table_column(table, index->attnums[i]);
        if (bms_is_member(index->attnums[i], changed) && translate_column(table, column, &own)) {
            differs |= (rounding >= 0 && rounding != translate_field_rounding(&own)) ||
                       has_other_missing(migration, index->attnums[i]) ||
                       (!indexed->required && unique_absent_json(table, column) != NULL);
        }
    }
    return differs;
}

static void replace(const struct table *table, const struct table_index *index)
{
    IndexStmt *statement = makeNode(IndexStmt);

    statement->idxname = pstrdup(index->definition.name);
    statement->accessMethod = "btree";
    statement->unique = true;
    statement->nulls_not_distinct = index->definition.are_nulls_equal;
    for (size_t i = 0; i < index->definition.field_count; i++) {
        IndexElem *element = makeNode(IndexElem);

        element->name = pstrdup(table_column(table, index->attnums[i])->name);
        statement->indexParams = lappend(statement->indexParams, element);
    }
    index_ddl_drop(table->relid, index->definition.id);
    (void)index_create(table, statement);
}

void migrate_indexes(const struct migration *migration)
{
    const struct table *table = shape_try_describe(migration->new);
    struct connection *connection;
    Bitmapset *changed = NULL;
    ListCell *cell;

    for (AttrNumber attnum = 1; table != NULL && attnum <= table->column_count; attnum++) {
        if (is_reinterpreted(migration, table, attnum)) {
            changed = bms_add_member(changed, attnum);
        }
    }
    if (changed == NULL) {
        return;
    }
    connection = connection_get(table->server_id, GetUserId());
    index_alter_read_list(connection, table->name);
    foreach (cell, index_cache_get(connection, table)) {
        const struct table_index *index = lfirst(cell);

        if (index->definition.is_unique && index->definition.is_valid && index->is_own &&
            strlen(index->definition.shape) == (size_t)table->key_count &&
            is_outdated(migration, table, index, changed)) {
            replace(table, index);
        }
    }
}
