/* Throttles replica moves; see move_pace.h. */
#include "replica/move_pace.h"

enum {
    SECOND_US = 1000 * 1000,
    /* This many operations within a second make a node count as busy for two seconds. Interactive
     * use stays below that. */
    BUSY_OPERATIONS = 100,
    BUSY_US = 2 * SECOND_US,
    /* The bucket holds the tokens of this period, because entries are requested again only with
     * each heartbeat. */
    BURST_US = 100 * 1000,
    /* Entries may overdraw the bucket by this much. It exceeds one piece of a replica snapshot, so
     * entries never wait behind those. */
    ENTRIES_CREDIT_BYTES = 1 << 20,
    /* Halfway to the size at which the log is no longer kept for live replicas (cut_level_of in
     * node/node_flush.c). */
    HURRY_LOG_PERCENT = 125,
};

static void note_operations(struct move_pace *pace, const struct move_pace_view *view)
{
    bool is_busy = view->operations - pace->counted >= BUSY_OPERATIONS;
    if (is_busy) {
        pace->busy_until_us = view->now_us + BUSY_US;
    }
    if (is_busy || view->now_us - pace->counted_us >= SECOND_US) {
        pace->counted = view->operations;
        pace->counted_us = view->now_us;
    }
}

void move_pace_update(struct move_pace *pace, const struct move_pace_view *view)
{
    note_operations(pace, view);
    bool is_gentle = view->now_us < pace->busy_until_us &&
                     view->log_bytes <= view->log_budget / 100 * HURRY_LOG_PERCENT &&
                     view->gentle_bytes_per_second < view->bytes_per_second;
    uint64_t rate = is_gentle ? view->gentle_bytes_per_second : view->bytes_per_second;
    uint64_t passed_us = view->now_us - pace->updated_us;
    passed_us = passed_us < SECOND_US ? passed_us : SECOND_US;
    int64_t full = (int64_t)(rate * BURST_US / SECOND_US) + 1;
    pace->tokens += (int64_t)(rate * passed_us / SECOND_US);
    pace->tokens = pace->tokens < full ? pace->tokens : full;
    pace->updated_us = view->now_us;
    pace->held_below = view->held_below;
}

bool move_pace_delays(const struct move_pace *pace, uint64_t replica)
{
    return replica < pace->held_below;
}

bool move_backlog_has(struct move_backlog *backlog, uint64_t replica, uint64_t index,
                      uint64_t last_index)
{
    if (backlog->replica != replica) {
        *backlog = (struct move_backlog){ replica, last_index };
    }
    return index <= backlog->last_index;
}

bool move_pace_admits(const struct move_pace *pace, enum move_part part)
{
    return pace->tokens > (part == MOVE_ENTRIES ? -ENTRIES_CREDIT_BYTES : 0);
}

void move_pace_spend(struct move_pace *pace, int64_t bytes)
{
    pace->tokens -= bytes;
}
