/* Distinguishes a cut link from a lost majority, for the node's log, metrics and readiness probe.
 *
 * In both cases a replica sees no primary. This node concludes that only a link is cut if it
 * reaches a majority of the group, and one of those members reaches a member that this node cannot.
 *
 * For example, n1 reaches n2 but not n3, and n2 reaches n3. So n3 is running. Either n3 is already
 * the primary, or n2 and n3 together can elect one.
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
