/* What stands under a path now, from the cache or else from the cluster. */
#ifndef FUSE_RESOLVE_H
#define FUSE_RESOLVE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "client/cairn.h"
#include "fsformat/mapping.h"
#include "lost.h"

struct cache;
struct cache_wait;

enum { PROBE_ENTRIES = 2 };

/* A look at the first keys that begin with a prefix. */
struct probe {
    struct cairn_scan *scan;
    const struct mapping
        *mapping; /* NULL: every key counts; else those that appear in `directory` */
    const struct cairn_snapshot *snapshot; /* NULL reads the present */
    struct lost *lost;                     /* if not NULL, the lost partitions are left out */
    const char *directory;
    size_t directory_size;
    size_t wanted, count;
    struct {
        size_t key_size;
        uint8_t key[CAIRN_KEY_BYTES_MAX];
        struct cairn_meta meta;
    } entries[PROBE_ENTRIES];
    void (*done)(void *arg, int error);
    void *arg;
};

/* Finds up to `wanted` keys. done may be called before it returns; error is an errno. */
void probe_start(struct probe *probe, struct cairn *cairn, const void *prefix, size_t prefix_size,
                 size_t wanted, void (*done)(void *arg, int error), void *arg);
/* Ends it: done comes at once, with EINTR. Nothing happens when it isn't running. */
void probe_cancel(struct probe *probe);

enum resolve_kind { RESOLVE_NONE, RESOLVE_FILE, RESOLVE_DIRECTORY };

struct resolve {
    struct mapping_path path;
    struct mapping_target target;
    const struct cairn_snapshot *snapshot; /* NULL reads the present; else the cache is not used */
    /* If it is a directory, has_more and has_value are of no interest. Only then is a directory
     * answered from the cache. Without a lease, its marker is read first, which costs one request
     * instead of one for each node. */
    bool expects_directory;
    bool is_kind_enough; /* the same, but the marker is not read first */
    bool needs_proof;    /* a key alone is not presumed to be a file while partitions are lost */
    /* The answer. */
    enum resolve_kind kind;
    bool has_value; /* the key itself stands there, and isn't a directory's marker */
    struct cairn_meta value_meta;
    uint64_t device; /* st_rdev; 0 unless it is a device */
    bool has_below; /* there are keys below it */
    bool has_more;  /* besides the directory's marker */
    bool has_marker;
    struct cairn_meta marker_meta;
    /* Private. */
    struct cache *cache;
    struct cache_wait *wait;
    uint64_t turn; /* 0: the answer is not cached */
    bool is_partial; /* only the marker is read, under a lease on the directory itself */
    bool has_unflagged_marker;
    unsigned lease_waits;
    struct lost_wait stall;
    uint64_t lost_generation; /* of the last attempt without the lost partitions */
    bool is_restarting;
    struct probe probe;
    uint64_t request_id;
    struct cairn_looking *looking;
    unsigned waiting;
    bool is_denied, is_allowed; /* the user may not read some of it (the key, those below it); he may read some */
    int error;
    void (*done)(void *arg, int error);
    void *arg;
};

/* Reads resolve->path, fills the rest. error: 0 (also for RESOLVE_NONE), ENOENT for a path that is
 * no key's, ENAMETOOLONG, EIO, EINTR. done may be called before it returns. */
void resolve_start(struct resolve *resolve, struct cache *cache, void (*done)(void *arg, int error),
                   void *arg);
/* Nothing happens unless it is running. */
void resolve_cancel(struct resolve *resolve);

#endif
