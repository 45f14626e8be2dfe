/* What the files of node/ share: struct node and the calls between them. For node/ only. */
#ifndef NODE_NODE_PRIVATE_H
#define NODE_NODE_PRIVATE_H

#include "base/hashtab.h"
#include "base/hlc.h"
#include "base/level.h"
#include "base/mem.h"
#include "base/version.h"
#include "cluster/topology.h"
#include "replica/log_budget.h"
#include "node/monitor/clock_health.h"
#include "node/monitor/cut_link.h"
#include "node/monitor/slow_disk.h"
#include "node/monitor/slow_network.h"
#include "node/repair/images.h"
#include "node/membership/address_check.h"
#include "node/membership/join.h"
#include "node/node.h"
#include "node/node_level.h"
#include "node/node_settings.h"
#include "replica/replica.h"
#include "node/membership/revocations.h"
#include "node/repair/rollback.h"
#include "node/repair/scrub.h"
#include "node/membership/trust.h"
#include "node/compaction.h"
#include "node/data_watch.h"
#include "node/lease_grace.h"
#include "node/monitor/alarms.h"
#include "replica/disk_reserve.h"
#include "proto/client.pb-c.h"
#include "proto/control.pb-c.h"
#include "log/log.h"
#include "peer/peer_link.h"
#include "peer/read_index.h"
#include "request/request.h"
#include "store/index/store_index.h"
#include "store/store.h"
#include "wire/conn.h"

enum {
    NODE_TICK_US = 10 * 1000,
    NODE_SWEEP_TICKS = 5,        /* deadlines and parked requests: every fifth tick */
    NODE_TELL_TICKS = 10,        /* whether others lack the newest topology, or the folder does: every tenth tick */
    NODE_SETTINGS_TICKS = 100,   /* whether there are newer settings, or others lack them, should that have been missed: every second */
    NODE_HISTORY_TICKS = 25,     /* trimming and other care of history: four times a second */
    NODE_CUT_TICKS = 10,         /* logs of groups at rest, when there is little room: every tenth tick */
    NODE_PREFER_TICKS = 20,      /* preferred primaries: every twentieth tick */
    NODE_PREFER_AT_ONCE = 16,    /* transfers begun per look */
};

struct node {
    struct env *env;
    struct logger *logger;
    struct node_config config; /* its strings are owned */
    uint64_t id, boot_id;
    uint64_t started_us;
    struct hlc hlc;
    uint64_t now_ms; /* monotonic time of the frame or turn at hand */
    uint64_t changes; /* of what replicas here follow: raft_config */
    uint32_t behind;  /* primaries that have not applied all that is committed */
    struct staged_pace staged_pace;

    /* genesis.c, identity.c */
    char *bootstrap;           /* canonical list */
    struct buf genesis_packed; /* empty until the cluster is formed */
    Cairn__Control__Genesis *genesis;
    uint32_t format_level; /* the feature level whose formats the log and the store write */
    bool is_member;      /* it has the genesis, and has opened what the cluster needs of it */
    struct save *saving; /* the topology is being written */
    bool save_again;
    bool is_publishing; /* a topology is proposed */
    struct publications publications;
    uint32_t lifting;   /* commands under way that lift versions: see salvage_lift */
    struct join *join;
    struct trust *trust;
    struct address_check *addresses;
    bool has_founded; /* this process has formed a cluster of this node alone */
    struct topology_revocation *next_revoked; /* revocations.c: the list of the next topology */
    struct recovered *recovered; /* salvage_start.c; NULL: nothing is to be made up for */
    struct buf told_sizes;  /* balance.c: what the others were told last */
    bool is_weight_checked; /* balance.c: --weight was compared with the weight in effect */
    uint64_t planned_epoch; /* of the newest topology for which there is nothing to plan */
    uint64_t planned_away;  /* the nodes that were away then */

