/* One replica of one group on this node. Joins Raft core, log and store; admits or refuses writes and reads, applies
 * what is committed, answers those who wait.
 *
 * Life of a write: replica_write queues it → at the end of the turn all queued ones are proposed and logged together →
 * committed → applied → done(). Of a read: replica_read registers it → a read round confirms leadership → applied far enough →
 * done(); the reader then looks into the store. Of a read at a follower: replica_follow registers it → the leader's node is asked for
 * the commit index → applied so far → done().
 *
 * Waiting structs are embedded in the caller's memory, which stays until done() was called or the wait was abandoned. done() is
 * called from replica_turn, replica_message, replica_read_ridden, replica_follow_answered or replica_close, never inside
 * replica_write, replica_read or replica_follow. */
#ifndef REPLICA_REPLICA_H
#define REPLICA_REPLICA_H

#include "base/hlc.h"
#include "cluster/topology.h"
#include "replica/log_budget.h"
#include "replica/disk_reserve.h"
#include "replica/move_pace.h"
#include "replica/staged_pace.h"
#include "replica/cache_leases.h"
#include "log/log.h"
#include "raft/raft.h"
#include "store/store.h"

struct replica;

struct replica_write {
    struct list link; /* in the partition's queue or ring; zeroed: not waiting */
    struct blob *payload; /* a packed command; the partition takes the reference */
    uint64_t index, term; /* once proposed */
    uint64_t not_after_us; /* not proposed after that (replica_deadline_clock_us); 0: no deadline */
    bool ack_all;         /* done() waits until every replica within reach has it durably, too */
    bool is_applied;      /* by a majority; waits for the others */
    struct store_result result; /* then */
    int status;           /* the partition's, until done() */
    /* status 0: *result is the store's answer. ERR_NOT_PRIMARY, ERR_BUSY, ERR_STORE_FULL, ERR_DISK_FULL, ERR_OVERDUE:
     * nothing was or will be applied. ERR_UNKNOWN_OUTCOME: it was proposed and lost its place, and may still be applied; or (ack_all) it is
     * applied, and leadership was lost before all had it. */
    void (*done)(struct replica_write *write, int status, const struct store_result *result);
};

struct replica_read {
    struct list link;
    uint64_t sequence, index;
    int status; /* the partition's, until done() */
    /* status 0: the store may be read now, in this call or later. ERR_NOT_PRIMARY: ask elsewhere. */
    void (*done)(struct replica_read *read, int status);
};

/* Entries that change the members, in one message; what is behind is sent again. */
enum { REPLICA_MEMBERS_AT_ONCE = 16 };

/* Memory for one call's work, shared by all partitions of a node. */
struct replica_scratch {
    uint64_t terms[LIMIT_RAFT_APPEND_ENTRIES];
    struct blob *blobs[LIMIT_RAFT_APPEND_ENTRIES];
    /* Of a message that names members: its entries, and who they are. */
    struct raft_entry entries[LIMIT_RAFT_APPEND_ENTRIES];
    struct raft_members members[REPLICA_MEMBERS_AT_ONCE];
};

