/* Revoked certificates. The list is part of the topology, so every node keeps it on disk and a node
 * that was away gets it with its first greetings. The topology also records each member's
 * certificate: that is what a removal revokes, and what `cairn cert revoke` protects.
 *
 * Only the primary of the control group calls these functions, and they change nothing below
 * LEVEL_0_2. `changed` is the next topology; it borrows its list from the node until the next
 * call. */
#ifndef NODE_REVOCATIONS_H
#define NODE_REVOCATIONS_H

#include "base/bytes.h"
#include "base/err.h"
#include "cluster/topology.h"
#include "proto/client.pb-c.h"

struct node;

/* Records the members' certificates, and revokes those of nodes that `changed` removes, unless a
 * remaining member uses the same key. Returns whether it changed anything. */
bool revocations_update(struct node *node, struct topology *changed);

/* Serves CERT_REVOKE, CERT_UNREVOKE and CERT_LIST, and appends the answer to `text`. */
int revocations_serve(struct node *node, const Cairn__V1__NodeRequest *request,
                      struct topology *changed, struct buf *text, struct err *err);

#endif
