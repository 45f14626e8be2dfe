/* The nodes' disks compared: is this node's the slow one (src/node/README.md)?
 *
 * Each node measures how long its log's batches and its store's flushes take, and tells the others with every frame. A node whose
 * log is much slower than that of a majority, for a while, is slow; so is one whose flushes are, once they hold up
 * writes. Its primaries are handed to others, and it gets none back until it has been well for longer.
 *
 * A node without room for writes hands its primaries over in the same way. That needs no
 * comparison: a primary stays where no majority of other replicas is fit (replica_prefer).
 * Arithmetic only: no clock, no disk. */
#ifndef NODE_SLOW_DISK_H
#define NODE_SLOW_DISK_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* What was found of one measure. Zeroed: well. */
struct slow_disk_verdict {
    bool is_slow;
    uint64_t since_us;  /* it looks otherwise than is_slow says, since then, but for stalls; 0: it doesn't */
    uint64_t stall_us;  /* a slow one that looked well looks slow again since then; 0: it doesn't */
    uint64_t middle_us; /* what the own measure was compared with last */
};

/* Zeroed: there is room. */
struct slow_disk_room {
    bool is_full;
    uint64_t full_us;       /* when it last had no room */
    uint64_t refused_bytes; /* the largest write that it refused recently, */
    uint64_t refused_us;    /* and when */
};

struct slow_disk {
    struct slow_disk_verdict log, flush;
    struct slow_disk_room room;
};

/* Both from the tick. own_us: the own measure, others_us: what the other nodes said of theirs; 0: not known. True: is_slow has
 * changed. At most LIMIT_NODES others. */

/* The measure: what a batch of the log takes (log_latency_us). */
bool slow_disk_look_log(struct slow_disk *disks, uint64_t now_us, uint64_t own_us, const uint64_t *others_us, size_t count);
/* The measure: what a flush takes, the one that is under way counted in. is_felt: the log or the overlay is nearly full,
 * and a flush is under way: nobody is slow whose flush holds up nothing. */
bool slow_disk_look_flush(struct slow_disk *disks, uint64_t now_us, uint64_t own_us, bool is_felt, const uint64_t *others_us, size_t count);

/* These two also serve slow_network.h. The first returns the lower median of the measures that are
 * known, or 0. The second updates a verdict with the delays that slow_disk.c describes, and returns
 * whether is_slow has changed. */
uint64_t slow_disk_median(uint64_t own_us, const uint64_t *others_us, size_t count);
bool slow_disk_judge(struct slow_disk_verdict *verdict, uint64_t now_us, bool looks_slow,
                     bool is_clearly_well);

/* The size of a write that must fit for the node to count as having room. */
uint64_t slow_disk_room_wanted(const struct slow_disk *disks, uint64_t now_us);
/* From the tick. `has_room`: a write of that size would be admitted. True: is_full has changed. */
bool slow_disk_look_room(struct slow_disk *disks, uint64_t now_us, bool has_room);
/* A write was refused for lack of room. True: is_full has changed. */
bool slow_disk_note_refusal(struct slow_disk *disks, uint64_t now_us, uint64_t bytes);

/* By the log or by the flushes. */
bool slow_disk_is_slow(const struct slow_disk *disks);
/* Slow or full: this node should lead nothing. */
bool slow_disk_is_unfit(const struct slow_disk *disks);

#endif
