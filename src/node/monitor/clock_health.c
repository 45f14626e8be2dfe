/* Compares the nodes' wall clocks; see clock_health.h.
 *
 * A reported clock is too old by the frame's transit time, so the other clock always looks further
 * behind than it is. The smallest difference of the last few seconds is accurate to about a
 * millisecond. A paused process, a hung link or a suspended machine can delay frames, but the first
 * prompt frame gives a smaller difference and so overrides them. When the local clock jumps, all
 * samples are discarded. Round trips are not measured: a cluster cannot work over a link that keeps
 * delaying every frame by a second.
 *
 * A majority agrees if the clocks of a majority of all nodes lie within AGREE_US of each other. A
 * clock further than FAR_US from their middle looks wrong. A clock between the two limits, such as
 * one that is being slewed, keeps its verdict. With two nodes both must agree, so neither is ever
 * wrong.
 *
 * A verdict changes only after WRONG_US or RIGHT_US, as for disks (slow_disk.c). That keeps
 * primaries from moving back and forth: a clock that jumps every few seconds stays wrong. */
#include "node/monitor/clock_health.h"

#include <string.h>

#include "base/check.h"

enum {
    PERIOD_US = 2 * 1000 * 1000,
    AGREE_US = 1000 * 1000,
    FAR_US = 2 * 1000 * 1000,
    WRONG_US = 1000 * 1000,
    RIGHT_US = 5 * 1000 * 1000,
    LEAP_US = 200 * 1000, /* a jump; slewing moves a clock less between two frames */
};

/* One clock's offset from the local clock. */
struct offset {
    int64_t at_us;
    size_t other; /* the node's slot; LIMIT_NODES for this node */
};

static void turn_period(struct clock_samples *samples, uint64_t now_us)
{
    if (now_us - samples->begun_us < PERIOD_US) {
        return;
    }
    bool is_next = now_us - samples->begun_us < 2ul * PERIOD_US;
    samples->least_us[1] = samples->least_us[0];
    samples->is_known[1] = samples->is_known[0] && is_next;
    samples->is_known[0] = false;
    samples->begun_us = now_us;
}

static int64_t distance(int64_t a, int64_t b)
{
    return a > b ? a - b : b - a;
}

static void note_leap(struct clock_health *clocks, uint64_t now_us, uint64_t own_wall_us)
{
    uint64_t began_us = own_wall_us - now_us;
    if (distance((int64_t)began_us, (int64_t)clocks->own_began_us) > LEAP_US) {
        memset(clocks->samples, 0, sizeof clocks->samples);
        clocks->correct_us = 0; /* the jump may have corrected the clock */
        clocks->is_confirmed = false;
    }
    clocks->own_began_us = began_us;
}

void clock_health_record(struct clock_health *clocks, size_t other, uint64_t now_us,
                         uint64_t own_wall_us, uint64_t wall_us, uint64_t connected_us)
{
    note_leap(clocks, now_us, own_wall_us);
    CHECK(other < LIMIT_NODES && connected_us <= now_us);
    int64_t ceiling_us = (int64_t)(wall_us - connected_us);
    if (clocks->ceilings_us[other] == 0 || ceiling_us < clocks->ceilings_us[other]) {
        clocks->ceilings_us[other] = ceiling_us;
    }
    struct clock_samples *samples = &clocks->samples[other];
    int64_t behind_us = (int64_t)(own_wall_us - wall_us);
    turn_period(samples, now_us);
    samples->last_us = behind_us;
    if (!samples->is_known[0] || behind_us < samples->least_us[0]) {
        samples->least_us[0] = behind_us;
        samples->is_known[0] = true;
    }
}

static bool is_heard(const struct clock_samples *samples)
{
    return samples->is_known[0] || samples->is_known[1];
}

static int64_t least(const struct clock_samples *samples)
{
    return !samples->is_known[1]                         ? samples->least_us[0]
           : !samples->is_known[0]                       ? samples->least_us[1]
           : samples->least_us[0] < samples->least_us[1] ? samples->least_us[0]
                                                         : samples->least_us[1];
}

/* Lists all known clocks by offset, including the local one at 0. Returns their number. */
static size_t sort_offsets(struct clock_health *clocks, uint64_t now_us, size_t count,
                           struct offset offsets[LIMIT_NODES + 1])
{
    size_t known = 0;
    CHECK(count <= LIMIT_NODES);
    for (size_t i = 0; i <= count; i++) {
        struct offset offset = { 0, LIMIT_NODES };
        if (i < count) {
            struct clock_samples *samples = &clocks->samples[i];
            turn_period(samples, now_us);
            if (!is_heard(samples)) {
                continue;
            }
            offset = (struct offset){ -least(samples), i };
        }
        size_t at = known++;
        for (; at > 0 && offsets[at - 1].at_us > offset.at_us; at--) {
            offsets[at] = offsets[at - 1];
        }
        offsets[at] = offset;
    }
    return known;
}

