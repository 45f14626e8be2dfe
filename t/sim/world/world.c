/* The world: builds a cluster, lets it live under faults for a while, heals everything, and sees
 * whether it comes back with all it promised.
 *
 *   form (no faults) → trouble (clients work, faults strike) → healed: clients end, every key is read, replicas agree → judge
 *
 * Files (world_private.h is what they share)
 *   world.c         how a run goes; what a healed cluster must be able to do
 *   world_draw.c    what it is like
 *   world_node.c    processes begin and end
 *   world_faults.c  what strikes
 *   world_disks.c   the same, of disks that lose what they held
 *   world_members.c a node that comes and goes
 *   world_replicas.c the number of replicas is raised
 *   world_grey.c    faults that last
 *   world_history.c the ledger of runs with history
 *   world_judge.c   what must be true
 *
 * Swarm testing (Groce et al. 2012): each run draws which faults may strike at all, and how often;
 * a run in which everything happens at once hides what a run with only power losses shows. */
#include "sim/world/world.h"

#include <stdio.h>
#include <sys/stat.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/mem.h"
#include "node/node_private.h"
#include "server/server.h"
#include "sim/checkers/checker.h"
#include "sim/checkers/checker_state.h"
#include "sim/env/env_sim.h"
#include "sim/checkers/replicas.h"
#include "sim/workloads/workload.h"
#include "sim/world/world_private.h"

enum {
    FORM_MAX_US = 30 * SECOND_US,
    HISTORY_MAX_US = 60 * SECOND_US, /* until history that nothing needs is trimmed */
    CHUNKS_MAX_US = 60 * SECOND_US,  /* uploads that were left alone, and rounds of a few notes */
    SWEEP_STEPS = 2 * 256,           /* each shard twice, because a scrub may pin a file at first */
    ANSWERS_MAX_US = 20 * SECOND_US, /* clients' deadlines are shorter */
    LEFT_MAX_US =
        5 * SECOND_US / 2,       /* then clients give links up that owe answers: all forgotten */
    STOP_MAX_US = 3 * SECOND_US, /* of a node that was told to stop: STOP_TIMEOUT_US of node.c */
    ADDRESSES_MAX_US = 10 * SECOND_US,
    PROPOSALS_MAX = 5,
    /* Old stores are removed bit by bit, ten seconds after the last one read a snapshot there. */
    FOLLOWED_MAX_US = 30 * SECOND_US,
    REPLACE_PERCENT = 50, /* of the runs with a guest */
    UP_MAX_US =
        STOP_MAX_US + RESTART_MAX_US + 4 * SECOND_US, /* until all nodes run and know primaries */
    /* from then on until all partitions take writes; a frame lost just before is repeated late */
    WRITABLE_MAX_US = 2 * SECOND_US,
    FULL_MAX_US = 3 * SECOND_US,
    DELETES_MAX_US = 3 * SECOND_US,
    FIT_MAX_US = 10 * SECOND_US,
    LOOKED_US = 1500 * 1000,     /* a node has looked at its disk and the clocks */
    ROOM_MAX_US = 6 * SECOND_US, /* until writes go on after disks were full */
    CALM_MAX_US = 4 * SECOND_US,
    DIAL_MAX_US = 6 * SECOND_US, /* a client's attempt that began before, and its pauses */
    SLOW_FACTOR = 50,            /* of one disk, in live_on_a_slow_disk */
    SLOW_LEAST_US = 30000,
    SLOW_PERCENT = 10, /* of the runs */
    SLOW_BATCHES = 9,  /* a node's verdict about its log rests on as many */
    MEASURED_MAX_US = 20 * SECOND_US,
    HANDED_MAX_US = 5 * SECOND_US,  /* from when a disk gets slow until its node leads nothing */
    RETURN_MAX_US = 16 * SECOND_US, /* from when it is well; ten of them are hysteresis */
    CLOCKS_MAX_US =
        14 *
        SECOND_US, /* the same of a clock: what was on its way arrives for up to three, counts for four, and five are hysteresis */
    FAR_FLUSH_US = 2 * SECOND_US, /* a shorter flush never looks slow */
    HANG_PERCENT = 30,            /* of the runs with the shortest logs, which are full soon */
    HANG_US = 120 * SECOND_US,    /* longer than any look at it */
    FELT_MAX_US = 30 * SECOND_US, /* until the log is full for that: else nothing is asked */
    COMPARE_SLACK_US = 4 * SECOND_US,
    COMPARE_FLUSHES = 4, /* two for either of two marks, see expect_compared */
    WATCHED_MAX_US =
        20 * SECOND_US, /* one may have to begin twice, or come from an old token by small pages */
    LOOK_EVERY = 64,    /* steps: what need not be seen at once */
};

#define NAME(fault, text) [fault] = text

