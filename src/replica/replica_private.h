/* What the files of a replica share (replica.c says how it works); for nobody else. */
#ifndef REPLICA_REPLICA_PRIVATE_H
#define REPLICA_REPLICA_PRIVATE_H

#include <stddef.h>

#include "replica/replica.h"
#include "replica/service_clock.h"
#include "store/fetch/store_fetch.h"

/* A read of the log for a laggard. */
struct replica_fetch {
    struct replica *replica;
    uint64_t to;
    bool is_active;
    bool is_paced; /* it is of a move */
};

/* Consecutive entries with a deadline that a primary has proposed. */
struct deadline_span {
    uint64_t last_index, term;
    uint64_t earliest_us; /* of their deadlines */
};

/* What every event looks at stands together; the large and the seldom used is behind. */
struct replica {
    const struct replica_host *host; /* the node's, shared by all its partitions */
    struct store_replica *store;
    uint64_t applied, dropped; /* see drop_payloads */
    uint64_t self_node_id, self;
    uint64_t prefer_tried_ms; /* the last try to hand over, 0: none */
    bool is_awake;            /* host.wake was called for this turn */
    bool is_closing;
    bool apply_is_reading;
    bool is_starved;    /* there was no memory or time to apply: at the next tick */
    bool is_installing; /* I5 */
    bool has_holes;     /* perhaps: ask the log */
    bool is_damaged;    /* the store of this replica is */
    uint32_t damaged_reigns; /* primaries that it has seen since it was damaged */
    uint64_t reign_ms;       /* when the last of them began */
    bool failed;
    bool is_held;         /* I8 */
    bool is_paused;       /* see replica_pause */
    bool is_behind;       /* a primary that has not applied all that is committed */
    bool is_counted;      /* in *host->behind */
    /* The older and the newer ones. With one span, steady writes would keep an old deadline. */
    struct deadline_span deadlines[2];
    uint64_t unapplied;   /* bytes proposed in this reign, not applied; part of budget->unapplied */
    struct list queued;   /* writes not proposed yet */
    struct list inflight; /* writes by index */
    struct list acking;   /* applied, by index; replicas within reach lack them */
    struct list early;    /* reads that wait for the no-op */
    struct list reads;    /* reads by sequence */
    struct follows {
        /* The sequence of a read counts the ticks that it has waited. */
        struct list waiting; /* reads here that the leader is still to be asked for */
        struct list asked;   /* of `node_id` in `term`: what the answer says holds for all of these */
        struct list granted; /* their index is still to be applied */
        uint64_t node_id, term;
    } follows; /* raft.c, I22 */
    struct list done_writes, done_reads; /* to be told at the end of the turn */
    struct replica_stats stats;
    struct topology_partition group; /* its replicas are the group's members now, wanted ones first (I9) */
    struct raft raft;
    struct replica_fetch fetches[LIMIT_RAFT_PEERS];
    struct move_backlog backlogs[LIMIT_REPLICAS]; /* by position in target.replicas */
    /* replica_members.c */
    struct topology_partition target; /* whom the topology of target_epoch names */
    uint64_t target_epoch;
    struct topology_replica stranger; /* who spoke last of those that are neither */
    bool is_learner;                  /* of a partition, as its primary last said */
    uint64_t imaged, imaged_again;    /* who has had a piece of an image last; who was offered another one then */
    bool is_steered;                  /* the members are those that are wanted */
    bool is_dismissed;                /* it may end */
    bool has_kept_members;            /* the log was told those of the entry kept_members */
    uint64_t kept_members;
    uint64_t leave_asked_ms;
    struct lease_gate gate;         /* entries that don't count yet (I12), though the log */
    uint64_t written_index, written_term; /* ... is durable to here */
    struct replica_write fence; /* see replica_fence */
    struct replica_write mark; /* the last one proposed, linked while it waits */
    uint64_t mark_since;         /* commit index at the last replica_mark */
    struct service_clock service;
    struct store_wait proposing, applying; /* replica_fetch.c */
    uint64_t cold_since_us;                /* since when the first queued write has waited */
    int turns_to_skip; /* for CHECK_TURN */
};

