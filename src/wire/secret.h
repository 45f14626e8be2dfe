/* Authentication tokens. A token is random and is shown to its user once. Only its hash is
 * stored.
 *
 * `cairn user` and the daemon create tokens with secret_text from random bytes that they supply.
 * server/rpc.c hashes the token that a client presents, to look up its user, and request/files/tickets.c
 * uses the same hash to sign tickets. Both functions write to the caller's buffer and cannot
 * fail. */
#ifndef WIRE_SECRET_H
#define WIRE_SECRET_H

#include "base/bytes.h"

enum {
    SECRET_HASH_BYTES = 32,
    SECRET_RANDOM_BYTES = 32,
    SECRET_TEXT_BYTES = 6 + 2 * SECRET_RANDOM_BYTES + 1, /* with the NUL */
};

/* Formats a token as "cairn_" and the random bytes in hexadecimal. The prefix makes a leaked token
 * recognizable in a log or a repository. */
void secret_text(const uint8_t random[SECRET_RANDOM_BYTES], char out[SECRET_TEXT_BYTES]);

/* Computes the SHA-256 hash. A token has 256 random bits and cannot be guessed, so a slow password
 * hash is not needed. */
void secret_hash(struct span secret, uint8_t out[SECRET_HASH_BYTES]);

#endif
