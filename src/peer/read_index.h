/* Confirms linearizable reads for many groups at once. A *round* is one request to a peer and its
 * answer. It confirms the waiting reads of all groups (ReadIndex, Raft dissertation §6.4, batched
 * over groups; see docs/internals/architecture.md#a-get).
 *
 * A round serves each group with waiting reads in one of these ways:
 * - The primary is here. The peer's replica confirms the leadership in a message of its own.
 * - The primary is here, and the peer's replica has confirmed it before. The group *rides* on the
 *   round without a message. Each node counts the events that could void a confirmation, and this
 *   *change count* in the answer shows whether the earlier one still holds (raft.c, I18).
 * - The primary is on the peer. The follower here asks for the commit index (raft.c, I22).
 *
 * A read of all groups led here (read_index_all) also waits for a round, but does not visit each
 * group. The *cover* records which groups each peer's answer confirms. It is computed once and
 * stays valid until either node's change count moves. The cost thus depends on the number of nodes,
 * not of groups.
 *
 * Rounds that are sent together complete together, so gets that arrived in one frame can be
 * answered in one frame even if their primaries differ. A peer that answers late is not waited for
 * until it has answered in time again.
 *
 * The node embeds one struct read_index. It calls read_index_want for a replica with waiting reads,
 * and read_index_ask at the end of each turn (one iteration of the event loop). A read is confirmed
 * only by a round sent after the read arrived. If a connection is lost or a round stays unanswered
 * for 1 s, reads at a primary wait for a later round. Follower reads in that round fail with
 * ERR_NOT_PRIMARY.
 *
 * A primary asks only as many followers as it needs for a majority, and distant ones last. It asks
 * the others if an answer is late. An answer is late after three times the median round trip, but
 * at least 5 ms and at most 500 ms. */
#ifndef PEER_READ_INDEX_H
#define PEER_READ_INDEX_H

#include "base/counters.h"
#include "peer/peer_link.h"
#include "replica/groups.h"

/* A read of all groups that are led here and can be confirmed in one round. */
struct read_all {
    struct list link; /* zeroed: not waiting */
    /* `groups` is a bitmap, by group number, of the groups whose stores may be read during this
     * call. NULL means none. */
    void (*done)(struct read_all *read, const uint64_t *groups);
};

struct read_index {
    /* Set by the owner. */
    struct env *env;
    struct peer_links *links;
    const struct groups *groups;
    struct counters *counters;
    const uint64_t *changes; /* this node's change count */
    const uint32_t *behind;  /* number of primaries here with unapplied committed entries */
    /* Requests an end of turn, because rounds were completed outside a turn of the event loop. */
    void (*wake)(void *ctx);
    /* Reports that a replica's Raft core has advanced outside its turn. May be NULL. */
    void (*observe)(void *ctx, uint32_t group);
    void *ctx;

    size_t group_room; /* capacity of the arrays by group, here and in each round */
    bool *is_wanted;   /* by group number */
    uint32_t *wanted;  /* groups with reads that wait for a round */
    size_t wanted_count;
    size_t next_asked;                  /* slot that the next round begins with */
    struct env_timer delay_timer;       /* limits how long answered rounds wait for the others */
    struct read_round *rounds;          /* by link slot; NULL before read_index_fit */
    struct list all_waiting, all_asked; /* struct read_all: waiting for a round, for its answers */
    size_t all_awaited;                 /* peers that still owe an answer for all_asked */
    struct read_cover {
        uint64_t changes, peers; /* valid for this change count and this hash of the peers' */
        bool is_whole;           /* covers all groups led here, with as few peers as possible */
        /* Bitmaps: the groups that need no peer, and those confirmed for all_asked so far. */
        uint64_t *alone, *found;
    } cover;
};

/* Grows the arrays for the current groups and links. */
void read_index_fit(struct read_index *reads);
/* Drops the round of a link that has ended. The last link's round takes its slot. */
void read_index_remove(struct read_index *reads, const struct peer_link *link);
/* Forgets a group that no longer has a replica here. */
void read_index_drop(struct read_index *reads, uint32_t group);
/* Stops the timer. */
void read_index_stop(struct read_index *reads);
void read_index_fini(struct read_index *reads);

/* read_index_want notes that reads of the replica wait for a round. read_index_ask starts the
 * rounds at the end of the turn. */
void read_index_want(struct read_index *reads, const struct replica *replica);
void read_index_ask(struct read_index *reads);
/* Calls read->done once all peers that are asked after this call have answered or failed, and never
 * from inside this call. The caller must enforce its own timeout. */
void read_index_all(struct read_index *reads, struct read_all *read);
/* Records the commit index that the primary on the peer sent in its answer. */
void read_index_note_commit(struct read_index *reads, const struct peer_link *link, uint32_t group,
                            uint64_t commit);
/* Notes that the peer has answered the round. */
void read_index_answered(struct read_index *reads, const struct peer_link *link);
/* Abandons the peer's round, because the connection was closed or replaced. */
void read_index_lost(struct read_index *reads, const struct peer_link *link);

#endif