/* What a partition needs from its node. */
struct replica_host {
    struct env *env;
    struct logger *logger;
    struct log *log;
    struct store *store;
    struct disk_reserve *reserve;
    struct log_budget *budget; /* of the log; the partition counts what it takes and proposes */
    struct move_pace *move_pace;
    struct cache_leases *cache_leases; /* who must have dropped what before an entry counts here */
    uint64_t hash_seed;
    uint32_t feature_level;
    bool keeps_formats; /* the data is old, and gets no new kind of record yet (node/node_level.h) */
    bool is_gathered; /* the topology's setting (cluster/primaries.h) */
    uint32_t election_timeout_ms, heartbeat_ms;
    struct replica_scratch *scratch;
    struct hlc *hlc; /* the log's time as the node knows it */
    uint64_t *changes; /* the node's count of changes, see raft_config */
    /* Primaries here that, after their turn, have not applied all that is committed or has a
     * deadline. */
    uint32_t *behind;
    struct staged_pace *staged_pace;
    const uint64_t *now_ms; /* monotonic time: of the frame that replica_message is called for, of the turn */
    const enum raft_cut *cut_level; /* how far logs are to be cut */
    const bool *is_tight; /* the disk is nearly full: nothing is applied that the own log lacks */
    const bool *are_chunks_awaited; /* enough chunks of large values wait in memory for the next flush: no more are admitted */
    bool is_data_lost; /* the data directory is gone: no new write is admitted (node/data_watch.h) */
    /* A read of cold data might hang here, so followers leave reads to their primaries. */
    bool is_disk_slow;
    uint64_t *quiet_until_ms; /* by group number: replica_tick would do nothing before */
    /* The partition sent something outside of a turn: it is to leave at the end of this one. */
    void (*spoke)(void *ctx, struct replica *replica);
    /* The partition has work for the end of this turn. Called once until replica_turn. */
    void (*wake)(void *ctx, struct replica *replica);
    /* Sends a Raft message to the node that holds replica message->to; entries as peer_send takes them. */
    void (*send)(void *ctx, uint64_t node_id, const struct raft_message *message, const uint64_t *terms,
                 struct blob *const *payloads);
    /* The same for a beat (raft.h), to a node. */
    void (*beat)(void *ctx, uint64_t node_id, uint32_t group, const struct raft_beat *beat);
    /* Reads wait for a round to be asked: the node calls replica_read_round, or replica_follow_ask, for each of its peers when they
     * are free. */
    void (*read_wanted)(void *ctx, struct replica *replica);
    /* Entries were applied this turn. */
    void (*applied)(void *ctx, struct replica *replica);
    /* Every applied entry, for the simulator's checkers; NULL in production. */
    void (*observe)(void *ctx, uint32_t group, uint64_t index, uint64_t term, struct span payload);
    void (*role_changed)(void *ctx, struct replica *replica);
    /* Primary: a replica needs an image of this one's store, and none is on offer to it. Repeated with every heartbeat. */
    void (*image_wanted)(void *ctx, struct replica *replica, const struct raft_image_want *want);
    /* The primary offers an image that is needed here. Repeated with every heartbeat. */
    void (*image_offered)(void *ctx, struct replica *replica, const struct raft_image *image);
    /* Replicas hold different content at the same index, and there is no majority that says which is right: this one is to be
     * scrubbed soon. */
    void (*undecided)(void *ctx, struct replica *replica);
    /* The node should not lead: its disk is slow or full, its clock is wrong, or it is not
     * connected. Its primaries hand over, and no primary hands over to it. */
    bool (*is_unfit)(void *ctx, uint64_t node_id);
    /* The node cannot reach another running node. It should not lead either, but unlike an unfit
     * node it is a sound follower. */
    bool (*has_cut_link)(void *ctx, uint64_t node_id);
    /* The node is exhausted (src/node/README.md) or not connected. An exhausted primary also hands
     * over to an unfit node, and an exhausted replica lets that one campaign first. */
    bool (*is_exhausted)(void *ctx, uint64_t node_id);
    /* A write of this size did not fit on the disk or in the store. The node is unfit from now. */
    void (*no_room)(void *ctx, size_t bytes);
    /* The latest that the date can be now, in µs since 1970: a TTL starts there. */
    uint64_t (*latest_date_us)(void *ctx);
    /* Entries cannot be read or applied: the node must stop. */
    void (*failed)(void *ctx, struct replica *replica, const struct err *err);
    void *ctx;
};

struct replica_stats {
    uint64_t proposals, applied, elections, reads, follows, damages, repairs;
    uint64_t elections_fast, leases_asked;
};

/* Opens this node's replica of `group`, which the topology of `epoch` describes; start: what the log found, NULL for a new one. Where the log has one
 * that the topology doesn't name any more it is that one, until it may end. ERR_BUSY: the last one of the group isn't gone yet. The host must
 * live as long as the partition: one serves all of a node, so that it stays in the processor's cache. */
int replica_open(const struct replica_host *host, const struct topology_partition *group, uint64_t epoch, uint64_t self_node_id,
                   const struct log_group_start *start, struct replica **out, struct err *err);
/* Frees at once; waiting ones get done(ERR_SHUTDOWN). */
void replica_close(struct replica *replica);
/* Its group is gone from the cluster, or has let it go: who waits hears ERR_NOT_PRIMARY, and it takes no part in anything any more. It is to be told of
 * no event from now on, and to be given to replica_forget. */
void replica_retire(struct replica *replica);
/* Between the two its store may go on to be read, as long as the node likes. May it? Not while the log lacks what was applied: a flush would get
 * ahead of it, and nobody would be told when the log has caught up. */
