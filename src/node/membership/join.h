/* Nodes that come into the cluster, and that leave it. Both sides: the node with the empty folder, and the cluster. */
#ifndef NODE_JOIN_H
#define NODE_JOIN_H

#include "base/err.h"
#include "cluster/topology.h"
#include "proto/client.pb-c.h"

struct node;
struct join;

struct join *join_new(struct node *node);
void join_free(struct join *join); /* NULL allowed */

/* --- The node with the empty folder */

/* Begins to call the addresses that it was started with. ERR_USAGE. */
int join_begin(struct join *join, struct err *err);
/* It is not in the cluster yet. */
bool join_is_under_way(const struct join *join);
/* A node of the cluster has greeted; refusal: what it thinks of this node. Always an error, since it is no peer yet. */
int join_hear(struct join *join, const Cairn__V1__Hello *hello, int refusal, struct err *err);
/* Enters the cluster when that has taken it in; later tells how far its replicas are. */
void join_tick(struct join *join);

/* --- The cluster */

/* A stranger asks to be taken in: err says what it is told meanwhile. */
void join_ask(struct join *join, const Cairn__V1__Hello *hello, struct err *err);
/* Whether there is anything for join_change. */
bool join_has_requests(const struct join *join);
/* Adds who has asked, to `changed`, whose array of nodes has room for LIMIT_NODES, and takes out who is to leave and isn't needed any more. The
 * strings are borrowed until the next event. True: it is another one now. */
bool join_change(struct join *join, struct topology *changed);
/* The nodes that groups here still need (replica_needs_node), u64 each. */
void join_tell_needs(const struct node *node, struct buf *out);
/* Whether snapshots are read of which only this node has its part: it isn't to leave before that is over. */
bool join_is_read(const struct node *node);

#endif
