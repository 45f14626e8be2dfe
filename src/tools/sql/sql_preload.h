/* Adds the PostgreSQL wrapper to a database's session_preload_libraries, and removes it again, for
 * `cairn sql setup`. Call both functions inside a transaction. They print what they did and return
 * an exit code. */
#ifndef TOOLS_SQL_PRELOAD_H
#define TOOLS_SQL_PRELOAD_H

#include "tools/sql/libpq.h"

/* Makes new sessions of the database load the wrapper. If the role may not do that, or the server
 * lacks the library cairn_preload, it changes nothing, prints a warning and returns 0. */
int sql_preload_add(const struct libpq *pq, PGconn *connection);
/* Removes the wrapper from the database's setting, and keeps the other libraries. */
int sql_preload_remove(const struct libpq *pq, PGconn *connection);

#endif
