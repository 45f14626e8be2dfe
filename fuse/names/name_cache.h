/* The mount's cache of names, attributes and small files. Cache leases keep it coherent
 * (docs/internals/safety.md#cache-leases); nothing is cached by time.
 *
 * Operations ask through resolve_start (resolve.h), cache_record and cache_value, and send their
 * requests through cache_submit and cache_submit_transaction, which refill the cache. A write that
 * bypasses them is safe, but leaves its name unknown. */
#ifndef FUSE_NAME_CACHE_H
#define FUSE_NAME_CACHE_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/bytes.h"
#include "dir.h"
#include "resolve.h"

struct cache_wait;
struct dentry;
struct knode;
struct mount;
struct value_bytes;

enum { CACHE_NAMES_MAX = 131072 }; /* about 70 MiB */

/* The new cache is disabled: it knows nothing and passes every request on. */
struct cache *cache_new(struct mount *mount);
/* round_trip_max_us is as in struct cairn_keep_options. Beyond `names_max` names, the least recently
 * used are evicted. */
void cache_enable(struct cache *cache, uint32_t round_trip_max_us, size_t names_max);
/* Lets the contents of files take up to this much of the local disk (values.h). */
void cache_use_disk(struct cache *cache, uint64_t bytes_max);
size_t cache_count(const struct cache *cache);
bool cache_is_enabled(const struct cache *cache);
/* While reads may be stale, the cache takes nothing in. */
void cache_suspend(struct cache *cache, bool is_suspended);
void cache_tick(struct cache *cache, uint64_t now_us);
/* Whether partitions are lost, so that a name which is not cached may only be presumed a file. */
bool cache_may_presume(const struct cache *cache);
/* Returns all leases. Call it after the unmount. */
void cache_end(struct cache *cache);

/* What stands under a name. All false: nothing. */
struct cache_name {
    bool has_value;  /* the name's own key exists */
    bool has_marker; /* implies has_below */
    bool has_below;  /* the name is a directory */
    bool is_partial; /* only the marker is known: has_value says nothing */
    struct cairn_meta value, marker;
};

/* These three return NULL if the cluster must be asked. Their results are borrowed until the next
 * call that fills the cache. A hard link gives its own record. */
const struct cache_name *cache_find(struct cache *cache, const struct mapping_target *target);
/* The current record of a file or a directory marker; NULL also if the key is absent. */
const struct cairn_meta *cache_record(struct cache *cache, const void *key, size_t key_size);
/* The contents of that version of a small file. */
const void *cache_value(struct cache *cache, const void *key, size_t key_size, uint64_t version);
/* The same contents as a reference, which ends with values_unref; or NULL. */
struct value_bytes *cache_ref_value(struct cache *cache, struct span key, uint64_t version);
/* The value that a GET with the form CAIRN_LARGE returns for this record: its contents or its list
 * of chunks. It is borrowed, and its data is NULL if it is not cached. */
struct span cache_stored_value(struct cache *cache, struct span key,
                               const struct cairn_meta *record);

/* Drops a name whose write has been submitted. The library does that only when it sends it. */
void cache_drop_written(struct cache *cache, const struct mapping_target *target);

/* Acquires a lease on a directory, given as "" or a prefix that ends in '/'. Returns NULL if there
 * is nothing to wait for. Otherwise `done` is called with error 0, whether the lease was granted or
 * not. Lease a new directory as a tree before creating it, so that its contents are known. */
struct cache_wait *cache_lease(struct cache *cache, struct span directory,
                               enum cairn_keep_scope scope, void (*done)(void *arg, int error),
                               void *arg);
/* Calls the waiter's callback at once, with EINTR. */
void cache_wait_cancel(struct cache_wait *wait);

/* --- refill.c */

/* Like cairn_submit and cairn_submit_transaction. */
int cache_submit(struct cache *cache, const struct cairn_request *request, cairn_done done,
                 void *arg, uint64_t *id);
int cache_submit_transaction(struct cache *cache, const struct cairn_transaction *transaction,
                             cairn_done_transaction done, void *arg);
/* Caches a copy of the contents of a version that this mount has made by a patch. */
void cache_keep_value(struct cache *cache, struct span key, uint64_t version, struct span bytes);

/* --- grant.c: the kernel's cache */

/* For how many seconds the kernel may cache these attributes (`meta` is NULL for an implicit
 * directory). Only for replies to LOOKUP, GETATTR and READDIRPLUS: the kernel applies other replies
 * even if they were overtaken by an invalidation. If the kernel may cache the name for as long,
 * this clears dentry->is_reset. `dentry` may be NULL. */
double cache_grant(struct cache *cache, struct knode *knode, struct dentry *dentry,
                   const struct cairn_meta *meta);
/* For how many seconds the kernel may cache that a name in this directory does not exist. */
double cache_grant_absence(struct cache *cache, const struct knode *directory,
                           const struct mapping_target *target, pid_t caller);
/* Whether the next change of the knode's name will wait for its expiry, once the file is open. That
 * is not so if a recall may have been acknowledged while it was closed (inode/knode.c, N2). */
bool cache_covers_name(struct cache *cache, const struct knode *knode);

#endif
