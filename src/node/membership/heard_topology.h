/* Keeps the settings of the newest topology through a crash: the revoked certificates, the number
 * of replicas, the standby role, and whether there are users.
 *
 * A node opens its replicas by the file `topology`, so it cannot replace that file while it
 * receives or deletes replicas (node_follow.c). That can take hours. A topology that changes a
 * setting is therefore also written at once, to the file `topology-heard`. The next start first
 * opens the replicas, and then takes that topology as if a peer had sent it. */
#ifndef NODE_HEARD_TOPOLOGY_H
#define NODE_HEARD_TOPOLOGY_H

#include "base/err.h"
#include "cluster/topology.h"

struct node;

/* Saves the node's topology if its settings differ from those of `before`, which may be NULL.
 * Blocks. A failure is only logged. */
void heard_topology_save(struct node *node, const struct topology *before);
/* Takes the saved topology if it is newer, and of this cluster. A damaged file is only logged.
 * Returns the errors of node_take_topology. */
int heard_topology_load(struct node *node, struct err *err);

#endif
