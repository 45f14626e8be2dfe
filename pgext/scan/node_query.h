/* node_query.h: executes what node_plan.h has planned. It builds the query that a scan sends to the
 * nodes, and describes it for EXPLAIN. Everything is in the statement's memory. */
#ifndef PGEXT_NODE_QUERY_H
#define PGEXT_NODE_QUERY_H

#include "pgext/cairn_fdw.h"
#include "pgext/scan/node_aggregate.h"
#include "pgext/row/segment.h"

struct node_query {
    ForeignScanState *node;
    const struct table *table;
    List *private, *wanted;
    struct node_aggregator *aggregator; /* NULL if the scan returns the table's rows */
    struct cairn_query_counts counts;   /* of the library's scans that are closed */

    /* The arguments are evaluated when the first range is opened. */
    bool is_built, has_filter, has_reduction;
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
extern void node_query_add_counts(struct cairn_query_counts *counts, const struct cairn_scan *scan);
/* Shows what is pushed down and, unless `counts` is NULL, what came of it. */
extern void node_query_explain(const struct node_query *query,
                               const struct cairn_query_counts *counts, ExplainState *es);

#endif