static const char *const fault_names[FAULT_COUNT] = {
    NAME(FAULT_CRASH, "crash"),
    NAME(FAULT_POWER, "power loss"),
    NAME(FAULT_CRASH_ALL, "crash of all"),
    NAME(FAULT_POWER_ALL, "power loss of all"),
    NAME(FAULT_ABSENCE, "long absence"),
    NAME(FAULT_RESTART, "restart in order"),
    NAME(FAULT_PAUSE, "pause"),
    NAME(FAULT_ISOLATE, "isolation"),
    NAME(FAULT_SPLIT, "split"),
    NAME(FAULT_ONE_WAY, "one-way link"),
    NAME(FAULT_BREAK, "broken connection"),
    NAME(FAULT_SLOW_DISK, "slow disk"),
    NAME(FAULT_SLOW_FLUSH, "slow flush"),
    NAME(FAULT_DISK_FULL, "full disk"),
    NAME(FAULT_WRITE_FAILS, "failed write"),
    NAME(FAULT_SYNC_FAILS, "failed sync"),
    NAME(FAULT_CLOCK_JUMP, "clock jump"),
    NAME(FAULT_CLOCK_STOP, "clock stop"),
    NAME(FAULT_CLOCK_DRIFT, "clock drift"),
    NAME(FAULT_FLIP_LOG, "flip in the log"),
    NAME(FAULT_FLIP_RECORD, "flip in the store"),
    NAME(FAULT_MISDIRECTED, "misdirected write"),
    NAME(FAULT_NO_MEMORY, "out of memory"),
    NAME(FAULT_FRAME_LOST, "message lost"),
    NAME(FAULT_FRAME_DOUBLED, "message doubled"),
    NAME(FAULT_FRAME_SWAPPED, "message overtaken"),
    NAME(FAULT_FRAME_DELAYED, "message delayed"),
    NAME(FAULT_REIGNS, "short reigns"),
    NAME(FAULT_SWAP, "crash at a swap"),
    NAME(FAULT_OLD_IMAGE, "old disk image"),
    NAME(FAULT_HANG, "links and disk hang"),
    NAME(FAULT_LULL, "lull"),
};

#undef NAME

const char *world_bias_name(enum world_bias bias)
{
    static const char *const names[BIAS_COUNT] = {
        "none",    "reigns",     "leaders",   "images",   "scans",     "disks",    "cutoff",
        "logs",    "txns",       "snapshots", "watches",  "expiry",    "chunks",   "kept",
        "lost",    "looks",      "restarts",  "members",  "handovers", "leaps",    "pins",
        "rejoins", "ranges",     "history",   "distance", "compact",   "rowlocks", "indexes",
        "shares",  "congestion", "health",    "locks",    "patches",   "wal",      "closes",
        "files",   "replicas",   "room",      "grey",     "workers",   "pages"
    };
    return names[bias];
}

const char *world_fault_name(enum world_fault fault)
{
    return fault_names[fault];
}

static void write_line(void *ctx, enum logger_level level, const char *line)
{
    struct world *world = ctx;
    if (world->options->trace) {
        fprintf(stderr, "%10.6f %s\n", (double)world->schedule.now_us / 1e6, line);
    }
}

void world_note_violation(void *ctx, const char *text)
{
    struct world *world = ctx;
    if (world->report->violations++ == 0) {
        snprintf(world->report->violation, sizeof world->report->violation, "at %.6f s: %s",
                 (double)world->schedule.now_us / 1e6, text);
    }
    LOG_ERROR(&world->logger, "VIOLATION %s", text);
}

bool world_skips(const struct world *world, const char *rule)
{
    return world->options->skip && strstr(world->options->skip, rule);
}

struct logger world_make_logger(struct world *world, const char *node)
{
    struct logger logger = { .level = world->options->trace ? LOGGER_DEBUG : LOGGER_ERROR,
                             .write = write_line,
                             .ctx = world };

    logger_set_node(&logger, node);
    return logger;
}

void world_note_fault(struct world *world, enum world_fault fault)
{
    world->report->faults[fault]++;
    for (int i = 0; i < WORKLOAD_COUNT; i++) {
        world->report->cells[fault][i] += world->workload.in_flight[i] > 0;
    }
}

static void note_each(struct world *world, enum world_fault fault, uint64_t now, uint64_t *before)
{
    for (; *before < now; (*before)++) {
        world_note_fault(world, fault);
    }
}

static bool has_struck(const struct world_node *node, const struct disk_stats *stats)
{
    uint64_t differ = (node->struck.writes_failed ^ stats->writes_failed) |
                      (node->struck.syncs_failed ^ stats->syncs_failed) |
                      (node->struck.misdirected ^ stats->misdirected);
    for (int i = 0; i < MEM_KINDS; i++) {
        differ |= node->struck.refused[i] ^ node->gates.of[i].refused;
    }
    return differ != 0;
}

/* Faults that wait for a call strike inside of a step. */
static void note_struck(struct world_node *node)
{
    const struct disk_stats *stats = disk_stats(node->disk);
    struct world *world = node->world;
    if (!has_struck(node, stats)) {
        return; /* as in nearly all steps */
    }
    for (int i = 0; i < MEM_KINDS; i++) {
        world->report->starved[i] += node->gates.of[i].refused - node->struck.refused[i];
        if (node->gates.of[i].refused != node->struck.refused[i]) {
            world_arm_gate(world, &node->gates.of[i], i);
        }
        note_each(world, FAULT_NO_MEMORY, node->gates.of[i].refused, &node->struck.refused[i]);
    }
    note_each(world, FAULT_WRITE_FAILS, stats->writes_failed, &node->struck.writes_failed);
    note_each(world, FAULT_SYNC_FAILS, stats->syncs_failed, &node->struck.syncs_failed);
    if (node->struck.misdirected < stats->misdirected) {
        checker_damaged(&world->checker, node->number);
        world->workload.is_rotten = true;
    }
    note_each(world, FAULT_MISDIRECTED, stats->misdirected, &node->struck.misdirected);
}

/* A full log slows writes and then refuses them until a flush ends (replica/log_budget.c). Even on
 * a healthy disk that can take seconds. A disk that a fault has slowed is no excuse: its node must
 * hand over its primaries. */
static void note_flush(struct world *world, const struct world_node *node)
{
    const struct node *running = server_node(node->server);
    if (world->workload.calm_since_us != 0 && running && node->env->slow_factor == 1 &&
        node->env->flush_factor == 1 && node_flush_is_felt(running)) {
        workload_note_flush(&world->workload, node_flush_us(running));
    }
}

