/* Compaction replaces the store's file by a copy without free pages, while the store is in use.
 * node/compaction.c decides when.
 *
 * LMDB never shrinks its file. A node could close its store, copy it, and catch up as after a
 * restart. It would then lose its read snapshots, row locks, watches and cache leases, and a
 * cluster of one node would be down meanwhile. It could also stop flushing during the copy, but
 * under load its memory and log would fill within seconds. So the copy runs beside the flushes and
 * follows them. Primaries stay where they are. */
#ifndef STORE_COMPACT_STORE_COMPACT_H
#define STORE_COMPACT_STORE_COMPACT_H

#include "store/store.h"

enum store_compaction_phase {
    STORE_COMPACTION_NONE,
    STORE_COMPACTION_COPYING,   /* the first round: all data */
    STORE_COMPACTION_FOLLOWING, /* further rounds: what flushes have changed meanwhile */
    STORE_COMPACTION_HOLDING,   /* flushes are delayed, and the caller must close the scrub */
    STORE_COMPACTION_ENDING,    /* the file that is not needed any more is being removed */
};

/* Whether a compaction can begin now: no replica is being received or removed. */
bool store_can_compact(const struct store *store);
/* Returns 0, or the error of a flush that is waiting for space. No compaction can succeed then. */
int store_compaction_check_flush(const struct store *store, struct err *err);
/* Begins one. It leaves spare_bytes free on the disk. When it has ended, `done` is called with
 * err->code 0 or with the reason; the store then has the new file or the old one. ERR_BUSY means
 * that it gave way to other work, and may be tried again. `done` is not called after store_close. */
void store_compact(struct store *store, uint64_t spare_bytes,
                   void (*done)(void *ctx, const struct err *err), void *ctx);
/* Call it regularly outside of turns. It may end what was borrowed, if store_has_lent is false. */
void store_compaction_continue(struct store *store);
/* Whether a flush that is due must wait for the last round. Ask again regularly, and begin the
 * flush as soon as this returns false. `is_urgent` says that writes will soon have to wait for the
 * flush; it is then delayed for at most 0.2 s more. */
bool store_compaction_delays_flush(struct store *store, bool is_urgent);
/* Makes it end soon with this error, unless the files are already swapped. */
void store_compaction_cancel(struct store *store, int code, const char *text);
enum store_compaction_phase store_compaction_phase(const struct store *store);
/* How many of the store's used bytes it has copied. */
uint64_t store_compaction_bytes(const struct store *store);
/* The free disk space that store_compact needs for a store with so many bytes in use. */
uint64_t store_compaction_room(uint64_t used_bytes, uint64_t spare_bytes);

#endif
