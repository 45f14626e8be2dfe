/* unique_create.h: the part of CREATE UNIQUE INDEX that follows the index's definition. */
#ifndef PGEXT_UNIQUE_CREATE_H
#define PGEXT_UNIQUE_CREATE_H

#include "pgext/connection.h"

/* Makes all writers enforce the index, checks the older rows and marks it valid. definition->id must
 * be set. Raises unique_violation (23505) for a duplicate; the caller then removes the index. */
extern void unique_create_finish(struct connection *connection, const struct table *table,
                                 const struct cairn_index *definition);

#endif
