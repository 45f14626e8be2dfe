/* The plan: which nodes are to hold which partitions when nodes have come, are to go, or hold more than others. Changes an existing placement
 * as little as it can; placement.h makes the first one. Pure. */
#ifndef CLUSTER_PLAN_H
#define CLUSTER_PLAN_H

#include "cluster/topology.h"

/* Changes the partitions of `topology`, a copy of the one in force with an array of its own and the next epoch:
 *   every partition on as many nodes as configured, none of weight 0 or replaced; if there are fewer nodes, on all
 *   its copies in different zones, and then on different hosts, as far as there are such
 *   on each node as much as its weight says: of partitions, where these are small, else of bytes
 *   preferred primaries alike, within two
 *   nodes that are away (bits, by position) keep what they have, and get only the copies that nobody else can take
 * bytes: what each partition takes, by its position; NULL: not known. False: nothing is to be changed. Deterministic; a second call changes
 * nothing. Afterwards needs_balance says whether a node was away that is still owed its share. */
bool plan_make(struct topology *topology, const uint64_t *bytes, uint64_t away);

/* The plan that runs without an admin request. It is plan_make if needs_balance is set or a copy
 * is missing, surplus or needlessly shares a zone or a host. Otherwise it moves no copy, whatever
 * the sizes are and whichever nodes are away. */
bool plan_maintain(struct topology *topology, const uint64_t *bytes, uint64_t away);

/* Sets needs_balance in `changed` if a node has another share, zone or host than in `before`. */
void plan_note_nodes(const struct topology *before, struct topology *changed);

/* Moves the copy of a partition, by its position, from one node to another, both by position: for who knows better. Else says why not. */
enum plan_move { PLAN_MOVED, PLAN_HAS_NONE, PLAN_HAS_ONE, PLAN_IS_CROWDED /* two copies would share a zone or a host */ };
enum plan_move plan_move(struct topology *topology, size_t partition, size_t from, size_t to);

#endif
