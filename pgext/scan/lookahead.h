/* lookahead.h: batches the key lookups of a nested loop join. scan_state.h has the scan's side. */
#ifndef PGEXT_LOOKAHEAD_H
#define PGEXT_LOOKAHEAD_H

#include "pgext/cairn_fdw.h"

/* Registers the plan node "Cairn Lookahead". */
extern void lookahead_init(void);
/* Offers the planner nested loops with that node, if `inner` is a Cairn table. */
extern void lookahead_add_paths(PlannerInfo *root, RelOptInfo *joinrel, RelOptInfo *outer,
                                RelOptInfo *inner, JoinType type, JoinPathExtraData *extra);

#endif
