/* Private temporary files. They back the memory of open files beyond the budget, and hold copies of
 * the chunks that are uploaded but not yet part of a stored file. Room that those do not need serves
 * as a cache. Only the event loop may call these functions, unless they say otherwise. */
#ifndef FUSE_SPILL_H
#define FUSE_SPILL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Opens $TMPDIR, or /var/tmp. Call it before mounting: if the mount covered that directory, the
 * mount would wait for itself. */
void spill_open(void);
/* Maps a new file of this size, which has no name and whose blocks are reserved. Returns NULL if the
 * directory is unusable or full. */
void *spill_map(size_t size);
void spill_unmap(void *bytes, size_t size);

/* A *slot* holds up to SPILL_SLOT_BYTES that never change. Any thread may use an existing slot. */
enum { SPILL_SLOT_BYTES = 1 << 20 };
struct spill_slot;

/* Returns a reference to a copy of the bytes, or NULL if there is no room. */
struct spill_slot *spill_put(const void *bytes, size_t size);
/* Reads the first `size` bytes. Returns false if the disk fails. */
bool spill_get(const struct spill_slot *slot, void *out, size_t size);
struct spill_slot *spill_ref(struct spill_slot *slot);
void spill_unref(struct spill_slot *slot);

/* Drops at least this many bytes of cached copies, or all that are not in use. */
typedef void (*spill_evict)(void *arg, uint64_t bytes);

/* Allows cached copies of up to `bytes_max` in all, unless the directory is in memory. */
void spill_cache_enable(uint64_t bytes_max, spill_evict evict, void *arg);
/* Returns a read-only mapping of a copy, or NULL if evicting others makes no room for it. */
void *spill_cache_put(const void *bytes, size_t size);
void spill_cache_drop(void *copy, size_t size);
/* Evicts copies if the disk would otherwise be short of room after a write of this size. */
void spill_cache_yield(uint64_t size);
/* Yields to other programs that fill the disk. Returns when to call it again, or UINT64_MAX. */
uint64_t spill_cache_tick(uint64_t now_us);

#endif
