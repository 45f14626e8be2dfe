/* Throttles *moves*: the data that a node sends to new replicas that replace healthy ones.
 *
 * No data is at risk during a move, and at full speed it would compete with clients for CPU and
 * disk. A busy node therefore sends at a lower, *gentle* rate. Replica snapshots and log reads for
 * moves share one token bucket. On an idle node the bucket fills at the general rate for replica
 * snapshots. Groups that lack a member are not throttled. Adapting the rate to the clients' latency
 * would need a threshold that suits every machine.
 *
 * A slow move must still finish. Only its *backlog* is throttled: the replica snapshot, and the
 * entries that the log held when the first of them was read. If later entries were throttled too,
 * a partition that is written at the gentle rate would never catch up, and would use up the tokens
 * of all other moves. The log is kept for a move, so the move returns to the full rate when the log
 * grows long. Otherwise the log would be cut and the move would restart. A move that has had to
 * restart is no longer throttled.
 *
 * A node is busy from 100 operations a second. The gentle rate is --move-bytes-per-second, and the
 * full one --image-bytes-per-second. The log is long at a quarter above --log-bytes. A replica
 * snapshot that has taken over five minutes gets the full rate too. Clients notice a move even at
 * the lower rate, especially if nodes share processors and a disk.
 *
 * The node owns the bucket and calls move_pace_update on every tick. node/repair/images.c and
 * replica_send.c call move_pace_admits before they read a piece, and move_pace_spend to charge it.
 * A piece that is not admitted is only delayed. This module uses no clock, does no I/O and cannot
 * fail. */
#ifndef REPLICA_MOVE_PACE_H
#define REPLICA_MOVE_PACE_H

#include <stdbool.h>
#include <stdint.h>

/* Starts zeroed. No replica snapshot is admitted before the first update. */
struct move_pace {
    uint64_t held_below;    /* moves to replica ids below this are paused; from the topology */
    int64_t tokens;         /* bytes that may be sent; negative: overdrawn */
    uint64_t updated_us;     /* when the bucket was last filled */
    uint64_t counted_us;    /* start of the current counting period */
    uint64_t counted;       /* the number of operations at that time */
    uint64_t busy_until_us; /* the node counts as busy until then */
};

/* The node's measurements and settings, as input for an update. */
struct move_pace_view {
    uint64_t now_us;
    uint64_t operations; /* client operations since the node started */
    uint64_t gentle_bytes_per_second, bytes_per_second;
    uint64_t log_bytes, log_budget;
    uint64_t held_below;
};

/* The entries of one move that are throttled. Starts zeroed. */
struct move_backlog {
    uint64_t replica;    /* the move's destination */
    uint64_t last_index; /* of the log, when the first entry was requested for that replica */
};

enum move_part { MOVE_IMAGE, MOVE_ENTRIES };

void move_pace_update(struct move_pace *pace, const struct move_pace_view *view);
/* Whether `topology pause` holds the move to this replica. If so, no replica snapshot is opened and
 * no entry is read for it. */
bool move_pace_delays(const struct move_pace *pace, uint64_t replica);
/* Whether the entry `index` is in the backlog of the move to `replica`. The first call for a
 * replica sets the end of its backlog to `last_index`. */
bool move_backlog_has(struct move_backlog *backlog, uint64_t replica, uint64_t index,
                      uint64_t last_index);
/* Whether a piece may be read now. Entries have priority: they finish a move whose replica snapshot
 * has arrived, and the log is kept until then. */
bool move_pace_admits(const struct move_pace *pace, enum move_part part);
/* Charges an admitted piece. Charge its maximum size when the read starts, so that many groups do
 * not start at once. Refund the unused part, as a negative amount, when the read ends. */
void move_pace_spend(struct move_pace *pace, int64_t bytes);

#endif