/* Runs until `until_us` or, if given, until is_done. */
bool world_run_until(struct world *world, uint64_t until_us, bool (*is_done)(struct world *world))
{
    struct schedule *schedule = &world->schedule;
    struct schedule_event *event;
    for (uint64_t step = 0; world->report->violations == 0; step++) {
        if (is_done && step % 256 == 0 && is_done(world)) {
            return true;
        }
        event = schedule_next(schedule, until_us);
        if (!event) {
            return is_done && is_done(world);
        }
        struct env_sim *owner = event->owner; /* the event may be gone after it ran */
        if (!env_sim_step(schedule, event) || !owner || owner->machine >= world->machine_count) {
            continue;
        }
        struct world_node *node = &world->nodes[owner->machine];
        note_struck(node);
        if (node->server) {
            checker_step(&world->checker, node->number, server_node(node->server));
            note_flush(world, node);
            world_judge_held_flush(node);
            if (world->guest.node || world->bias == BIAS_REPLICAS) {
                world_judge_following(node);
            }
            if (world->reigns.until_us > schedule->now_us) {
                world_watch_reigns(world, node);
            }
            if (world->swaps_until_us > schedule->now_us) {
                world_watch_swaps(world, node);
            }
            if (world->bias == BIAS_HANDOVERS && node->server) {
                world_watch_handovers(world, node);
            }
            if (world->bias == BIAS_LEAPS && node->server) {
                world_watch_decisions(world, node);
            }
            if (world->bias == BIAS_PINS && node->server) {
                world_watch_pins(world, node);
            }
            if (world->bias == BIAS_INDEXES) {
                world_watch_indexes(world, node);
            }
            if (world->bias == BIAS_REJOINS && node->server) {
                world_watch_removal(world, node);
            }
            if (step % LOOK_EVERY == 0) {
                world_judge_log(node);
                checker_look(&world->checker, node->number, env_now_us(&node->env->env),
                             world->schedule.now_us - node->env->paused_until_us);
            }
        }
    }
    return false;
}

static void expect(struct world *world, bool is_fine, const char *what)
{
    if (!is_fine && world->report->violations == 0) {
        char text[200];
        snprintf(text, sizeof text, "no progress: %s", what);
        world_note_violation(world, text);
        world_tell_replicas(world);
        workload_tell_waiting(&world->workload);
    }
}

static bool are_writes_admitted(struct world *world)
{
    for (uint32_t i = 0; i < world->node_count; i++) {
        struct server *server = world->nodes[i].server;
        if (!server || !server_node(server)->reserve ||
            disk_reserve_is_spent(server_node(server)->reserve)) {
            return false;
        }
    }
    return true;
}

static void expect_admission(struct world *world)
{
    expect(world, world_run_until(world, world->schedule.now_us + ROOM_MAX_US, are_writes_admitted),
           "a reserve is not made though the disks have room");
}

/* All disks are full at once, under load: deletes go on all the while (src/replica/disk_reserve.h). When there
 * is room again, so do writes. */
static void live_on_full_disks(struct world *world)
{
    struct schedule *schedule = &world->schedule;
    expect_admission(world);
    world_run_until(world, schedule->now_us + LOOKED_US, NULL); /* a reserve is there */
    if (!world_is_formed(world) || !world_are_replicas_whole(world)) {
        return; /* images take room, and a log that has to wait for one is not cut */
    }
    LOG_INFO(&world->logger, "world: all disks are full");
    world_note_fault(world, FAULT_DISK_FULL);
    for (uint32_t i = 0; i < world->node_count; i++) {
        world_fill_disk(&world->nodes[i]);
    }
    world_run_until(world, schedule->now_us + random_between(&world->nemesis, 0, FULL_MAX_US),
                    NULL);
    if (world->report->violations == 0) {
        workload_probe_again(&world->workload, CAIRN_DELETE);
    }
    expect(world, world_run_until(world, schedule->now_us + DELETES_MAX_US, world_is_writable),
           "a partition takes no deletes on full disks");
    for (uint32_t i = 0; i < world->node_count; i++) {
        disk_set_capacity(world->nodes[i].disk, DISK_BYTES);
    }
    if (world->report->violations == 0) {
        workload_probe_again(&world->workload, CAIRN_PUT);
    }
    expect(world, world_run_until(world, schedule->now_us + ROOM_MAX_US, world_is_writable),
           "a partition takes no writes though the disks have room again");
}

/* It knows that it is slow, and leads nothing. */
static bool has_handed_over(struct world *world)
{
    const struct node *node = server_node(world->slow->server);
    if (!slow_disk_is_slow(&node->disks)) {
        return false;
    }
    for (size_t i = 0; i < node->groups.count; i++) {
        if (node->groups.replicas[i] && replica_is_primary(node->groups.replicas[i])) {
            return false;
        }
    }
    return true;
}

/* Only an image can bring this replica up to date: while the load goes on, its leader's log may be cut beyond that again and again
 * before the image is installed. */
static bool awaits_image(struct world *world, uint32_t group, uint64_t replica)
{
    for (uint32_t i = 0; i < world->node_count; i++) {
        struct replica *partition = node_find_replica(server_node(world->nodes[i].server), group);
        const struct raft *raft = partition ? replica_raft(partition) : NULL;
        for (int k = 0; raft && raft->role == RAFT_LEADER && k < raft->config.replica_count; k++) {
            const struct raft_progress *peer = &raft->progress[k];
            if (peer->id == replica && peer->state == RAFT_IMAGING) {
                return true;
            }
        }
    }
    return false;
}

/* A node whose disk is well leads the groups that it is preferred for; may_lack: but those for which it awaits an image. */
static bool leads_its_own(struct world *world, bool may_lack)
{
    const struct node *node = server_node(world->slow->server);
    for (size_t i = 0; i < node->groups.count; i++) {
        struct replica *partition = node->groups.replicas[i];
        if (partition && replica_topology(partition)->replicas[0].node_id == node_id(node) &&
            !replica_is_primary(partition) &&
            !(may_lack && awaits_image(world, replica_group(partition),
                                       replica_raft(partition)->config.self))) {
            return false;
        }
    }
    return true;
}

