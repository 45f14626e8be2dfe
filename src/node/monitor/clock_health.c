/* Compares the nodes' wall clocks; see clock_health.h.
 *
 * A reported clock is too old by the frame's transit time, which lies between zero and the round
 * trip. Each frame therefore gives a lower and an upper bound on the other clock's offset. The
 * tightest bounds of the last two to four seconds are usually less than a millisecond apart.
 * Congestion, packet loss or a paused process widen them, but cannot make them false. A clock whose
 * bounds are further apart than PRECISE_US takes no part in any verdict, unless both bounds prove
 * that it is far from the local one. When the local clock jumps, all samples are discarded.
 *
 * A clock whose bounds are wide, but prove it to be far, counts with its nearer bound. A wrong
 * clock is still found if its error exceeds the round trip by 2 seconds. A node corrects its time
 * only by the amount that the bounds prove, and the last agreed date stands while it lies within
 * them.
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
    PRECISE_US = AGREE_US / 2,
    ECHO_US = PERIOD_US / 4,
    WRONG_US = 1000 * 1000,
    RIGHT_US = 5 * 1000 * 1000,
    LEAP_US = 200 * 1000, /* a jump; slewing moves a clock less between two frames */
};

/* One clock's offset from the local clock. */
struct offset {
    int64_t least_us, most_us; /* its bounds */
    int64_t at_us;             /* the value by which it is compared with the others */
    size_t other;              /* the node's slot; LIMIT_NODES for this node */
};

static void turn_period(struct clock_samples *samples, uint64_t now_us)
{
    if (now_us - samples->begun_us < PERIOD_US) {
        return;
    }
    bool is_next = now_us - samples->begun_us < 2ul * PERIOD_US;
    samples->previous = is_next ? samples->current : (struct clock_period){ 0 };
    samples->current = (struct clock_period){ 0 };
    samples->begun_us = now_us;
}

static int64_t distance(int64_t a, int64_t b)
{
    return a > b ? a - b : b - a;
}

static int64_t earlier(int64_t a, int64_t b)
{
    return a < b ? a : b;
}

static int64_t later(int64_t a, int64_t b)
{
    return a > b ? a : b;
}

/* Returns the value within the bounds that is closest to `us`. */
static int64_t closest_to(const struct offset *offset, int64_t us)
{
    return later(offset->least_us, earlier(us, offset->most_us));
}

static void narrow(struct clock_period *period, struct clock_period by)
{
    if (!period->is_known) {
        *period = by;
    } else if (by.is_known) {
        period->least_us = later(period->least_us, by.least_us);
        period->most_us = earlier(period->most_us, by.most_us);
    }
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
                         uint64_t own_wall_us, uint64_t wall_us, uint64_t transit_us)
{
    note_leap(clocks, now_us, own_wall_us);
    CHECK(other < LIMIT_NODES);
    struct clock_samples *samples = &clocks->samples[other];
    int64_t least_us = (int64_t)(wall_us - own_wall_us);
    turn_period(samples, now_us);
    samples->last_us = least_us;
    narrow(&samples->current,
           (struct clock_period){ least_us, least_us + (int64_t)transit_us, true });
}

bool clock_health_owes_echo(struct clock_health *clocks, size_t other, uint64_t now_us)
{
    struct clock_samples *samples = &clocks->samples[other];
    if (now_us - samples->echoed_us < ECHO_US) {
        return false;
    }
    samples->echoed_us = now_us;
    return true;
}

/* Returns false if the node has not been heard lately. The bounds cross if its clock has jumped,
 * and the later date then counts. */
static bool find_offset(struct clock_health *clocks, size_t other, uint64_t now_us,
                        struct offset *out)
{
    struct clock_samples *samples = &clocks->samples[other];
    turn_period(samples, now_us);
    struct clock_period both = samples->current;
    narrow(&both, samples->previous);
    *out = (struct offset){ .least_us = both.least_us,
                            .most_us = later(both.least_us, both.most_us),
                            .at_us = both.least_us,
                            .other = other };
    return both.is_known;
}