bool replica_may_stay_readable(const struct replica *replica);
/* To be called now and then meanwhile: lets the log forget what the store has flushed. */
void replica_free_log(struct replica *replica);
/* Frees it, and forgets what log and store hold of it. False: something still reads there; to be tried again later. */
bool replica_forget(struct replica *replica);
/* Members (replica_members.c). A newer topology says who is to hold the group, and who is preferred as primary. */
void replica_follow_target(struct replica *replica, const struct topology_partition *group, uint64_t epoch);
/* Now and then, where the group is led here: goes one step towards that. True: one began. */
bool replica_steer(struct replica *replica);
/* Like replica_topology, but without changes of members that are not known to be committed. */
struct topology_partition replica_committed_members(const struct replica *replica);
/* Whether the group may need a vote from that node: it has a member there, its removal is not
 * known to be committed, or the topology that this replica follows would add one. */
bool replica_needs_node(const struct replica *replica, uint64_t node_id);
/* Primary: whether that replica is only to take the place of a member, while all of them are well, and at its first attempt: see move_pace.h. */
bool replica_is_moving_to(const struct replica *replica, uint64_t id);
/* The same, whether they are well or not, while `topology pause` holds: it is said for work on machines. Nothing is read for it then. */
bool replica_holds_move_to(const struct replica *replica, uint64_t id);
/* Primary: an earlier snapshot was sent to that replica, wholly or in part, and did not suffice. */
bool replica_image_is_repeated(const struct replica *replica, uint64_t to);
/* How many more bytes of new replicas the node takes; see replica_room.c. */
uint64_t replica_host_room(const struct replica_host *host);
/* Whether this is a new replica of a partition, and whether it must now wait for room. */
bool replica_is_learner(const struct replica *replica);
bool replica_lacks_room(const struct replica *replica);
/* Primary: whether that member is heard, and needs an image or entries that only the disk has: it is of no help to a majority for now. */
bool replica_is_far_ahead_of(const struct replica *replica, uint64_t id);
/* Whether the topology names this replica. If not: asks the group now and then whether it may end; then it is dismissed, and to be retired. */
bool replica_is_wanted(const struct replica *replica);
void replica_ask_to_leave(struct replica *replica, uint64_t now_ms);
bool replica_is_dismissed(const struct replica *replica);
/* Applies the cluster's feature level, when the replica opens and whenever the level rises. */
void replica_use_level(struct replica *replica);
/* Whether a start would find the members in the log, whatever the topology in the folder says. */
bool replica_has_durable_members(const struct replica *replica);

void replica_write(struct replica *replica, struct replica_write *write);
/* Returns the present on the scale of deadlines, which is that of the times that clients see. */
uint64_t replica_deadline_clock_us(const struct replica *replica);
/* Whether the store and the disk have adjacent pages for a write of this size, if they have room
 * for it at all. Returns 0, ERR_STORE_FULL or ERR_DISK_FULL. */
int replica_admit_adjacent(const struct replica_host *host, size_t bytes);
void replica_read(struct replica *replica, struct replica_read *read);
/* Primary: proposes an entry that only advances the log's time, unless one is in flight. Applying
 * it raises store_settled. A failure is not reported. */
void replica_fence(struct replica *replica);
/* A linearizable read at a follower. May it be tried? */
bool replica_may_follow(const struct replica *replica);
/* If so: as replica_read. ERR_NOT_PRIMARY: not here; not to be tried here again. */
void replica_follow(struct replica *replica, struct replica_read *read);
/* Reads without asking other nodes. To be asked before the read, to choose the way, and again after it: what was read is as good
 * as the later answer says. */

/* The primary, and certainly still the only one: what stands in the store now is what a linearizable read may see. */
bool replica_has_lease(const struct replica *replica);
/* The same for a lease read that a client has asked for. A primary then asks its followers for a
 * lease during the next few seconds, so the following reads find one. */
bool replica_use_lease(struct replica *replica);
/* The primary, and probably still the only one. This needs no lease, and is enough only for reads
 * whose result is checked later. */
bool replica_seems_current(const struct replica *replica);
/* Everything that anybody acknowledged longer ago than this is in the store: ms, rounded up, at most a heartbeat's time or two
 * behind at rest. UINT64_MAX: not known. For any replica. */
uint64_t replica_staleness_ms(const struct replica *replica);
/* The store is fit to be read at all. */
bool replica_is_readable(const struct replica *replica);

/* The waiting one is not interested any more: done() is not called. A proposed write may still be applied. */
void replica_write_forget(struct replica *replica, struct replica_write *write);
void replica_read_forget(struct replica *replica, struct replica_read *read);

/* An event comes soon: fetches into the processor's cache what most events look at. Where many groups take turns, each one's first
 * look at memory would be waited for. */
