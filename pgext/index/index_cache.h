/* index_cache.h: the cluster's definitions of indexes, and the columns that they stand for.
 *
 * A session reads the list again after REFRESH_MS, and when a session of its own server has created
 * or dropped an index. It then takes one node's copy, so it does not wait for the control group.
 * It asks only for the indexes of the tables that it has used.
 * The list can be outdated, which may cost a query time but never changes its result. To get the
 * current list, call index_cache_refresh first.
 *
 * The wrapper reads the control group to create or drop an index, before it reports a duplicate,
 * and when a commit may have overlooked an index. */
#ifndef PGEXT_INDEX_CACHE_H
#define PGEXT_INDEX_CACHE_H

#include "pgext/cairn_fdw.h"
#include "pgext/cluster/connection.h"

/* An index that covers all rows of a table. */
struct table_index {
    struct cairn_index definition;
    bool is_own; /* it has the table's prefix, and not a shorter one */
    /* For each field, the column that shows it (translate_field_shows), or 0 if there is none. */
    AttrNumber attnums[CAIRN_INDEX_FIELDS_MAX];
};

/* Returns the table's indexes as struct table_index, copied to the current memory context. The
 * oldest is first, but key indexes are last, so that they lose a tie. If the cluster does not answer
 * soon, the result comes from the previous list. */
extern List *index_cache_get(struct connection *connection, const struct table *table);
/* Has every later read include the indexes that overlap the table's prefix. */
extern void index_cache_use(const struct connection *connection, const struct table *table);
/* Reads the list again if it is due, and then has cached plans made again if it has changed. */
extern void index_cache_check(struct connection *connection, Oid relid);

/* These read the list now: all of it from the control group, the part for the tables in use from
 * there, or all of it from one node's copy. They return the status, and raise only the errors of
 * interrupts. */
extern int index_cache_refresh(struct connection *connection);
extern int index_cache_refresh_used(struct connection *connection);
extern int index_cache_ask_node(struct connection *connection);
/* Returns the list as it was last read; at first an empty one of version 0. It is valid until the
 * next call of a function above that reads it. */
extern const struct cairn_index_list *index_cache_stored(const struct connection *connection);
/* Returns the item of that list, or NULL. */
extern const struct cairn_index *index_cache_find(const struct connection *connection, uint64 id);
/* Returns that item's extras, or NULL. */
extern const struct cairn_index_extra *index_cache_extra(const struct connection *connection,
                                                         uint64 id);
/* Returns true if that list has the index as an uncommitted one of another transaction. */
extern bool index_cache_is_uncommitted(const struct connection *connection, uint64 id);
/* Returns true for a key index (index_ddl/index_key.h). */
extern bool index_cache_is_of_key(const struct cairn_index *index);
/* Returns the stored list as the transaction sees it (index_txn_view). */
extern const struct cairn_index_list *index_cache_peek(const struct connection *connection);
/* Returns a copy of one definition, with the table's columns. */
extern struct table_index *index_cache_map(const struct table *table,
                                           const struct cairn_index *definition);

/* Call when a relation's definition has changed; with InvalidOid, when all may have. */
extern void index_cache_invalidate(Oid relid);

#endif
