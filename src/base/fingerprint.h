/* SHA-256 fingerprints of certificates, and their text form.
 *
 * `cairn cert` prints fingerprints, the topology stores them to revoke certificates, and
 * wire/tls_trust.c looks peers up by them. wire/tls_certificate.h computes them. They are plain
 * values that own no memory. fingerprint_parse returns false for malformed text and leaves *out
 * unchanged. */
#ifndef BASE_FINGERPRINT_H
#define BASE_FINGERPRINT_H

#include <stdbool.h>
#include <stdint.h>

enum { FINGERPRINT_BYTES = 32, FINGERPRINT_TEXT_BYTES = 2 * FINGERPRINT_BYTES + 1 };

struct fingerprint {
    uint8_t bytes[FINGERPRINT_BYTES];
};

/* Both fingerprints of one certificate; all zero if it is not known. Revocations use the key's
 * fingerprint where they can, because the holder of a certificate can re-encode its signature,
 * which changes only the certificate's fingerprint. */
struct fingerprints {
    struct fingerprint key;         /* of the SubjectPublicKeyInfo */
    struct fingerprint certificate; /* as `openssl x509 -fingerprint -sha256` prints it */
};

bool fingerprint_equal(const struct fingerprint *one, const struct fingerprint *other);
/* Lower-case hexadecimal digits. Returns `out`. */
const char *fingerprint_format(const struct fingerprint *fingerprint,
                               char out[FINGERPRINT_TEXT_BYTES]);
/* Accepts 64 hexadecimal digits in either case, with or without colons. */
bool fingerprint_parse(const char *text, struct fingerprint *out);

bool fingerprints_are_known(const struct fingerprints *fingerprints);
/* Whether `wanted` is one of the two. */
bool fingerprints_match(const struct fingerprints *fingerprints, const struct fingerprint *wanted);

#endif
