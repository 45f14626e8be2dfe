/* What the files of a run share (world.c says how it goes); for nobody else. */
#ifndef SIM_WORLD_PRIVATE_H
#define SIM_WORLD_PRIVATE_H

#include "base/share/share.h"
#include "base/mem.h"
#include "node/node_private.h"
#include "server/server.h"
#include "sim/checkers/checker.h"
#include "sim/env/env_sim.h"
#include "sim/world/old_image.h"
#include "sim/workloads/watchers.h"
#include "sim/workloads/workload.h"
#include "sim/world/world.h"

enum {
    NODES_MAX = CHECKER_NODES_MAX, /* the guest included */
    SECOND_US = 1000 * 1000,
    BEGIN_US = SECOND_US, /* the virtual time at which a run begins */
    RESTART_MAX_US = 4 * SECOND_US,
    DRIFT_PPM_MAX = 100000, /* what src/raft/lease.h allows clocks */
    COMPARE_ROUND_MAX_MS =
        4000, /* replicas are waited for to be compared if a scrub's round is no longer */
    DISK_BYTES = 1 << 30,
};

struct world_node {
    struct world *world;
    uint32_t number; /* from 0 */
    char name[16], address[48], *data;
    char zone[16], host[16]; /* "": not configured */
    struct env_sim *env;
    struct disk *disk;
    struct server *server; /* NULL: not running */
    struct logger logger;
    /* Its log is too long: a group that could be cut there, and since when it is not. */
    uint32_t uncut_group;
    uint64_t uncut_start, uncut_us, log_looked_us;
    bool is_absent; /* for long */
    /* world_follow.c: since when this process, at this epoch, has owed a peer a hello. */
    struct world_debt {
        uint64_t boot_id, epoch, since_tick;
    } debt;
    uint64_t unheld_tick; /* its last tick in which no compaction kept a full log from a flush */
    uint32_t starts;
    uint32_t known_level; /* of its build; 0: the newest */
    struct mem_gates gates;
    /* Countdowns that have struck, as last counted. */
    struct {
        uint64_t refused[MEM_KINDS], writes_failed, syncs_failed, misdirected;
    } struck;
    uint32_t flips_due;     /* in its store, before it starts again */
    uint32_t log_flips_due; /* in its log, soon after it started */
    bool is_leaving;        /* it was asked to stop, and hands over */
    bool is_removed; /* from the cluster, so it may exit */
    bool was_filled; /* its disk was full at some time in this run */
    bool is_stopping;       /* it told that it stopped; to be buried */
    int stop_status;
    char stop_text[256];
    struct schedule_event boot;  /* owner: the world */
    struct schedule_event start; /* owner: the process */
    struct schedule_event bury;
    struct schedule_event ambush; /* it was caught in the middle of writing its log */
    enum env_sim_end ambush_end;
    struct schedule_event relief; /* slow and full disks get well */
    struct schedule_event rot;    /* log_flips_due are */
};

/* What was within reach of a primary when a write was asked that all must acknowledge. */
struct world_ack {
    uint32_t group;
    uint64_t leader, term;
    struct {
        uint64_t node_id, boot_id, until_us;
    } replicas[LIMIT_REPLICAS];
};

