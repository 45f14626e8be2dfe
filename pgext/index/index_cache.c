/* index_cache.c: one list of definitions for each connection; see index_cache.h.
 *
 * CREATE INDEX and DROP INDEX invalidate the table's relcache entry, which PostgreSQL reports to
 * the server's other sessions. Only tables that this session has used are watched, so the first use
 * of a table reads the list too, unless the same statement already has.
 *
 * I1: The list has at least the indexes that overlap `prefixes`, or it is due to be read. */
#include "pgext/index/index_cache.h"
#include "pgext/index/index_txn.h"
#include "pgext/query/node_condition.h"
#include "pgext/row/segment.h"

#include "client/index/generations.h"
#include "query/index_name.h"

#include "access/xact.h"
#include "utils/hsearch.h"
#include "utils/lsyscache.h"
#include "utils/plancache.h"
#include "utils/timestamp.h"

enum { REFRESH_MS = 10 * 1000, TIMEOUT_MS = 2000 };

struct cache {
    struct cache *next;
    const struct connection *connection;
    uint64 endpoints_hash;         /* of the cluster that the list is from */
    struct cairn_index_list *list; /* NULL until it has been read */
    struct index_txn_view view;
    const char **prefixes; /* of the tables that the session has used */
    size_t prefix_count;
    bool is_partial;  /* the list was read for those only */
    TimestampTz time; /* of the last attempt; 0 if the list is known to be outdated */
};

static struct cache *caches;
static HTAB *watched; /* Oid */

static struct cache *cache_of(const struct connection *connection)
{
    struct cache *cache = caches;

    while (cache != NULL && cache->connection != connection) {
        cache = cache->next;
    }
    if (cache == NULL) {
        cache = MemoryContextAllocZero(TopMemoryContext, sizeof *cache);
        cache->connection = connection;
        cache->next = caches;
        caches = cache;
    }
    if (cache->endpoints_hash != connection->endpoints_hash) {
        cairn_index_list_free(cache->list);
        cache->list = NULL;
        cache->view.generation = 0;
        cache->time = 0;
        cache->endpoints_hash = connection->endpoints_hash;
    }
    return cache;
}

const struct cairn_index_list *index_cache_stored(const struct connection *connection)
{
    static const struct cairn_index_list empty;
    const struct cache *cache = cache_of(connection);

    return cache->list != NULL ? cache->list : &empty;
}

const struct cairn_index_list *index_cache_peek(const struct connection *connection)
{
    return index_txn_view(&cache_of(connection)->view, index_cache_stored(connection));
}

const struct cairn_index *index_cache_find(const struct connection *connection, uint64 id)
{
    const struct cairn_index_list *list = index_cache_stored(connection);

    for (size_t i = 0; i < list->count; i++) {
        if (list->items[i].id == id) {
            return &list->items[i];
        }
    }
    return NULL;
}

bool index_cache_is_uncommitted(const struct connection *connection, uint64 id)
{
    const struct cairn_index *index = index_cache_find(connection, id);

    return index != NULL && index_txn_is_foreign(index);
}

bool index_cache_is_of_key(const struct cairn_index *index)
{
    return index_name_is_of_key(index->name) && !index->is_unique &&
           index->fields[0].source == CAIRN_FROM_KEY;
}

const struct cairn_index_extra *index_cache_extra(const struct connection *connection, uint64 id)
{
    const struct cache *cache = cache_of(connection);

    return cache->list != NULL ? cairn_index_extra_of(cache->list, id) : NULL;
}

static int read_list(struct connection *connection, bool is_stale, bool is_partial)
{
    struct cache *cache = cache_of(connection);
    struct cairn_index_listing listing = {
        .is_stale = is_stale,
        .known = index_cache_stored(connection)->version,
        .prefixes = cache->prefixes,
        .prefix_count = is_partial ? cache->prefix_count : 0,
    };
    struct cairn_index_list *list = NULL;
    int status = connection_index_list(connection, &listing, is_stale ? TIMEOUT_MS : 0, &list);
    bool is_first = cache->list == NULL && cache->time == 0;

    cache->time = GetCurrentTimestamp();
    if (status == 0) {
        if (!is_first && list->version != index_cache_peek(connection)->version) {
            ResetPlanCache();
        }
        cairn_index_list_free(cache->list);
        cache->list = list;
        cache->is_partial = listing.prefix_count > 0;
        cache->view.generation = 0;
    }
    connection_rethrow(connection, NULL);
    return status;
}

