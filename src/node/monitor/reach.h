/* Distinguishes a cut link from a lost majority, for the node's log, metrics and readiness probe.
 *
 * In both cases a replica sees no primary. Suppose that n1 cannot reach n3, but reaches n2, and n2
 * reaches n3. Then n3 is running, and n2 follows it or can elect it, so only the link is cut. In
 * general, n1 must reach a majority of the group, and one of those members must reach a member
 * that n1 does not.
 *
 * A node learns what the others reach from their greetings (the handshake between nodes), which
 * list the nodes that the sender cannot reach. While one of its replicas has no primary, it
 * requests a greeting every second.
 *
 * alarms.c calls the functions below. reach.c also implements node_serves and node_list_unreachable
 * (node/node.h). Nothing here changes how replicas vote. */
#ifndef NODE_REACH_H
#define NODE_REACH_H

#include <stddef.h>

struct node;

/* Requests greetings if a replica has no primary. Call it a few times a second. */
void reach_tick(struct node *node);
/* Counts the partitions whose replica on this node sees no primary, except where a cut link
 * explains it. */
size_t reach_count_without_majority(const struct node *node);

#endif
