/* Changes of indexes that cairn.h lacks, most of which end the index DDL of an SQL transaction
 * (pgext/index/index_txn.h). The calls block, and are for the PostgreSQL wrapper and `cairn`. */
#ifndef CLIENT_INDEX_EDIT_H
#define CLIENT_INDEX_EDIT_H

#include "client/cairn.h"

struct cairn_index_edit {
    uint64_t id;
    const char *name; /* the new name, or NULL to remove the index */
};

/* Makes all edits or none. Returns CAIRN_NOT_FOUND if an index that is to be renamed is gone, and
 * CAIRN_EXISTS if its name is taken. */
int cairn_index_edit(struct cairn *cairn, const struct cairn_index_edit *edits, size_t count);
/* Removes the index, unless it is gone or has been committed (query/index_name.h). */
int cairn_index_discard(struct cairn *cairn, uint64_t id);
/* Marks a unique index as not valid, because rows have equal values. SQL still enforces it. */
int cairn_index_invalidate(struct cairn *cairn, uint64_t id);

#endif
