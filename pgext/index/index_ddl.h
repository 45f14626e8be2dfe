/* index_ddl.h: CREATE INDEX and DROP INDEX for Cairn tables.
 *
 * PostgreSQL refuses an index on a foreign table, so these statements are taken before it sees
 * them. The index lives in the cluster: it is not in PostgreSQL's catalog, and no rollback affects
 * it. */
#ifndef PGEXT_INDEX_DDL_H
#define PGEXT_INDEX_DDL_H

#include "pgext/cairn_fdw.h"

/* Executes the part of a utility statement that concerns Cairn's indexes. Returns what is left for
 * PostgreSQL: the statement itself, a DROP INDEX with fewer names, or NULL. */
extern Node *index_ddl_take(Node *statement, const char *text);

#endif