    /* node_follow.c */
    struct topology *followed; /* that links, arrays and replicas are of; NULL: none yet */
    bool lacks_replicas;       /* it names one here that could not be opened yet */
    bool has_surplus;          /* a replica here may be one that it doesn't name */
    enum standby_role standby_role; /* as of the last node_follow_role */
    uint64_t standby_turn;
    uint64_t saved_epoch;      /* the newest that the folder has, or soon will */
    uint64_t durable_epoch;    /* a restart begins with at least this epoch */
    struct replica **retired;  /* of groups that are gone; to be forgotten */
    size_t retired_count;
    uint64_t barred_us;        /* since when a replica waits for who reads snapshots of the last one of its group here; 0: none does */

    struct rollback *recall;
    struct groups groups;
    struct peer_links links;
    struct peer_link_events link_events;
    struct read_index reads;
    struct requests requests;
    struct node_settings settings;

    /* open once the cluster is formed */
    struct disk_reserve *reserve;
    struct log *log;
    struct store *store;
    struct data_watch *data_watch;
    /* Dense arrays, by group number, of what is walked often: no tick before; is led here, as of the last turn. */
    uint64_t *quiet_until_ms;
    bool *leads;
    struct replica_scratch *scratch;
    struct replica_host host;    /* what the partitions see of the node */

    struct env_task turn;
    bool is_in_turn; /* partitions' turns run */
    uint64_t settled; /* transactions, as of the last look of those that wait for locks */
    bool may_hold;    /* the log's disk is quick; see send_frames */
    uint64_t held_us; /* since when frames with entries wait for the log, 0: none does; see send_frames */
    struct replica **awake;
    size_t awake_count;
    struct env_timer tick;
    uint64_t ticks;

    uint64_t last_write_us;        /* for the idle flush */
    bool flush_is_waiting;         /* frozen, waits for the log */
    bool flush_is_wanted;          /* by an image that must be newer */
    uint64_t dirty_us;             /* since when the active generation has operations, or 0 */
    uint64_t marked_us;            /* since when the active generation holds a mark, 0: it holds none */
    uint64_t flush_began_us;       /* when the flush under way did; 0: none is */
    uint64_t flush_pauses_us;      /* store_flush_paused_us at that time */
    uint64_t flush_took_us;        /* the last one, without its pauses; 0: there was none */
    uint64_t flushed_us;           /* when the last flush ended */
    uint64_t frozen_log_bytes;     /* what the log had written in all when the last flush began */
    uint64_t flushed_log_bytes;    /* the same of the last one that has ended */
    uint64_t frozen_chunk_bytes;   /* that the flush under way writes */
    uint64_t kept_chunk_bytes;     /* in the log, and flushed: see node_log_bytes */
    bool are_chunks_awaited;       /* see replica.h */
    uint64_t untrimmed_bytes;      /* that went through the overlay since memory was last given back */
    uint64_t trim_period_us;       /* when the current TRIM_PERIOD_US began */
    uint64_t trim_log_bytes;       /* what the log had written in all at that time */
    struct images *images;
    struct scrub *scrub;
    struct node_compaction compaction;
    enum raft_cut cut_level;
    struct log_budget budget;
    struct move_pace move_pace;
    struct slow_disk disks;
    struct slow_disk_verdict network; /* see slow_network.h */
    struct cut_link cut;
    struct clock_health clocks;
    uint64_t clock_told_ms; /* the others were told what the wall clock shows */
    uint64_t probed_us; /* see look_at_disks */
    bool is_refusing; /* ordinary writes, for the log's sake */
    bool has_lacked_room; /* a write was refused as too large for disk or store; see tend_history */
    bool is_tight; /* see replica.h */

    struct cache_leases cache_leases; /* to those who keep what they read here */
    struct lease_grace lease_grace;
    bool has_joined; /* in this process's life */

    struct alarms alarms;

    bool is_stopping, is_stopped, has_failed;
    uint64_t stop_deadline_us;
    struct counters counters;
    struct latencies latencies;
    int turns_to_skip; /* for CHECK_TURN */
};

static inline bool node_is_connected(const struct node *node, uint64_t id)
{
    const struct peer_link *link = peer_links_find(&node->links, id);
    return id == node->id || (link && link->peer.conn);
}