struct world {
    const struct world_options *options;
    struct world_report *report;
    struct schedule schedule;
    struct network network;
    struct checker checker;
    struct workload workload;
    struct watchers *watchers; /* NULL: this run has none */
    uint64_t watch_bytes;
    /* Called when a running node has applied an entry; may be NULL. */
    void (*on_applied)(struct world_node *node, uint32_t group, uint64_t index,
                       struct span payload);
    struct share_limits shares; /* zeroed: the clients are not paced */
    struct world_ack acks[WORKLOAD_SESSIONS_MAX]; /* by session */
    struct logger logger;                         /* the world's and the clients' own lines */
    struct random draw;                           /* what the run is like */
    struct random nemesis;
    struct world_node nodes[NODES_MAX];
    uint32_t node_count, machine_count; /* without the guest, and with it */
    char bootstrap[256], endpoints[256];
    uint64_t flush_bytes, log_bytes, segment_bytes, log_cache_bytes;
    uint32_t flush_idle_ms, scrub_interval_ms, image_chunk_bytes, image_bytes_per_second;
    uint64_t map_bytes;
    bool has_small_map; /* what images pin may fill it */
    enum world_bias bias;
    uint32_t mix;            /* of workloads */
    uint64_t swaps_until_us; /* images that are swapped in before strike their process */
    uint64_t distances_until_us; /* with BIAS_DISTANCE: the links stay as they are until then */
    bool may_strike[FAULT_COUNT];
    uint64_t starves_every
        [MEM_KINDS]; /* so many allocations per one that fails; 0: none does by itself */
    uint32_t partitions, replicas; /* in the nodes' configuration, whatever is raised later */
    struct {
        uint32_t goal;      /* the number of replicas at the end of the run */
        uint32_t seen;      /* the highest that a node has had so far */
        uint64_t epoch;     /* of the topology in which that was first seen */
        bool strikes_pairs; /* absences strike two nodes, as with BIAS_LOST */
    } raise;
    struct world_node *slow; /* whose disk is, in live_on_a_slow_disk */
    uint64_t slow_batches;   /* of its log: then it has measured that */
    uint64_t waited_us; /* when a group was last seen to lack a majority until an image arrives */
    uint64_t outrun_max; /* see catches_up */
    /* A node that comes and goes: world_members.c. It stands behind the others in `nodes`, and isn't in node_count. */
    struct world_guest {
        struct world_node *node; /* NULL: this run has none */
        enum { GUEST_AWAY, GUEST_IN, GUEST_LEAVING } state;
        uint64_t id, until_us;
        uint64_t epoch; /* of the newest topology that was seen to list it */
        uint64_t founders_below; /* replicas with smaller ids began their groups */
        struct world_node *uninformed; /* is down until the guest has joined again; or NULL */
        uint32_t visits;
        bool has_left, is_dead, is_over;
        struct schedule_event next;
    } guest;
    struct world_node *mover; /* comes back at another address now and then; NULL: none does */
    uint32_t victim;         /* the node whose disk may rot: never a majority of a group */
    uint32_t fault_interval_us;
    uint32_t hurry_percent, lease_percent, snapshot_percent; /* of the calls: see workload.h */
    bool scans_large;
    uint32_t chunk_bytes; /* see workload.h */
    uint32_t grain_us; /* of every loop, see env_sim.h */
    uint64_t trouble_us;
    /* world_history.c: when it last read the clocks, and the number of starts by then. */
    uint64_t clocks_noted_us, boots_noted;
    bool is_index_damaged; /* on the victim; see world_indexes.c */
    uint32_t wrong_clocks; /* a bit for each node whose wall clock has been wrong */
    struct schedule_event strike, heal_links;
    struct {
        struct world_node *behind; /* lacks what came since */
        uint64_t mark;             /* of the victim's log */
        struct schedule_event end;
    } amnesia;
    /* An old disk image, and what must not happen until its node is whole again (see world_strike_old_image). */
    struct world_old {
        struct old_image *image;    /* NULL: none is kept */
        struct world_node *node;    /* whose */
        uint32_t starts[NODES_MAX]; /* of all, when it was taken */
        bool is_with_all;           /* all fall when it is put back */
        bool has_behind;            /* a node is cut off before; always if all fall */
        struct world_node *behind;  /* that one, from then on: lacks what came just before */
        struct schedule_event put;
        bool is_healing;
        uint64_t overrun_us; /* when a node last cut its log regardless of replica snapshots */
    } old;
    struct {
        bool is_on;
        struct random random;
        struct schedule_event next;
    } compaction;
    struct {
        struct random random;
        struct schedule_event next;
    } gather;
    struct {
        struct network_bottleneck ways[2]; /* into a node, and out of it */
        struct schedule_event next;
    } congestion;
    struct {
        struct probe *probes;      /* all clients so far; freed after the network */
        struct topology *topology; /* the first; it says which partition has a key */
        uint64_t backup_us;        /* when the last backup was reported */
    } health;
    struct grey_clients *grey;
    struct world_room *room; /* with BIAS_ROOM */
    struct world_reigns {
        uint32_t group;
        uint64_t until_us; /* 0: not under way */
        uint64_t term;     /* the newest whose leader was seen */
        struct world_node *leader;
        struct schedule_event end; /* of its reign */
    } reigns;
};

