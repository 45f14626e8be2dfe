/* Stops a new standalone node that has taken the place of another cluster's member.
 *
 * A cluster's first node may keep --standalone after others have joined it. If it loses its data
 * directory, it forms a new, empty cluster at the same address, where clients would find no keys
 * and store writes that the real cluster never sees. The other members keep dialing that address,
 * so their greeting reveals this within three seconds. A new node serves nothing for that long,
 * unless its address is loopback: a cluster on one machine is for trials, which should start fast.
 *
 * The node then stops, and leaves the file `displaced` in its data directory. The file prevents
 * further starts, each of which would serve until the next greeting.
 *
 * While all members are down or cut off, the node cannot be told from one that is meant to be new.
 * So it keeps the writes that it has accepted, and its error says how to get them. */
#ifndef NODE_DISPLACED_H
#define NODE_DISPLACED_H

#include "base/err.h"
#include "proto/client.pb-c.h"

struct node;

/* Starts the wait for a greeting, if this process has formed the cluster. */
void displaced_begin(struct node *node);
/* Judges the greeting of a node of another cluster, and may stop this node. */
void displaced_hear(struct node *node, const Cairn__V1__Hello *hello);
/* Returns ERR_CLUSTER_MISMATCH if an earlier process was stopped in that way. */
int displaced_check(struct node *node, struct err *err);

#endif