/* Whether this node hands over its primaries, and asks the others not to hand it any. */
static inline bool node_is_unfit(const struct node *node)
{
    return slow_disk_is_unfit(&node->disks) || node->network.is_slow || node->is_stopping ||
           address_check_is_wrong(node->addresses);
}

/* Whether even a slow node would lead better than this one, which is then unfit too. */
bool node_is_exhausted(const struct node *node);

static inline void node_wake(struct node *node)
{
    env_defer(node->env, &node->turn);
}

static inline struct replica *node_find_replica(struct node *node, uint32_t group)
{
    return groups_find(&node->groups, group);
}

/* The partition did what a turn may do, in one or without. */
static inline void node_observe_turn(struct node *node, const struct replica *replica)
{
    if (node->config.observe_turn) {
        node->config.observe_turn(node->config.ctx, replica_group(replica));
    }
}

/* node.c */

void node_fail(struct node *node, const struct err *err);
/* The other node was welcomed: its link opens, if the cluster is open here. */
void node_link_up(struct node *node, struct peer_link *link);
/* Sets the callbacks of links. */
void node_hear_links(struct peer_link_events *events);
/* Sets the callbacks of turn and tick. */
void node_arm(struct node *node);
/* Logs that the node has become full, or has room again. */
void node_tell_room(struct node *node);

/* node_open.c */

/* The cluster is known: opens log, store and the groups that have a replica here. */
int node_open_cluster(struct node *node, struct err *err);

/* node_events.c: set the callbacks. */

void node_hear_log(struct node *node, struct log_config *config);
void node_hear_store(struct node *node, struct store_config *config);
void node_hear_partitions(struct node *node, struct replica_host *host);

/* node_flush.c */

/* Begins the flush of what is frozen, once the log is durable to there. */
void node_flush_continue(struct node *node);
/* The store tells that the flush under way has ended. */
void node_flush_ended(struct node *node);
/* What a flush takes here: the last one, or the one under way if that takes longer already; µs, 0: not known. */
uint64_t node_flush_us(const struct node *node);
/* Whether writes are slowed because the log or the overlay waits for the flush under way. */
bool node_flush_is_felt(const struct node *node);
/* Flushes, cuts and gives memory back where it is time to. */
void node_flush_tick(struct node *node);
/* What the log may take until the next look. */
void node_look_at_budget(struct node *node);
/* What the log may take before others' needs count less; it is never let grow beyond three times that (replica/log_budget.h). */
uint64_t node_log_budget(const struct node *node);
/* What counts against that. Chunks of large values that the store has don't, within bounds: one file may be larger than the budget, and lies in all
 * partitions, so a node that misses it would need an image of everything. */
uint64_t node_log_bytes(const struct node *node);
/* The log holds so much that writes are slowed. */
bool node_log_is_full(const struct node *node);
uint64_t node_log_segment_bytes(const struct node *node);

/* node_topology.c */

/* Where others reach this node; "" where that can't be said, as of 0.0.0.0. */
const char *node_address(const struct node *node);
/* Proposes a changed copy of the newest topology, its epoch one higher. False: not now, or not here: the control group is led elsewhere, or
 * another change is on its way. */
bool node_propose_topology(struct node *node, const struct topology *changed);
/* Now and then: who leads the control group records what nodes have told and the topology lacks: addresses, and a feature level that all
 * know by now. */
void node_update_topology(struct node *node);
/* Plans the moves that the next topology calls for, unless moves are paused. `changed` must have
 * its own array of partitions. Returns whether it was changed. */
bool node_plan_moves(struct node *node, struct topology *changed);
/* Takes a topology if it is of a newer epoch; it is followed later. ERR_CORRUPT; ERR_FORMAT: the cluster uses a feature level that this build
 * doesn't know, ERR_CLUSTER_MISMATCH: this node isn't in it any more; so it must stop. */
int node_take_topology(struct node *node, struct span packed, struct err *err);
/* The same while the node runs. */
void node_hear_topology(struct node *node, struct span packed);
/* For people: ERR_CLUSTER_MISMATCH, since this node isn't in it. */
int node_refuse_stranger(const struct node *node, const struct topology *topology, struct err *err);
/* The control group is led here from now on. */
void node_publish_topology(struct node *node);

