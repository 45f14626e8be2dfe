/* A range of chunks of one upload (base/reference.h), as notes and holds list them:
 *
 *   offset size field
 *        0   16 upload id
 *       16    4 first chunk number
 *       20    4 count
 *
 * The ranges of a hold are sorted by chunk_range_compare, and do not overlap. */
#ifndef BASE_CHUNK_RANGE_H
#define BASE_CHUNK_RANGE_H

#include "base/reference.h"

enum {
    CHUNK_RANGE_BYTES = CHUNK_KEY_BYTES + 4,
    CHUNK_RANGES_HELD_MAX = 1 << 16, /* by one client */
};

static inline uint32_t chunk_range_first(const uint8_t *range)
{
    return get_u32(range + REFERENCE_UPLOAD_BYTES);
}

static inline uint64_t chunk_range_end(const uint8_t *range)
{
    return (uint64_t)chunk_range_first(range) + get_u32(range + CHUNK_KEY_BYTES);
}

/* Orders by upload id, and then by chunk number. Returns 0 if the two share a chunk. */
static inline int chunk_range_compare(const void *a, const void *b)
{
    int order = memcmp(a, b, REFERENCE_UPLOAD_BYTES);
    if (order != 0) {
        return order;
    }
    return chunk_range_end(a) <= chunk_range_first(b) ? -1
                                                      : chunk_range_end(b) <= chunk_range_first(a);
}

#endif
