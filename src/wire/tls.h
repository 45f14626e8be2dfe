/* TLS 1.3 as a pure filter: what came from the network goes in, plain text comes out, and the other way. No socket, no file: who uses it
 * carries the bytes (wire/tls_env.h for nodes, client/transport/sockets.c for clients). Both sides show certificates, and judge them.
 *
 * Life of a session: tls_session_connect or tls_session_accept → { tls_receive, tls_send }* → (tls_finish) → tls_session_free. After each
 * call the caller sends what stands in tls_out and clears it.
 *
 * One thread at a time for a struct tls and all its sessions. */
#ifndef WIRE_TLS_H
#define WIRE_TLS_H

#include "base/bytes.h"
#include "base/err.h"
#include "base/fingerprint.h"
#include "base/mem.h"

struct tls;         /* who this side is, and whom it believes */
struct tls_session; /* one connection; outlives its struct tls */
struct x509_st;     /* see tls_certificate.h */

enum {
    TLS_SEND_BYTES = 16 << 10, /* of plain text in one record, at most */
    TLS_FILE_BYTES = 1 << 20,  /* of certificates or a key; larger files are none */
};

/* Texts in PEM, borrowed for the call. */
struct tls_material {
    struct span ca;        /* certificates of authorities; whoever shows one that they signed is believed */
    struct span cert, key; /* this side's certificate, with those between it and the authority behind it, and its key; both empty: it has none */
};

/* ERR_USAGE with what is wrong with which of the texts. */
int tls_new(const struct tls_material *material, struct tls **out, struct err *err);
void tls_free(struct tls *tls); /* NULL allowed */
/* The earliest expiry in this side's chain, CA included, in µs since 1970; 0: it has no
 * certificate. */
uint64_t tls_expires_us(const struct tls *tls);
/* The subject of the CA that expires then, as "/CN=team"; "" if it is this side's certificate. */
const char *tls_expiring_ca(const struct tls *tls);
/* This side's certificate, borrowed; NULL: it has none. Its fingerprints are zero then. */
struct x509_st *tls_own_certificate(const struct tls *tls);
const struct fingerprints *tls_fingerprints(const struct tls *tls);
/* How many CA certificates it trusts, and a number that changes when they do. */
int tls_authority_count(const struct tls *tls);
uint64_t tls_authorities_hash(const struct tls *tls);
/* Whether this side's certificate can work for a node at `address`: it is issued by a trusted CA,
 * valid now, permits both uses and names the host. ERR_USAGE says why not. `address` NULL skips the
 * host. A check that `current` (NULL allowed) fails too is skipped, so that an unusual setup which
 * works can still be renewed. */
int tls_check_node(const struct tls *tls, const struct tls *current, const char *address,
                   uint64_t wall_us, struct err *err);

/* host: as in the address that was called; the other side's certificate must be for it. wall_us: the time that certificates are held
 * against. NULL: there is no memory. The first bytes to send stand in tls_out. */
struct tls_session *tls_session_connect(struct tls *tls, struct mem_gate *gate, const char *host, uint64_t wall_us);
struct tls_session *tls_session_accept(struct tls *tls, struct mem_gate *gate, uint64_t wall_us);
/* Lets the client of an accepted session complete the handshake without a certificate. One that it
 * does send must still be valid. Call before the first tls_receive. */
void tls_session_make_certificate_optional(struct tls_session *session);
void tls_session_free(struct tls_session *session); /* NULL allowed */

/* Takes what arrived, however it is cut; the plain text is appended to *plain. ERR_TLS: the text names the cause, and tls_out may hold what
 * tells the other side; ERR_NO_MEMORY. After a failure the session takes nothing more. */
int tls_receive(struct tls_session *session, struct span bytes, struct buf *plain, struct err *err);
/* The handshake is done: from now on tls_send may be called. A client learns only later whether its own certificate was accepted. */
bool tls_is_open(const struct tls_session *session);
int tls_send(struct tls_session *session, struct span plain, struct err *err);
/* The other side's verified certificate, borrowed; NULL: it sent none. Of an open session. */
struct x509_st *tls_other_side(const struct tls_session *session);
/* Makes the handshake fail with "certificate revoked" if `is_revoked` returns true for the other
 * side's certificate. Call before the first tls_receive. */
void tls_check_revocation(struct tls_session *session,
                          bool (*is_revoked)(void *ctx, struct x509_st *certificate), void *ctx);
/* From when on an open session needs tls_verify_again, in µs since 1970: a certificate of either
 * side expires then. */
uint64_t tls_session_expires_us(const struct tls_session *session);
/* Checks an open session against the CAs of `tls` and the time. ERR_TLS: it must be closed. */
int tls_verify_again(struct tls_session *session, const struct tls *tls, uint64_t wall_us,
                     struct err *err);
/* Tells the other side that nothing more comes. */
void tls_finish(struct tls_session *session);
/* What is to be sent to the other side, in order; the caller consumes it. */
struct buf *tls_out(struct tls_session *session);

#endif
