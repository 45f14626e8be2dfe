/* Compares this node's disk with those of the others; see slow_disk.h.
 *
 * The reference is the median of all nodes, this one included: where most disks are slow, a
 * handover would not help. A disk becomes slow when it has looked slow for SLOW_US. It is well
 * again when it has not looked slow for WELL_US and is clearly well by then, or else after
 * DOUBTFUL_US. The longer time keeps primaries from moving back and forth. It must be finite: a
 * disk may be slower than the others by nature, and one incident must not exclude it for ever.
 * A single stall neither makes a disk slow nor keeps it from becoming well.
 *
 * The log looks slow if it is *far* from the median, and is clearly well if it is *near*. Flushes
 * look slow if they are far and hold up writes, and are clearly well if they are not far. They
 * have no second limit, because their duration varies too much with the amount of data.
 *
 * The log is far at over 10 times the median and 6 ms above it, and near at under 4 times or under
 * 4 ms above. Flushes are far at over 4 times the median and 2 s above it, and hold up writes while
 * the log exceeds twice its budget, or the overlay is nearly full.
 *
 * Each node times its own disk. Timing the followers' acknowledgements instead would also measure
 * the network and the load. */
#include "node/monitor/slow_disk.h"

#include "base/check.h"
#include "base/limits.h"

enum {
    SLOW_US = 1500 * 1000,
    WELL_US = 10 * 1000 * 1000,
    DOUBTFUL_US = 300 * 1000 * 1000,
    STALL_US = 500 * 1000,     /* what is shorter is one, where it is to be well */
    ROOM_US = 5 * 1000 * 1000, /* a full node must have room this long before primaries return */
    ROOM_BYTES = 64 << 10,     /* a full store may still take a few bytes */
    REFUSAL_US = 60 * 1000 * 1000, /* a larger write that was refused must fit, for this long */
};

/* A limit relative to the median. A measure must exceed both parts, because a large factor does not
 * matter if the difference is small. */
struct line {
    uint64_t factor, margin_us;
};

static const struct line log_far = { 10, 6 * 1000 }, log_near = { 4, 4 * 1000 };
static const struct line flush_far = { 4, 2000 * 1000 };

/* Of those that are known; with an even number the lesser of the two in the middle: a node of two may be the slow one, too. */
uint64_t slow_disk_median(uint64_t own_us, const uint64_t *others_us, size_t count)
{
    uint64_t sorted[LIMIT_NODES + 1];
    size_t known = 0;
    CHECK(count <= LIMIT_NODES);
    for (size_t i = 0; i <= count; i++) {
        uint64_t value = i < count ? others_us[i] : own_us;
        size_t at = known;
        if (value == 0) {
            continue;
        }
        for (; at > 0 && sorted[at - 1] > value; at--) {
            sorted[at] = sorted[at - 1];
        }
        sorted[at] = value;
        known++;
    }
    return known ? sorted[(known - 1) / 2] : 0;
}

static bool exceeds(const struct line *line, uint64_t own_us, uint64_t middle_us)
{
    return own_us > middle_us * line->factor && own_us > middle_us + line->margin_us;
}

/* Whether it looks slow for a moment only, so that it may go on to be well. */
static bool is_stall(struct slow_disk_verdict *verdict, uint64_t now_us, bool looks_slow)
{
    bool is_broken = verdict->is_slow && verdict->since_us != 0 && looks_slow;
    verdict->stall_us = !is_broken ? 0 : verdict->stall_us ? verdict->stall_us : now_us;
    return is_broken && now_us - verdict->stall_us < STALL_US;
}

bool slow_disk_judge(struct slow_disk_verdict *verdict, uint64_t now_us, bool looks_slow,
                     bool is_clearly_well)
{
    if (is_stall(verdict, now_us, looks_slow)) {
        return false;
    }
    if (looks_slow == verdict->is_slow) {
        verdict->since_us = 0;
        return false;
    }
    if (verdict->since_us == 0) {
        verdict->since_us = now_us;
    }
    uint64_t wait_us = !verdict->is_slow ? SLOW_US : is_clearly_well ? WELL_US : DOUBTFUL_US;
    if (now_us - verdict->since_us < wait_us) {
        return false;
    }
    verdict->is_slow = !verdict->is_slow;
    verdict->since_us = 0;
    return true;
}

bool slow_disk_look_log(struct slow_disk *disks, uint64_t now_us, uint64_t own_us,
                        const uint64_t *others_us, size_t count)
{
    struct slow_disk_verdict *log = &disks->log;
    log->middle_us = slow_disk_median(own_us, others_us, count);
    return slow_disk_judge(log, now_us, exceeds(&log_far, own_us, log->middle_us),
                           !exceeds(&log_near, own_us, log->middle_us));
}

bool slow_disk_look_flush(struct slow_disk *disks, uint64_t now_us, uint64_t own_us, bool is_felt,
                          const uint64_t *others_us, size_t count)
{
    struct slow_disk_verdict *flush = &disks->flush;
    flush->middle_us = slow_disk_median(own_us, others_us, count);
    bool is_far = exceeds(&flush_far, own_us, flush->middle_us);
    return slow_disk_judge(flush, now_us, is_felt && is_far, !is_far);
}

uint64_t slow_disk_room_wanted(const struct slow_disk *disks, uint64_t now_us)
{
    const struct slow_disk_room *room = &disks->room;
    bool is_recent = now_us - room->refused_us < REFUSAL_US;
    return is_recent && room->refused_bytes > ROOM_BYTES ? room->refused_bytes : ROOM_BYTES;
}

bool slow_disk_look_room(struct slow_disk *disks, uint64_t now_us, bool has_room)
{
    struct slow_disk_room *room = &disks->room;
    bool was_full = room->is_full;
    room->full_us = has_room ? room->full_us : now_us;
    room->is_full = !has_room || (was_full && now_us - room->full_us < ROOM_US);
    return room->is_full != was_full;
}

bool slow_disk_note_refusal(struct slow_disk *disks, uint64_t now_us, uint64_t bytes)
{
    if (bytes >= slow_disk_room_wanted(disks, now_us)) {
        disks->room.refused_bytes = bytes;
        disks->room.refused_us = now_us;
    }
    return slow_disk_look_room(disks, now_us, false);
}

bool slow_disk_is_unfit(const struct slow_disk *disks)
{
    return slow_disk_is_slow(disks) || disks->room.is_full;
}

bool slow_disk_is_slow(const struct slow_disk *disks)
{
    return disks->log.is_slow || disks->flush.is_slow;
}