int index_cache_refresh(struct connection *connection)
{
    return read_list(connection, false, false);
}

int index_cache_refresh_used(struct connection *connection)
{
    return read_list(connection, false, true);
}

int index_cache_ask_node(struct connection *connection)
{
    return read_list(connection, true, false);
}

void index_cache_use(const struct connection *connection, const struct table *table)
{
    struct cache *cache = cache_of(connection);
    Size size = sizeof *cache->prefixes * (cache->prefix_count + 1);

    for (size_t i = 0; i < cache->prefix_count; i++) {
        if (strcmp(cache->prefixes[i], table->prefix) == 0) {
            return;
        }
    }
    cache->prefixes = cache->prefixes != NULL ? repalloc((void *)cache->prefixes, size)
                                              : MemoryContextAlloc(TopMemoryContext, size);
    cache->prefixes[cache->prefix_count] = MemoryContextStrdup(TopMemoryContext, table->prefix);
    cache->prefix_count++;
    cache->time = cache->is_partial ? 0 : cache->time; /* I1 */
}

/* Returns true if the table was watched already. */
static bool watch(Oid relid)
{
    bool is_found;

    if (watched == NULL) {
        HASHCTL control = { .keysize = sizeof relid, .entrysize = sizeof relid };

        watched = hash_create("cairn_fdw indexed tables", 16, &control, HASH_ELEM | HASH_BLOBS);
    }
    hash_search(watched, &relid, HASH_ENTER, &is_found);
    return is_found;
}

void index_cache_invalidate(Oid relid)
{
    if (!OidIsValid(relid) ||
        (watched != NULL && hash_search(watched, &relid, HASH_FIND, NULL) != NULL)) {
        for (struct cache *cache = caches; cache != NULL; cache = cache->next) {
            cache->time = 0;
        }
    }
}

void index_cache_check(struct connection *connection, Oid relid)
{
    TimestampTz time = cache_of(connection)->time, now = GetCurrentStatementStartTimestamp();

    if ((!watch(relid) && time < now) || TimestampDifferenceExceeds(time, now, REFRESH_MS)) {
        (void)read_list(connection, true, true);
    }
}

static bool shows_field(const struct table *table, const struct column *column,
                        const struct cairn_field *field)
{
    struct cairn_field own;

    return translate_column(table, column, &own) && translate_field_shows(&own, field) &&
           (!OidIsValid(column->collation) || get_collation_isdeterministic(column->collation));
}

struct table_index *index_cache_map(const struct table *table, const struct cairn_index *definition)
{
    struct table_index *index = palloc0(sizeof *index);
    struct cairn_index *copy = &index->definition;
    bool has_same_keys;

    *copy = *definition;
    copy->name = pstrdup(definition->name);
    copy->owner = pstrdup(definition->owner);
    copy->shape = pstrdup(definition->shape);
    copy->prefix = memcpy(palloc0(copy->prefix_size + 1), definition->prefix, copy->prefix_size);
    index->is_own = copy->prefix_size == (size_t)table->prefix_size;
    has_same_keys = index->is_own && (size_t)table->key_count == strlen(copy->shape);
    for (size_t i = 0; i < copy->field_count; i++) {
        struct cairn_field *field = &copy->fields[i];

        field->path = pstrdup(field->path);
        for (int at = 0; at < table->column_count; at++) {
            if ((has_same_keys || field->source == CAIRN_FROM_MEMBER) &&
                shows_field(table, &table->columns[at], field)) {
                index->attnums[i] = (AttrNumber)(at + 1);
            }
        }
    }
    return index;
}

List *index_cache_get(struct connection *connection, const struct table *table)
{
    const struct cairn_index_list *list;
    List *indexes = NIL, *of_key = NIL;

    index_cache_use(connection, table);
    index_cache_check(connection, table->relid);
    list = index_cache_peek(connection);
    for (size_t i = 0; i < list->count; i++) {
        const struct cairn_index *index = &list->items[i];

        if (index->prefix_size <= (size_t)table->prefix_size &&
            memcmp(index->prefix, table->prefix, index->prefix_size) == 0) {
            List **part = index_name_is_of_key(index->name) ? &of_key : &indexes;

            *part = lappend(*part, index_cache_map(table, index));
        }
    }
    return list_concat(indexes, of_key);
}
