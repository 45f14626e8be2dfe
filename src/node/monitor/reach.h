/* Distinguishes a cut link from a lost majority, for the node's log, metrics and readiness probe.
 *
 * A replica sees no primary in both cases. The link is taken as cut if the replica reaches a
 * majority of its group, and one of those members reaches a member that the replica does not. That
 * member is running, and the others follow it or can elect it. Each greeting lists the nodes that
 * its sender cannot reach. A node with a replica that has no primary requests a greeting every
 * second. */
#ifndef NODE_REACH_H
#define NODE_REACH_H

#include <stddef.h>

struct node;

/* Call a few times a second. */
void reach_tick(struct node *node);
/* Counts the partitions with a replica here that have no majority, or no primary anywhere. */
size_t reach_count_without_majority(const struct node *node);

#endif
