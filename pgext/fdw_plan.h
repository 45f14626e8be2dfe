/* fdw_plan.h: the private data and the costs of a scan's plan. */
#ifndef PGEXT_FDW_PLAN_H
#define PGEXT_FDW_PLAN_H

#include "cairn_fdw.h"
#include "option.h"
#include "pushdown.h"

/* Items of a scan's fdw_private. */
enum scan_private {
    SCAN_STRATEGY,
    SCAN_KINDS, /* these three: of each argument */
    SCAN_KEY_NUMBERS,
    SCAN_BRANCHES,
    SCAN_WANTED,
    SCAN_REVERSE,
    SCAN_LIMIT,
    SCAN_NEEDS_HANDLE,
    SCAN_EXPECTED, /* entries, if all will be read; else 0: small pages first */
    SCAN_AHEAD,    /* the number of the node that asks ahead for it (lookahead.c), 0: none */
    SCAN_TOTALS,   /* the plan is one row with these (enum total), as integers; NIL: it is the table's rows */
    SCAN_SETS_TAG, /* fdw_direct.c: the rows count for the command's tag */
    SCAN_PRIVATE_COUNT
};

/* What may be known of rows that nodes only count. */
enum total { TOTAL_NONE, TOTAL_ROWS, TOTAL_SIZES, TOTAL_SIZES_NUMERIC };

/* Costs: a round trip, an entry of a walk, a key that is looked up among many. */
#define REQUEST_COST 25.0
#define ENTRY_COST 0.03
#define LOOKUP_COST 0.12

/* For lookahead.c. Is it a foreign table of ours? Does the path look up single keys? */
extern bool plan_is_ours(const RelOptInfo *rel);
/* What the planner knows of the table, described at first use. */
extern struct table *plan_table(RelOptInfo *rel, Oid relid);
extern bool plan_looks_up(PlannerInfo *root, RelOptInfo *rel, const Path *path,
                          struct access *access);

#endif
