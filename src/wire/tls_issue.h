/* A minimal certificate authority (CA) for `cairn cert` and for tests. It generates keys and signs
 * certificates. Input and output are PEM texts; a caller that writes them to files must set safe
 * permissions.
 *
 * tools/security/certificate.c calls tls_issue, the only function. It keeps no state and borrows its
 * inputs. The caller owns the output buffers, to which nothing is appended on failure. */
#ifndef WIRE_TLS_ISSUE_H
#define WIRE_TLS_ISSUE_H

#include "base/bytes.h"
#include "base/err.h"
#include "base/issuance.h"

enum tls_purpose {
    TLS_AUTHORITY, /* a CA, which signs other certificates */
    TLS_NODE,      /* server and client authentication */
    TLS_CLIENT,    /* client authentication only */
};

struct tls_certificate_spec {
    enum tls_purpose purpose;
    const char *name;  /* the common name */
    const char *hosts; /* "HOST[,HOST…]": a node's DNS names and IP addresses; may be NULL */
    uint64_t from_us, to_us; /* validity period, in µs since 1970 */
    struct issuance issuance; /* not for a CA */
};

/* The signing CA, in PEM. If both are empty, the new certificate is self-signed. */
struct tls_signer {
    struct span cert, key;
};

/* Appends a new certificate to *cert and its key to *key, in PEM. Returns ERR_USAGE if the name, a
 * host or the signer is invalid. */
int tls_issue(const struct tls_certificate_spec *spec, const struct tls_signer *signer,
              struct buf *cert, struct buf *key, struct err *err);

#endif
