/* Which certificates are nodes'. This module hands the TLS layer the members' addresses and the
 * revocations from the topology (wire/tls_trust.h), and decides who may greet as a node.
 *
 * A greeting is admitted with a node's certificate. A node that joins or has moved has none yet,
 * because no member is at its host. It is admitted if its certificate is valid for the address that
 * it advertises and matches --tls-join-names. That gives it no rights as a client.
 *
 * Without TLS everything here does nothing, and every greeting is admitted. */
#ifndef NODE_TRUST_H
#define NODE_TRUST_H

#include "base/err.h"
#include "base/fingerprint.h"
#include "proto/client.pb-c.h"

struct conn;
struct node;
struct trust;

struct trust *trust_new(struct node *node);
void trust_free(struct trust *trust); /* NULL allowed */

/* Tells the TLS layer what the newest topology says. */
void trust_follow_topology(struct trust *trust);
/* Tells the TLS layer of members that have moved, and the other nodes of a reloaded certificate. */
void trust_tick(struct trust *trust);

/* 0, or ERR_DENIED: the certificate on `conn` may not send this greeting. */
int trust_admit(struct trust *trust, const struct conn *conn, const Cairn__V1__Hello *hello,
                struct err *err);
/* Notes the certificate and the address that an admitted node reports. */
void trust_hear(struct trust *trust, const Cairn__V1__Hello *hello);
/* The certificate that this node or another one reported last; NULL: none. */
const struct fingerprints *trust_reported(const struct trust *trust, uint64_t node_id);

#endif
