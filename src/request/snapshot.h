/* Snapshots: one moment of all partitions, to read from.
 *
 * The node that leads the first partition takes them, one at a time, each for all who wait (verb_snapshot.c):
 *
 *   HOLD    every node stops committing in the groups that it leads, and pins them when all that was committed is applied (verb_pin.c)
 *   KEEP    when the pins cover all groups, everybody goes on; who holds a group asks a majority whether it has led it all the time
 *
 * Between the last pin and the first KEEP no group commits anything, so the pins together are what the cluster was at one moment. Nobody can have
 * seen more, at a follower or in whatever way, because nobody knows of what is not committed. Reads go on meanwhile, and entries travel: only answers
 * to writes come later, by a round trip between nodes.
 *
 * A transaction that is prepared in one pin and decided in its home's belongs to the snapshot; who reads its keys waits until they are written.
 *
 * Who coordinates may die or stand still: a hold ends by itself, and then the snapshot is void, which KEEP finds out. The next attempt may hold for
 * twice as long. No clock is compared with another one's. */
#ifndef REQUEST_SNAPSHOT_H
#define REQUEST_SNAPSHOT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "store/store_snapshot.h"

struct replica;
struct request;
struct requests;
struct snapshots;

/* An id names the snapshot, one of its readers, and the node that took it, so that who doesn't know the snapshot can pass a question on: by the end of
 * that node's id, since its place in the topology changes when others leave. */
enum { SNAPSHOT_NODE_BITS = 16, SNAPSHOT_READER_BITS = 10, SNAPSHOT_READERS = 1 << SNAPSHOT_READER_BITS };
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

/* The node that holds a group of the snapshot, or knows more of it than this one; 0: it is lost. */
uint64_t snapshot_holder(const struct request *request, uint64_t id, uint32_t group);
/* Whether snapshots are being read that need what this replica held, though it has left its group. */
bool snapshots_need(const struct snapshots *snapshots, struct replica *replica, uint64_t now_us);
/* Whether any is that this node holds a part of, or knows who does; `lately`: or was, a short while ago. */
bool snapshots_are_read(const struct snapshots *snapshots, bool lately, uint64_t now_us);
/* What this node holds of it; NULL: nothing. */
struct store_snapshot *snapshot_local(const struct request *request, uint64_t id);

#endif