static bool has_got_back(struct world *world)
{
    return leads_its_own(world, false);
}

static bool has_got_back_what_it_holds(struct world *world)
{
    return leads_its_own(world, true);
}

/* Nobody is slow. */
static bool are_disks_well(struct world *world)
{
    for (uint32_t i = 0; i < world->node_count; i++) {
        const struct node *node = server_node(world->nodes[i].server);
        if (slow_disk_is_slow(&node->disks) || node->network.is_slow) {
            return false;
        }
    }
    return true;
}

/* A node still counts as full, or as an end of a cut link, for some seconds after the cause is gone. */
static bool are_all_fit_again(struct world *world)
{
    for (uint32_t i = 0; i < world->node_count; i++) {
        const struct node *node = server_node(world->nodes[i].server);
        if (node->disks.room.is_full || node->cut.verdict.is_on) {
            return false;
        }
    }
    return true;
}

/* It is not taken for wrong, nor about to be. */
static bool is_clock_trusted(const struct clock_verdict *verdict)
{
    return !verdict->is_wrong && verdict->since_us == 0;
}

/* No node doubts its own or another's. What was heard before they were put right counts for seconds. */
static bool are_clocks_right(struct world *world)
{
    for (uint32_t i = 0; i < world->node_count; i++) {
        const struct node *node = server_node(world->nodes[i].server);
        if (!is_clock_trusted(&node->clocks.own) || !is_clock_trusted(&node->clocks.split)) {
            return false;
        }
        for (size_t j = 0; j < node->links.count; j++) {
            if (!is_clock_trusted(&node->clocks.others[j])) {
                return false;
            }
        }
    }
    return true;
}

static void tell_clock(struct world *world, const struct world_node *node, const char *of,
                       const struct clock_verdict *verdict)
{
    if (!is_clock_trusted(verdict)) {
        LOG_INFO(&world->logger, "%s doubts the clock of %s: is_wrong=%d since_us=%lu", node->name,
                 of, verdict->is_wrong, verdict->since_us);
    }
}

static void tell_clocks(struct world *world)
{
    for (uint32_t i = 0; i < world->node_count; i++) {
        const struct node *node = server_node(world->nodes[i].server);
        tell_clock(world, &world->nodes[i], "itself", &node->clocks.own);
        tell_clock(world, &world->nodes[i], "the majority", &node->clocks.split);
        for (size_t j = 0; j < node->links.count; j++) {
            tell_clock(world, &world->nodes[i], node->links.items[j]->name,
                       &node->clocks.others[j]);
        }
    }
}

/* Whether every node could lead instead of another: not who waits for an image, nor who is slow, nor whose clock is off. The clocks were put
 * right when all was healed, and soon nobody doubts them any more. */
static bool can_all_lead(struct world *world)
{
    if (!world_is_formed(world)) {
        return false;
    }
    /* Nodes may not yet have judged the readings from before the clocks were corrected. */
    if (world->report->faults[FAULT_CLOCK_JUMP] > 0) {
        world_run_until(world, world->schedule.now_us + LOOKED_US, NULL);
    }
    bool are_right =
        world_run_until(world, world->schedule.now_us + CLOCKS_MAX_US, are_clocks_right);
    if (!are_right && world->report->violations == 0) {
        tell_clocks(world);
    }
    expect(world, are_right, "a clock that is right again is taken for wrong");
    bool are_fit = world_run_until(world, world->schedule.now_us + FIT_MAX_US, are_all_fit_again);
    /* With fewer than three replicas, the others are no majority. */
    return world->report->violations == 0 && are_fit && world_are_replicas_whole(world) &&
           are_disks_well(world) &&
           server_node(world->nodes[0].server)->groups.topology->partitions[1].replica_count >= 3;
}

/* That its node leads nothing soon, and that it stays so. */
static void expect_hand_over(struct world *world)
{
    struct schedule *schedule = &world->schedule;
    expect(world, world_run_until(world, schedule->now_us + HANDED_MAX_US, has_handed_over),
           "a node with a slow disk goes on to lead");
    world->workload.is_troubled = false;
    world_run_until(world, schedule->now_us + SECOND_US,
                    NULL); /* leadership was on its way there, too */
    expect(world, world_run_until(world, schedule->now_us + SECOND_US, has_handed_over),
           "a node with a slow disk is handed leadership");
    for (int i = 0; i < 8 && world->report->violations == 0; i++) {
        world_run_until(world, schedule->now_us + SECOND_US / 4, NULL);
        expect(world, has_handed_over(world), "a node with a slow disk leads again");
    }
}

/* A node measures its log by what it writes: where little is written, that takes as long as it takes. */
static bool has_measured(struct world *world)
{
    const struct node *node = server_node(world->slow->server);
    return log_stats(node->log)->batches >= world->slow_batches;
}

/* A flush of all replicas, each in a transaction of its own, at most about. */
static uint64_t flush_us_max(const struct world *world)
{
    uint64_t longest_us = 0;
    for (uint32_t i = 0; i < world->node_count; i++) {
        uint64_t delay_us = world->nodes[i].env->flush_delay_us;
        longest_us = delay_us > longest_us ? delay_us : longest_us;
    }
    return 2 * longest_us * (world->partitions + 1);
}

/* Some disks are drawn so slow that their flushes look slow without any fault. Such a node rightly
 * leads nothing while its flush is long, and for ten seconds after one has held up writes. */
