/* unique.h: informs the planner that a table's key is unique. */
#ifndef PGEXT_UNIQUE_H
#define PGEXT_UNIQUE_H

#include "pgext/cairn_fdw.h"

/* Adds a hypothetical unique index if `rel` is a Cairn table, and no parent of other tables. */
extern void unique_add_index(RelOptInfo *rel, Oid relid, bool is_parent);

#endif
