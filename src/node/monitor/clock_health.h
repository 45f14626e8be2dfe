/* Compares the nodes' wall clocks, finds those that are wrong, and estimates the date.
 *
 * Each node reports its clock in the Raft frames that it sends. A clock is wrong if it stays
 * seconds away from the clocks of a majority. Primaries put the date on writes, so a node with a
 * wrong clock hands its primaries to other nodes, and uses the majority's time until it has done
 * so. Every node judges all clocks, including its own. If no majority agrees, no clock is wrong and
 * the primaries stay where they are.
 *
 * This module only computes; its caller, node_clocks.c, reads the clocks. It allocates nothing and
 * cannot fail.
 *
 * A node does not trust its own wall clock for the date until a majority of the nodes has agreed
 * with it, and again after the clock jumps. Until then it takes the median of its own clock, the
 * clocks of the nodes that it hears, and the last agreed date, which it carries on its monotonic
 * clock. If that leaves two candidates, a TTL starts at the later date and is compared with the
 * earlier one. A wrong clock can therefore delay an expiry, but cannot advance it while most of
 * those clocks are right. The delay needs a tie: a node that starts with a fast clock and reaches
 * only one other node dates its writes by its own clock. */
#ifndef NODE_CLOCK_HEALTH_H
#define NODE_CLOCK_HEALTH_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/limits.h"

/* Bounds on how far another clock is ahead of the local one. Zeroed means unknown. */
struct clock_samples {
    struct clock_period {
        int64_t least_us, most_us; /* the tightest bounds of all frames */
        bool is_known;
    } current, previous;
    uint64_t begun_us;  /* start of the current period; 0 before the first sample */
    int64_t last_us;    /* the lower bound of the newest frame */
    uint64_t echoed_us; /* see clock_health_owes_echo */
};

/* Bounds on the true date (wall-clock time). Add the local monotonic time to a bound to get µs
 * since 1970. The bounds hold while most of the clocks that this node receives are right. */
struct clock_date {
    int64_t earliest_us; /* 0: unknown */
    int64_t latest_us;
};

/* The verdict on one clock. Zeroed means right. */
struct clock_verdict {
    bool is_wrong;
    uint64_t since_us; /* since when the samples contradict is_wrong; 0 if they agree */
};

/* Zeroed means that nothing is known. */
struct clock_health {
    struct clock_samples samples[LIMIT_NODES];
    uint64_t own_began_us; /* the local wall clock's date at monotonic time 0 */
    struct clock_verdict others[LIMIT_NODES], own;
    struct clock_verdict split; /* clocks differ and no majority agrees */
    /* How far the local clock is ahead of the majority's time. If no majority agrees, how far it is
     * ahead of the clock that differs most from it. */
    int64_t off_us;
    bool agrees[LIMIT_NODES]; /* the clocks that off_us refers to */
    /* What to subtract from the local clock to get the majority's time; 0 if it agrees with
     * them. */
    int64_t correct_us;
    struct clock_date agreed; /* the range of the last majority that agreed; zeroed: none yet */
    bool is_confirmed;        /* the local clock agreed with a majority and has not jumped since */
    int64_t last_latest_us;   /* the last result of clock_health_date */
    /* The date that at least half of the votes have provably reached, if the local clock is in
     * doubt and far behind it. Otherwise 0. Set by clock_health_date. */
    int64_t reached_us;
};

/* Records that another node's clock showed wall_us when it sent the frame that arrives now.
 * The frame was under way for at most transit_us. */
void clock_health_record(struct clock_health *clocks, size_t other, uint64_t now_us,
                         uint64_t own_wall_us, uint64_t wall_us, uint64_t transit_us);

/* Returns true now and then. The caller must then answer the other node's frame at once, so that
 * the other node learns a round trip even if it leads no group and so asks nothing. */
bool clock_health_owes_echo(struct clock_health *clocks, size_t other, uint64_t now_us);

/* Forgets a node that has left. The last of the `count` nodes takes its slot. */
void clock_health_remove(struct clock_health *clocks, size_t other, size_t count);

enum clock_news { CLOCK_NO_NEWS, CLOCK_WRONG, CLOCK_RIGHT, CLOCK_SPLIT, CLOCK_AGREED };
/* Updates the verdicts; called from the tick. `count` is the number of other nodes. Returns what
 * has changed for the local clock. */
enum clock_news clock_health_update(struct clock_health *clocks, uint64_t now_us, size_t count);

/* Returns bounds on the date. A TTL starts at the latest date and is compared with the earliest, so
 * a wrong clock can delay an expiry but cannot advance it. `count` is the number of other nodes.
 * If `needs_witness` is set and only the local clock is known, earliest_us is 0 (unknown). */
struct clock_date clock_health_date(struct clock_health *clocks, uint64_t now_us,
                                    uint64_t own_wall_us, size_t count, bool needs_witness);

#endif