static bool is_back_or_flushes_slowly(struct world *world)
{
    const struct node *node = server_node(world->slow->server);
    const struct slow_disk_verdict *flush = &node->disks.flush;
    bool has_looked_slow =
        flush->since_us == 0 || env_now_us(node->env) - flush->since_us < 10 * (uint64_t)SECOND_US;
    return has_got_back_what_it_holds(world) ||
           (flush->is_slow && (has_looked_slow || node_flush_us(node) > FAR_FLUSH_US));
}

/* One disk takes fifty times as long as the others: soon its node leads nothing, and that stays so, while it goes on to follow
 * (src/node/README.md). When the disk is well, primaries return. */
static void live_on_a_slow_disk(struct world *world)
{
    struct schedule *schedule = &world->schedule;
    uint64_t others_us = SLOW_LEAST_US / SLOW_FACTOR;
    world->slow = world_draw_node(world);
    if (!can_all_lead(world)) {
        return;
    }
    for (uint32_t i = 0; i < world->node_count; i++) {
        const struct world_node *node = &world->nodes[i];
        others_us = node != world->slow && node->env->log_delay_us > others_us
                        ? node->env->log_delay_us
                        : others_us;
    }
    struct env_sim *env = world->slow->env;
    schedule_remove(schedule, &world->slow->relief); /* of an earlier fault */
    LOG_INFO(&world->logger, "world: the disk of %s is slow", world->slow->name);
    /* It may have been handed partitions a moment ago, and its vote for itself takes a second. */
    world->workload.is_troubled = true;
    env->slow_factor = (uint32_t)(SLOW_FACTOR * others_us / env->log_delay_us) + 1;
    world->slow_batches = log_stats(server_node(world->slow->server)->log)->batches + SLOW_BATCHES;
    if (world_run_until(world, schedule->now_us + MEASURED_MAX_US, has_measured)) {
        expect_hand_over(world);
    }
    world->workload.is_troubled = false;
    env_sim_heal_disk(env);
    bool is_done =
        world_run_until(world, schedule->now_us + RETURN_MAX_US, has_got_back_what_it_holds);
    if (!is_done && flush_us_max(world) > FAR_FLUSH_US) {
        is_done = world_run_until(world, schedule->now_us + LOOKED_US, is_back_or_flushes_slowly);
    }
    expect(world, is_done, "primaries do not return to a node whose disk is well again");
}

/* Writes wait for the flush that hangs, and the others are free to take them. */
static bool is_hang_felt(struct world *world)
{
    for (uint32_t i = 0; i < world->node_count; i++) {
        const struct node *node = server_node(world->nodes[i].server);
        bool hangs = node_flush_us(node) > SECOND_US;
        if (hangs != (&world->nodes[i] == world->slow) || hangs != node_log_is_full(node)) {
            return false;
        }
    }
    return true;
}

/* Its log has room again, and no replica needs an image. */
static bool has_caught_up(struct world *world)
{
    return !node_log_is_full(server_node(world->slow->server)) && world_are_replicas_whole(world);
}

/* Counts the replica snapshots that were abandoned by nodes whose stores are larger than their logs. */
static uint64_t count_outrun_snapshots(const struct world *world)
{
    uint64_t count = 0;
    for (uint32_t i = 0; i < world->node_count; i++) {
        const struct node *node = world->nodes[i].server ? server_node(world->nodes[i].server) : NULL;
        if (node && node->store && store_stored_bytes(node->store) > node_log_budget(node)) {
            count += node->counters.images_given_up;
        }
    }
    return count;
}

static bool has_caught_up_or_is_outrun(struct world *world)
{
    return has_caught_up(world) || count_outrun_snapshots(world) >= world->outrun_max;
}

/* The sender's log must hold the writes during a transfer (src/node/README.md). If the load
 * outruns the transfer again and again, the node must catch up once the load pauses. */
static bool catches_up(struct world *world)
{
    enum { OUTRUN_LEAST = 5 };
    world->outrun_max = count_outrun_snapshots(world) + OUTRUN_LEAST;
    uint64_t end_us = world->schedule.now_us + world_images_max_us(world);
    if (!world_run_until(world, end_us, has_caught_up_or_is_outrun)) {
        return false;
    }
    if (has_caught_up(world)) {
        return true;
    }
    end_us = world->schedule.now_us + world_images_max_us(world);
    LOG_INFO(&world->logger, "world: the load pauses for a transfer in pieces of %lu bytes",
             (unsigned long)world->image_chunk_bytes);
    workload_pause(&world->workload, end_us);
    bool is_done = world_run_until(world, end_us, has_caught_up);
    workload_end_lull(&world->workload);
    return is_done;
}

/* Whether the log is full soon when flushes hang, and only then, and who falls behind it is sure to catch up: in a small map images
 * may be given up again and again while the load goes on (src/store/README.md). */
static bool may_hang_a_flush(const struct world *world)
{
    return world->node_count >= 3 && world->report->violations == 0 &&
           world->segment_bytes == 1 << 16 && !world->has_small_map &&
           flush_us_max(world) < SECOND_US; /* else a node may count as slow when it is well, too */
}

/* The flushes of one node hang, while its log is as quick as ever. Once the log is full for that, the node soon leads nothing, and
 * every partition takes writes; when flushes are well again, so do primaries return (src/node/README.md). */
