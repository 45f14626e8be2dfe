/* Revoked certificates. The list is part of the topology (the cluster's map of nodes and replicas),
 * so every node keeps it on disk and a node that was away gets it when it reconnects. The topology
 * also records each member's certificate. Removing a node revokes that certificate, and `cairn cert
 * revoke` refuses to revoke a member's certificate without --force.
 *
 * node_topology.c and admin.c call these functions, only on the primary of the control group (the
 * Raft group that stores the topology). `changed` is the next topology; it borrows its list from
 * the node until the next call.
 *
 * From LEVEL_0_8 on, the entry of a removed node also has the time at which its removal was
 * requested. It then revokes every node certificate for that name from before (base/issuance.h),
 * such as an unused invitation, unless a member uses its key. Entries from lower levels get the time
 * at which the cluster reaches that level. Only nodes check this; clients know only fingerprints.
 *
 * If the list is full, a request to revoke fails. The removal of a node still succeeds, and logs
 * that its certificate stays valid.
 *
 * An entry is the SHA-256 fingerprint of a public key or of a certificate. The file given to
 * `cairn cert revoke` may hold the certificate's CAs after it, but no second certificate of a node
 * or client.
 *
 * A revocation that would cut off a majority of the control group is refused because it could not
 * be undone: changing the list needs that majority. A removed node still learns that it was
 * removed, although its certificate is revoked, and exits.
 *
 * A client refuses a node whose certificate is revoked in the client's topology, before it sends
 * its token. It closes an open connection when a newer topology revokes the certificate. */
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

/* Returns the time to record for a removal of this name that is requested now. It is later than all
 * recorded ones, even if the clock was set back. Returns 0 below LEVEL_0_8. */
uint64_t revocations_removal_us(const struct node *node, const char *name);

/* For `cairnd recover`: fills the list of `recovered`, which must have room for TOPOLOGY_REVOKED_MAX
 * entries, with that of `old`. From LEVEL_0_8 on, it adds a removal of each node that only `old`
 * has. */
void revocations_recover(const struct topology *old, struct topology *recovered, uint64_t now_us);

/* Serves CERT_REVOKE, CERT_UNREVOKE and CERT_LIST, and appends the answer to `text`. */
int revocations_serve(struct node *node, const Cairn__V1__NodeRequest *request,
                      struct topology *changed, struct buf *text, struct err *err);

#endif
