/* system_column.h: refuses statements that use a system column of a Cairn table, except tableoid.
 * Both functions raise 0A000. The caller must know that the table is a Cairn table. */
#ifndef PGEXT_SYSTEM_COLUMN_H
#define PGEXT_SYSTEM_COLUMN_H

#include "pgext/cairn_fdw.h"

/* Checks the table with this index in the query that is being planned. A column of the table's
 * partitioned or inheritance parent counts as the table's own. */
extern void system_column_check_plan(PlannerInfo *root, Index index);
/* Checks a statement that routes rows into `partition`, which the planner has not seen. */
extern void system_column_check_routing(const ModifyTableState *state, Relation partition);

#endif
