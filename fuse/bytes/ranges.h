/* A set of byte ranges: the parts of a file that were changed, or appended. */
#ifndef FUSE_RANGES_H
#define FUSE_RANGES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Sorted, and no two of them touch. A zeroed set is empty. */
struct ranges {
    struct range {
        uint64_t start, end; /* `end` is not included */
    } * items;
    size_t count, capacity;
};

void ranges_add(struct ranges *ranges, uint64_t start, uint64_t end);
/* Removes what lies outside [start, end). */
void ranges_limit(struct ranges *ranges, uint64_t start, uint64_t end);
/* Whether the set has all of [start, end). */
bool ranges_cover(const struct ranges *ranges, uint64_t start, uint64_t end);
/* The caller clears the copy. */
struct ranges ranges_copy(const struct ranges *ranges);
void ranges_clear(struct ranges *ranges);

#endif
