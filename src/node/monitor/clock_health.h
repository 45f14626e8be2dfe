/* The nodes' wall clocks compared: whose is wrong?
 *
 * Each node tells the others what its clock shows with the frames that it sends them anyway. A node whose clock is seconds off those of a
 * majority, for a while, is wrong: its primaries are handed to others, because primaries date what is written. Every node judges all,
 * itself included, from what it hears. Until they are, the majority's time stands in for the own. Where no majority agrees nobody is wrong, and leadership stays where it is.
 * Arithmetic only: no clock. */
#ifndef NODE_CLOCK_HEALTH_H
#define NODE_CLOCK_HEALTH_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/limits.h"

/* How far another clock is behind the own one, as heard. Zeroed: not known. */
struct clock_ear {
    int64_t least_us[2]; /* of the period at hand, and of the one before */
    uint64_t begun_us;   /* when the one at hand began; 0: nothing was heard yet */
    int64_t last_us;     /* of the newest frame */
    bool is_known[2];
};

/* Bounds on the true date, each as the date at which the own monotonic clock was 0 (µs since 1970).
 * They hold while most of the clocks that this node hears are right. */
struct clock_date {
    int64_t earliest_us; /* 0: unknown */
    int64_t latest_us;
};

/* What was found of one node. Zeroed: right. */
struct clock_verdict {
    bool is_wrong;
    uint64_t since_us; /* it looks otherwise than is_wrong says since then; 0: it doesn't */
};

/* Zeroed: nothing is known. */
struct clock_health {
    struct clock_ear ears[LIMIT_NODES];
    /* For each other clock, an upper bound on its date that holds however long frames were delayed;
     * 0 if unknown. It is the date of a frame, assuming that the frame left when its connection
     * began. */
    int64_t ceilings_us[LIMIT_NODES];
    uint64_t own_began_us; /* by the own wall clock: when the monotonic one was 0 */
    struct clock_verdict others[LIMIT_NODES], own;
    struct clock_verdict split; /* clocks differ, and no majority says which is right */
    int64_t off_us;             /* the own clock against the majority's, or where there is none, against the farthest; ahead is positive */
    bool agrees[LIMIT_NODES];   /* who is that */
    int64_t correct_us;         /* what is to be taken from the own clock: a majority says so. 0: it is as good as theirs */
    struct clock_date agreed;   /* the range of the last majority that agreed; zeroed: none yet */
    bool is_confirmed;          /* the own clock agreed with a majority and has not jumped since */
    int64_t told_latest_us;     /* the last result of clock_health_date */
};

/* Records that another node's clock showed wall_us when it sent the frame that arrives now.
 * connected_us is the own monotonic time at which the frame's connection was dialled or
 * accepted. */
void clock_health_hear(struct clock_health *clocks, size_t other, uint64_t now_us, uint64_t own_wall_us,
                       uint64_t wall_us, uint64_t connected_us);

/* The other node is gone; the last of `count` takes its place. */
void clock_health_remove(struct clock_health *clocks, size_t other, size_t count);

enum clock_news { CLOCK_NO_NEWS, CLOCK_WRONG, CLOCK_RIGHT, CLOCK_SPLIT, CLOCK_UNITED };
/* From the tick; count: of the other nodes. What has changed for the own clock. */
enum clock_news clock_health_update(struct clock_health *clocks, uint64_t now_us, size_t count);

/* Returns bounds on the date. A TTL starts at the latest date and is compared with the earliest,
 * so a wrong clock can delay an expiry but cannot advance it. `count` is the number of other nodes.
 * With `needs_witness`, the own clock alone establishes no earliest date. */
struct clock_date clock_health_date(struct clock_health *clocks, uint64_t now_us,
                                    uint64_t own_wall_us, size_t count, bool needs_witness);

#endif
