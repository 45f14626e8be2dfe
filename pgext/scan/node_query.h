/* node_query.h: executes what node_plan.h has planned. It builds the query that a scan sends to the
 * nodes, and describes it for EXPLAIN. Everything is in the statement's memory. */
#ifndef PGEXT_NODE_QUERY_H
#define PGEXT_NODE_QUERY_H

#include "pgext/cairn_fdw.h"
#include "pgext/query/node_aggregate.h"
#include "pgext/row/segment.h"
#include "pgext/scan/list_parts.h"
#include "pgext/scan/merged_scan.h"

/* What the nodes have done, for EXPLAIN. */
struct node_counts {
    uint64 examined, sent;
    uint64 unqueried; /* further rows, from ranges for which the nodes got no query */
    uint64 slices;    /* see ordered_scan.c */
    bool has_used_index;
    uint64 possible_fields; /* see cairn_scan_possible_fields */
};

struct node_query {
    ForeignScanState *node;
    const struct table *table;
    List *private, *wanted;
    struct node_aggregator *aggregator; /* NULL if the scan returns the table's rows */
    struct node_counts counts;          /* of the library's scans that are closed */

    /* The arguments are evaluated when the first range is opened, and again in each run if they
     * depend on the rest of the plan. */
    MemoryContext context;
    bool depends, is_built, has_filter, has_reduction;
    int list_values_max;             /* of a list that is worth dividing */
    struct list_parts parts;         /* their count is 0 unless a list is divided */
    struct translation *translation; /* holds the steps of both queries */
    struct translation_mark clauses_end;
    struct cairn_query filter;    /* it drops and trims rows */
    struct cairn_query reduction; /* it also aggregates or ranks them */
    struct node_columns columns;
    struct cairn_sort sorts[CAIRN_QUERY_COLUMNS_MAX];
    char shape[KEY_SHAPE_SIZE];
};

/* `private` is the plan's SCAN_NODE_QUERY list. Returns NULL if that is NIL. */
extern struct node_query *node_query_new(ForeignScanState *node, const struct table *table,
                                         List *private, List *wanted);
/* Returns the query for one range, or NULL for a plain scan. Pass `may_reduce` only if every stored
 * record in the range counts: none is hidden by an own write or lies outside the bounds. */
extern const struct cairn_query *node_query_get(struct node_query *query, bool may_reduce);
/* Returns into how many scans the query of one range is divided. Call it after node_query_get, and
 * select each part before opening its scan. */
extern int node_query_count_parts(const struct node_query *query);
extern void node_query_select_part(struct node_query *query, int part);
/* These four accept NULL. node_query_restart is called before each run. */
extern void node_query_restart(struct node_query *query);
extern bool node_query_depends(const struct node_query *query);
/* Returns the name of the index that the planner expects the nodes to use, or NULL. */
extern const char *node_query_index(const struct node_query *query);
/* Returns true if that index may examine fewer rows than a scan of numbered keys. A key index finds
 * the same rows, so it gains only if the scan follows its order. */
extern bool node_query_beats_numbers(const struct node_query *query);
/* Returns true if the plan has an index, and so no expected size, but will fetch all rows. */
extern bool node_query_gathers_lookup(const struct node_query *query);
/* Returns NODE_SORTS for an ordered scan, and otherwise NIL. */
extern List *node_query_order(const struct node_query *query);

/* Returns LIMIT plus OFFSET, or 0 if there is no limit. Each counts as at most PG_INT32_MAX. */
extern int64 node_query_limit(const struct node_query *query);
/* The same for a result of node_plan_limits. */
extern int64 node_query_sum_limits(List *limits, PlanState *parent);
/* For an ordered scan: sets how many rows the following ranges need, or 0 for all. Returns false if
 * they will return all. */
extern bool node_query_set_top(struct node_query *query, uint32 top);
/* Then narrows those ranges by the first sort column, as translate_position does, until the next
 * node_query_set_top. Returns false if the nodes cannot do that. */
extern bool node_query_narrow(struct node_query *query, enum cairn_step_op op, Datum value);
extern void node_query_add_counts(struct node_counts *counts, const struct merged_scan *merged);
/* Adds to table->members what the nodes have seen in the rows that they did not send. Call it when
 * the library's scans are closed. It accepts NULL. */
extern void node_query_note_members(const struct node_query *query);
/* Shows what is pushed down and, unless `counts` is NULL, what came of it. */
extern void node_query_explain(const struct node_query *query, const struct node_counts *counts,
                               ExplainState *es);

/* Changes an expression so that its parameters print as numbers, except those in the integer list
 * `named`. PostgreSQL asserts that it finds the plan that sets any other. Returns false. */
extern bool node_query_number_parameters(Node *node, void *named);

#endif
