/* Fits a node's buffers to its memory, which is env->memory_bytes.
 *
 * The buffers have their full sizes from MEMORY_AMPLE_BYTES on. A *small* node has less, and shrinks
 * them all by one factor. It first sets MEMORY_FIXED_BYTES aside for what cannot shrink: the index
 * of the log, frames in transit, and some page cache. So the factor is a ninth at 512 MiB. */
#ifndef ENV_MEMORY_FIT_H
#define ENV_MEMORY_FIT_H

#include "env/env.h"

#define MEMORY_AMPLE_BYTES (2560ULL << 20)
#define MEMORY_FIXED_BYTES (256ULL << 20)
enum { MEMORY_SHRINK_MAX = 16 }; /* the overlay must still hold several values of 8 MiB */

static inline bool memory_is_small(const struct env *env)
{
    return env->memory_bytes != 0 && env->memory_bytes < MEMORY_AMPLE_BYTES;
}

/* Returns this node's size of a buffer. */
static inline uint64_t memory_fit(const struct env *env, uint64_t full_bytes)
{
    if (!memory_is_small(env)) {
        return full_bytes;
    }
    uint64_t ample = MEMORY_AMPLE_BYTES - MEMORY_FIXED_BYTES;
    if (env->memory_bytes < MEMORY_FIXED_BYTES + ample / MEMORY_SHRINK_MAX) {
        return full_bytes / MEMORY_SHRINK_MAX;
    }
    return full_bytes * ((env->memory_bytes - MEMORY_FIXED_BYTES) >> 20) / (ample >> 20);
}

#endif
