/* Hybrid logical time, the log's: 52 bits of microseconds since 1970, then 12 bits of counter. Good until the year 2112.
 *
 * Strictly increasing along a log, whatever clocks do. It is the wall clock where that is ahead; else it goes on by itself: by the
 * monotonic clock, a little slower than that, so that what has got ahead by a slip of some clock is caught up with in the end
 * (a second in eight, a day in eight days) and what counts by this time, a session's age, passes meanwhile. More entries than the
 * counter has numbers borrow from the next microsecond, which is harmless.
 *
 * Who asks for it reads both clocks at that moment, the wall clock first. With the monotonic clock of an earlier moment the log's time
 * would pass for as long again, each node would take that over from the other, and answers that go to and fro would push it ahead.
 *
 * So this time is no date to show. An entry whose time is far ahead of its primary's wall clock is *dated*: it brings what that
 * clock said as the record's modification time, and its time ends with a counter that no other entry's has (store/record.h). */
#ifndef BASE_HLC_H
#define BASE_HLC_H

#include <stdbool.h>
#include <stdint.h>

enum {
    HLC_COUNTER_BITS = 12,
    HLC_DATED = (1 << HLC_COUNTER_BITS) - 1, /* the counter of dated entries */
    /* Ahead of the wall clock by more than that, an entry is dated. Less is common, and costs nothing: nodes' clocks differ. */
    HLC_DATED_US = 1000 * 1000,
    HLC_SLOWER = 8, /* by that part of it it is slower than a clock when it goes on by itself */
};

/* What a node knows of the log's time. Zeroed: nothing. */
struct hlc {
    uint64_t time; /* the newest that any entry has */
    /* From where it goes on by itself: a time, and the monotonic clock then. */
    uint64_t base, base_us;
    int64_t ahead_us; /* by so much the own wall clock is known to be ahead of the right time (node/monitor/clock_health.h) */
};

/* The right time, as far as that is known, by what the wall clock shows. */
static inline uint64_t hlc_wall(const struct hlc *clock, uint64_t shown_us)
{
    return shown_us - (uint64_t)clock->ahead_us;
}

static inline uint64_t hlc_from_us(uint64_t wall_us)
{
    return wall_us << HLC_COUNTER_BITS;
}

static inline uint64_t hlc_to_us(uint64_t time)
{
    return time >> HLC_COUNTER_BITS;
}

static inline bool hlc_is_dated(uint64_t time)
{
    return (time & HLC_DATED) == HLC_DATED;
}

/* The log's time at this moment, at or above all that is known. */
static inline uint64_t hlc_now(const struct hlc *clock, uint64_t wall_us, uint64_t now_us)
{
    uint64_t wall = hlc_from_us(wall_us);
    uint64_t passed_us = now_us > clock->base_us ? now_us - clock->base_us : 0;
    uint64_t time = clock->base + hlc_from_us(passed_us - passed_us / HLC_SLOWER);
    time = time > clock->time ? time : clock->time;
    return wall > time ? wall : time;
}

/* There is an entry of that time. The wall clock plays no part: if it is ahead now and is set back
 * later, the log's time must go on from here instead of standing still. */
static inline void hlc_hear(struct hlc *clock, uint64_t time, uint64_t now_us)
{
    if (time > hlc_now(clock, 0, now_us)) {
        clock->base = time;
        clock->base_us = now_us;
    }
    clock->time = time > clock->time ? time : clock->time;
}

/* Whether entries of this moment are to be dated. */
static inline bool hlc_is_ahead(const struct hlc *clock, uint64_t wall_us, uint64_t now_us)
{
    return hlc_to_us(hlc_now(clock, wall_us, now_us)) > wall_us + HLC_DATED_US;
}

/* The time of the next entry, above all that were given or heard. */
static inline uint64_t hlc_next(struct hlc *clock, uint64_t wall_us, uint64_t now_us, bool is_dated)
{
    uint64_t now = hlc_now(clock, wall_us, now_us);
    uint64_t time = now > clock->time ? now : clock->time + 1;
    time = is_dated ? time | HLC_DATED : hlc_is_dated(time) ? time + 1 : time;
    if (now == hlc_from_us(wall_us)) {
        clock->base = time;
        clock->base_us = now_us;
    }
    clock->time = time;
    return time;
}

#endif
