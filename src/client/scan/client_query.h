/* Turns the queries of cairn.h into the programs that nodes run. */
#ifndef CLIENT_CLIENT_QUERY_H
#define CLIENT_CLIENT_QUERY_H

#include "base/bytes.h"
#include "base/mem.h"
#include "client/cairn.h"

/* Packs the query's program into the arena. Returns 0, ERR_USAGE, ERR_LIMIT or ERR_NO_MEMORY. The
 * result still has to be validated by unpacking it. */
int client_query_pack(const struct cairn_query *query, struct arena *arena, struct span *packed);

/* Calls `visit` with the path of each member that a filter tests. Does nothing if the filter is
 * invalid or memory runs out. */
void client_query_visit_members(const char *where, void (*visit)(void *arg, struct span path),
                                void *arg);

#endif
