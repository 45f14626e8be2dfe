/* Reads the fields of an X.509 certificate. Nothing here checks signatures or dates; tls.h does
 * that.
 *
 * Every function leaves OpenSSL's error queue empty.
 *
 * `cairn cert` uses these functions to describe certificate files, and tls.c and tls_trust.c to
 * judge peers. They only borrow the certificate and write texts to the caller's buffers. The
 * exception is tls_certificate_read, whose result the caller frees with tls_certificate_free. */
#ifndef WIRE_TLS_CERTIFICATE_H
#define WIRE_TLS_CERTIFICATE_H

#include "base/bytes.h"
#include "base/fingerprint.h"
#include "base/issuance.h"

/* A certificate carries its issuance in the comment extension (nsComment), as one of these texts and
 * a decimal number. Every TLS library accepts that extension, and CAs do not copy it from requests,
 * as they do a subject. */
#define TLS_COMMENT_FOLLOWS "cairn follows_us="
#define TLS_COMMENT_ISSUED "cairn issued_us="

enum {
    TLS_HOST_BYTES = 256,
    TLS_NAMES_BYTES = 120, /* of the list of hosts in a message */
};

/* OpenSSL's X509. */
struct x509_st;

/* The first certificate in a PEM text; NULL if there is none. */
struct x509_st *tls_certificate_read(struct span pem);
/* Returns the number of certificates in a PEM text that are not CA certificates. */
size_t tls_certificate_count_leaves(struct span pem);
void tls_certificate_free(struct x509_st *certificate); /* NULL allowed */

/* Computes the SHA-256 hashes of the certificate and its public key. Returns false if out of
 * memory. */
bool tls_certificate_fingerprints(struct x509_st *certificate, struct fingerprints *out);
/* The common name; "" if there is none or it does not fit. */
void tls_certificate_name(struct x509_st *certificate, char *out, size_t room);
/* The hosts in the subject alternative names, for messages: "127.0.0.1, db1.example". */
void tls_certificate_list_hosts(struct x509_st *certificate, char out[TLS_NAMES_BYTES]);
/* Appends all those hosts, in the form that tls_issue takes: "127.0.0.1,db1.example". */
void tls_certificate_pack_hosts(struct x509_st *certificate, struct buf *out);
/* The end of its validity, in seconds since 1970; 0 if that is malformed. */
uint64_t tls_certificate_expiry_s(struct x509_st *certificate);
struct issuance tls_certificate_issuance(struct x509_st *certificate);

bool tls_certificate_is_authority(struct x509_st *certificate);
/* Whether no extension forbids the use. A certificate without extensions permits both. */
bool tls_certificate_permits_server(struct x509_st *certificate);
bool tls_certificate_permits_client(struct x509_st *certificate);
/* Whether it has neither an extended key usage nor a host among its alternative names. Nothing in
 * such a certificate says that the CA meant it for a server. */
bool tls_certificate_is_plain(struct x509_st *certificate);
/* Whether a client that dials `address` (HOST:PORT) would accept the certificate's names. */
bool tls_certificate_is_for(struct x509_st *certificate, const char *address);
/* Whether its common name or one of its hosts matches one of the comma-separated fnmatch(3)
 * patterns, ignoring case. */
bool tls_certificate_matches(struct x509_st *certificate, const char *patterns);

/* HOST of "HOST:PORT" or "[HOST]:PORT". */
void tls_host_of(const char *address, char out[TLS_HOST_BYTES]);

#endif