static void live_on_a_hung_flush(struct world *world)
{
    struct schedule *schedule = &world->schedule;
    world->slow = world_draw_node(world);
    if (!can_all_lead(world)) {
        return;
    }
    struct env_sim *env = world->slow->env;
    schedule_remove(schedule, &world->slow->relief); /* of an earlier fault */
    LOG_INFO(&world->logger, "world: the flushes of %s hang", world->slow->name);
    env->flush_factor = HANG_US / env->flush_delay_us;
    if (world_run_until(world, schedule->now_us + FELT_MAX_US, is_hang_felt)) {
        world->report->flushes_hung++;
        expect_hand_over(world);
        if (world->report->violations == 0) {
            workload_probe_again(&world->workload, CAIRN_PUT);
        }
        expect(world, world_run_until(world, schedule->now_us + WRITABLE_MAX_US, world_is_writable),
               "a partition takes no writes while a flush hangs elsewhere");
    }
    env_sim_heal_disk(env);
    expect(world, catches_up(world), "a node whose flush hung does not catch up");
    expect(world, world_run_until(world, schedule->now_us + RETURN_MAX_US, has_got_back),
           "primaries do not return to a node whose flushes are well again");
}

/* Pauses that began before the healing go on. */
static uint64_t find_pause_end(const struct world *world)
{
    uint64_t end_us = world->schedule.now_us;
    for (uint32_t i = 0; i < world->node_count; i++) {
        uint64_t until_us = world->nodes[i].env->paused_until_us;
        end_us = until_us > end_us ? until_us : end_us;
    }
    return end_us;
}

static void note_waits(struct world *world)
{
    if (world_has_group_to_wait(world, false)) {
        world->waited_us = world->schedule.now_us;
    }
}

static bool is_writable_noting_waits(struct world *world)
{
    note_waits(world);
    return world_is_writable(world);
}

static bool are_addresses_known_noting_waits(struct world *world)
{
    note_waits(world);
    return world_are_addresses_known(world);
}

static bool has_lasting_majorities(struct world *world)
{
    return !world_has_group_to_wait(world, true);
}

/* For a goal that needs a write: it is reached by `first_us`, or soon after the images are there
 * that a group must wait for. `is_reached` must call note_waits. */
static bool run_until_written(struct world *world, uint64_t first_us,
                              bool (*is_reached)(struct world *world))
{
    bool is_done = world_run_until(world, first_us, is_reached);
    uint64_t end_us = world->schedule.now_us + world_images_max_us(world);
    while (!is_done && world->report->violations == 0 && world->schedule.now_us < end_us &&
           world->schedule.now_us < world->waited_us + WRITABLE_MAX_US) {
        is_done = world_run_until(world, world->waited_us + WRITABLE_MAX_US, is_reached);
    }
    return is_done;
}

/* Every partition takes writes soon, or as soon as the flush is done that makes room in a full log. */
static bool becomes_writable(struct world *world, uint64_t up_us)
{
    return run_until_written(world, up_us + WRITABLE_MAX_US + flush_us_max(world),
                             is_writable_noting_waits);
}

/* The load goes on, so flushes don't meet: the replicas of every group are compared at a mark (store_replica_mark), which is proposed
 * within two rounds of the scrub, or one after the mark before it is flushed, and flushed a while later. Flushes that take longer
 * than a round follow one another: either mark waits for the one that had begun already, and for its own. */
static void expect_compared(struct world *world)
{
    uint64_t flush_ms = world->scrub_interval_ms / 16;
    flush_ms = flush_ms < world->flush_idle_ms ? world->flush_idle_ms : flush_ms;
    if (world->scrub_interval_ms > COMPARE_ROUND_MAX_MS || world->report->violations > 0 ||
        !world_is_formed(world) || !world_are_replicas_whole(world)) {
        return; /* who gets an image is compared behind it */
    }
    for (uint32_t i = 0; i < world->checker.group_count; i++) {
        world->checker.groups[i].compare_from = world->checker.groups[i].committed;
    }
    uint64_t bound_us = 1000ull * (3 * world->scrub_interval_ms + 2 * flush_ms) +
                        COMPARE_FLUSHES * flush_us_max(world) + COMPARE_SLACK_US;
    expect(world, world_run_until(world, world->schedule.now_us + bound_us, world_are_compared),
           "replicas of a group under load are not compared");
}

/* Its replicas come and go by images. */
static void expect_guest(struct world *world)
{
    uint64_t bound_us = FOLLOWED_MAX_US + world_images_max_us(world);
    expect(world, world_run_until(world, world->schedule.now_us + bound_us, world_is_guest_settled),
           "a node that came or went is not followed everywhere");
}

/* After healing: all nodes come up, every partition takes writes soon, and then the load goes on
 * without a failure. */
static void recover(struct world *world)
{
    struct schedule *schedule = &world->schedule;
    uint64_t healed_us = schedule->now_us;
    world_strike_last(world);
    workload_probe(&world->workload);
    expect(world, world_run_until(world, schedule->now_us + UP_MAX_US, world_is_formed),
           "nodes do not come up, or groups find no primary");
    uint64_t up_us = find_pause_end(world);
    expect(world, becomes_writable(world, up_us), "a partition takes no writes");
    world->report->writable_us = schedule->now_us > up_us ? schedule->now_us - up_us : 0;
    world->report->recovery_us = schedule->now_us - healed_us;
    expect(world,
           run_until_written(world, schedule->now_us + ADDRESSES_MAX_US,
                             are_addresses_known_noting_waits),
           "the address of a node that has moved is not known everywhere");
    if (!world->has_small_map) {
        /* Else images may be given up again and again while the load goes on. */
        expect_guest(world);
    }
    if (world->report->violations == 0 && random_below(&world->nemesis, 4) == 0) {
        live_on_full_disks(world);
    }
    expect_admission(world);
    if (world->report->faults[FAULT_DISK_FULL] > 0 && world->report->violations == 0) {
        world_run_until(world, schedule->now_us + LOOKED_US, NULL);
    }
    /* These leave the long checks to other runs. */
    bool is_brief = world->bias == BIAS_INDEXES || world->bias == BIAS_PAGES;
    if (!is_brief && may_hang_a_flush(world) && random_percent(&world->nemesis, HANG_PERCENT)) {
        live_on_a_hung_flush(world);
    }
    expect(world,
           world_run_until(world, schedule->now_us + DIAL_MAX_US, world_are_clients_connected),
           "a client reaches no node though all are up");
    /* A majority that includes a damaged store ends when that node's log is full. */
    world_run_until(world, schedule->now_us + world_images_max_us(world), has_lasting_majorities);
    workload_expect_calm(&world->workload);
    if (!is_brief && world->node_count >= 3 && world->report->violations == 0 &&
        random_percent(&world->nemesis, SLOW_PERCENT)) {
        live_on_a_slow_disk(world);
    }
    uint64_t end_us =
        schedule->now_us + (is_brief ? 0 : random_between(&world->nemesis, 0, CALM_MAX_US));
    uint64_t least_us = BEGIN_US + (uint64_t)world->options->least_seconds * SECOND_US;
    world_run_until(world, end_us > least_us ? end_us : least_us, NULL);
    if (!is_brief) {
        expect_compared(world);
    }
}