void replica_prefetch(const struct replica *replica);
/* The same for a beat or the answer to one, which look at little; replica_beat… follows. */
void replica_prefetch_beat(const struct replica *replica);
/* Its turn comes soon. Fetches where the first entry is noted that it will apply; false: there is none. Then tells what it will apply:
 * how many entries, at most `max`, in *out. */
bool replica_prefetch_turn(const struct replica *replica);
size_t replica_look_ahead(const struct replica *replica, struct store_ahead *out, size_t max);

/* Events. */
/* Every 20 ms or so; to be left out as long as quiet_until_ms of its group is in the future. */
void replica_tick(struct replica *replica, uint64_t now_ms);
void replica_message(struct replica *replica, uint64_t node_id, const struct raft_message *message, const struct raft_entry *entries,
                       const struct span *payloads);
/* A beat from a node; true: followed, else refused, and either is to be answered. The answer to one that was sent there. */
bool replica_beat(struct replica *replica, uint64_t node_id, const struct raft_beat *beat);
void replica_beat_answered(struct replica *replica, uint64_t node_id, const struct raft_beat *answer, bool is_followed);
void replica_durable(struct replica *replica, uint64_t index, uint64_t term);
/* Whether the command would wait in the log for an overdue holder of a cache lease. Ask only while
 * cache_leases->overdue_count is above 0. */
bool replica_would_stall(struct replica *replica, const struct blob *command);
/* Whether a large step of a transaction must wait before it is proposed (staged_pace.h). */
bool replica_is_paced(struct replica *replica);
/* Holds back changes of the group's members for CACHE_LEASE_US (H7 in cache_leases.h). */
void replica_fix_members(struct replica *replica);
/* Entries that had to wait for holders (cache_leases.h) may count now; the gate is the replica's. */
void replica_opened(struct lease_gate *gate);
void replica_state_durable(struct replica *replica, uint64_t term, uint64_t vote);
void replica_flushed(struct replica *replica);
/* The log's holes of this group are others than before. */
void replica_hole(struct replica *replica);
/* The record that ends the replica's suspicion is durable. */
void replica_healed(struct replica *replica);
void replica_peer_reset(struct replica *replica, uint64_t node_id);
/* The connection to the node has closed or was refused. If the primary is there, an election may
 * begin at once. */
void replica_peer_lost(struct replica *replica, uint64_t node_id);
void replica_peer_restarted(struct replica *replica, uint64_t node_id);
/* Old disks (node/repair/rollback.h): another member told what it remembers of this replica; true: it had forgotten a promise. */
bool replica_remind(struct replica *replica, uint64_t member, const struct raft_memory *told);
/* The disk is older than the node's last start. Not for the only replica of a group. */
void replica_suspect(struct replica *replica);
/* Emits the question of a read round to a node, if reads wait for which no majority has been asked yet. */
void replica_read_round(struct replica *replica, uint64_t node_id);
/* The same without a message of its own, if the replica there has confirmed since that node counted a change (`changes`: its count as
 * heard last): *ride waits for that node's answer to the round, and is given to replica_read_ridden then, or forgotten with the link. */
struct replica_ride {
    uint32_t group;
    uint64_t member, term, sequence;
};
bool replica_read_ride(struct replica *replica, uint64_t node_id, uint64_t changes, struct replica_ride *ride);
void replica_read_ridden(struct replica *replica, const struct replica_ride *ride, bool is_confirmed);
/* Whether all reads of now are confirmed by one word of that node, that it still has the count `changes` (node_id 0: without one). Holds until
 * the own node has counted a change, too; the store has all that is to be read then, unless host.behind says that some lag. */
bool replica_read_stands(const struct replica *replica, uint64_t node_id, uint64_t changes);
/* Where it doesn't: asks for it. False: there is no use. */
bool replica_read_court(struct replica *replica, uint64_t node_id);
/* For reads that the client confirms (client/read_quorum.h). The first says whether the store has
 * every acknowledged write, provided that no later term has a primary. The second says whether this
 * replica's term may count toward that proof; it changes only with the node's change count. */
bool replica_may_read_unconfirmed(const struct replica *replica);
bool replica_may_confirm(const struct replica *replica);
/* Call it before frames leave the node, if the replica has been woken since its last turn. */
void replica_before_send(struct replica *replica);
/* Reads at a follower wait to be asked for. */
bool replica_wants_follow(const struct replica *replica);
/* A question goes to that node now: true, if it leads and reads wait for its word: *replica asks, in *term. */
bool replica_follow_ask(struct replica *replica, uint64_t node_id, uint64_t *member, uint64_t *term);
/* The word of that node. 0: none came, or it refused. */
void replica_follow_answered(struct replica *replica, uint64_t node_id, uint64_t commit);
/* The other side: what this replica says to the member `replica`; 0: nothing. */
uint64_t replica_grant(struct replica *replica, uint64_t member, uint64_t term);
/* Cuts its log as far as cut_level allows; a turn does so too. */
void replica_cut_log(struct replica *replica);
/* Primary: proposes a mark if a replica within reach was not compared with this one since the last call. To be called now and then;
 * at rest, and where flushes meet by themselves, nothing is proposed. */
