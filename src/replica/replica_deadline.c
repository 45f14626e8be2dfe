/* Writes with a deadline (docs/internals/safety.md#write-guards). A holder of a lock gives its
 * writes one, and relies on this: a read that begins after the deadline sees the write, unless the
 * write is never applied.
 *
 * Invariants
 *   D1  A primary proposes no write after its deadline (replica_propose_queued).
 *   D2  While a primary has an unapplied entry whose deadline has passed, it serves no read from
 *       before that entry. A later primary needs no such rule, because it serves reads only after
 *       its no-op has committed or excluded all earlier entries.
 *
 * Reads do not wait before the deadline. An entry may wait for the recall of a cache lease, whose
 * holder may in turn wait for one of its own reads.
 *
 * The primary checks the deadline when it takes the write from its queue into the log, which is
 * after every wait. The deadline is not stored, so the log has no new format. A late write gets its
 * result if the session table has one, and otherwise ERR_OVERDUE. Its number then stays unused, and
 * the client library asks its guard again.
 *
 * D2 covers gets, scans, lookups, lease reads and reads at followers. A transaction keeps its keys
 * in other partitions locked until it is settled. */
#include "base/hlc.h"
#include "replica/replica_private.h"

uint64_t replica_deadline_clock_us(const struct replica *replica)
{
    const struct replica_host *host = replica->host;
    uint64_t wall_us = hlc_wall(host->hlc, env_wall_us(host->env));
    uint64_t now_us = env_now_us(host->env);
    uint64_t time_us = hlc_to_us(hlc_now(host->hlc, wall_us, now_us));
    if (!hlc_is_ahead(host->hlc, wall_us, now_us)) {
        return time_us;
    }
    /* Either some clock has leapt, and clients see dates instead of the log's time, or this node's
     * clock is behind. The other nodes' clocks decide. */
    uint64_t latest_us = host->latest_date_us(host->ctx);
    return latest_us < wall_us ? wall_us : latest_us < time_us ? latest_us : time_us;
}

static bool is_pending(const struct replica *replica, const struct deadline_span *span)
{
    return span->last_index > replica->applied && span->term == replica->raft.term &&
           replica->raft.role == RAFT_LEADER;
}

void replica_note_deadline(struct replica *replica, const struct replica_write *write)
{
    struct deadline_span *older = &replica->deadlines[0], *newer = &replica->deadlines[1];
    if (!is_pending(replica, older)) {
        *older = *newer;
        *newer = (struct deadline_span){ 0 };
    }
    if (!is_pending(replica, newer) || write->not_after_us < newer->earliest_us) {
        newer->earliest_us = write->not_after_us;
    }
    newer->last_index = write->index;
    newer->term = write->term;
}

bool replica_has_deadlines(const struct replica *replica)
{
    return is_pending(replica, &replica->deadlines[1]); /* it has the last such entry */
}

uint64_t replica_overdue_index(const struct replica *replica)
{
    if (!replica_has_deadlines(replica)) {
        return 0;
    }
    uint64_t now_us = replica_deadline_clock_us(replica), index = 0;
    for (size_t i = 0; i < 2; i++) {
        const struct deadline_span *span = &replica->deadlines[i];
        index = is_pending(replica, span) && now_us > span->earliest_us ? span->last_index : index;
    }
    return index;
}
