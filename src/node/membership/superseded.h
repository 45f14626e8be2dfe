/* Keeps a node stopped once it has learned that its cluster was recovered without it.
 *
 * Otherwise the lost nodes would form the old cluster again whenever they start while the new one is
 * down, and take writes that the new one never sees. The file `superseded` has the old cluster's id,
 * so it loses its effect if this directory takes part in a recovery itself. */
#ifndef NODE_SUPERSEDED_H
#define NODE_SUPERSEDED_H

#include "base/err.h"

struct node;

/* Writes the file, or logs why it cannot. */
void superseded_record(struct node *node);
/* Returns ERR_CLUSTER_MISMATCH if the node must not start. Call it after identity_load. */
int superseded_check(struct node *node, struct err *err);

#endif
