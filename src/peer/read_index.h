/* Read rounds: one question to a peer confirms the reads of all groups that wait (ReadIndex, Raft dissertation §6.4, batched over groups;
 * docs/internals/architecture.md, the way of a get).
 *
 * What a question may stand for, of each group whose reads wait:
 *   led here     the peer's replica confirms: by a message of its own, or it is only piggybacked on the question, if it has confirmed
 *                before: the answer's count of changes says whether that still holds (raft.c, I18)
 *   led there    the follower here asks for the commit index (raft.c, I22)
 *
 * Who wants to read in all groups that are led here (read_index_all) waits for a question, too, but none of them is looked at for it: which ones a
 * peer's word stands for is worked out once, and holds as long as neither node has counted a change. So that costs by nodes, not by groups.
 *
 * Peers that are asked at the same time end their rounds together: gets that came in one frame, of groups led here and there, can leave
 * in one then. Who answers late is not waited for any more, until it has answered in time again. */
#ifndef PEER_READ_INDEX_H
#define PEER_READ_INDEX_H

#include "base/counters.h"
#include "peer/peer_link.h"
#include "replica/groups.h"

/* A read in all groups that are led here and can be confirmed at once. */
struct read_all {
    struct list link; /* zeroed: not waiting */
    /* The stores of these groups may be read now, in this call: a bit for each group number; NULL: of none. */
    void (*done)(struct read_all *read, const uint64_t *groups);
};

struct read_index {
    /* The owner's to set. */
    struct env *env;
    struct peer_links *links;
    const struct groups *groups;
    struct counters *counters;
    const uint64_t *changes; /* the own node's count of them */
    const uint32_t *behind;  /* primaries here that lack what is committed */
    /* Answered rounds were settled outside of a turn: its end is to follow. */
    void (*wake)(void *ctx);
    /* A replica's core did what a turn may do; NULL: nobody looks. */
    void (*observe)(void *ctx, uint32_t group);
    void *ctx;

    size_t group_room; /* of the arrays by group: here and in each round */
    bool *is_wanted;  /* by group number */
    uint32_t *wanted; /* groups with reads that wait for a round */
    size_t wanted_count;
    size_t next_asked;     /* slot that the next round begins with */
    struct env_timer hold; /* the answered rounds wait no longer for the others */
    struct read_round *rounds; /* by slot; NULL: not open */
    struct list all_waiting, all_asked; /* struct read_all: for a question, for its answer */
    size_t all_awaited;                 /* peers who were asked for these and have not answered */
    struct read_cover {
        uint64_t changes, peers; /* as of these counts: the own one, a hash of the others' */
        bool is_whole;           /* of all groups that are led here, by as few peers as possible */
        uint64_t *alone, *found; /* groups that need no peer's word; those confirmed for all_asked so far. A bit for each */
    } cover;
};

/* Makes room for the groups and links that there are now. */
void read_index_fit(struct read_index *reads);
/* The link has ended; the last one takes its slot. */
void read_index_remove(struct read_index *reads, const struct peer_link *link);
/* The group has no replica here any more. */
void read_index_drop(struct read_index *reads, uint32_t group);
/* No timer fires any more. */
void read_index_stop(struct read_index *reads);
void read_index_fini(struct read_index *reads);

/* Reads of the replica wait for a round; the end of the turn asks. */
void read_index_want(struct read_index *reads, const struct replica *replica);
void read_index_ask(struct read_index *reads);
/* Once all have answered who were asked after this, and can confirm something; never inside this call. The caller has a time limit. */
void read_index_all(struct read_index *reads, struct read_all *read);
/* The peer told to where the leader there has committed, in answer to the round. */
void read_index_told(struct read_index *reads, const struct peer_link *link, uint32_t group, uint64_t commit);
/* The peer answered the round. */
void read_index_answered(struct read_index *reads, const struct peer_link *link);
/* No answer will come: the connection is another one, or none. */
void read_index_lost(struct read_index *reads, const struct peer_link *link);

#endif
