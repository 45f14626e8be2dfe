/* upsert.h: lets INSERT … ON CONFLICT (columns) pass the planner. */
#ifndef PGEXT_UPSERT_H
#define PGEXT_UPSERT_H

#include "pgext/cairn_fdw.h"

/* Hides the conflict target of the query and of its WITH queries from the planner, in place, if it is
 * a list of columns of a Cairn table. Any other target stays, so PostgreSQL refuses it. */
extern void upsert_hide_target(Query *query);
/* Returns the attnums of that target, or NIL if the query has none. */
extern List *upsert_target(const Query *query);

#endif
