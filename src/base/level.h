/* The feature level: one number that says which features every node of a cluster supports. It never
 * decreases.
 *
 * Each build supports the levels from LEVEL_FLOOR to LEVEL_KNOWN, and announces the latter in its
 * handshakes. The cluster's level is stored in its topology and rises once all nodes support a
 * higher one. Nothing above the cluster's level is proposed, sent or stored, so until it rises any
 * node can be downgraded to its previous build. A build that finds a level above LEVEL_KNOWN stops
 * before it applies or changes anything.
 *
 * LEVEL_FLOOR is the level of the previous release. Nodes and clients refuse a program that
 * announces less, and a node raises older data to the floor (node/node_level.h). So no code needs
 * to ask for a feature of the floor or below. Each release moves the floor, and deletes the checks
 * that have become constant.
 *
 * With --feature-level-max, a node announces that level instead, and stops at a higher one. So all
 * nodes can run a new build while the level, and with it the way back, stays as it was.
 *
 * Every new command, record kind or verb between nodes must name the level that introduced it.
 *
 * Code that needs a feature compares topology->feature_level with the feature's constant. Below
 * that level, a node refuses the request, usually with ERR_UNSUPPORTED. */
#ifndef BASE_LEVEL_H
#define BASE_LEVEL_H

#include "base/format.h"

enum {
    LEVEL_FIRST = 1,
    LEVEL_STATE = 2, /* store format 3, and the replica snapshot format that matches it */
    LEVEL_TXN = 3, /* transactions: commands from COMMAND_TXN on, their replica state, VERB_STEP */
    LEVEL_SNAPSHOT = 4, /* read snapshots across all partitions: VERB_PIN */
    LEVEL_USERS = 5, /* users and grants: VERB_USERS, operations on keys of the control group */
    /* Membership changes: COMMAND_MEMBERS, FORMAT_LOG_HAS_MEMBERS, messages from RAFT_LEAVE on. */
    LEVEL_MEMBERS = 6,
    LEVEL_RAISE = 7, /* raising versions after a restore: COMMAND_RAISE */
    LEVEL_EXPIRY = 8, /* expiry, TTLs and fences: COMMAND_EXPIRE, COMMAND_HAS_FENCE */
    LEVEL_LARGE = 9, /* large values: commands from COMMAND_CHUNK on, FORMAT_RECORD_REFERENCE */
    /* Hard links (base/name.h), and puts that replace a large value while it moves to another
     * key. */
    LEVEL_NAMES = 10,
    LEVEL_PROMISE = 11, /* cache leases: VERB_PROMISE, VERB_HOLD */
    LEVEL_LOOK = 12, /* path lookups: VERB_LOOK */
    LEVEL_0_2 = 13, /* release 0.2.0; from here on, each release adds at most one level */
    /* Also labels in the author of a write (base/author.h), CONDITION_APPEND, VERB_VALIDATE with
     * CONSISTENCY_TENTATIVE, and the timing fields of Raft frames (peer/distance.h). */
    LEVEL_0_3 = 14, /* row locks: VERB_ROW_LOCK, BATCH_IF_LOCKED, TXN_LOCKS_HELD */
    /* Also CONDITION_UNNUMBERED, VERB_GENERATION, holes in backups, and fewer than 16
     * partitions. */
    LEVEL_0_4 = 15, /* release 0.4.0: chunk files (FORMAT_IDENTITY), CONDITION_PATCH */
    /* Also failed backup attempts, and the dates of a recovery. */
    LEVEL_0_5 = 16, /* release 0.5.0: owned SQL tables (format 2 of a definition) */
    LEVEL_0_6 = 17, /* release 0.6.0: VERB_CHUNK_HOLD, gathered primaries, reports of mounts */
    LEVEL_0_7 = 18, /* release 0.7.0: sums of grains (FORMAT_IDENTITY_SUMS) */
    LEVEL_0_8 = 19, /* release 0.8.0: the times of removed users and nodes (base/issuance.h) */
    LEVEL_FLOOR = LEVEL_0_7,
    LEVEL_KNOWN = LEVEL_0_8 + FORMAT_STEP,
};

#define LEVEL_FLOOR_RELEASE "0.7.0"

/* What users are told while a node's data is below the floor. */
#define LEVEL_UNCONVERTED_TEXT                                                                     \
    "the data is from a release before " LEVEL_FLOOR_RELEASE ", and opens when a majority of "     \
    "the nodes runs the new release: stop all older nodes, upgrade them, and start them"

/* Add each new format to the table of t/lib/Cairn/GoingBack.pm. */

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
