/* Starts: which starts of itself a node's disk has seen, and which starts of each other node it has heard of. A node whose peers
 * know a start that its own disk knows nothing of has a disk that was put back to an earlier state (docs/reference/limits.md).
 *
 * Every start has a number, one above the last one's, and a random id, the boot id: a disk that is put back uses numbers again, but
 * never with the same ids.
 *
 * The file `starts` holds two slots, written in turn, in place, so that a full disk does not matter and a torn write spoils only
 * what was being written. Slot, STARTS_SLOT_BYTES:
 *
 *   offset size field
 *        0    4 magic
 *        4    4 CRC32C of bytes 8 to the end of the last mark
 *        8    8 sequence: the greater one counts
 *       16    4 own marks
 *       20    4 marks of others
 *       24      own marks, the newest last, 16 bytes each: number, boot id
 *        …      marks of others, 24 bytes each: node id, number, boot id; the first one of a node is its newest
 *
 * A file that is lost or damaged knows no start: the peers then say that the disk is older, and rightly so. Blocks; starts are rare,
 * and one takes a write in place and a sync. */
#ifndef NODE_BOOT_HISTORY_H
#define NODE_BOOT_HISTORY_H

#include "base/limits.h"
#include "env/env.h"

enum {
    STARTS_KEPT = 32, /* own ones; a peer that last heard of an older start can't tell */
    STARTS_SLOT_BYTES = 4096,
};

struct boot_history_mark {
    uint64_t number, boot_id; /* number 0: none */
};

struct boot_history {
    struct env *env;
    char *path, *directory; /* owned */
    uint64_t sequence;
    struct boot_history_mark own[STARTS_KEPT]; /* by their numbers; two may have the same, see boot_history_adopt */
    uint32_t own_count;
    struct boot_history_peer {
        uint64_t node_id;
        struct boot_history_mark mark;
    } peers[LIMIT_NODES]; /* each node's newest first; they share the room */
    uint32_t peer_count;
};

/* Reads what is there. ERR_IO; a missing or damaged file is an empty one. */
int boot_history_open(struct boot_history *starts, struct env *env, const char *directory, struct err *err);
void boot_history_fini(struct boot_history *starts);
/* Makes durable what the calls below have changed. ERR_IO, ERR_DISK_FULL (only where the file has yet to be made). */
int boot_history_save(struct boot_history *starts, struct err *err);

/* The node starts once more. */
void boot_history_begin(struct boot_history *starts, uint64_t boot_id);
/* Peers know the starts `lost`, and the own disk does not: it goes on behind them. */
void boot_history_adopt(struct boot_history *starts, const struct boot_history_mark *lost, size_t count, uint64_t boot_id);
/* The newest own one. */
struct boot_history_mark boot_history_newest(const struct boot_history *starts);
/* The newest start of another node that is known; number 0: none is. */
struct boot_history_mark boot_history_of(const struct boot_history *starts, uint64_t node_id);
/* All that are known of it, newest first, at most STARTS_KEPT. Returns how many. */
size_t boot_history_all_of(const struct boot_history *starts, uint64_t node_id, struct boot_history_mark *out);
/* Another node's own starts, as in `own`, take the place of what was known of it: the newest ones, as many as its share of the room is.
 * True: that changed something. */
bool boot_history_learn(struct boot_history *starts, uint64_t node_id, const struct boot_history_mark *own, size_t count);
/* That node is gone from the cluster. */
void boot_history_forget(struct boot_history *starts, uint64_t node_id);
/* Adds one to a list that is as `own`; the oldest goes if STARTS_KEPT are there. */
void boot_history_insert(struct boot_history_mark *own, uint32_t *count, struct boot_history_mark mark);
bool boot_history_has(const struct boot_history_mark *own, size_t count, struct boot_history_mark mark);
/* Whether a disk with these starts, as in `own`, is older than the start `known` of the same node. */
bool boot_history_are_older(const struct boot_history_mark *own, size_t count, struct boot_history_mark known);

#endif
