/* Read snapshots: a consistent view of all partitions at one point in time.
 *
 * The primary of the first partition is the coordinator. It takes one snapshot at a time, which is
 * shared by all clients that are waiting for one (verb_snapshot.c). There are two phases:
 *
 *   HOLD  Every node pauses commits in the partitions of which it is the primary. Once all
 *         committed entries are applied, it "pins" them, that is, it records their state
 *         (verb_snapshot_step.c).
 *   KEEP  When all partitions are pinned, commits resume. Each node confirms with a majority that
 *         it was the primary of its pinned partitions throughout.
 *
 * No partition commits anything between the last pin and the first KEEP, so the pins together are
 * the state of the cluster at one instant. No client can have seen a later state, even on a
 * follower, because uncommitted entries are never visible. Reads and replication continue during
 * the hold. Only the answers to writes are delayed, by one round trip between nodes.
 *
 * A transaction belongs to the snapshot if it is prepared in one pin and decided in the pin of its
 * home partition (store/txn/command_txn.h). A read of its keys waits until they are written.
 *
 * A node may die or stall, so a hold times out. The snapshot is then void, which KEEP detects. The
 * timeout follows the measured round trip to the most distant node (peer/round_trip.h), plus some
 * slack that doubles with each void attempt. The protocol never compares the clocks of different
 * nodes.
 *
 * A hold lasts at most twice that round trip plus the slack, and never more than 1 s. The slack is
 * 5 ms, and doubles with each void attempt up to 100 ms. While a large transaction is staged, nodes
 * answer more slowly, so the first attempt already gets 100 ms. The round trip is the median of a
 * node's last five answers to a hold. Late answers count too, so a new coordinator learns the
 * distances from its first attempt. A node whose answer is overdue is left out until it answers.
 *
 * request.c creates one struct snapshots for each node, which owns all its snapshots. Gets and
 * scans find the node to ask with snapshot_holder, and borrow the local data with snapshot_local. A
 * snapshot lasts until its readers release it, at most LIMIT_SNAPSHOT_MS, and is kept only in the
 * memory of the nodes that pinned it. If one of them is gone, reads of its partitions fail with
 * ERR_SNAPSHOT_LOST. */
#ifndef REQUEST_SNAPSHOT_H
#define REQUEST_SNAPSHOT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "store/snapshot/store_snapshot.h"

struct account;
struct frame;
struct replica;
struct request;
struct requests;
struct snapshots;

/* An id identifies the snapshot, one of its readers, and the coordinator, so that a node that does
 * not know the snapshot can forward a request for it. The coordinator is given by the low bits of
 * its node id, because its position in the topology changes when other nodes leave. Node ids are
 * random, so several can end in those bits. A hash then ranks these nodes for each snapshot, and the
 * coordinator chooses an id for which it ranks first. */
enum {
    SNAPSHOT_NODE_BITS = 16,
    SNAPSHOT_READER_BITS = 10,
    SNAPSHOT_READERS = 1 << SNAPSHOT_READER_BITS
};
static inline uint64_t snapshot_of_id(uint64_t id)
{
    return id & ~((uint64_t)(SNAPSHOT_READERS - 1) << SNAPSHOT_NODE_BITS);
}
static inline uint32_t snapshot_reader(uint64_t id)
{
    return (uint32_t)(id >> SNAPSHOT_NODE_BITS) & (SNAPSHOT_READERS - 1);
}

struct snapshots *snapshots_new(struct requests *requests);
void snapshots_expire(struct snapshots *snapshots, uint64_t now_us);
void snapshots_free(struct snapshots *snapshots); /* NULL allowed */
/* Releases the snapshot in the answer to a forwarded request. No client may get that answer. */
void snapshots_release_unwanted(struct snapshots *snapshots, const struct frame *answer);

/* Returns the node that holds this group's part of the snapshot, or else the coordinator, which
 * knows the holder. Returns 0 if the snapshot is lost. */
uint64_t snapshot_holder(const struct request *request, uint64_t id, uint32_t group);
/* Whether a snapshot in use still needs this replica's data, although the replica has left its
 * group. */
bool snapshots_need(const struct snapshots *snapshots, struct replica *replica, uint64_t now_us);
/* Whether another node holds this group's part of an open snapshot. This node knows only the
 * snapshots that were taken while it was the primary of some partition. */
bool snapshots_are_held_elsewhere(const struct snapshots *snapshots, uint32_t group);
/* Whether a snapshot known to this node is in use. With `lately`, also true if one was in use a
 * short while ago. */
bool snapshots_are_read(const struct snapshots *snapshots, bool lately, uint64_t now_us);
/* Calls `visit` for each reader of the snapshots that this node has coordinated. `account` may be
 * NULL, and `client` is an id as `cairn clients` shows it. */
void snapshots_list_readers(const struct snapshots *snapshots,
                            void (*visit)(void *arg, const struct account *account,
                                          const char *client),
                            void *arg);
/* Returns this node's part of the snapshot, or NULL if it holds none. */
struct store_snapshot *snapshot_local(const struct request *request, uint64_t id);

#endif
