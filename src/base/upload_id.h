/* The id of an upload (base/reference.h) is random. But if its chunks are smaller than CHUNK_BYTES,
 * its first four bytes state their size. Notes and reservations have only ids and counts, so quotas
 * would otherwise charge up to 32 times too much for them.
 *
 * The size serves only estimates: one random id in 2^27 seems to state one. */
#ifndef BASE_UPLOAD_ID_H
#define BASE_UPLOAD_ID_H

#include "base/reference.h"

enum {
    CHUNK_SPLIT_MAX = 32, /* the smallest chunks are this many times smaller than CHUNK_BYTES */
    UPLOAD_ID_MARK = 0x5c8e3b00,
};

/* The upload's chunks have at most CHUNK_BYTES / split bytes. */
static inline void upload_id_mark(uint8_t *id, uint32_t split)
{
    if (split > 1) {
        put_u32(id, UPLOAD_ID_MARK + split);
    }
}

static inline uint64_t upload_id_chunk_bytes(const uint8_t *id)
{
    uint32_t split = get_u32(id) - UPLOAD_ID_MARK;
    return split > 1 && split <= CHUNK_SPLIT_MAX ? CHUNK_BYTES / split : CHUNK_BYTES;
}

#endif
