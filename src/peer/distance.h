/* Measures the network's round trip to another node, and exchanges opinions on whether it is slow.
 *
 * The measurement sends no frames of its own. Every Raft frame carries a *stamp*, the sender's
 * monotonic time, and an *echo*: the last stamp that the sender received, plus the time for which
 * it has held that stamp. The receiver subtracts the echo from its clock. The result excludes the
 * other node's disk, and needs no agreement between the clocks. A stamp that was held for long is
 * not echoed, because the clocks may run at slightly different rates.
 *
 * The estimate is the lowest sample of the last 2.5 to 5 seconds. A busy machine delays many frames
 * but not all of them, so it does not look distant. round_trip.h differs in that: it estimates how
 * long an answer usually takes, with the delays.
 *
 * Each frame also carries the sender's opinion of the link, which node/monitor/slow_network.h forms
 * and uses. A zeroed struct knows nothing.
 *
 * cairn_round_trip_us is the median of a node's links. A node that leads nothing gets an echo twice
 * a second, because the comparison of clocks needs one. */
#ifndef PEER_DISTANCE_H
#define PEER_DISTANCE_H

#include <stdbool.h>
#include <stdint.h>

/* How a link compares with the other links of the node that judges it. Stable on the wire. */
enum distance_opinion { DISTANCE_UNKNOWN, DISTANCE_NEAR, DISTANCE_DOUBTFUL, DISTANCE_FAR };

enum {
    DISTANCE_WINDOW_US = 2500 * 1000,
    DISTANCE_HELD_MAX_US = 50 * 1000,
};

struct distance {
    uint32_t stamp;    /* the last one received; 0 once it has been echoed */
    uint64_t stamp_us; /* when it arrived */
    struct distance_window {
        uint32_t least_us, count;
    } current, previous;
    uint64_t window_us;                         /* when the current window began */
    enum distance_opinion opinion, its_opinion; /* this node's; the other node's, as of stamp_us */
};

/* Returns the timing field of a frame that leaves now: the stamp, then the echo, 32 bits each. 0
 * means none. Both wrap around after 71 minutes. */
static inline uint64_t distance_stamp(struct distance *distance, uint64_t now_us)
{
    uint64_t held_us = now_us - distance->stamp_us;
    uint32_t echo = distance->stamp && held_us <= DISTANCE_HELD_MAX_US
                        ? distance->stamp + (uint32_t)held_us
                        : 0;
    distance->stamp = 0;
    return now_us << 32 | echo;
}

/* Takes the timing field and the opinion of a frame that has arrived. */
static inline void distance_hear(struct distance *distance, uint64_t timing, uint32_t opinion,
                                 uint64_t now_us)
{
    struct distance_window *window = &distance->current;
    distance->stamp = (uint32_t)(timing >> 32);
    distance->stamp_us = now_us;
    distance->its_opinion = opinion <= DISTANCE_FAR ? opinion : DISTANCE_UNKNOWN;
    if ((uint32_t)timing != 0) {
        int32_t us = (int32_t)((uint32_t)now_us - (uint32_t)timing);
        uint32_t sample_us = us > 0 ? (uint32_t)us : 1; /* a faster clock overstates its hold */
        if (window->count++ == 0 || sample_us < window->least_us) {
            window->least_us = sample_us;
        }
    }
}

/* Forgets old samples. Call it periodically. */
void distance_age(struct distance *distance, uint64_t now_us);
/* Returns the estimate, or 0 without recent samples. */
uint32_t distance_us(const struct distance *distance);
/* Whether the estimate rests on enough samples, over enough time, to judge the link by it. */
bool distance_is_settled(const struct distance *distance);

#endif
