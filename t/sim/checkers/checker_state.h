/* More of the checkers (checker.h): what must hold between the parts of one replica, and between replicas, whatever clients happen to see
 * of it. Some bugs do harm only when two or three rare things coincide; the state that makes the harm possible is seen at once.
 *
 *   C15 a lease never outlives the promise that it rests on, even if clocks drift as far as they may (lease.h): as long as a leader
 *       counts a follower's answer, that follower, restarted or not, votes for nobody else
 *   C16 as long as a leader holds a lease, nobody leads in a later term
 *   C17 a leader proposes nothing before its no-op is applied (I3 of replica.c)
 *   C18 nothing is applied while an image takes the store's place (I5 of replica.c)
 *   C19 a read does not join a round that was sent before it came (I8 of raft.c)
 *   C20 a segment leaves the log only when a durable batch says so (I4, I5 of log.c)
 *   C21 a place in the log holds the entry that its slot names, or none (I2 of log.c): seen as soon as a batch is durable
 *   C22 what a leader takes for a follower's match is in that follower's log, and what it takes for flushed is in its store: others
 *       cut their logs by it
 *   C23 no replica suspects itself to have lost what it promised, unless its disk was damaged
 *   C25 a leader that compares its store with others', where flushes met or at a mark, finds them equal, unless a disk was damaged
 *   C26 what counts as live in a segment of the log is what lies there, so that a segment whose entries are gone can go
 *   C27 a client gets a read snapshot only after a majority has confirmed the primary of each pinned group (request/snapshot/snapshot.h)
 *   C28 an uncommitted entry that was verified against an earlier leader does not count as verified in a new term (I3 of raft.c)
 *   C29 a read snapshot saves no record before KEEP (M4 of store_snapshot.c); checked while its node has no other snapshot
 *   C30 an abort without the client's time is sent only for a transaction that some group has prepared (txn_make_abort)
 *   C31 no key changes while a prepared transaction has locked a range that contains it (T2 of store_txn.c) */
#ifndef SIM_CHECKER_STATE_H
#define SIM_CHECKER_STATE_H

#include "sim/checkers/checker.h"

struct replica;

/* After a step of a node that looks at these groups, a bit each: whose entries a batch made durable, those took a turn. */
void checker_state_node(struct checker *checker, uint32_t node, uint64_t groups);
/* Of a replica that leads, after each step of its node. */
void checker_state_step(struct checker *checker, uint32_t node, uint32_t number, const struct replica *replica);
/* Of any replica, now and then. */
void checker_state_look(struct checker *checker, uint32_t node, uint32_t number, const struct replica *replica);
/* Once, of a node that runs when all has settled. */
void checker_state_end(struct checker *checker, uint32_t node);
/* A replica has just come to lead. */
void checker_state_leader(struct checker *checker, uint32_t node, uint32_t number, const struct raft *leader);
/* After a step of a node: remembers what it has pinned, for C27, and checks C29. */
void checker_state_pins(struct checker *checker, uint32_t node);
/* A client has just been given this read snapshot. */
void checker_state_snapshot(struct checker *checker, uint64_t id);
/* A group's entry is being applied for the first time on any node (checker_txn.c). */
void checker_state_command(struct checker *checker, uint32_t number, struct span payload);
/* This replica has just applied the entry at `index` (checker_txn.c). */
void checker_state_applied(struct checker *checker, uint32_t node, struct replica *replica,
                           uint64_t index);

#endif
