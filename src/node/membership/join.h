/* Joining and leaving a cluster. This covers both sides: the new node with an empty data directory,
 * and the members. join.c describes the protocol.
 *
 * Nodes ask to join in their greeting, the handshake between nodes; greeting.c passes greetings to
 * join_ask and join_handle_greeting. Membership changes only through the topology, the cluster's
 * map of nodes and replicas. The control group is the Raft group that stores the topology, and on
 * its primary node_topology.c calls join_change.
 *
 * The node owns one struct join, and its timer calls join_tick. A joining node asks again after
 * ERR_BUSY and stops after any other refusal. Members keep join requests only in memory, and drop
 * one that is not repeated within 5 s. */
#ifndef NODE_JOIN_H
#define NODE_JOIN_H

#include "base/err.h"
#include "cluster/topology.h"
#include "proto/client.pb-c.h"

struct node;
struct join;

struct join *join_new(struct node *node);
void join_free(struct join *join); /* NULL allowed */

/* --- The joining node */

/* Adds a link for each address in --join. Returns 0, or ERR_USAGE if the list is invalid. */
int join_begin(struct join *join, struct err *err);
/* Whether this node is joining and not yet a member. */
bool join_is_under_way(const struct join *join);
/* Processes a member's greeting. `refusal` is the status that the member sent. Always returns an
 * error, because the link cannot open before this node is a member. */
int join_handle_greeting(struct join *join, const Cairn__V1__Hello *hello, int refusal,
                         struct err *err);
/* Enters the cluster once it has accepted this node. Afterwards logs how many replicas have
 * arrived. */
void join_tick(struct join *join);

/* --- The members */

/* Records a join request. Sets `err` to the answer: ERR_BUSY while the request is pending, or a
 * permanent refusal. */
void join_ask(struct join *join, const Cairn__V1__Hello *hello, struct err *err);
/* Whether a node is waiting to join or to leave, so that join_change has work. */
bool join_has_requests(const struct join *join);
/* Adds the nodes that asked to join to `changed`, and removes leaving nodes that are no longer
 * needed. changed->nodes must have room for LIMIT_NODES. The added strings are borrowed and stay
 * valid until the next event. Returns whether `changed` was modified. */
bool join_change(struct join *join, struct topology *changed);
/* Appends the ids of the nodes that this node's groups still need (replica_needs_node), u64
 * each. */
void join_pack_needs(const struct node *node, struct buf *out);
/* Whether clients are using read snapshots of which only this node has a part. The node must not
 * leave until they finish. */
bool join_is_read(const struct node *node);

#endif