/* node_standby.c */

/* Edits the next topology for the admin request STANDBY_ROLE, and appends the answer to *text. */
int node_change_role(struct topology *changed, const char *wanted, struct buf *text,
                     struct err *err);
void node_follow_role(struct node *node);
void node_count_standby(struct node *node, struct counters *out);

/* node_users.c */

/* For node_settings.c: installs a newer list. */
int node_take_users(struct node *node, struct span packed, uint64_t version, struct err *err);
/* Closes the node to clients if the topology says that there are users, until it has their list. */
void node_follow_users(struct node *node);
uint64_t node_users_version(const struct node *node); /* 0: none are known */

/* node_follow.c */

/* Adds a link to another node; peer_link_dial begins to call it. */
struct peer_link *node_add_link(struct node *node, const char *name, const char *address);
/* Makes true what the newest topology says: links, arrays, replicas. Log and store are open. */
int node_follow_topology(struct node *node, struct err *err);
/* The same while the node runs, when there is news and it can be done; and forgets replicas whose groups are gone. */
void node_follow_tick(struct node *node);
void node_follow_fini(struct node *node);
bool node_has_replicas(const struct node *node);

/* node_state.c */

/* The time that another node has reached. */
void node_hear_time(struct node *node, uint64_t time);

/* --- node_clocks.c */

/* The wall clock of another node, as a frame brings it. */
void node_hear_clock(struct node *node, struct peer_link *link, const struct frame *frame);
/* The frames that leave now say what the own one shows: those of one turn in a millisecond. */
void node_tell_clock(struct node *node);
void node_check_clocks(struct node *node);
/* Bounds on the date, as of this moment. */
struct clock_date node_date(struct node *node);
bool node_is_clock_wrong(const struct node *node, uint64_t node_id);

/* All counters, those included that are kept elsewhere; ctx: the node. */
void node_count(void *ctx, struct counters *out);
/* Of them, whether ordinary writes are refused, and why: flush_awaited, store_full, disk_full. */
void node_count_refusals(struct node *node, struct counters *out);
/* Counts the partitions with fewer replicas than the cluster should have, as `cairn health` does. */
size_t node_count_under_replicated(const struct node *node);

/* genesis.c */

/* Finds out who this node is, opens its cluster if that is formed, and begins to call the others. */
int genesis_start(struct node *node, struct err *err);
void genesis_fini(struct node *node);
/* All listed nodes may have been heard: makes the genesis then, if it is this node's to make. */
void genesis_try_to_found(struct node *node);
/* Enters the cluster of the genesis that was just taken, and gives it to others. */
void genesis_adopt(struct node *node);

/* greeting.c */

void node_hear_greetings(struct peer_link_events *events);
/* Says hello once more to all that are connected: there is news. */
void node_greet_again(struct node *node);

/* balance.c */

/* For a greeting: what the partitions take that are led here. */
void balance_tell_sizes(const struct node *node, struct buf *out);
/* What it says of its partitions, and where it is. */
void balance_hear(struct peer_link *link, const Cairn__V1__Hello *hello);
/* This node's --weight, as WEIGHT_OPTION_…. */
uint32_t balance_weight_option(const struct node *node);
/* Applies the --zone, --host and --weight of connected nodes to `changed`, which borrows the
 * strings until the next event. Returns whether that changed it. */
bool balance_take_options(const struct node *node, struct topology *changed);
/* What each partition takes, by its place in the topology, as was heard last; to be freed. */
uint64_t *balance_sizes(const struct node *node);
/* Nodes that are away for long are replaced, those that are back hold their share again. True: `changed` says so. */
bool balance_replace(struct node *node, struct topology *changed);
/* The others hear of sizes that have changed much. */
void balance_tick(struct node *node);
/* Those that are not connected, as bits by their position: see plan_make. */
uint64_t balance_away(const struct node *node, const struct topology *topology);

/* admin.c */

