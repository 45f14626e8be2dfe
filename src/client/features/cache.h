/* The client side of cache leases. cache.c explains the mechanism, and cairn.h documents the
 * calls.
 *
 * A cache lease is a node's guarantee to *recall* a cached name (ask the client to drop it) before
 * a change to that name becomes visible. client_cache.c wraps these functions for the public
 * interface. The caller brackets each read with core_cache_begin and core_cache_came, and may use
 * the result while core_cache_left_us is above 0.
 *
 * The caller owns each struct cairn_kept and the cached data. The cache only links the struct into
 * its tables, so call core_cache_forget before freeing one. If too few nodes answer or memory runs
 * out, no read fails: results are not cached, and existing entries expire. */
#ifndef CLIENT_CACHE_H
#define CLIENT_CACHE_H

#include "client/core.h"

struct core_cache;
struct cairn_listing;

/* These functions behave like their cairn_keep_… counterparts in cairn.h. */
int core_cache_open(struct core *core, const struct cairn_keep_events *events, void *arg,
                    uint64_t now_us, struct core_cache **out);
/* Gives up all leases with the next step, so that writers need not wait for them to expire. The
 * caller must have dropped all cached data. Only core_cache_close may follow. */
void core_cache_end(struct core_cache *cache);
/* Frees the cache. Accepts NULL. core_close also calls it. */
void core_cache_close(struct core_cache *cache);
uint64_t core_cache_begin(struct core_cache *cache, struct cairn_kept *entry, struct span directory,
                          struct span name, uint64_t now_us);
bool core_cache_came(struct core_cache *cache, struct cairn_kept *entry, uint64_t turn,
                     bool depends_below);
struct cairn_listing *core_cache_list(struct core_cache *cache, struct span directory,
                                      uint64_t now_us);
bool core_cache_listed(struct cairn_listing *listing, struct cairn_kept *entry, struct span name,
                       bool depends_below, uint64_t now_us);
void core_cache_list_end(struct cairn_listing *listing);
uint64_t core_cache_left_us(const struct core_cache *cache, const struct cairn_kept *entry,
                            uint64_t now_us);
void core_cache_forget(struct core_cache *cache, struct cairn_kept *entry);
void core_cache_dropped(struct core_cache *cache, uint64_t ticket, uint64_t now_us);
/* Sets how many recalls per second a directory tolerates before it is released as busy. */
void core_cache_stand(struct core_cache *cache, uint32_t drops_max);
/* Releases the directory and does not hold it again for 10 seconds. */
void core_cache_leave(struct core_cache *cache, struct span directory, uint64_t now_us);

#endif