/* --- world.c */

/* A promise is broken: the run ends. */
void world_note_violation(void *ctx, const char *text);
/* Whether --skip names the rule. */
bool world_skips(const struct world *world, const char *rule);
/* For the lines of a node, or of the world ("world"). */
struct logger world_make_logger(struct world *world, const char *node);
/* A fault has struck: at once, or, with those that wait for a file call, now. */
void world_note_fault(struct world *world, enum world_fault fault);
/* Runs until `until_us` or, if given, until is_done: true when it is. */
bool world_run_until(struct world *world, uint64_t until_us, bool (*is_done)(struct world *world));

/* --- world_follow.c */

/* After a step of a running node, in a run with a guest or with BIAS_REPLICAS. */
void world_judge_following(struct world_node *of);

/* --- world_draw.c */

/* Draws the run and makes its cluster. */
void world_init(struct world *world);
/* With its folder. */
void world_fini(struct world *world);

/* --- world_node.c */

/* Its process dies, or its machine does. */
void world_end_process(struct world_node *node, enum env_sim_end end);
/* Its process begins again after the delay. */
void world_boot_later(struct world_node *node, uint64_t delay_us);
/* How long a process is gone: us. */
uint64_t world_draw_restart(struct world *world);
/* Its disk is damaged: told and counted. */
void world_note_rot(struct world_node *node, enum world_fault fault);
/* Something else takes what room there is, but for a little; what the node frees, it may use. */
void world_fill_disk(struct world_node *node);
/* The n-th, not started. */
void world_init_node(struct world *world, uint32_t number);
/* With its process. */
void world_fini_node(struct world_node *node);
/* Ends its process; it begins again by itself. False: there is none. */
bool world_strike_end(struct world_node *node, enum env_sim_end end);
/* The next refusal of a kind at the run's rate. */
void world_arm_gate(struct world *world, struct mem_gate *gate, int kind);
/* Of all kinds. */
void world_arm_gates(struct world *world, struct world_node *node);

/* --- world_faults.c */

/* Any. */
struct world_node *world_draw_node(struct world *world);
/* Links are whole again. */
void world_run_heal_links(struct schedule_event *event);
/* From the other nodes; clients still reach it. */
void world_cut_off(struct world *world, const struct world_node *node);
/* After a step of a node. */
void world_watch_reigns(struct world *world, struct world_node *node);
/* Links are whole again, maybe by a crash of the leader. */
void world_run_reign_end(struct schedule_event *event);
/* After a step of a node. */
void world_watch_swaps(struct world *world, struct world_node *node);
/* After a step of a node, with BIAS_HANDOVERS. Never ends the process of that node. */
void world_watch_handovers(struct world *world, struct world_node *node);
/* After a step of a node, with BIAS_LEAPS. Never ends the process of that node. */
void world_watch_decisions(struct world *world, struct world_node *node);
/* With BIAS_DISTANCE: now and then changes which links are long or slow; makes all links short. */
void world_strike_distance(struct world *world);
void world_end_distances(struct world *world);
/* After a step of a node, with BIAS_PINS. */
void world_watch_pins(struct world *world, struct world_node *node);
/* What befalls a frame with Raft messages. */
void world_on_frame_fate(void *ctx, enum network_fate fate);
/* By what the run may see. */
void world_begin_frame_faults(struct world *world);
/* Allocations fail from now on, at rates that are drawn. */
void world_begin_starving(struct world *world);
/* Every node's process dies, or its machine does. False: none ran. */
bool world_strike_all(struct world *world, enum env_sim_end end);
/* Draws a fault and the time of the next. */
void world_run_strike(struct schedule_event *event);
/* Allocations fail no more. */
void world_end_starving(struct world *world);
/* Faults end; what lies down gets up. */
void world_heal(struct world *world);
/* The last blow, in a share of the runs: what was acknowledged must survive that no process and no
 * page cache does. */