/* Returns the index of the first of the `majority` closest clocks. Returns `known` if they do not
 * agree or are too few. */
static size_t find_majority(const struct offset *offsets, size_t known, size_t majority)
{
    int64_t closest_us = AGREE_US;
    size_t found = known;
    for (size_t i = 0; i + majority <= known; i++) {
        int64_t span_us = offsets[i + majority - 1].at_us - offsets[i].at_us;
        if (span_us <= closest_us) {
            closest_us = span_us;
            found = i;
        }
    }
    return found;
}

/* Returns true if is_wrong has changed. */
static bool judge(struct clock_verdict *verdict, uint64_t now_us, bool looks_wrong)
{
    if (looks_wrong == verdict->is_wrong) {
        verdict->since_us = 0;
        return false;
    }
    if (verdict->since_us == 0) {
        verdict->since_us = now_us;
    }
    if (now_us - verdict->since_us < (verdict->is_wrong ? RIGHT_US : WRONG_US)) {
        return false;
    }
    verdict->is_wrong = !verdict->is_wrong;
    verdict->since_us = 0;
    return true;
}

static bool judge_distance(struct clock_verdict *verdict, uint64_t now_us, int64_t off_us)
{
    bool is_between = off_us > AGREE_US && off_us <= FAR_US;
    return judge(verdict, now_us, is_between ? verdict->is_wrong : off_us > FAR_US);
}

/* Handles clocks without an agreeing majority. No clock can be shown to be wrong then, so all
 * verdicts lapse. The split is reported if the clocks are more than FAR_US apart. */
static enum clock_news judge_split(struct clock_health *clocks, uint64_t now_us,
                                   const struct offset *offsets, size_t known)
{
    const struct offset *first = &offsets[0], *last = &offsets[known - 1];
    const struct offset *far = distance(first->at_us, 0) > distance(last->at_us, 0) ? first : last;
    bool was_wrong = clocks->own.is_wrong;
    clocks->off_us = -far->at_us;
    for (size_t i = 0; i < LIMIT_NODES; i++) {
        clocks->agrees[i] = i == far->other;
        judge(&clocks->others[i], now_us, false);
    }
    judge(&clocks->own, now_us, false);
    bool is_split = last->at_us - first->at_us > FAR_US;
    bool has_changed = judge(&clocks->split, now_us, is_split);
    return has_changed ? (is_split ? CLOCK_SPLIT : CLOCK_AGREED)
           : was_wrong && !clocks->own.is_wrong && !is_split ? CLOCK_RIGHT
                                                             : CLOCK_NO_NEWS;
}

/* Nodes exchange frames only while one leads a group of the other. A verdict about a node that is
 * no longer heard from lapses, because nothing else would ever correct it. */
static void forget_unheard(struct clock_health *clocks, uint64_t now_us, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (!is_heard(&clocks->samples[i])) {
            judge(&clocks->others[i], now_us, false);
        }
    }
}

void clock_health_remove(struct clock_health *clocks, size_t other, size_t count)
{
    size_t last = count - 1;
    clocks->samples[other] = clocks->samples[last];
    clocks->others[other] = clocks->others[last];
    clocks->agrees[other] = clocks->agrees[last];
    clocks->ceilings_us[other] = clocks->ceilings_us[last];
    clocks->samples[last] = (struct clock_samples){ 0 };
    clocks->others[last] = (struct clock_verdict){ 0 };
    clocks->agrees[last] = false;
    clocks->ceilings_us[last] = 0;
}

/* Remembers the range in which a majority of the clocks lie. At least one of them is right. The
 * range is relative to the monotonic clock, so it stays valid when wall clocks jump or the other
 * nodes fall silent. */
static void note_agreement(struct clock_health *clocks, int64_t first_us, int64_t last_us)
{
    int64_t own_us = (int64_t)clocks->own_began_us;
    clocks->agreed = (struct clock_date){ own_us + first_us, own_us + last_us };
    if (first_us >= -AGREE_US && last_us <= AGREE_US) {
        clocks->is_confirmed = true;
    } else if (clocks->own.is_wrong) {
        clocks->is_confirmed = false;
    }
}

