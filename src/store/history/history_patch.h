/* A *reverse patch* (base/patch.h) turns the value that a change wrote back into the inline value
 * that it replaced. Its ranges have every old byte that was overwritten or cut off, so it stays
 * right if later changes only append. Nothing here allocates.
 *
 * A *chain* is a run of a key's entries that have such a patch. Reading the oldest one applies them
 * all to the next whole value. The chain's *weight* estimates that work in bytes, and never exceeds
 * the size of the value. So a read costs at most about twice as much as that of a whole value, and
 * over a chain and its whole entry, a change takes at most twice its patch plus
 * HISTORY_LINK_BYTES.
 *
 * A change gets a reverse patch if it overwrites or cuts off at most half of an inline value of
 * 16 KiB or more. The patch has the old bytes that differ, in blocks of 256. If the write is itself
 * a patch, the store compares only its ranges. Of an ordinary put it compares the whole value, so
 * every client gets such entries.
 *
 * The weight is the size of the patches so far, plus HISTORY_LINK_BYTES for each. A change that
 * would make the weight exceed the value's size stores the whole value instead. So a read follows
 * at most 1,024 entries. It then verifies the old value's checksum. A delete stores the whole
 * value, so no chain crosses a rename. An entry depends only on later ones. Trimming, purging and
 * filters go from old to new, so they need not know about chains.
 *
 * A snapshot needs the whole value. If a rule needs the change too, the entry has both the value
 * and the patch, and the sweep after the removal of its last snapshot *shrinks* it to the patch.
 * Otherwise a continuous backup would leave a whole copy in the rule's history for every cycle. The
 * sweep leaves the value if the next one is purged, or if shedding or a limit on versions might
 * purge that first. */
#ifndef STORE_HISTORY_PATCH_H
#define STORE_HISTORY_PATCH_H

#include "base/patch.h"

enum {
    HISTORY_LINK_BYTES = 8 << 10, /* finding an entry takes about as long as copying this much */
    HISTORY_CHAIN_MAX = LIMIT_VALUE_BYTES / HISTORY_LINK_BYTES,
};

/* A write of an inline value over another. */
struct history_write {
    struct span old;
    struct span new;   /* with a patch, only its size is used */
    struct span patch; /* what was written; empty for a whole value */
};

/* Returns the size of the reverse patch, which is PATCH_HEAD_BYTES if the new value begins with the
 * old one. Returns 0 as soon as its ranges make it larger than `size_max`. Writes the patch to
 * `out` unless that is NULL. The cost depends on the written bytes, not on the value's size. */
size_t history_patch_make(const struct history_write *write, size_t size_max, uint8_t *out);

/* Applies a reverse patch to the first `size` bytes of a value. */
void history_patch_apply(struct span patch, uint8_t *value, size_t size);

#endif