void world_strike_last(struct world *world);

/* --- world_congestion.c */

/* Replaces the bottlenecks by new ones around one node. Returns the time until their queues are
 * at their longest. */
uint64_t world_congest(struct world *world);
/* Calls that or ends the congestion, and schedules itself again. */
void world_run_congestion(struct schedule_event *event);

/* --- world_health.c, world_health_probe.c: with BIAS_HEALTH */

void world_bend_health(struct world *world, struct random *draw);
/* Replaces the workloads and the course of the run. */
void world_live_health(struct world *world);
/* After network_fini. */
void world_fini_probes(struct world *world);

/* --- world_grey.c, world_grey_clients.c: with BIAS_GREY */

void world_bend_grey(struct world *world, struct random *draw);
/* Replaces the random faults of a run. */
void world_suffer_grey(struct world *world);
/* After network_fini. */
void world_fini_grey(struct world *world);

/* --- world_room.c: with BIAS_ROOM */

void world_bend_room(struct world *world, struct random *draw);
/* Replaces the workloads and the course of the run. */
void world_live_room(struct world *world);
/* After network_fini. */
void world_fini_room(struct world *world);

/* --- world_replicas.c: with BIAS_REPLICAS */

/* Draws the nodes and the numbers of replicas. */
void world_bend_replicas(struct world *world, struct random *draw);
/* Runs until `until_us`, and meanwhile tries to raise the number of replicas. */
void world_raise_replicas(struct world *world, uint64_t until_us);
/* After all other checks: completes the raise, and takes away the nodes that it must survive. */
void world_judge_replicas(struct world *world);

/* --- world_disks.c */

/* What was to be forgotten is. */
void world_run_amnesia(struct schedule_event *event);
/* Rot: of one node of a run, and only where others have what it loses. Noted when it happens. */
bool world_strike_rot(struct world *world, enum world_fault fault);
/* No image waits to be put back any more, and none is kept. */
void world_end_old_image(struct world *world);
/* Links and disks are as they should be, and nothing is on its way to change that. */
void world_calm(struct world *world);
/* Takes an image of its disk, to be put back later. False: not noted yet. */
bool world_strike_old_image(struct world *world);
/* An image is put back, or will be. */
void world_run_put(struct schedule_event *event);
/* The node whose disk was put back holds again what it should. */
bool world_is_old_whole(struct world *world);
/* Runs until that is so and no image waits to be put back, healing what would be in its way.
 * Returns false if it takes too long. */
bool world_await_old_over(struct world *world);

/* --- world_members.c */

/* The run has a guest: made behind the other nodes. */
void world_init_guest(struct world *world);
/* It comes and goes from now on; it stays where it is. */
void world_begin_guest(struct world *world);
/* After a step of a running node, with BIAS_REJOINS. Never ends the process of that node. */
void world_watch_removal(struct world *world, struct world_node *node);
void world_end_guest(struct world *world);
/* A process has stopped by itself: true if it was the guest's, because the cluster has no such node any more. */
bool world_dismiss_guest(struct world_node *node);
/* Every node has the newest topology, and the links that it asks for. */
bool world_is_guest_settled(struct world *world);
/* Of the topologies that nodes have. */
uint64_t world_newest_epoch(const struct world *world);
/* Proposes a topology in which all groups that hold keys are other ones, of other numbers and on other nodes. False: not now. */
bool world_replace_groups(struct world *world);
/* Every node has done so, and knows their primaries. */
bool world_are_groups_replaced(struct world *world);
/* Proposes one that names other members of the groups that stand. Every group has those that the newest topology names, and no node has another
 * replica. */
bool world_change_members(struct world *world);
bool world_are_members_there(struct world *world);

/* --- world_judge.c */

