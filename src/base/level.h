/* The feature level: what every node of a cluster understands, as one number that only rises.
 *
 * Each build knows the levels up to LEVEL_KNOWN, and says so when nodes greet (98c23db says nothing: level 1). The cluster's level stands in its
 * topology. It rises when all nodes know a higher one, and nothing above it is proposed, sent or stored: so until then any node may go back to
 * the build that it had. A build that meets a higher level than it knows stops before it applies or changes anything.
 *
 * A new command, kind of record or verb between nodes names the level that it came with. */
#ifndef BASE_LEVEL_H
#define BASE_LEVEL_H

#include "base/format.h"

enum {
    LEVEL_FIRST = 1,
    LEVEL_STATE = 2, /* the store's format 3, and images that hold as much */
    LEVEL_TXN = 3,   /* transactions: commands from COMMAND_TXN on, what a replica's state holds of them, VERB_STEP */
    LEVEL_SNAPSHOT = 4, /* snapshots over all partitions: VERB_PIN */
    LEVEL_USERS = 5, /* users and their rights: VERB_USERS, operations on keys of the control group */
    LEVEL_MEMBERS = 6, /* groups whose members change: COMMAND_MEMBERS, FORMAT_LOG_HAS_MEMBERS, messages from RAFT_LEAVE on */
    LEVEL_RAISE = 7, /* versions that are lifted: COMMAND_RAISE */
    LEVEL_EXPIRY = 8, /* keys that end, fences: COMMAND_EXPIRE, COMMAND_HAS_FENCE, times to live */
    LEVEL_LARGE = 9, /* large values: commands from COMMAND_CHUNK on, records of kind FORMAT_RECORD_REFERENCE */
    LEVEL_NAMES = 10, /* files with several names: base/name.h; puts that take a large value's place while it moves to another key */
    LEVEL_PROMISE = 11, /* nodes wait for clients that keep what they read: VERB_PROMISE, VERB_HOLD */
    LEVEL_LOOK = 12, /* VERB_LOOK */
    LEVEL_0_2 = 13, /* release 0.2.0; from here on, each release adds at most one level */
    LEVEL_KNOWN = LEVEL_0_2 + FORMAT_STEP,
};

/* The number of a format (base/format.h) as it is written at a level: `first` at the first one, `format` from LEVEL_STATE on. */
static inline uint32_t level_format(uint32_t level, uint32_t first, uint32_t format)
{
    return level < LEVEL_STATE ? first : level == LEVEL_KNOWN ? format + FORMAT_STEP : format;
}

/* What was written in a format says that the cluster had come to this level at least. `found` is a number that this build reads. */
static inline uint32_t level_of_format(uint32_t found, uint32_t first, uint32_t format)
{
    uint32_t level = LEVEL_FIRST;
    while (level < LEVEL_KNOWN && level_format(level, first, format) < found) {
        level++;
    }
    return level;
}

#endif
