/* Formats and hashes authentication tokens. See secret.h. */
#include "wire/secret.h"

#include <openssl/sha.h>
#include <stdio.h>

void secret_text(const uint8_t random[SECRET_RANDOM_BYTES], char out[SECRET_TEXT_BYTES])
{
    int size = snprintf(out, SECRET_TEXT_BYTES, "cairn_");
    for (int i = 0; i < SECRET_RANDOM_BYTES; i++) {
        size += snprintf(out + size, (size_t)(SECRET_TEXT_BYTES - size), "%02x", random[i]);
    }
}

void secret_hash(struct span secret, uint8_t out[SECRET_HASH_BYTES])
{
    SHA256(secret.data, secret.size, out);
}