/* Of the groups and their nodes in the newest topology that a running node has. */
static uint64_t digest_placement(const struct world *world)
{
    uint64_t epoch = world_newest_epoch(world), digest = 0;
    for (uint32_t i = 0; i < world->node_count && digest == 0; i++) {
        struct server *server = world->nodes[i].server;
        const struct topology *topology = server ? server_node(server)->groups.topology : NULL;
        for (size_t j = 0; topology && topology->epoch == epoch && j < topology->partition_count;
             j++) {
            const struct topology_partition *partition = &topology->partitions[j];
            digest = hash_u64(digest ^ partition->group);
            for (int k = 0; k < partition->replica_count; k++) {
                digest = hash_u64(digest ^ partition->replicas[k].node_id);
            }
        }
    }
    return digest;
}

/* A topology that changes groups is followed by all nodes, and again after all have lost power; every partition takes writes. */
static void expect_groups(struct world *world, bool (*propose)(struct world *world),
                          bool (*is_followed)(struct world *world))
{
    struct schedule *schedule = &world->schedule;
    uint64_t placement = digest_placement(world);
    /* A proposal is lost if its primary is replaced at that moment. The epoch does not show that:
     * the next primary may publish a topology of its own, with a new address for example. */
    for (int i = 0; i < PROPOSALS_MAX && digest_placement(world) == placement; i++) {
        expect(world, world_run_until(world, schedule->now_us + ADDRESSES_MAX_US, propose),
               "a topology can't be proposed");
        world_run_until(world, schedule->now_us + SECOND_US, NULL);
    }
    uint64_t images_us = world_images_max_us(world);
    expect(world,
           world_run_until(world, schedule->now_us + FOLLOWED_MAX_US + images_us, is_followed),
           "a topology with other groups is not followed");
    for (int i = 0; i < 2 && world->report->violations == 0; i++) {
        workload_probe_again(&world->workload, CAIRN_PUT);
        expect(world, world_run_until(world, schedule->now_us + ROOM_MAX_US, world_is_writable),
               "a partition takes no writes after groups have changed");
        if (i == 0 && world->report->violations == 0) {
            world_strike_all(world, ENV_SIM_POWER_LOSS);
            expect(world, world_run_until(world, schedule->now_us + UP_MAX_US, is_followed),
                   "nodes do not come up after groups have changed");
        }
    }
}

/* First each group is to have another member. Then others take the place of all that hold keys, which are gone
 * with them: so this comes last. */
static void live_with_new_groups(struct world *world)
{
    LOG_INFO(&world->logger, "world: members are to change");
    expect_groups(world, world_change_members, world_are_members_there);
    LOG_INFO(&world->logger, "world: all groups are replaced");
    expect_groups(world, world_replace_groups, world_are_groups_replaced);
}

static bool are_watches_done(struct world *world)
{
    return watchers_are_done(world->watchers);
}

/* Nobody writes any more: all that changed is told soon. */
static void expect_watches(struct world *world)
{
    if (!world->watchers || world->report->violations > 0) {
        return;
    }
    watchers_expect_end(world->watchers);
    bool is_done =
        world_run_until(world, world->schedule.now_us + WATCHED_MAX_US, are_watches_done);
    if (!is_done) {
        watchers_tell(world->watchers);
    }
    expect(world, is_done, "a watch does not tell all");
    watchers_rest(world->watchers);
}

/* Faults strike at random, and then the cluster must recover. */
static void suffer(struct world *world)
{
    struct schedule *schedule = &world->schedule;
    world_begin_guest(world);
    world_begin_frame_faults(world);
    world_begin_starving(world);
    world_begin_gathering(world);
    if (world->bias == BIAS_CONGESTION) {
        world_run_congestion(&world->congestion.next);
    }
    if (world->compaction.is_on) {
        world_run_compaction(&world->compaction.next);
    }
    schedule_add(schedule, &world->strike,
                 schedule->now_us + random_delay(&world->nemesis, world->fault_interval_us));
    if (world->bias == BIAS_REPLICAS) {
        world_raise_replicas(world, schedule->now_us + world->trouble_us);
    } else {
        world_run_until(world, schedule->now_us + world->trouble_us, NULL);
    }
    schedule_remove(schedule, &world->strike);
    world_end_starving(world); /* an image of many allocations may never find them all */
    world_end_guest(world);    /* nor is a node ever whole whose replicas go on changing */
    expect(world, world_await_old_over(world), "a node whose disk was put back is not made whole");
    world_end_old_image(world);
    world_heal(world);
    recover(world);
}

