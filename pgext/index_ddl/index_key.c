/* index_key.c: see index_key.h. */
#include "pgext/index_ddl/index_key.h"
#include "pgext/index/index_cache.h"
#include "pgext/index/index_txn.h"
#include "pgext/index_ddl/index_create.h"
#include "pgext/index_ddl/index_tables.h"
#include "pgext/query/collation.h"
#include "pgext/query/node_condition.h"
#include "pgext/row/segment.h"

#include "query/index_name.h"

#include "catalog/pg_type.h"
#include "commands/defrem.h"
#include "utils/lsyscache.h"

/* --- Creating */

/* Whether the first `count` key columns include one whose order only an index can serve. Keys have
 * text with escapes, which sort differently. */
static bool lacks_order(const struct table *table, int count)
{
    for (int i = 0; i < count; i++) {
        const struct column *column = table_column(table, table->key_attnums[i]);

        if (segment_type_is_integer(column->type) || column->type == DATEOID ||
            (segment_type_is_text(column->type) && GetDatabaseEncoding() == PG_UTF8 &&
             collation_is_byte_order(column->collation))) {
            return true;
        }
    }
    return false;
}

/* Adds as many leading key columns as an index can have. */
static void add_fields(const struct table *table, struct cairn_index *index)
{
    for (int i = 0; i < Min(table->key_count, CAIRN_INDEX_FIELDS_MAX); i++) {
        const struct column *column = table_column(table, table->key_attnums[i]);
        struct cairn_field field;

        if (!translate_column(table, column, &field) || field.type >= CAIRN_FIELD_FLOAT ||
            (OidIsValid(column->collation) && !get_collation_isdeterministic(column->collation))) {
            return;
        }
        /* This means nothing for a part of the key. But stored key indexes have it, and a restore
         * compares the definitions of two indexes with the same name. */
        field.required = true;
        index->fields[index->field_count++] = field;
    }
}

/* A table can have a name that no index may have, and long names can share their beginning. */
static const char *choose_name(struct connection *connection, const struct table *table)
{
    const char *label = &INDEX_NAME_OF_KEY[1]; /* makeObjectName adds the underscore */
    char *stem = pstrdup(table->name), *name;

    for (char *at = stem; *at != '\0'; at++) {
        if ((unsigned char)*at < ' ' || *at == 0x7f || index_name_is_uncommitted(at)) {
            *at = '_';
        }
    }
    name = makeObjectName(stem, NULL, label);
    for (int number = 1; index_create_is_name_taken(connection, table->relid, name); number++) {
        name = makeObjectName(stem, psprintf("%d", number), label);
    }
    return name;
}

/* Returns NULL, or the reason why the table cannot have the index. */
static const char *try_create(struct connection *connection, const struct table *table)
{
    char shape[KEY_SHAPE_SIZE];
    struct cairn_index index = {
        .name = index_txn_provisional_name(INDEX_NAME_OF_KEY), /* is never cut short */
        .owner = "",
        .prefix = table->prefix,
        .prefix_size = table->prefix_size,
        .shape = shape,
    };
    int status;

    if (GetDatabaseEncoding() != PG_UTF8 || !table_key_shape(table, shape)) {
        return "Only a database with the encoding UTF8 can use Cairn's indexes.";
    }
    add_fields(table, &index);
    if (!lacks_order(table, (int)index.field_count)) {
        return psprintf("The index cannot include key column \"%s\".",
                        table_column(table, table->key_attnums[index.field_count])->name);
    }
    status = index_create_store(connection, &index, &(struct cairn_index_extra){ 0 },
                                choose_name(connection, table));
    if (status == CAIRN_LIMIT || status == CAIRN_DENIED || status == CAIRN_QUOTA) {
        return psprintf("The cluster has refused it: %s.", cairn_last_error(connection->handle));
    }
    status = status != 0 ? status : index_cache_refresh(connection);
    if (status != 0) {
        connection_raise(connection, status, NULL);
    }
    return NULL;
}

void index_key_create(struct connection *connection, const struct table *table)
{
    const char *reason =
        lacks_order(table, table->key_count) ? try_create(connection, table) : NULL;

    if (reason != NULL) {
        ereport(NOTICE, (errmsg("owned table \"%s\" gets no index on its key", table->name),
                         errdetail("%s", reason),
                         errhint("Without an index, ORDER BY on the key reads the whole table.")));
    }
}

/* --- Finding */

const struct cairn_index *index_key_find(const struct connection *connection,
                                         const struct table *table)
{
    const struct cairn_index_list *list = index_cache_peek(connection);

    for (size_t i = 0; i < list->count; i++) {
        if (index_cache_is_of_key(&list->items[i]) &&
            index_tables_match(&(struct table_place){ .prefix = table->prefix }, &list->items[i])) {
            return &list->items[i];
        }
    }
    return NULL;
}

const struct cairn_index *index_key_find_replaced(const struct connection *connection,
                                                  const struct table *table)
{
    const struct cairn_index_list *list = index_cache_peek(connection);
    const struct cairn_index *key = index_key_find(connection, table);

    for (size_t i = 0; key != NULL && i < list->count; i++) {
        if (list->items[i].id > key->id && index_create_is_alike(&list->items[i], key)) {
            return key;
        }
    }
    return NULL;
}
