/* Private temporary files. They back the memory of open files beyond the budget, and hold copies of
 * the chunks that are uploaded but not yet part of a stored file. */
#ifndef FUSE_SPILL_H
#define FUSE_SPILL_H

#include <stdbool.h>
#include <stddef.h>

/* Opens $TMPDIR, or /var/tmp. Call it before mounting: if the mount covered that directory, the
 * mount would wait for itself. */
void spill_open(void);
/* Maps a new file of this size, which has no name and whose blocks are reserved. Returns NULL if the
 * directory is unusable or full. */
void *spill_map(size_t size);
void spill_unmap(void *bytes, size_t size);

/* A *slot* holds up to SPILL_SLOT_BYTES that never change. Any thread may use these functions. */
enum { SPILL_SLOT_BYTES = 1 << 20 };
struct spill_slot;

/* Returns a reference to a copy of the bytes, or NULL if there is no room. */
struct spill_slot *spill_put(const void *bytes, size_t size);
/* Reads the first `size` bytes. Returns false if the disk fails. */
bool spill_get(const struct spill_slot *slot, void *out, size_t size);
struct spill_slot *spill_ref(struct spill_slot *slot);
void spill_unref(struct spill_slot *slot);

#endif