static void live(struct world *world)
{
    struct schedule *schedule = &world->schedule;
    expect(world, world_run_until(world, schedule->now_us + FORM_MAX_US, world_is_formed),
           "the cluster does not form");
    workload_begin(&world->workload);
    if (world->watchers) {
        watchers_begin(world->watchers);
    }
    if (world->bias == BIAS_GREY) {
        world_suffer_grey(world);
    } else {
        suffer(world);
    }
    uint64_t answers_us = workload_longest_bound_us(&world->workload); /* an undo has many steps */
    answers_us = answers_us > ANSWERS_MAX_US ? answers_us : ANSWERS_MAX_US;
    expect(world, world_run_until(world, schedule->now_us + answers_us, world_are_clients_idle),
           "requests stay unanswered");
    if (world->report->violations == 0) {
        workload_read_all(&world->workload);
    }
    expect(world, world_run_until(world, schedule->now_us + ANSWERS_MAX_US, world_is_all_read),
           "keys cannot be read after healing");
    bool is_answered = world_run_until(world, schedule->now_us + LEFT_MAX_US, world_is_answered);
    if (!is_answered && world->report->violations == 0) {
        workload_tell_open(&world->workload);
    }
    expect(world, is_answered, "a request that a client sent has no answer");
    expect_guest(world);
    /* Under load a short log may be cut behind each image before that is installed. */
    expect(world,
           world_run_until(world, schedule->now_us + world_images_max_us(world),
                           world_are_members_there),
           "groups do not get the members that they are to have");
    expect(world,
           world_run_until(world, schedule->now_us + FOLLOWED_MAX_US, world_are_links_listed),
           "a node keeps its link to a node that was removed");
    world_judge_gathering(world);
    if (world->workload.parts[WORKLOAD_HISTORY]) {
        expect(world,
               world_run_until(world,
                               schedule->now_us + HISTORY_MAX_US + world_images_max_us(world),
                               world_is_history_freed),
               "history that no rule or snapshot needs is not trimmed");
    }
    expect(
        world,
        world_run_until(world, schedule->now_us + world_images_max_us(world), world_has_converged),
        "replicas do not converge");
    if (world->report->violations == 0) {
        world_compare_stores(world);
    }
    if (world->report->violations == 0 && world->chunk_bytes > 0) {
        expect(world,
               world_run_until(world, schedule->now_us + CHUNKS_MAX_US, world_are_chunks_freed),
               "chunks that nothing refers to are not freed");
        world_judge_chunks(world);
    }
    if (world->report->violations == 0 && world->nodes[0].env->has_chunk_files) {
        uint64_t bound_us = CHUNKS_MAX_US + SWEEP_STEPS * flush_us_max(world);
        expect(world, world_run_until(world, schedule->now_us + bound_us, world_are_orphans_gone),
               "chunk files that nothing refers to are not removed");
    }
    expect_watches(world);
    if (world->bias == BIAS_INDEXES && world->report->violations == 0) {
        world_judge_indexes(world);
    }
    for (uint32_t i = 0; i < world->node_count && world->report->violations == 0; i++) {
        checker_state_end(&world->checker, i);
    }
    if (world->report->violations == 0) {
        world->report->undecided = workload_judge(&world->workload);
    }
    if (world->bias == BIAS_REPLICAS && world->report->violations == 0) {
        world_judge_replicas(world);
        return; /* nodes are lost for good */
    }
    bool has_numbers = world->partitions <= LIMIT_PARTITIONS_BASE; /* of groups, for the checker */
    if (world->guest.node && world->report->violations == 0 && has_numbers &&
        world->bias != BIAS_INDEXES && random_percent(&world->nemesis, REPLACE_PERCENT)) {
        live_with_new_groups(world);
    }
}

/* Since each node's last start. */
static uint64_t count_waits(const struct world *world)
{
    uint64_t waits = 0;
    for (uint32_t i = 0; i < world->node_count; i++) {
        struct share_load loads[SHARE_USERS_REPORTED];
        struct server *server = world->nodes[i].server;
        for (size_t left = server ? node_measure_users(server_node(server), loads) : 0; left > 0;) {
            waits += loads[--left].counts.waits;
        }
    }
    return waits;
}

void world_run(const struct world_options *options, struct world_report *report)
{
    struct world *world = MEM_NEW(struct world);
    *report = (struct world_report){ 0 };
    world->options = options;
    world->report = report;
    CHECK(mkdir(options->scratch, 0700) == 0);
    world_init(world);
    if (world_program.live) {
        world_program.live(world);
    } else if (world->bias == BIAS_HEALTH) {
        world_live_health(world);
    } else if (world->bias == BIAS_ROOM) {
        world_live_room(world);
    } else {
        live(world);
    }
    report->hash = world->schedule.hash;
    report->steps = world->schedule.steps;
    report->virtual_us = world->schedule.now_us - BEGIN_US;
    report->queued_max_us = world->network.stats.queued_max_us;
    report->nodes = world->node_count;
    report->calls = world->workload.stats.calls;
    report->waits = count_waits(world);
    report->validated = world->workload.stats.validated;
    report->invalidated = world->workload.stats.invalidated;
    report->instant = world->workload.stats.instant;
    report->exact = world->workload.stats.exact;
    report->queries = world->workload.stats.queries;
    report->indexed_queries = world->workload.stats.indexed_queries;
    report->united_queries = world->workload.stats.united_queries;
    report->pages = world->workload.stats.pages;
    report->indexed_pages = world->workload.stats.indexed_pages;
    report->ok = world->workload.stats.ok;
    report->refused = world->workload.stats.refused;
    report->unknown = world->workload.stats.unknown;
    report->nothing = world->workload.stats.nothing;
    memcpy(report->history, world->workload.stats.history, sizeof report->history);
    report->elections = world->checker.elections;
    report->hurried = world->checker.hurried;
    report->committed = world->checker.committed;
    report->images = world->checker.images;
    world_fini(world);
    mem_free(world);
}
