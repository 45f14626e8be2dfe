/* Confirms linearizable reads in the client: ReadIndex (Raft dissertation §6.4), with the client in
 * place of the primary. A lookup or a listing asks all nodes anyway, so the nodes need not ask each
 * other. It takes two frames per node and one round trip, and depends on no clock.
 *
 * A *round* is one request to each of several nodes. Each node reads its primaries unconfirmed, and
 * reports the terms of its replicas (request/replica_terms.h). What a primary has read is confirmed
 * if a majority of its voters reports its term in the same round.
 *
 * Invariants
 *   Q1  Every request of a round is sent after the caller's read began. So a majority was still in
 *       the primary's term after that, and no later primary can have acknowledged a write before.
 *   Q2  A primary reads only if it has applied an entry of its term, and every entry that others
 *       know to be committed (replica_may_read_unconfirmed). It then has all acknowledged writes.
 *   Q3  The voters are those in the primary's own log, never those in the client's topology. They
 *       are matched by replica id, so learners and a new replica on the same node do not count.
 *   Q4  A replica is reported only if it would also confirm a read to its primary
 *       (replica_may_confirm). One that may have forgotten a vote is not (raft.c, I14 and I17).
 *   Q5  A cached report counts only if the node names its version in this round.
 *
 * After a round that leaves a read unconfirmed, the nodes confirm this handle's reads for a growing
 * time. Lack of memory only leaves reads unconfirmed. files/path_lookup.c and scan/stream.c own the
 * rounds, and the core owns the cached reports.
 *
 * The client confirms lookups and the first pages of a linearizable scan. The nodes confirm later
 * pages, counts and queries. They also take over for 10 ms to 2 s after the client has failed to
 * find a majority. If each node confirmed its own primaries, the frames would grow with the square
 * of the nodes. */
#ifndef CLIENT_READ_QUORUM_H
#define CLIENT_READ_QUORUM_H

#include "client/core_private.h"

enum { GROUP_SET_WORDS = LIMIT_PARTITIONS_MAX / 64 + 1 };

/* A bitmap by group number. */
struct group_set {
    uint64_t words[GROUP_SET_WORDS];
};

static inline bool group_set_has(const struct group_set *set, uint32_t group)
{
    return group / 64 < GROUP_SET_WORDS && (set->words[group / 64] >> group % 64 & 1);
}

/* Returns false if no group can have that number. */
static inline bool group_set_add(struct group_set *set, uint32_t group)
{
    if (group / 64 >= GROUP_SET_WORDS) {
        return false;
    }
    set->words[group / 64] |= (uint64_t)1 << group % 64;
    return true;
}

/* Names the report that came with one response. */
struct quorum_answer {
    uint64_t node_id, version;
};

/* Zeroed when the round begins. */
struct quorum_round {
    size_t count;
    struct quorum_answer answers[LIMIT_NODES];
    uint64_t counted; /* see quorum_count */
};

/* Whether a read that begins now should be confirmed by the client. */
bool quorum_is_usable(const struct core *core);
/* Returns the version of the node's cached report, or 0. It goes into the request. */
uint64_t quorum_known_version(const struct core *core, uint64_t node_id);
/* Adds a response's report to the round. */
struct quorum_answer quorum_add(struct core *core, struct quorum_round *round,
                                const Cairn__V1__ReplicaTerms *terms);
/* Counts the round's answers so far. The count is valid until the next quorum_add of any round. */
void quorum_count(struct core *core, struct quorum_round *round);
/* After quorum_count: removes from *groups those whose primary on that node is not confirmed.
 * Returns whether all were confirmed. */
bool quorum_confirm(const struct core *core, const struct quorum_round *round,
                    struct quorum_answer answer, struct group_set *groups);
/* After quorum_count: sends later requests to the primaries that the round has confirmed. The
 * responses to scans have no hints, so a client that only lists would not find a new primary. */
void quorum_update_routes(struct core *core, const struct quorum_round *round);
/* Notes whether a round has confirmed what its caller needed. */
void quorum_end(struct core *core, bool is_confirmed);
void quorum_fini(struct core *core);

#endif
