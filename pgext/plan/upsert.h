/* upsert.h: lets INSERT … ON CONFLICT (key) pass the planner. */
#ifndef PGEXT_UPSERT_H
#define PGEXT_UPSERT_H

#include "pgext/cairn_fdw.h"

/* Removes the conflict target from the query and its WITH queries, in place, if it is the key of a
 * Cairn table. Any other target stays, so PostgreSQL refuses it with its usual error. */
extern void upsert_accept_key_target(Query *query);

#endif
