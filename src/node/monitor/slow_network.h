/* Decides whether this node's network is far slower than that of the others. Such a node hands over
 * its primaries and gets none back while it is slow, like one with a slow disk (slow_disk.h).
 *
 * A node cannot tell that by itself, because all its links look alike to it. So every node compares
 * each of its links with their median, and sends the other end its opinion (peer/distance.h). A
 * node is slow if most of the nodes that have an opinion, and at least two, find it far. Therefore:
 *
 * - If all links are equally slow, no node is slow.
 * - One slow link between two nodes makes neither of them slow.
 * - Nodes in a distant zone are slow only if most nodes are together in another zone.
 *
 * Only nodes that share a partition, with its primary on one of them, measure their link.
 *
 * A link is *far* if its round trip exceeds both 5 times the median and the median plus 25 ms. It
 * is *near* if it is at most 3 times the median, or at most the median plus 15 ms, and otherwise
 * *doubtful*. A node becomes slow when it has been far for 1.5 seconds, and `cairn health` then
 * reports "slow network". It keeps its replicas and its votes. The primaries return after it has
 * been near for 10 seconds, or doubtful for 5 minutes. */
#ifndef NODE_SLOW_NETWORK_H
#define NODE_SLOW_NETWORK_H

#include "node/monitor/slow_disk.h"
#include "peer/peer_link.h"

/* Updates links->distance_us, this node's opinions and the verdict. Returns whether
 * verdict->is_slow has changed. */
bool slow_network_look(struct slow_disk_verdict *verdict, struct peer_links *links,
                       uint64_t now_us);
/* The same from the node's tick, with a log line for a change. */
void slow_network_tick(struct slow_disk_verdict *verdict, struct peer_links *links);

#endif
