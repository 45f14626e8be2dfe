/* The mount's cache of names, attributes and small files. Cache leases keep it coherent
 * (docs/internals/cache-leases.md); nothing is cached by time.
 *
 * Operations ask through resolve_start (resolve.h), cache_record and cache_value, and send their
 * requests through cache_submit and cache_submit_transaction, which refill the cache. */
#ifndef FUSE_CACHE_H
#define FUSE_CACHE_H

#include <stdbool.h>
#include <stdint.h>

#include "dir.h"
#include "resolve.h"

struct inode;
struct mount;

/* The new cache is disabled: it knows nothing and passes every request on. */
struct cache *cache_new(struct mount *mount);
void cache_enable(struct cache *cache);
bool cache_is_enabled(const struct cache *cache);
/* Returns all leases. Call it after the unmount. */
void cache_end(struct cache *cache);

/* The current record of a file or a directory marker, or NULL if the key is absent or the cluster
 * must be asked. A hard link gives its own record. Borrowed until the next call on the cache. */
const struct cairn_meta *cache_record(struct cache *cache, const void *key, size_t key_size);
/* The contents of that version of a small file, or NULL. Borrowed likewise. */
const void *cache_value(struct cache *cache, const void *key, size_t key_size, uint64_t version);
/* For contents that did not pass through cache_submit. */
void cache_store_value(struct cache *cache, const void *key, size_t key_size, uint64_t version,
                       const void *bytes, size_t size);

/* Like cairn_submit and cairn_submit_transaction. */
int cache_submit(struct cache *cache, const struct cairn_request *request, cairn_done done,
                 void *arg, uint64_t *id);
int cache_submit_transaction(struct cache *cache, const struct cairn_transaction *transaction,
                             cairn_done_transaction done, void *arg);

/* For how many seconds the kernel may cache an inode's name and these attributes (`meta` is NULL
 * for an implicit directory). Only for replies to LOOKUP, GETATTR and READDIRPLUS: the kernel
 * applies other replies even if they were overtaken by an invalidation. */
double cache_grant(struct cache *cache, struct inode *inode, const struct cairn_meta *meta);
/* Whether the kernel may have reached the inode through a cached name. If that name now leads
 * elsewhere, the request must fail with ESTALE, so that the kernel looks it up again. */
bool cache_is_granted(const struct inode *inode);

/* --- Within fuse/names and for listings */

struct cairn *cache_cairn(const struct cache *cache);
const struct mapping *cache_mapping(const struct cache *cache);
bool cache_find(struct cache *cache, struct resolve *resolve);
uint64_t cache_begin(struct cache *cache, const struct resolve *resolve);
void cache_came(struct cache *cache, const struct resolve *resolve, uint64_t turn);
struct cairn_listing *cache_list(struct cache *cache, const struct mapping_path *folder);
void cache_listed(struct cache *cache, struct cairn_listing *listing,
                  const struct mapping_path *path, const struct dir_entry *entry);

#endif
