/* What nodes and the clients that keep what they read agree on; docs/concepts/caching.md has the whole.
 *
 * A *name* is what a folder shows: of key "a/b/c" these are "a" in "", "a/b" in "a/", "a/b/c" in "a/b/". A write of the key changes the last of them, and may
 * make the others come or go (they are then said to be touched *below*). A folder's marker, "a/b/", is a write of the name "a/b". */
#ifndef BASE_CACHE_LEASE_H
#define BASE_CACHE_LEASE_H

#include "base/bytes.h"
#include "base/hash.h"

enum {
    /* So long a node keeps its word to a client that it hears nothing of, by its own clock from when it heard it last. */
    CACHE_LEASE_US = 1000 * 1000,
    /* So long the client counts on it, by its own clock from when it sent that: the rates of the two may differ by a fifth. */
    CACHE_LEASE_TRUSTED_US = CACHE_LEASE_US * 8 / 10,
    /* A question waits at a node for so long: then the client's word is renewed in time. */
    CACHE_LEASE_WAIT_US = 200 * 1000,
    /* Who took longer to drop something asks each time instead, for a while. */
    CACHE_LEASE_SLOW_US = 100 * 1000,
    CACHE_LEASE_PAUSE_US = 10 * 1000 * 1000,
    /* Of one answer; folders of one question. */
    CACHE_LEASE_NAMES_MAX = 4096,
    CACHE_LEASE_DIRECTORIES_MAX = 256,
};

/* As names travel: a hash whose last bit says that the name was touched below. Two names that look the same cost a needless drop. CACHE_LEASE_ALL stands for all names:
 * which ones were written isn't known. */
#define CACHE_LEASE_BELOW ((uint64_t)1)
#define CACHE_LEASE_ALL ((uint64_t)0)

static inline uint64_t promise_name(struct span name)
{
    uint64_t hash = hash_bytes(name.data, name.size) & ~CACHE_LEASE_BELOW;
    return hash != CACHE_LEASE_ALL ? hash : 2;
}

/* A folder: "" or what ends in a slash. */
static inline uint64_t promise_folder(struct span folder)
{
    return hash_bytes(folder.data, folder.size);
}

/* The names that a write of the key concerns, from the top down; *at begins at 0. False: there is no more. */
static inline bool promise_next(struct span key, size_t *at, struct span *folder, struct span *name,
                                bool *is_below)
{
    if (*at > key.size) {
        return false;
    }
    const uint8_t *slash = *at < key.size ? memchr(key.data + *at, '/', key.size - *at) : NULL;
    size_t end = slash ? (size_t)(slash - key.data) : key.size;
    *folder = span_of(key.data, *at);
    *name = span_of(key.data, end);
    *is_below = end + 1 < key.size;
    *at = end + 1;
    return true;
}

/* Folders as they travel: the next one of several. False: nothing is left, or (and then *rest is not empty) what is there is malformed. */
static inline bool promise_next_folder(struct span *rest, struct span *folder)
{
    size_t size = rest->size >= 2 ? get_u16(rest->data) : SIZE_MAX;
    if (size > rest->size - 2) {
        return false;
    }
    *folder = span_of(rest->data + 2, size);
    *rest = span_of(rest->data + 2 + size, rest->size - 2 - size);
    return true;
}

#endif
