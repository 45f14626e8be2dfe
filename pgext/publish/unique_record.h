/* unique_record.h: the unique indexes that an owned table's definition requires.
 *
 * Indexes have no history, but definitions do. So the table option unique_fields records what each
 * unique index covers. If an undo or a restore brings back a definition without such an index,
 * INSERT and UPDATE fail until it has been created again. */
#ifndef PGEXT_UNIQUE_RECORD_H
#define PGEXT_UNIQUE_RECORD_H

#include "pgext/publish/published.h"

/* Returns the option's entry for the index, or NULL unless it is unique. */
extern char *unique_record_entry(const struct cairn_index *index);
/* Call after creating or dropping a unique index; `dropped` is then its entry, and otherwise NULL.
 * For an owned table, that is a migration, which needs a current copy. */
extern void unique_record_update(struct connection *connection, Oid relid, const char *dropped);
/* Raises object_not_in_prerequisite_state (55000) if a required index does not exist. It may read
 * the definition again. The cache of indexes must know the table (index_cache_use). */
extern void unique_record_check(struct published *published);

#endif
