/* A cluster that has lost majorities for good goes on with the copies that are left, as another cluster: offline, with the folders of all nodes that
 * are left, while none of them runs.
 *
 *   salvage_new → salvage_add for each folder's node, started with is_offline → salvage_plan → salvage_tell → salvage_apply → …_free
 *
 * Nothing is changed before salvage_apply. What is lost: all that only lost nodes had, which may be writes that were acknowledged. */
#ifndef NODE_SALVAGE_H
#define NODE_SALVAGE_H

#include "base/bytes.h"
#include "base/err.h"
#include "node/node.h"

struct salvage;

struct salvage *salvage_new(void);
/* Not the nodes. NULL allowed. */
void salvage_free(struct salvage *salvage);
/* Learns what the node's folder holds. The node is used until salvage_free. ERR_CLUSTER_MISMATCH: it is of another cluster than those before;
 * ERR_USAGE: it was added before. */
int salvage_add(struct salvage *salvage, struct node *node, struct err *err);
/* Decides who goes on with what. ERR_CORRUPT: it can't be done with these folders. */
int salvage_plan(struct salvage *salvage, struct err *err);
/* For people: what is there, what is lost, what may be. */
void salvage_tell(const struct salvage *salvage, struct buf *out);
/* Writes it into all folders; after a failure it is to be begun anew, with all of them. The nodes are to be started anew. */
int salvage_apply(struct salvage *salvage, struct err *err);

#endif