enum clock_news clock_health_update(struct clock_health *clocks, uint64_t now_us, size_t count)
{
    struct offset offsets[LIMIT_NODES + 1];
    size_t known = sort_offsets(clocks, now_us, count, offsets), majority = (count + 1) / 2 + 1;
    size_t first = find_majority(offsets, known, majority);
    forget_unheard(clocks, now_us, count);
    if (first == known) {
        return known > 1 ? judge_split(clocks, now_us, offsets, known) : CLOCK_NO_NEWS;
    }
    note_agreement(clocks, offsets[first].at_us, offsets[first + majority - 1].at_us);
    int64_t middle_us = offsets[first + majority / 2].at_us;
    for (size_t i = 0; i < known; i++) {
        if (offsets[i].other < LIMIT_NODES) {
            int64_t off_us = distance(offsets[i].at_us, middle_us);
            clocks->agrees[offsets[i].other] = off_us <= AGREE_US;
            judge_distance(&clocks->others[offsets[i].other], now_us, off_us);
        }
    }
    clocks->off_us = -middle_us;
    clocks->correct_us = distance(middle_us, 0) > AGREE_US ? -middle_us : 0;
    bool was_split = judge(&clocks->split, now_us, false);
    if (judge_distance(&clocks->own, now_us, distance(middle_us, 0))) {
        return clocks->own.is_wrong ? CLOCK_WRONG : CLOCK_RIGHT;
    }
    return was_split ? CLOCK_AGREED : CLOCK_NO_NEWS;
}

/* --- The date */

/* What each source says of the date. Both bounds are sorted, each on its own. */
struct votes {
    int64_t earliest_us[LIMIT_NODES + 2], latest_us[LIMIT_NODES + 2];
    size_t count;
};

static void insert_sorted(int64_t *values, size_t count, int64_t value)
{
    for (; count > 0 && values[count - 1] > value; count--) {
        values[count] = values[count - 1];
    }
    values[count] = value;
}

static void vote(struct votes *votes, struct clock_date date)
{
    insert_sorted(votes->earliest_us, votes->count, date.earliest_us);
    insert_sorted(votes->latest_us, votes->count, date.latest_us);
    votes->count++;
}

static int64_t earlier(int64_t a, int64_t b)
{
    return a < b ? a : b;
}

static int64_t later(int64_t a, int64_t b)
{
    return a > b ? a : b;
}

/* A frame that looks much older than the ones before it was delayed, or its sender's clock was set
 * back. The two bounds cover both cases. */
static struct clock_date date_heard(const struct clock_samples *samples, int64_t own_us)
{
    int64_t least_us = least(samples);
    int64_t most_us = samples->last_us > least_us + LEAP_US ? samples->last_us : least_us;
    return (struct clock_date){ own_us - most_us, own_us - least_us };
}

/* The local clock is in doubt, so it is one vote among the other clocks and the last agreement.
 * More than half of the votes are at or after the earliest date, and more than half are at or
 * before the latest, so a minority cannot move either bound to the unsafe side. */
static struct clock_date date_by_vote(struct clock_health *clocks, uint64_t now_us, size_t count,
                                      bool needs_witness)
{
    int64_t own_us = (int64_t)clocks->own_began_us;
    struct votes votes = { .count = 0 };
    bool has_agreed = clocks->agreed.latest_us != 0;
    vote(&votes, (struct clock_date){ own_us, own_us });
    if (has_agreed) {
        vote(&votes, clocks->agreed);
    }
    for (size_t i = 0; i < count; i++) {
        struct clock_samples *samples = &clocks->samples[i];
        turn_period(samples, now_us);
        if (!is_heard(samples)) {
            continue;
        }
        struct clock_date date = date_heard(samples, own_us);
        if (!has_agreed) {
            /* Delayed frames make a clock look slow. It may be as late as the local one, unless its
             * ceiling proves otherwise. */
            date.latest_us = later(date.latest_us, earlier(own_us, clocks->ceilings_us[i]));
        }
        vote(&votes, date);
    }
    if (votes.count == 1 && needs_witness) { /* after a start, or just after a jump */
        return (struct clock_date){ 0, later(own_us, clocks->last_latest_us) };
    }
    return (struct clock_date){ votes.earliest_us[(votes.count - 1) / 2],
                                votes.latest_us[votes.count / 2] };
}

struct clock_date clock_health_date(struct clock_health *clocks, uint64_t now_us,
                                    uint64_t own_wall_us, size_t count, bool needs_witness)
{
    CHECK(count <= LIMIT_NODES);
    note_leap(clocks, now_us, own_wall_us);
    int64_t own_us = (int64_t)clocks->own_began_us;
    struct clock_date date = clocks->agreed;
    if (clocks->is_confirmed) {
        date.earliest_us = earlier(own_us, date.earliest_us);
        date.latest_us = later(own_us, date.latest_us);
    } else {
        date = date_by_vote(clocks, now_us, count, needs_witness);
    }
    clocks->last_latest_us = date.latest_us;
    return date;
}
