/* The *stamp* of a record says what has happened to a file's bytes, and whether its writer has
 * closed it. Nodes store stamps from LEVEL_0_8 on. They are stored and compared by nodes and mounts
 * alike, so the functions must never change.
 *
 *   bit 0         unfinished: a mount stored the file before its writer closed it
 *   bit 1         the last put was an append
 *   bits 2-11     counts rewrites, from 1 to 1023 and round again; 0: there are no counters
 *   bits 12-31    counts the puts that were no append, so a rewrite raises both counters
 *
 * Versions would not do instead of counters, because a rename moves a file to another partition.
 * The stamp has 32 bits because struct cairn_attributes has no more to spare (client/cairn.h).
 *
 * A record without a stamp has a *derived* one, a hash of its size and modification time. So plain
 * keys do not grow, and the data of 0.7.0 needs no conversion. A write stores a stamp by the first
 * rule that matches (stamp_after_put, stamp_after_setattr):
 *
 *   a put that states counters              those; the mount, a rename and a standby state them
 *   a put with CONDITION_APPEND             the old one, as appended; 0.7.0's mounts send these
 *   a put that keeps the id of a record     the counters of a rewrite
 *   with attributes
 *   any other put                           none, unless it states the mark
 *   a setattr                               the old one, with the mark that it states; a derived
 *                                           one is stored if it states any, or changes the time
 *
 * Directories' markers and hard links' own records have none. A writer that knows nothing of stamps
 * rewrites the file, and never brings old counters back. */
#ifndef BASE_STAMP_H
#define BASE_STAMP_H

#include <stdbool.h>
#include <stdint.h>

#include "base/file_time.h"

enum {
    STAMP_UNFINISHED = 1,
    STAMP_APPENDED = 2,
    STAMP_REWRITES_SHIFT = 2,
    STAMP_REWRITES_MAX = 1023,
    STAMP_REWRITES = STAMP_REWRITES_MAX << STAMP_REWRITES_SHIFT,
    STAMP_EDITS_SHIFT = 12,
    /* In a write: states the mark, set or not, but no counters. 0 would state nothing. */
    STAMP_MARK_ONLY = 1 << STAMP_EDITS_SHIFT,
};

/* Returns 0 if there are no counters. */
static inline uint32_t stamp_rewrites(uint32_t stamp)
{
    return (stamp & STAMP_REWRITES) >> STAMP_REWRITES_SHIFT;
}

static inline uint32_t stamp_edits(uint32_t stamp)
{
    return stamp >> STAMP_EDITS_SHIFT;
}

/* Returns counters that depend on all bits of the number. */
static inline uint32_t stamp_from_number(uint64_t number)
{
    uint64_t mixed = (number ^ number >> 32) * UINT64_C(0x9e3779b97f4a7c15);
    mixed = (mixed ^ mixed >> 29) * UINT64_C(0xbf58476d1ce4e5b9) >> 32;
    return (uint32_t)(mixed % STAMP_REWRITES_MAX + 1) << STAMP_REWRITES_SHIFT |
           (uint32_t)mixed >> STAMP_EDITS_SHIFT << STAMP_EDITS_SHIFT;
}

/* A record, as far as it decides its stamp. */
struct stamped {
    uint32_t stamp; /* as stored; 0: none */
    uint64_t size, mtime_us;
};

/* Returns the stored stamp, or else the derived one. */
static inline uint32_t stamp_of(struct stamped record)
{
    uint64_t number = file_time_unmark(record.mtime_us) + record.size * UINT64_C(0x9e3779b97f4a7c15);
    return record.stamp != 0 ? record.stamp : stamp_from_number(number);
}

static inline uint32_t stamp_marked(uint32_t stamp, bool is_unfinished)
{
    return (stamp & ~(uint32_t)STAMP_UNFINISHED) | (is_unfinished ? STAMP_UNFINISHED : 0);
}

/* These three return the stamp after such a put, without the mark. */
static inline uint32_t stamp_appended(uint32_t stamp)
{
    return stamp_marked(stamp, false) | STAMP_APPENDED;
}

static inline uint32_t stamp_edited(uint32_t stamp)
{
    return (stamp_edits(stamp) + 1) << STAMP_EDITS_SHIFT | (stamp & STAMP_REWRITES);
}

static inline uint32_t stamp_rewritten(uint32_t stamp)
{
    return (stamp_edits(stamp) + 1) << STAMP_EDITS_SHIFT |
           (stamp_rewrites(stamp) % STAMP_REWRITES_MAX + 1) << STAMP_REWRITES_SHIFT;
}

/* Returns the stamp that a put stores, or 0. `stated` is the put's, or 0. `old` is the record that
 * it replaces if it keeps the id, and otherwise all zero. */
static inline uint32_t stamp_after_put(struct stamped old, uint32_t stated, bool keeps_id)
{
    bool is_unfinished = stated & STAMP_UNFINISHED;
    if (stamp_rewrites(stated) != 0) {
        return stated;
    }
    return keeps_id || is_unfinished ? stamp_marked(stamp_rewritten(stamp_of(old)), is_unfinished)
                                     : 0;
}

/* The same for a setattr, which leaves the modification time `mtime_us`. */
static inline uint32_t stamp_after_setattr(struct stamped old, uint32_t stated, uint64_t mtime_us)
{
    if (stated != 0) {
        return stamp_marked(stamp_of(old), stated & STAMP_UNFINISHED);
    }
    return file_time_unmark(mtime_us) != file_time_unmark(old.mtime_us) ? stamp_of(old) : old.stamp;
}

#endif
