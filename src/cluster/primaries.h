/* Chooses each partition's preferred primary, which is the first of its replicas. The functions
 * only reorder replicas, so they never cause a copy of data. They edit a topology that has its own
 * array of partitions, as those of plan.h do.
 *
 * By default the primaries are *spread*: every node leads about as many partitions. That shares the
 * work among the machines.
 *
 * If they are *gathered*, all partitions list their replicas in one order of the nodes: by
 * descending weight, and then as the topology lists them. The first replica that can lead does
 * (replica_prefer). Partitions on the same nodes thus share a primary, also after a failover. A read
 * snapshot or a transaction then needs fewer messages between nodes, and one page of a scan can show
 * the whole keyspace at one instant (request/scan/scan_instant.h). No guarantee depends on the
 * setting, so it can change at any time.
 *
 * The control group has the opposite order. Nodes measure a link only if one end leads a group, and
 * they need the link between two followers to notice that the leading node's network is slow
 * (node/monitor/slow_network.h). */
#ifndef CLUSTER_PRIMARIES_H
#define CLUSTER_PRIMARIES_H

#include "cluster/topology.h"

/* Orders the replicas as the setting requires. Returns whether that has changed anything. */
bool primaries_place(struct topology *topology);
/* Changes the setting, and orders the replicas. */
void primaries_set_gathered(struct topology *topology, bool is_gathered);

#endif
