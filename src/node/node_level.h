/* The cluster's feature level (base/level.h) on this node, and the conversion of old data.
 *
 * A running node is never below LEVEL_FLOOR. If its topology stores a lower level, the node uses
 * the floor instead, and the data is *unconverted*. The primary of the control group then stores
 * the floor. That needs only a majority of that group, because nodes of other releases are refused
 * until then. A rule that waited for every member would never open the data of a cluster
 * that has lost a node. Nothing is rewritten: each log entry is replayed by its own level.
 *
 * An operator may start such a node by mistake while the others still run the release that wrote
 * the data. These invariants make that harmless:
 *
 *   F1  The node announces the stored level. Its peers would exit if they heard of the floor.
 *   F2  Its log and store keep their formats until it meets a node that it accepts, so that the
 *       previous program can start on them again. The exception is a node with a replica that has
 *       no peers, which commits at once. `cairnd recover` never raises a format.
 *   F3  It serves nothing but its status until the floor is stored. Clients read the stored
 *       topology, and would act on its level.
 *   F4  The packed topology is never changed, because a proposal compares its bytes. */
#ifndef NODE_NODE_LEVEL_H
#define NODE_NODE_LEVEL_H

#include "cluster/topology.h"
#include "node/node.h"
#include "proto/client.pb-c.h"

/* The level that this node announces as its own: its build's, or a lower --feature-level-max. */
uint32_t node_known_level(const struct node *node);
/* The value of --feature-level-max if it is below the build's level, otherwise 0. */
uint32_t node_level_cap(const struct node *node);
/* The level that the topology stores, which may be below the floor. 0 without a topology. */
uint32_t node_stored_level(const struct node *node);
/* The highest level that every member is known to support. */
uint32_t node_common_level(const struct node *node);

/* Returns ERR_FORMAT if this node must not run in a cluster at this level. */
int node_check_level(const struct node *node, uint32_t level, struct err *err);
/* Returns ERR_FORMAT if the sender of a greeting supports less than the floor, or would leave the
 * cluster below it. */
int node_check_peer_floor(const struct node *node, const Cairn__V1__Hello *hello, struct err *err);
/* Returns ERR_FORMAT if the sender of a greeting supports less than the cluster's level. */
int node_check_peer_level(const struct node *node, const Cairn__V1__Hello *hello, struct err *err);

/* Raises the level of a topology that the node has just taken to the floor, if it is lower. */
void node_apply_floor(struct node *node);
/* Logs that the data is unconverted, if so. Call once, when the log and the store are open. */
void node_report_unconverted(const struct node *node);
/* Lets the replicas, the log and the store use the topology's level. Call when a topology has been
 * taken, and before the node can commit anything, which ends F2. */
void node_use_level(struct node *node);

#endif
