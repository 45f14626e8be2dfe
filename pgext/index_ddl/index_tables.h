/* index_tables.h: finds the Cairn tables to which an index belongs. An index names only a prefix,
 * so it belongs to every table of its server that has this prefix. */
#ifndef PGEXT_INDEX_TABLES_H
#define PGEXT_INDEX_TABLES_H

#include "pgext/cairn_fdw.h"

/* What an index needs of a table. Unlike struct table, it also exists for a half-defined one. */
struct table_place {
    Oid relid, server_id, namespace_id;
    const char *prefix; /* UTF-8 */
};

extern struct table_place *index_tables_place(Oid relid);
/* Whether the user owns the table or may read it. */
extern bool index_tables_is_visible(Oid relid);
/* Returns a struct table_place for each Cairn table, or only for the visible ones. */
extern List *index_tables_list(bool wants_all);
extern bool index_tables_match(const struct table_place *table, const struct cairn_index *index);
/* Returns the table's index with this name from the list, or NULL. */
extern const struct cairn_index *index_tables_find(const struct table_place *table,
                                                   const struct cairn_index_list *list,
                                                   const char *name);

#endif