/* A log that is far over its budget holds only what waits for a flush, whatever others need. (How
 * fast flushes are is the disk's business: a follower that catches up can be faster.) */
void world_judge_log(struct world_node *node);
/* Every node runs, is to go on running (one that was told to stop is still there for a while, and
 * starts again), and knows primaries. */
bool world_is_formed(struct world *world);
/* Every node knows where the others are, wherever they came back. */
bool world_are_addresses_known(struct world *world);
/* Every node has one link for each other node of the topology, and no more. */
bool world_are_links_listed(struct world *world);
/* Every partition has taken what the probe writes. */
bool world_is_writable(struct world *world);
/* They have ended, every request answered. */
bool world_are_clients_idle(struct world *world);
/* Every one to some node. */
bool world_are_clients_connected(struct world *world);
/* Nothing is open on any of their connections, though calls may have ended without it. */
bool world_is_answered(struct world *world);
/* Every key, at last. */
bool world_is_all_read(struct world *world);
/* Every replica of every group has applied the same, and no node has anything to flush. */
bool world_has_converged(struct world *world);
/* Every replica has applied all that its group has committed. All nodes must be running. */
bool world_is_all_applied(struct world *world);
/* How long images of all partitions may take: us. */
uint64_t world_images_max_us(const struct world *world);
/* Stores must be equal, in the end. */
void world_compare_stores(struct world *world);
/* The node that leads the group in the newest term, NULL: none. */
struct world_node *world_find_leader(struct world *world, uint32_t group);
/* A write that all must acknowledge was asked, or answered. */
void world_on_ack_all(void *ctx, uint32_t writer, struct span key, uint64_t version);
/* What each replica looks like, for the story's end. */
void world_tell_replicas(struct world *world);
/* Whether every replica holds what it should, and none waits for an image. */
bool world_are_replicas_whole(struct world *world);
/* Some leader has no majority until an image arrives; `or_soon`: or will have none once the log of
 * a damaged replica is full. */
bool world_has_group_to_wait(const struct world *world, bool or_soon);
/* All replicas are, behind what was committed when it was asked (compare_from). */
bool world_are_compared(struct world *world);

/* --- world_history.c: for runs with WORKLOAD_HISTORY */

/* Call when a running node has applied an entry. */
void world_note_applied(struct world_node *node, uint32_t group, uint64_t index,
                        struct span payload);
/* From now on, rules guarantee no retention. Harmless in other runs. */
void world_excuse_trimming(struct world *world);
/* No replica has old versions or journal entries left. */
bool world_is_history_freed(struct world *world);

/* --- world_indexes.c: with BIAS_INDEXES */

/* Now and then damages the state of an index. */
void world_strike_index(struct world *world);
/* After a step of a node. */
void world_watch_indexes(struct world *world, struct world_node *node);
/* After the replicas have converged. It lets time pass. */
void world_judge_indexes(struct world *world);

/* --- world_cold.c */

void world_draw_cold(struct world *world);
/* Call before a node's process ends. */
void world_judge_cold(struct world_node *of);

/* --- world_gather.c */

/* In the runs that have them, begins the changes of the setting. world_heal ends them. */
void world_begin_gathering(struct world *world);
/* Returns whether the setting is "gathered", and asks for that if not. */
bool world_try_to_gather(struct world *world);
void world_judge_gathering(struct world *world);

/* --- world_compaction.c */

/* Asks a node to compact, and schedules itself again. */
void world_run_compaction(struct schedule_event *event);
/* Before a running node's process ends. */
void world_note_compactions(struct world_node *of);
/* After each step of a node. */
void world_judge_held_flush(struct world_node *of);
/* After a node has started. */
void world_judge_leftovers(struct world_node *of);

/* --- world_chunks.c */

/* No node has notes or uploads of large values left, and every replica has applied the drops. */
bool world_are_chunks_freed(struct world *world);
bool world_are_orphans_gone(struct world *world); /* C43 in checker_files.h */
/* After that: each chunk has one owner, and each value its chunks. */
void world_judge_chunks(struct world *world);

#endif
