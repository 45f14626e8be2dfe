/* What the cluster knows about certificates beyond their signatures: where its members are, and
 * which certificates are revoked. The node derives this from the topology
 * (node/membership/trust.c). Each TLS env has a copy, by which it identifies the other side of its
 * connections.
 *
 * A certificate is a node's if it is not revoked, permits the server use, and is valid for the host
 * of a member. A plain certificate (tls_certificate_is_plain) is a client's whatever its name,
 * except in a cluster whose nodes use plain ones: see tls_trust_identify.
 *
 * A certificate is revoked if its key is. A server's is also revoked if it was issued for the name
 * of a node before that node's removal, unless a member uses its key.
 *
 * A certificate without an extended key usage permits the server use. It is plain if it also has no
 * host among its subject alternative names. Nodes that use plain certificates log a warning when
 * they start.
 *
 * tls_env.c calls tls_trust_identify for each connection, and again after the trust has changed. If
 * that fails for lack of memory, it closes the connection. A struct tls_trust owns copies of
 * everything that was added to it; tls_trust_fini frees them. */
#ifndef WIRE_TLS_TRUST_H
#define WIRE_TLS_TRUST_H

#include "base/bytes.h"
#include "base/fingerprint.h"
#include "env/env.h"

/* The program's name in the greetings of `cairn init` and `cairn join`. To find out whether its node
 * is a member already, `join` sends a request with a certificate that may not be a node's yet. The
 * node refuses that as usual, but logs no warning. */
#define TLS_TRUST_SETUP_PROGRAM "cairn-setup"

/* Zeroed: no members, nothing revoked. */
struct tls_trust {
    struct buf addresses;   /* of the members, each with a NUL */
    struct buf member_keys; /* struct fingerprint each */
    struct buf revoked;     /* struct fingerprint each */
    struct buf removed;     /* the names of removed nodes, with their times */
    /* Those of `addresses` whose members have no recorded key, because their data is older than
     * that record. A plain certificate for one of them is that member's. */
    struct buf keyless_addresses;
};

void tls_trust_add_address(struct tls_trust *trust, const char *address);
void tls_trust_add_keyless_address(struct tls_trust *trust, const char *address);
void tls_trust_add_member_key(struct tls_trust *trust, const struct fingerprint *key);
void tls_trust_add_revoked(struct tls_trust *trust, const struct fingerprint *fingerprint);
void tls_trust_add_removed(struct tls_trust *trust, const char *name, uint64_t removed_us);
/* Replaces the content of `to`. */
void tls_trust_copy(const struct tls_trust *from, struct tls_trust *to);
bool tls_trust_equal(const struct tls_trust *one, const struct tls_trust *other);
void tls_trust_fini(struct tls_trust *trust);

/* Identifies the holder of `certificate`, which the caller has verified. `own` is this side's
 * certificate. A plain certificate can be a node's only if `own` is plain too, if a member is
 * known to use its key, or if it is for one of `keyless_addresses`. False if there is no memory. */
bool tls_trust_identify(const struct tls_trust *trust, struct x509_st *own,
                        struct x509_st *certificate, struct env_identity *out);

#endif