void replica_mark(struct replica *replica);
/* The store says that this replica is damaged: it hands over, serves nothing, and waits for an image, while its log goes on. The only
 * replica of a group goes on as well as it can. */
void replica_damaged(struct replica *replica);
bool replica_is_damaged(const struct replica *replica);
/* Whether it is damaged, and its primaries keep changing. That happens if no intact replica is left
 * to lead, because the damaged ones then take turns. */
bool replica_lacks_intact_primary(const struct replica *replica);
/* An image is being swapped in: nothing is applied and the log stays as it is until that has ended. */
bool replica_is_installing(const struct replica *replica);
/* End of the turn: proposes, sends, applies, answers. */
void replica_turn(struct replica *replica);
/* Hands leadership over, if there is reason to and the other is caught up (returns whether it began): to the preferred replica; from a node
 * that is unfit, to the first in the group's list that isn't. replica_resign: to such a one, else to any. */
bool replica_prefer(struct replica *replica, uint64_t now_ms);
int replica_resign(struct replica *replica);

/* Images (see raft.h; moving them is node/repair/images.c's). Primary: the image `id` of `index` is open for a replica. ERR_NOT_PRIMARY,
 * ERR_BAD_REQUEST: close it. */
int replica_image_offer(struct replica *replica, uint64_t to, uint64_t index, uint64_t id);
void replica_image_is_read(struct replica *replica, uint64_t to); /* a piece of it, that is */
void replica_image_withdraw(struct replica *replica, uint64_t to);
/* Whether image `id` is still on offer to the replica; if not, it is to be closed. */
bool replica_image_is_offered(const struct replica *replica, uint64_t to, uint64_t id);
/* Follower: a whole image has arrived. False: not needed any more, or not now. True: nothing is applied until one of the two that
 * follow: the store has swapped, or could not. */
bool replica_image_begin(struct replica *replica, uint64_t index, uint64_t term);
void replica_image_installed(struct replica *replica, uint64_t index, uint64_t term);
void replica_image_failed(struct replica *replica);
/* Node of a replica of this group; 0: none. */
uint64_t replica_node_of(const struct replica *replica, uint64_t member);

/* Keeps a primary from committing more (raft_hold_commit); a turn follows. False: it doesn't lead, or has committed nothing yet in its term. */
bool replica_hold(struct replica *replica);
/* Lets it go on. True: a majority had something meanwhile, so writes waited for this. */
bool replica_release(struct replica *replica);
/* Stops a primary from giving times to writes, which stay queued. Afterwards the node's hybrid
 * logical clock is at or above every time in this log. Returns false, and does nothing, unless the
 * replica is a primary that has applied the first entry of its term. */
bool replica_pause(struct replica *replica);
/* Ends the pause; later writes get times above `time`. Returns whether it was paused. */
bool replica_resume(struct replica *replica, uint64_t time);
/* It has applied all that it has committed: all that anybody was told of. */
bool replica_is_level(const struct replica *replica);

/* A primary's time of service (service_clock.h). Call replica_count_service every
 * SERVICE_CLOCK_SAMPLE_US. `is_reachable`: the node takes requests, and reaches a majority. */
void replica_count_service(struct replica *replica, uint64_t now_us, bool is_reachable);
void replica_reset_service(struct replica *replica);
/* Whether this primary has served for SERVICE_CLOCK_SILENCE_US since it applied that version. */
bool replica_has_served_since(const struct replica *replica, uint64_t version);
/* The highest version that an applied entry can have written. */
uint64_t replica_version(const struct replica *replica);

uint32_t replica_group(const struct replica *replica);
const struct raft *replica_raft(const struct replica *replica);
struct store_replica *replica_store(struct replica *replica);
const struct topology_partition *replica_topology(const struct replica *replica);
bool replica_is_primary(const struct replica *replica);
/* Node that leads, 0 = unknown. */
uint64_t replica_leader_node(const struct replica *replica);
uint64_t replica_applied(const struct replica *replica);
const struct replica_stats *replica_stats(const struct replica *replica);

#endif
