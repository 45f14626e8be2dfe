/* Constants and encodings of the cache lease protocol, shared by nodes and caching clients. Under a
 * cache lease, a node recalls a client's cached entry before a change to it becomes visible.
 * docs/internals/safety.md#cache-leases describes the protocol.
 *
 * A *name* is a directory entry, written as a full path. The key "a/b/c" involves three names: "a"
 * in the directory "", "a/b" in "a/", and "a/b/c" in "a/b/". Writing the key changes the last name.
 * It may also make the others appear or disappear; they are then said to be touched *below*.
 * Writing a directory's marker key, "a/b/", changes the name "a/b".
 *
 * Leases, suppressions and recalls travel as *items*: a kind (1 byte), a size (2 bytes) and a path.
 * The iterators allocate nothing and return spans that point into their input. */
#ifndef BASE_CACHE_LEASE_H
#define BASE_CACHE_LEASE_H

#include "base/bytes.h"
#include "base/hash.h"
#include "base/limits.h"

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
    CACHE_LEASE_SLOW_US = 300 * 1000,
    CACHE_LEASE_PAUSE_US = 10 * 1000 * 1000,
    /* A directory is *shared* if a node has granted this many leases on it or on its names. */
    CACHE_LEASE_SHARED = 4,
    /* The most items in one hold request. */
    CACHE_LEASE_DIRECTORIES_MAX = 256,
    CACHE_LEASE_ITEM_BYTES = 3 + LIMIT_KEY_BYTES,            /* at most */
    CACHE_LEASE_GROUPS_BYTES = LIMIT_PARTITIONS_MAX / 8 + 1, /* of a bitmap of groups */
};

/* The kind of an item in a HoldRequest. Its path is a directory. A *suppression* on "a/b/" stops
 * the lease on "a/" from recalling the name "a/b" for keys that are added, or removed, below it.
 * A *name lease* on "a/b/" covers only the keys "a/b" and "a/b/". */
enum cache_lease_kind {
    CACHE_LEASE_DIRECTORY,
    CACHE_LEASE_TREE,
    CACHE_LEASE_SUPPRESS_ADDS,
    CACHE_LEASE_SUPPRESS_REMOVES,
    CACHE_LEASE_NAME,
    CACHE_LEASE_KINDS,
    /* Added to a kind. */
    CACHE_LEASE_UNLESS_SHARED = 64, /* see CACHE_LEASE_SHARED */
    CACHE_LEASE_RETURN = 128,
};

static inline uint8_t cache_lease_kind_of(uint8_t kind_and_flags)
{
    return kind_and_flags & (CACHE_LEASE_UNLESS_SHARED - 1);
}

static inline bool cache_lease_is_suppression(int kind)
{
    return kind == CACHE_LEASE_SUPPRESS_ADDS || kind == CACHE_LEASE_SUPPRESS_REMOVES;
}

/* PARTIAL: granted, but the user may read only some keys in the directory. */
enum cache_lease_grant { CACHE_LEASE_REFUSED, CACHE_LEASE_GRANTED, CACHE_LEASE_PARTIAL };

/* The kind of a recall is a set of these bits. Without BELOW or PREFIX, its path is a key. */
enum {
    CACHE_LEASE_ADDS = 1,    /* a put or a change of attributes */
    CACHE_LEASE_REMOVES = 2, /* a delete or an expiry */
    CACHE_LEASE_CHANGES = CACHE_LEASE_ADDS | CACHE_LEASE_REMOVES,
    CACHE_LEASE_BELOW = 4,  /* of a key below this directory, where the holder has no lease */
    CACHE_LEASE_PREFIX = 8, /* of any keys that begin with this directory */
    /* With ADDS: only attributes change, so the name still leads to the same file. */
    CACHE_LEASE_ATTRIBUTES = 16,
};

struct cache_lease_item {
    uint8_t kind;
    struct span path;
};

/* The caller has reserved the room. */
static inline void cache_lease_append_item(struct buf *out, struct cache_lease_item item)
{
    *buf_extend(out, 1) = item.kind;
    put_u16(buf_extend(out, 2), (uint16_t)item.path.size);
    buf_append_span(out, item.path);
}

/* Takes the next item. Returns false at the end, or if it is malformed; in that case *rest is not
 * empty. */
static inline bool cache_lease_next_item(struct span *rest, struct cache_lease_item *item)
{
    size_t size = rest->size >= 3 ? get_u16(rest->data + 1) : SIZE_MAX;
    if (size > LIMIT_KEY_BYTES || size > rest->size - 3) {
        return false;
    }
    *item = (struct cache_lease_item){ rest->data[0], span_of(rest->data + 3, size) };
    *rest = span_of(rest->data + 3 + size, rest->size - 3 - size);
    return true;
}

static inline bool cache_lease_is_directory(struct span path)
{
    return path.size == 0 || (path.size <= LIMIT_KEY_BYTES && path.data[path.size - 1] == '/');
}

/* Returns the path up to and including its last slash. */
static inline struct span cache_lease_parent(struct span path)
{
    while (path.size > 0 && path.data[path.size - 1] != '/') {
        path.size--;
    }
    return path;
}

/* Returns the directory in which an item's lease is. Only for a name lease is that not its path. */
static inline struct span cache_lease_directory_of(struct cache_lease_item item)
{
    bool is_name = cache_lease_kind_of(item.kind) == CACHE_LEASE_NAME && item.path.size > 0;
    return is_name ? cache_lease_parent(span_of(item.path.data, item.path.size - 1)) : item.path;
}

/* Returns the deepest directory that both paths begin with. It borrows from `a`. */
static inline struct span cache_lease_common(struct span a, struct span b)
{
    size_t size = 0;
    while (size < a.size && size < b.size && a.data[size] == b.data[size]) {
        size++;
    }
    return cache_lease_parent(span_of(a.data, size));
}

/* The hash is even, so that a suppression can use the lowest bit, and never 0, which means that a
 * lease has no name. A collision only causes a needless recall. */
static inline uint64_t cache_lease_name_hash(struct span name)
{
    uint64_t hash = hash_bytes(name.data, name.size) & ~(uint64_t)1;
    return hash != 0 ? hash : 2;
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

#endif
