/* Rebalancing: decides which nodes should hold which partitions after nodes have joined, are being
 * removed, or hold more than others. It changes the existing placement as little as possible;
 * placement.h makes the first one. The functions do no I/O and keep no state.
 *
 * node/node_topology.c calls plan_maintain on its own, and node/membership/admin.c calls plan_make
 * and plan_move for an operator. They edit the caller's copy of the topology in place; no replica
 * moves until the caller has published that copy. Only plan_move can refuse. With too few nodes or
 * zones, the other two settle for fewer or less separated replicas. A node's *weight* is its
 * relative share of the data, and the *epoch* is the topology's version.
 *
 * The cluster rebalances when a node joins, leaves, is replaced or returns after that; when a
 * weight, zone or host changes; when the number of replicas is raised; and on
 * `cairn topology apply`. A restart moves partitions only if one of these changes was still waiting
 * for the absent node. New replicas go to nodes that answer. `cairn partition move` refuses a
 * target in the zone or on the host of another replica.
 *
 * `cairn topology plan` starts from where partitions are meant to be, so it does not show moves in
 * progress. `cairn partition list` does: it marks replicas as `coming` and `going`. The sizes in a
 * plan are bytes on disk, without the writes since the last flush.
 *
 * `cairn topology pause` also holds the partitions of nodes that are leaving. Replica snapshots in
 * transit are completed. `cairn status` shows that moves are paused. */
#ifndef CLUSTER_PLAN_H
#define CLUSTER_PLAN_H

#include "cluster/topology.h"

/* Changes the partitions of `topology`, which must be a copy of the current topology with its own
 * partition array and the next epoch. Afterwards:
 *
 * - Each partition has the configured number of replicas, or one on every node if there are fewer
 *   nodes. Replaced nodes and nodes of weight 0 have none.
 * - A partition's replicas are in different zones, and then on different hosts, where possible.
 * - The control group has five replicas if it can. It has more or fewer if it must, to survive any
 *   one zone, any one host, and as many nodes, as every partition does.
 * - Each node's share matches its weight: by count for small partitions, otherwise by bytes.
 * - The nodes' counts of preferred primaries differ by at most two, unless those are gathered.
 * - Unreachable nodes keep their replicas, and get only those that no other node can take.
 *
 * `bytes` holds the size of each partition, or is NULL if sizes are unknown. `away` is a bitmap of
 * the unreachable nodes. Both are indexed by position in the topology.
 *
 * Returns false if nothing needs to change. The result is deterministic, and a second call changes
 * nothing. Afterwards needs_balance is set if an unreachable node is still owed its share. */
bool plan_make(struct topology *topology, const uint64_t *bytes, uint64_t away);

/* The plan that runs without an admin request. It is plan_make if needs_balance is set or a replica
 * is missing, surplus or needlessly shares a zone or a host. Otherwise it moves no replica,
 * whatever the sizes are and whichever nodes are unreachable. */
bool plan_maintain(struct topology *topology, const uint64_t *bytes, uint64_t away);

/* Sets needs_balance in `changed` if a node has another share, zone or host than in `before`. */
void plan_note_nodes(const struct topology *before, struct topology *changed);

/* What a group survives with a majority. */
struct tolerance {
    int nodes;
    bool zone, host; /* any one of them */
};

/* Returns what every partition survives once its replicas are where the topology names them. */
struct tolerance plan_tolerance(const struct topology *topology);

/* plan_move moves one replica at an operator's request. `partition`, `from` and `to` are positions
 * in the topology. It refuses if `from` has no replica (PLAN_HAS_NONE), if `to` has one
 * (PLAN_HAS_ONE), or if more replicas would share a zone or a host (PLAN_IS_CROWDED). */
enum plan_move { PLAN_MOVED, PLAN_HAS_NONE, PLAN_HAS_ONE, PLAN_IS_CROWDED };
enum plan_move plan_move(struct topology *topology, size_t partition, size_t from, size_t to);

#endif