/* request_host.change_node; ctx: the node. ERR_NOT_PRIMARY: another node leads the control group; ERR_USAGE: it names what there is not; ERR_FAILED:
 * partitions would suffer; ERR_BUSY: another change is on its way. */
int admin_handle(void *ctx, const Cairn__V1__NodeRequest *order, struct buf *text, struct err *err);
/* Whether all groups can do without a node; 0, or ERR_FAILED with why not. */
int admin_check_leave(const struct node *node, uint64_t id, struct err *err);

/* admin_plan.c */

enum plan_report {
    PLAN_REPORT_JSON,
    PLAN_REPORT_MOVES,  /* text: the moves, and then the totals */
    PLAN_REPORT_TOTALS, /* text: only what each node will hold, and how much is copied */
};

/* Appends what moves between the present topology and `changed`. */
void admin_report_plan(const struct node *node, const struct topology *changed,
                       const uint64_t *sizes, enum plan_report form, struct buf *text);

/* salvage.c */

/* Whether the cluster with this genesis was recovered from that one, in one or more steps. */
bool salvage_replaces(const Cairn__Control__Genesis *genesis, const uint8_t cluster_id[16]);

/* salvage_start.c */

/* Reads how this node's cluster was recovered, if that is still to be made true; where the folder has no topology of the cluster yet, takes and
 * keeps that one. ERR_CORRUPT, ERR_FORMAT, ERR_IO. */
int salvage_load(struct node *node, struct err *err);
/* A replica is about to be opened with what the log says: members that were decided for it take the place of those there. `members` is the memory
 * for that, and has to last as long as *start. */
void salvage_fit(const struct node *node, struct log_group_start *start, uint8_t *members);
/* For log_config.drops_holes. `ctx` is a node that has `recovered`. */
bool salvage_drops_holes(void *ctx, uint32_t group, uint64_t replica, uint64_t *applied);
/* Whether the flushed store may still have chunks that the recovery gave up. Asks for their flush. */
bool salvage_awaits_drops(struct node *node);
/* Forgets all that once it is durable. */
void salvage_tick(struct node *node);
/* A primary of a recovered cluster lifts its versions above all that the lost nodes may have told, unless that was done. To be called before it takes
 * a write. */
void salvage_lift(struct node *node, struct replica *replica);
void salvage_fini(struct node *node);

/* identity.c */

/* What log and store are marked with: 16 bytes. */
const uint8_t *identity_data_id(const struct node *node);
int identity_load(struct node *node, struct err *err);
int identity_save(struct node *node, struct err *err);
/* ERR_CLUSTER_MISMATCH: this node is not in it. */
int identity_take_genesis(struct node *node, struct span packed, struct err *err);
int identity_load_topology(struct node *node, struct err *err);
/* Saves the topology to its file, by a job. */
void identity_save_topology(struct node *node);
/* Saves that one. Blocks. No job may be saving. */
int identity_keep_topology(struct node *node, struct span packed, struct err *err);
/* Saves a topology that lacks this node, so that the next start knows it, and stops the node with
 * `reason`. If a job is saving, both wait for it. */
void identity_leave(struct node *node, struct span packed, const struct err *reason);
/* No job under way looks at the node any more. */
void identity_fini(struct node *node);

/* files.c: small files with magic, format and checksum, replaced atomically. Block. */
enum {
    MAGIC_IDENTITY = 0x49524e43, /* "CNRI": the node's id, 8 bytes; then the genesis, once there is one */
    MAGIC_TOPOLOGY = 0x54524e43, /* "CNRT" */
    MAGIC_LEASE_GRACE = 0x57524e43, /* "CNRW": it is there, or not */
    MAGIC_SALVAGE = 0x56524e43, /* "CNRV" */
    MAGIC_SETTING = 0x47524e43, /* "CNRG": see node_settings.c */
};
int files_save(struct env *env, const char *directory, const char *name, uint32_t magic, struct span content, struct err *err);
/* ERR_NOT_FOUND, ERR_CORRUPT, ERR_FORMAT. */
int files_load(struct env *env, const char *directory, const char *name, uint32_t magic, struct buf *out, struct err *err);

#endif