/* Like find_offset, but returns false too if the link's delay may explain the offset. */
static bool find_evidence(struct clock_health *clocks, size_t other, uint64_t now_us,
                          struct offset *out)
{
    if (!find_offset(clocks, other, now_us, out)) {
        return false;
    }
    if (out->most_us - out->least_us <= PRECISE_US) {
        return true;
    }
    out->at_us = closest_to(out, 0);
    return distance(out->at_us, 0) > FAR_US;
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

/* Lists the clocks that can be judged by offset, including the local one at 0. Returns their
 * number. A verdict about any other clock lapses, because nothing else would ever correct it: nodes
 * exchange frames only while one leads a group of the other. */
static size_t sort_offsets(struct clock_health *clocks, uint64_t now_us, size_t count,
                           struct offset offsets[LIMIT_NODES + 1])
{
    size_t known = 0;
    CHECK(count <= LIMIT_NODES);
    for (size_t i = 0; i <= count; i++) {
        struct offset offset = { .other = LIMIT_NODES };
        if (i < count && !find_evidence(clocks, i, now_us, &offset)) {
            judge(&clocks->others[i], now_us, false);
            clocks->agrees[i] = false;
            continue;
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
    clocks->off_us = -closest_to(far, 0);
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

void clock_health_remove(struct clock_health *clocks, size_t other, size_t count)
{
    size_t last = count - 1;
    clocks->samples[other] = clocks->samples[last];
    clocks->others[other] = clocks->others[last];
    clocks->agrees[other] = clocks->agrees[last];
    clocks->samples[last] = (struct clock_samples){ 0 };
    clocks->others[last] = (struct clock_verdict){ 0 };
    clocks->agrees[last] = false;
}

/* Returns the latest date that a clock is taken to show. The last agreed date stands for as long as
 * the bounds allow it, so a change in the link's delay does not move it. Before any agreement the
 * local clock stands in for it, unless the bounds prove that it is behind. */
static int64_t latest_shown(const struct clock_health *clocks, const struct offset *offset)
{
    int64_t own_us = (int64_t)clocks->own_began_us;
    if (clocks->agreed.latest_us != 0) {
        return own_us + closest_to(offset, clocks->agreed.latest_us - own_us);
    }
    return own_us + (offset->least_us > 0 ? offset->most_us : closest_to(offset, 0));
}

/* Remembers the range in which a majority of the clocks lie. At least one of them is right. The
 * range is relative to the monotonic clock, so it stays valid when wall clocks jump or the other
 * nodes fall silent. */
static void note_agreement(struct clock_health *clocks, const struct offset *offsets, size_t count)
{
    struct clock_date agreed = { INT64_MAX, INT64_MIN };
    for (size_t i = 0; i < count; i++) {
        int64_t earliest_us = (int64_t)clocks->own_began_us + offsets[i].least_us;
        agreed.earliest_us = earlier(agreed.earliest_us, earliest_us);
        agreed.latest_us = later(agreed.latest_us, latest_shown(clocks, &offsets[i]));
    }
    clocks->agreed = agreed;
    if (offsets[0].at_us >= -AGREE_US && offsets[count - 1].at_us <= AGREE_US) {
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
    if (first == known) {
        return known > 1 ? judge_split(clocks, now_us, offsets, known) : CLOCK_NO_NEWS;
    }
    note_agreement(clocks, &offsets[first], majority);
    int64_t middle_us = closest_to(&offsets[first + majority / 2], 0);
    for (size_t i = 0; i < known; i++) {
        if (offsets[i].other < LIMIT_NODES) {
            int64_t off_us = distance(closest_to(&offsets[i], middle_us), middle_us);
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

/* A frame that looks much older than the ones before it was delayed, or its sender's clock was set
 * back. The two bounds cover both cases. */
static struct clock_date date_heard(const struct clock_health *clocks, const struct offset *offset)
{
    int64_t last_us = clocks->samples[offset->other].last_us;
    int64_t least_us = last_us < offset->least_us - LEAP_US ? last_us : offset->least_us;
    return (struct clock_date){ (int64_t)clocks->own_began_us + least_us,
                                latest_shown(clocks, offset) };
}

/* The local clock is in doubt, so it is one vote among the other clocks and the last agreement.
 * More than half of the votes are at or after the earliest date, and more than half are at or
 * before the latest, so a minority cannot move either bound to the unsafe side. */
static struct clock_date date_by_vote(struct clock_health *clocks, uint64_t now_us, size_t count,
                                      bool needs_witness)
{
    int64_t own_us = (int64_t)clocks->own_began_us;
    struct votes votes = { .count = 0 };
    vote(&votes, (struct clock_date){ own_us, own_us });
    if (clocks->agreed.latest_us != 0) {
        vote(&votes, clocks->agreed);
    }
    for (size_t i = 0; i < count; i++) {
        struct offset offset;
        if (find_offset(clocks, i, now_us, &offset)) {
            vote(&votes, date_heard(clocks, &offset));
        }
    }
    if (votes.count == 1 && needs_witness) { /* after a start, or just after a jump */
        return (struct clock_date){ 0, later(own_us, clocks->last_latest_us) };
    }
    if (votes.earliest_us[votes.count / 2] > own_us + FAR_US) {
        clocks->reached_us = votes.earliest_us[votes.count / 2];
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
    clocks->reached_us = 0;
    if (clocks->is_confirmed) {
        date.earliest_us = earlier(own_us, date.earliest_us);
        date.latest_us = later(own_us, date.latest_us);
    } else {
        date = date_by_vote(clocks, now_us, count, needs_witness);
    }
    clocks->last_latest_us = date.latest_us;
    return date;
}
