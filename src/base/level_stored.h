/* The feature levels up to the floor (base/level.h), and the formats that belong to them. No
 * running node is below the floor, but its data may be. So only the replay of log entries and the
 * code for stored formats may use these names, which t/lib/Cairn/Lint.pm checks.
 *
 * A log entry keeps the level at which it was proposed. Replicas flush at different points, and all
 * must reach the same state from it, so a check of an entry's own level stays for ever. */
#ifndef BASE_LEVEL_STORED_H
#define BASE_LEVEL_STORED_H

#include "base/level.h"

enum {
    LEVEL_FIRST = 1,     /* release 0.1.0-alpha */
    LEVEL_STATE = 2,     /* store format 3, and the replica snapshot format that matches it */
    LEVEL_TXN = 3,       /* transactions: commands from COMMAND_TXN on, and their replica state */
    LEVEL_MEMBERS = 6,   /* membership changes: COMMAND_MEMBERS, FORMAT_LOG_HAS_MEMBERS */
    LEVEL_RAISE = 7,     /* raising versions after a restore: COMMAND_RAISE */
    LEVEL_EXPIRY = 8,    /* expiry, TTLs and fences: COMMAND_EXPIRE, COMMAND_HAS_FENCE */
    LEVEL_LARGE = 9,     /* large values: commands from COMMAND_CHUNK on, FORMAT_RECORD_REFERENCE */
    LEVEL_NAMES = 10,    /* hard links (base/name.h) */
    LEVEL_0_1 = 12,      /* release 0.1.0; from here on, each release has added one level */
    LEVEL_0_2 = 13,      /* history, file ids, authors, range conditions, members' keys */
    LEVEL_0_3 = 14,      /* labels, CONDITION_APPEND, BATCH_IF_LOCKED, indexes and quotas */
    LEVEL_0_4 = 15,      /* chunk files (FORMAT_IDENTITY), CONDITION_PATCH, CONDITION_UNNUMBERED */
    LEVEL_0_5 = 16,      /* owned SQL tables (format 2 of a definition) */
    LEVEL_0_6 = 17,      /* gathered primaries */
    LEVEL_0_7 = 18,      /* sums of grains (FORMAT_IDENTITY_SUMS) */
};
_Static_assert((int)LEVEL_0_7 == (int)LEVEL_FLOOR, "this list ends with the floor");

/* Returns the format number (base/format.h) to write at `level`: `first` at level 1, and `format`
 * from LEVEL_STATE on. A format of LEVEL_0_8 needs a further step here, because the lower levels
 * must keep their numbers. */
static inline uint32_t level_format(uint32_t level, uint32_t first, uint32_t format)
{
    return level < LEVEL_STATE ? first : level == LEVEL_KNOWN ? format + FORMAT_STEP : format;
}

/* Returns the lowest level that the cluster must have reached for format `found` to be written.
 * `found` must be a format that this build reads. */
static inline uint32_t level_of_format(uint32_t found, uint32_t first, uint32_t format)
{
    uint32_t level = LEVEL_FIRST;
    while (level < LEVEL_KNOWN && level_format(level, first, format) < found) {
        level++;
    }
    return level;
}

#endif
