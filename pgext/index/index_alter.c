#include "pgext/index/index_alter.h"
#include "pgext/index/index_cache.h"
#include "pgext/index/index_fit.h"
#include "pgext/index/index_tables.h"
#include "pgext/plan/node_condition.h"

#include "access/table.h"
#include "miscadmin.h"
#include "utils/lsyscache.h"

/* Returns the table's indexes as struct cairn_index, borrowed from the cache. */
static List *list_indexes(Oid relid)
{
    const struct table_place *table = index_tables_place(relid);
    struct connection *connection = connection_get(table->server_id, GetUserId());
    const struct cairn_index_list *list;
    List *indexes = NIL;

    if (GetDatabaseEncoding() != PG_UTF8) {
        return NIL;
    }
    index_cache_check(connection, relid);
    list = index_cache_peek(connection);
    for (size_t i = 0; i < list->count; i++) {
        if (index_tables_match(table, &list->items[i])) {
            indexes = lappend(indexes, (void *)&list->items[i]);
        }
    }
    return indexes;
}

static void warn(Oid relid, const struct cairn_index *index, const char *detail)
{
    ereport(WARNING, (errmsg("index \"%s\" no longer matches the columns of foreign table \"%s\"",
                             index->name, get_rel_name(relid)),
                      errdetail("%s", detail),
                      errhint("Drop the index, and create it again if you still need it.")));
}

void index_alter_member_lost(Oid relid, const char *member)
{
    ListCell *cell;

    foreach (cell, list_indexes(relid)) {
        const struct cairn_index *index = lfirst(cell);

        for (size_t i = 0; i < index->field_count; i++) {
            if (index->fields[i].source == CAIRN_FROM_MEMBER &&
                strcmp(index->fields[i].path, member) == 0) {
                warn(relid, index, psprintf("It still indexes the JSON member \"%s\".", member));
                break;
            }
        }
    }
}

/* An index also serves a column of a wider type, such as bigint for integer. */
static bool serves(const struct cairn_index *index, const struct cairn_field *indexed,
                   const struct table *table, const struct column *column)
{
    struct cairn_index single = { .prefix = index->prefix,
                                  .prefix_size = index->prefix_size,
                                  .fields = { *indexed },
                                  .field_count = 1 };
    struct cairn_step equality = { .op = CAIRN_STEP_EQ };
    struct cairn_field field;
    struct cairn_query query = { .fields = &field,
                                 .field_count = 1,
                                 .steps = &equality,
                                 .step_count = 1,
                                 .shape_from = table->prefix_size };

    return translate_column(table, column, &field) && index_fit_of(&single, &query).score > 0;
}

static bool has_same_source(const struct cairn_field *field, const struct column *column)
{
    return field->source == CAIRN_FROM_KEY
               ? column->role == ROLE_KEY && (int)field->segment == column->key_number
               : column->role == ROLE_FIELD && strcmp(field->path, column->field) == 0;
}

void index_alter_retyped(Oid relid, AttrNumber attnum)
{
    Relation relation = table_open(relid, NoLock);
    const struct table *table = table_describe(relation);
    const struct column *column = table_column(table, attnum);
    ListCell *cell;

    table_close(relation, NoLock);
    foreach (cell, list_indexes(relid)) {
        const struct cairn_index *index = lfirst(cell);
        const AttrNumber *attnums = index_cache_map(table, index)->attnums;

        for (size_t i = 0; i < index->field_count; i++) {
            if (has_same_source(&index->fields[i], column) &&
                (!serves(index, &index->fields[i], table, column) ||
                 (index->is_unique && attnums[i] != attnum))) {
                warn(relid, index, psprintf("It has the old type of column \"%s\".", column->name));
                break;
            }
        }
    }
}
