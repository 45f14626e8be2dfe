/* Seals positions in the journal; see journal_position.h.
 *
 * The tag is a keyed hash of the padded position, and is also the nonce of a keyed hash in counter
 * mode (the SIV construction). So sealing needs no random numbers. The inputs of the two hashes and
 * of a ticket's signature have three different fixed sizes. */
#include "request/history/journal_position.h"

#include "base/check.h"
#include "wire/secret.h"

enum { BODY_BYTES = JOURNAL_POSITION_SEALED_BYTES - JOURNAL_POSITION_TAG_BYTES };

static void make_tag(const uint8_t *secret, const uint8_t *body, uint8_t tag[SECRET_HASH_BYTES])
{
    uint8_t input[RIGHTS_SECRET_BYTES + BODY_BYTES];
    memcpy(input, secret, RIGHTS_SECRET_BYTES);
    memcpy(input + RIGHTS_SECRET_BYTES, body, BODY_BYTES);
    secret_hash(span_of(input, sizeof input), tag);
}

/* Encrypts or decrypts the body. */
static void mask(const uint8_t *secret, uint8_t sealed[JOURNAL_POSITION_SEALED_BYTES])
{
    uint8_t input[RIGHTS_SECRET_BYTES + JOURNAL_POSITION_TAG_BYTES + 1], block[SECRET_HASH_BYTES];
    memcpy(input, secret, RIGHTS_SECRET_BYTES);
    memcpy(input + RIGHTS_SECRET_BYTES, sealed, JOURNAL_POSITION_TAG_BYTES);
    for (size_t at = 0; at < BODY_BYTES; at++) {
        if (at % SECRET_HASH_BYTES == 0) {
            input[sizeof input - 1] = (uint8_t)(at / SECRET_HASH_BYTES);
            secret_hash(span_of(input, sizeof input), block);
        }
        sealed[JOURNAL_POSITION_TAG_BYTES + at] ^= block[at % SECRET_HASH_BYTES];
    }
}

void journal_position_seal(const uint8_t secret[RIGHTS_SECRET_BYTES], struct span position,
                           uint8_t out[JOURNAL_POSITION_SEALED_BYTES])
{
    CHECK(position.size > 0 && position.size <= HISTORY_POSITION_BYTES_MAX);
    uint8_t *body = memset(out + JOURNAL_POSITION_TAG_BYTES, 0, BODY_BYTES), tag[SECRET_HASH_BYTES];
    put_u16(body, (uint16_t)position.size);
    memcpy(body + 2, position.data, position.size);
    make_tag(secret, body, tag);
    memcpy(out, tag, JOURNAL_POSITION_TAG_BYTES);
    mask(secret, out);
}

bool journal_position_open(const uint8_t secret[RIGHTS_SECRET_BYTES],
                           uint8_t sealed[JOURNAL_POSITION_SEALED_BYTES], struct span *position)
{
    uint8_t *body = sealed + JOURNAL_POSITION_TAG_BYTES, tag[SECRET_HASH_BYTES], difference = 0;
    mask(secret, sealed);
    make_tag(secret, body, tag);
    for (size_t i = 0; i < JOURNAL_POSITION_TAG_BYTES; i++) {
        difference |= tag[i] ^ sealed[i];
    }
    *position = span_of(body + 2, get_u16(body));
    return difference == 0 && position->size <= HISTORY_POSITION_BYTES_MAX;
}