/* --- replica_fetch.c. The replica is woken when what it has missed is in memory. */

/* Returns how many of the queued writes may be proposed now. */
uint32_t replica_fetch_queued(struct replica *replica, uint32_t count_max);
/* Whether they have waited for the disk for so long that the primary does not count as serving. */
bool replica_fetch_is_stuck(const struct replica *replica, uint64_t now_us);
/* Applies the next entry as store_apply does, or returns ERR_COLD. `payloads` has that entry, and
 * any of the following ones. */
int replica_apply_cached(struct replica *replica, struct blob *const *payloads, uint32_t count,
                         struct store_result *result, struct err *err);

/* --- replica.c */

/* The node must stop. */
void replica_fail(struct replica *replica, const struct err *err);
/* Those who waited for entries that are now replaced can't be told here any more (I2). */
void replica_drop_replaced(struct replica *replica, uint64_t first);
/* Hands leadership over, as replica_resign does; the caller settles. */
int replica_begin_resigning(struct replica *replica);
/* After every event but a proposal (I1). is_append: a message with entries was stepped. */
void replica_settle_after(struct replica *replica, bool is_append);

/* --- replica_check.c */

/* CHECKs the invariants at the end of a turn. */
void replica_check(const struct replica *replica);

/* --- replica_open.c */

/* The replica on that node, NULL: none. */
const struct topology_replica *replica_member_of(const struct topology_partition *group,
                                                    uint64_t node_id);

/* --- replica_members.c */

/* These are the group's members: who else is asked for them looks into replica->group. */
void replica_set_members(struct replica *replica, const struct raft_members *members);
/* The core has others than before. */
void replica_follow_members(struct replica *replica);
/* Whether the topology names that one. */
bool replica_is_target(const struct replica *replica, uint64_t id);
/* Whether it names that node, for whatever replica. */
bool replica_is_kept(const struct replica *replica, uint64_t node_id);
/* Of an entry's payload. ERR_CORRUPT, ERR_FORMAT. */
int replica_unpack_members(struct span payload, struct raft_members *out);
/* Who they are as of what the store has applied, or an image has brought; count 0: not known. */
void replica_stored_members(const struct replica *replica, struct raft_members *out);
/* The log is told who the members are, before entries go that say so. */
void replica_keep_members(struct replica *replica);
/* A RAFT_LEAVE, or the answer to one. */
void replica_hear_leave(struct replica *replica, uint64_t node_id, const struct raft_message *message);

/* --- replica_write.c, replica_read.c */

/* Gives a command that is being proposed the next time. */
void replica_stamp(struct replica *replica, struct blob *payload);
/* Advances the node's clock to at least `time`. */
void replica_hear_time(const struct replica *replica, uint64_t time);
/* Nothing more can be applied here, and no other replica could help. */
bool replica_cannot_serve(const struct replica *replica);
/* For a replica on an unfit node: whether another replica leads, or soon will. */
bool replica_will_hand_over(const struct replica *replica);
/* Takes it from its list; it is told at the end of the turn. */
void replica_finish_write(struct replica *replica, struct replica_write *write, int status);
/* All of a list. */
void replica_finish_all_writes(struct replica *replica, struct list *list, int status);
/* The same. */
void replica_finish_all_reads(struct replica *replica, struct list *list, int status);
/* Tells those who were finished. */
void replica_tell_done(struct replica *replica);
/* After a question whether a leader still leads, or the answer to one. Where many read, that is nearly
 * all that a group hears, and a turn looks at everything that it may have to do: so the answer
 * leaves, or who waited is told, at once (I7). False: there is more to do. */
bool replica_settle_round(struct replica *replica);
/* Bytes of the own proposals, all the node's (log_budget.c, B2). */
void replica_count_unapplied(struct replica *replica, uint64_t added, uint64_t applied);
/* Proposes what waits, as much as one turn and the budget take. */
void replica_propose_queued(struct replica *replica);
/* Writes that wait for every replica within reach. When leadership is lost, nobody here can tell
 * any more what the others hold. */
