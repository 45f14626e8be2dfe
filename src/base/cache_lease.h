/* Constants and encodings of the cache lease protocol, shared by nodes and caching clients. Under a
 * cache lease, a node recalls a client's cached entry before a change to it becomes visible.
 * docs/concepts/caching.md describes the protocol.
 *
 * A *name* is a directory entry, written as a full path. The key "a/b/c" involves three names: "a"
 * in the directory "", "a/b" in "a/", and "a/b/c" in "a/b/". Writing the key changes the last name.
 * It may also make the others appear or disappear; they are then said to be touched *below*.
 * Writing a directory's marker key, "a/b/", changes the name "a/b".
 *
 * The client (client/features/cache.c) and the node (replica/cache_leases.c) must compute the same
 * hashes, or a recall would miss its entry. The iterators allocate nothing and return spans that
 * point into their input. */
#ifndef BASE_CACHE_LEASE_H
#define BASE_CACHE_LEASE_H

#include "base/bytes.h"
#include "base/hash.h"

enum {
    /* How long a node honours a lease after the client's last request, on the node's clock. */
    CACHE_LEASE_US = 1000 * 1000,
    /* How long the client relies on the lease after it sent that request, on the client's clock.
     * The margin allows the two clock rates to differ by 20 %. */
    CACHE_LEASE_TRUSTED_US = CACHE_LEASE_US * 8 / 10,
    /* How long a node holds a lease request before it answers, so that the client renews in
     * time. */
    CACHE_LEASE_WAIT_US = 200 * 1000,
    /* A client that needs longer than CACHE_LEASE_SLOW_US for a recall gets no lease for
     * CACHE_LEASE_PAUSE_US, and must send every read to the cluster. */
    CACHE_LEASE_SLOW_US = 100 * 1000,
    CACHE_LEASE_PAUSE_US = 10 * 1000 * 1000,
    /* The most names in one response, and the most directories in one request. */
    CACHE_LEASE_NAMES_MAX = 4096,
    CACHE_LEASE_DIRECTORIES_MAX = 256,
};

/* On the wire, a name is a hash whose lowest bit says that the name was touched below. A hash
 * collision only causes a needless recall. CACHE_LEASE_ALL recalls all names; a node sends it when
 * it does not know which ones were written. */
#define CACHE_LEASE_BELOW ((uint64_t)1)
#define CACHE_LEASE_ALL ((uint64_t)0)

static inline uint64_t cache_lease_name_hash(struct span name)
{
    uint64_t hash = hash_bytes(name.data, name.size) & ~CACHE_LEASE_BELOW;
    return hash != CACHE_LEASE_ALL ? hash : 2;
}

/* Returns the hash of a directory, which is "" or a path that ends in a slash. */
static inline uint64_t cache_lease_directory_hash(struct span directory)
{
    return hash_bytes(directory.data, directory.size);
}

/* Iterates over the names that a write of `key` affects, from the root down. Set *at to 0 before
 * the first call. Returns false after the last name. */
static inline bool cache_lease_next_name(struct span key, size_t *at, struct span *directory,
                                         struct span *name, bool *is_below)
{
    if (*at > key.size) {
        return false;
    }
    const uint8_t *slash = *at < key.size ? memchr(key.data + *at, '/', key.size - *at) : NULL;
    size_t end = slash ? (size_t)(slash - key.data) : key.size;
    *directory = span_of(key.data, *at);
    *name = span_of(key.data, end);
    *is_below = end + 1 < key.size;
    *at = end + 1;
    return true;
}

/* Takes the next directory from a packed list (u16 size, then the bytes). Returns false at the end,
 * or if the list is malformed; in that case *rest is not empty. */
static inline bool cache_lease_next_directory(struct span *rest, struct span *directory)
{
    size_t size = rest->size >= 2 ? get_u16(rest->data) : SIZE_MAX;
    if (size > rest->size - 2) {
        return false;
    }
    *directory = span_of(rest->data + 2, size);
    *rest = span_of(rest->data + 2 + size, rest->size - 2 - size);
    return true;
}

#endif
