/* Recall: a node that starts hears from the others what it has promised, in case its disk was put back to an earlier state
 * (docs/reference/limits.md says what is promised).
 *
 * In each greeting a node tells the other: the starts that its own disk knows; the newest start of the other that it has heard of, and
 * those before it; and, for each group in which both have a replica, what it remembers of the other's promises (raft_recall). So a node learns
 *   - that its disk is older than its last start: then all its replicas are suspect, durably, and only after that it takes the
 *     forgotten starts among its own, so that a crash in between forgets nothing; all of them, since a node that was away
 *     may remember any;
 *   - what its replicas have promised since the disk was as it is: they are bound by that again.
 *
 * Until the others have told, the node is asleep: it hears no Raft message and campaigns for nothing. It wakes as soon as every node
 * has told that anybody hears of, at the latest after an election timeout, in which it may not vote anyway.
 * It waits 2 s longer for a node that another one is connected to. Finally it dials each node that has not called, and waits for that
 * one attempt: a node that was recovered without this one never calls (membership/superseded.h).
 *
 * Record of a group in the field `memory`, RECALL_BYTES: group u32, has_led u32 (one bit; above it the lower 31 of the replica's
 * id, since a node may have another one of the group later), then now, term, vote_term, voted_term, ack_term, index,
 * log_term of struct raft_memory, u64 each. */
#ifndef NODE_ROLLBACK_H
#define NODE_ROLLBACK_H

#include <stdbool.h>

#include "base/bytes.h"
#include "base/err.h"

struct node;
struct peer_link;
struct replica;
struct rollback;

enum { RECALL_BYTES = 64 };

struct rollback *rollback_new(struct node *node);
/* Reads what the disk knows, and begins a start of the node, durably: when its folder was found in order (one that is refused stays as it
 * is), and before it says anything to anybody. Does nothing while there is no other node. ERR_IO. */
int rollback_begin(struct rollback *recall, struct err *err);
void rollback_free(struct rollback *recall);
/* The partitions are open: the node sleeps until the others have told. */
void rollback_sleep(struct rollback *recall);
bool rollback_is_asleep(const struct rollback *recall);

/* What goes into a greeting, in the format of its fields. rollback_tell makes it the caller's, to be freed with rollback_told_fini. */
struct rollback_told {
    struct buf starts, known_before, memory, hears;
    uint64_t known_start, known_boot_id;
};
void rollback_tell(struct rollback *recall, const struct peer_link *link, struct rollback_told *out);
/* Whether that was told on the connection that stands. */
bool rollback_has_told(const struct rollback *recall, const struct peer_link *link);
void rollback_told_fini(struct rollback_told *told);
/* A node of this cluster has greeted: to be told before anything else of it is heard; false: what it says is malformed. */
bool rollback_hear(struct rollback *recall, const struct peer_link *link, const struct rollback_told *told, uint64_t boot_id);
/* Whether the other node has restarted since it was last asked here. */
bool rollback_take_restart(struct rollback *recall, const struct peer_link *link);
/* The link has ended; the last one takes its slot. */
void rollback_forget(struct rollback *recall, const struct peer_link *link);
void rollback_link_lost(struct rollback *recall, const struct peer_link *link);
/* A replica was opened that the disk didn't have. */
void rollback_opened(struct rollback *recall, struct replica *replica);
/* The suspicion of one replica is durable. */
void rollback_suspect_durable(struct rollback *recall);
/* Whether peers know starts that the boot history still lacks, so that a restart would detect the
 * rollback again. */
bool rollback_has_lost_starts(const struct rollback *rollback);
void rollback_tick(struct rollback *recall);

#endif
