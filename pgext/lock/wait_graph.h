/* wait_graph.h: this server's part of the wait-for graph, for the cluster's deadlock detector. */
#ifndef PGEXT_WAIT_GRAPH_H
#define PGEXT_WAIT_GRAPH_H

#include "pgext/cairn_fdw.h"

/* Returns the id under which the current transaction owns locks in the cluster. */
extern uint64 wait_graph_owner(void);
/* Returns pairs of a waiter and its blocker, palloc'd, and their number in *count: this transaction
 * with each of `blockers`, and the waits in PostgreSQL's lock table that lead to it. */
extern uint64 *wait_graph_edges(const uint64 *blockers, size_t blocker_count, size_t *count);

#endif