void replica_settle_acks(struct replica *replica);
/* Answers the reads that are confirmed; refuses those that never will be. */
void replica_settle_reads(struct replica *replica);
/* Reads at a follower: those whose index is applied by now are done, those that have waited too long, or can't be asked for any
 * more, go elsewhere. */
void replica_settle_follows(struct replica *replica);
/* A tick has passed. */
void replica_tick_follows(struct replica *replica);
/* Any is waiting for something. */
bool replica_is_following(const struct replica *replica);
/* Reads that no round has confirmed yet. */
void replica_want_round(struct replica *replica);

/* Entries have come into the log: holders are asked about them (I12). */
void replica_ask_holders(struct replica *replica, uint64_t first, struct blob *const *payloads, uint32_t count);

/* --- replica_deadline.c */

/* Call it for each write with a deadline that was just proposed. */
void replica_note_deadline(struct replica *replica, const struct replica_write *write);
/* Whether this primary has not applied such a write yet. */
bool replica_has_deadlines(const struct replica *replica);
/* Returns the index that must be applied before a read that begins now (D2), or 0. */
uint64_t replica_overdue_index(const struct replica *replica);

/* --- replica_apply.c */

/* Applies what is committed and at hand, and answers who waits for it. */
void replica_apply_committed(struct replica *replica);
/* Whether more is committed than applied, after a turn; is_gone: it counts no more. */
void replica_note_behind(struct replica *replica, bool is_gone);
/* What the core knows of a replica, NULL: no member. */
const struct raft_progress *replica_find_progress(const struct raft *raft, uint64_t member);

/* --- replica_send.c */

/* Hands out.messages to the host. `fetched`: payloads just read from disk, from index fetched_first on, NULL: none. */
void replica_send_messages(struct replica *replica, struct blob **fetched,
                             uint64_t fetched_first, uint32_t fetched_count);
/* Peers lack payloads. What can't be read now is asked for again. */
void replica_start_fills(struct replica *replica);
/* Followers lack entries that are on disk only. */
void replica_start_fetches(struct replica *replica);

/* It is to have a turn. */
static inline void replica_wake(struct replica *replica)
{
    if (!replica->is_awake && !replica->is_closing) {
        replica->is_awake = true;
        replica->host->wake(replica->host->ctx, replica);
    }
}

/* A digest as the core takes it: there 0 says that none is known, and an empty store's is 0. */
static inline uint64_t replica_told(uint64_t digest)
{
    return digest ? digest : 1;
}

static inline void replica_drop_payload(struct replica_write *write)
{
    blob_unref(write->payload);
    write->payload = NULL;
}

/* Before an event whose time counts, outside turns and frames: ticks may be rare. */
static inline void replica_tell_time(struct replica *replica)
{
    raft_clock(&replica->raft, env_now_us(replica->host->env) / 1000);
}

/* After every event but a proposal or an append (I1). */
static inline void replica_settle(struct replica *replica)
{
    replica_settle_after(replica, false);
}

/* A member, one that is to become one, or whoever else has spoken from there. NULL: none of these is on that node. */
static inline const struct topology_replica *replica_member_on(const struct replica *replica,
                                                                  uint64_t node_id)
{
    const struct topology_replica *member = replica_member_of(&replica->group, node_id);
    member = member ? member : replica_member_of(&replica->target, node_id);
    return member ? member : replica->stranger.node_id == node_id ? &replica->stranger : NULL;
}

/* No other replica could help. */
static inline bool replica_is_alone(const struct replica *replica)
{
    return replica->group.replica_count == 1 && replica->group.replicas[0].id == replica->self;
}

/* Which of the primary's entries this replica takes now (replica_room.c). */
enum raft_room replica_room_for_entries(const struct replica *replica);
/* Forgets the transfers to `imaged` if it has caught up, so that its next repair is throttled. */
void replica_image_check_done(struct replica *replica);

#endif
