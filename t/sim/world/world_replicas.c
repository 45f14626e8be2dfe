/* The bias `replicas`: an operator raises the number of replicas while clients work and faults
 * strike, in one step or in several. The nodes restart with the old number in their configuration.
 * The workloads and checkers are those of any run. In addition:
 *
 *   R1  The number never falls, and a request for a lower one is refused.
 *   R2  The primary of a partition that lacks members counts it in partitions_under_replicated. In
 *       the end, no node counts any.
 *   R3  The diagnosis is not `ok` while a partition lacks members, and it never promises more lost
 *       nodes than the members of every group allow. In the end it misses no replica.
 *   R4  In the end, keys and backups survive the loss of any minority of that number of nodes. */
#include <stdarg.h>
#include <stdio.h>
#include <sys/param.h>

#include "base/counters.h"
#include "health/cluster_view.h"
#include "sim/world/world_health.h"

enum {
    STEP_US = SECOND_US / 5,
    ASK_PERCENT = 8, /* per step */
    DIAGNOSE_PERCENT = 30,
    FORCE_PERCENT = 70, /* few requests would pass the checks during faults */
    PAIRS_PERCENT = 40, /* of the runs */
    ELECTION_US = 5 * SECOND_US,
    SETTLE_MAX_US = 60 * SECOND_US,
};

__attribute__((format(printf, 3, 4))) static void expect(struct world *world, bool is_true,
                                                         const char *format, ...)
{
    if (!is_true && world->report->violations == 0) {
        char text[400];
        va_list arguments;
        va_start(arguments, format);
        vsnprintf(text, sizeof text, format, arguments);
        va_end(arguments);
        world_note_violation(world, text);
        world_tell_replicas(world);
    }
}

/* --- The shape of a run */

/* Client caches, while two nodes are split off that may be the old majority of a growing group. */
static void bend_pairs(struct world *world, struct random *draw)
{
    for (int i = 0; i < FAULT_COUNT; i++) {
        world->may_strike[i] &= i == FAULT_RESTART || i == FAULT_SLOW_FLUSH || i == FAULT_BREAK;
    }
    world->may_strike[FAULT_ABSENCE] = world->raise.strikes_pairs = true;
    world->mix = 1U << WORKLOAD_KEPT;
    world->fault_interval_us = (uint32_t)random_between(draw, 200000, SECOND_US);
}

void world_bend_replicas(struct world *world, struct random *draw)
{
    static const struct {
        uint32_t nodes, from, to;
    } shapes[] = { { 5, 3, 5 }, { 5, 3, 5 }, { 5, 3, 5 }, { 6, 3, 5 }, { 7, 3, 7 },
                   { 7, 5, 7 }, { 3, 1, 3 }, { 5, 1, 3 }, { 5, 1, 5 }, { 4, 2, 3 } };
    size_t shape = random_below(draw, sizeof shapes / sizeof *shapes);
    world->node_count = shapes[shape].nodes;
    world->raise.seen = world->replicas = shapes[shape].from;
    world->raise.goal = shapes[shape].to;
    world->partitions = LIMIT_PARTITIONS_BASE;
    world->fault_interval_us = (uint32_t)random_between(draw, 200000, 2ULL * SECOND_US);
    world->may_strike[FAULT_RESTART] |= random_percent(draw, 50); /* it upgrades nodes */
    if (world->replicas < 3) { /* no other replica could repair a disk that loses data */
        world->may_strike[FAULT_FLIP_LOG] = world->may_strike[FAULT_FLIP_RECORD] = false;
        world->may_strike[FAULT_MISDIRECTED] = world->may_strike[FAULT_OLD_IMAGE] = false;
    }
    if (world->node_count >= 5 && random_percent(draw, PAIRS_PERCENT)) {
        bend_pairs(world, draw);
    }
    if (!world->options->fault_seconds) {
        world->trouble_us = random_between(draw, 8, 20) * SECOND_US;
    }
}

/* --- What is true */

/* Returns the node if it runs and has a topology, else NULL. */
static struct node *running(const struct world_node *of)
{
    struct node *node = of && of->server ? server_node(of->server) : NULL;
    return node && node->log && node->followed ? node : NULL;
}

/* Returns the most members that a replica of the group knows of, or LIMIT_REPLICAS if a node is
 * down and may know more. Without a guest, groups only grow, so this bounds every earlier size. */
static int bound_members(const struct world *world, uint32_t group)
{
    int most = 0;
    for (uint32_t i = 0; i < world->node_count; i++) {
        struct node *node = running(&world->nodes[i]);
        const struct replica *replica = node ? node_find_replica(node, group) : NULL;
        most = MAX(most, replica ? replica_topology(replica)->replica_count : 0);
        most = node ? most : LIMIT_REPLICAS;
    }
    return most;
}

static uint64_t measure_under_replicated(struct node *node)
{
    struct latencies *latencies = MEM_NEW(struct latencies);
    struct counters counters;
    node_measure(node, &counters, latencies);
    mem_free(latencies);
    return counters.partitions_under_replicated;
}

/* R1 and R2. */
static void judge_node(struct world *world, struct node *node)
{
    const struct topology *topology = node->groups.topology;
    uint64_t thin = 0;
    expect(world, topology->replicas >= world->raise.seen || topology->epoch < world->raise.epoch,
           "R1: %s has %u replicas after %u", node->config.name, topology->replicas,
           world->raise.seen);
    if (topology->replicas > world->raise.seen) {
        world->raise.seen = topology->replicas;
        world->raise.epoch = topology->epoch;
    }
    for (size_t i = 1; i < node->groups.count; i++) {
        const struct replica *replica = node->groups.replicas[i];
        thin += replica && replica_is_primary(replica) &&
                replica_topology(replica)->replica_count < (int)topology->replicas;
    }
    expect(world, thin == 0 || measure_under_replicated(node) >= thin,
           "R2: %s leads %lu partitions that lack members, and reports fewer", node->config.name,
           thin);
}

/* R3. It lets time pass. */
static void judge_diagnosis(struct world *world)
{
    struct diagnosis diagnosis;
    probe_diagnose(world, &diagnosis);
    long long wanted = cluster_number(diagnosis.cluster, "replicas");
    const json_t *groups = json_object_get(diagnosis.cluster, "partitions");
    for (uint32_t i = 0; i < json_array_size(groups); i++) {
        int members = bound_members(world, i);
        bool is_reported = json_object_get(json_array_get(groups, i), "members") != NULL;
        expect(world, i == 0 || !is_reported || diagnosis.health != HEALTH_OK || members >= wanted,
               "R3: ok, but partition %u has %d of %lld members", i, members, wanted);
        expect(world, !diagnosis.has_survival || 2 * diagnosis.survival.nodes < members,
               "R3: %d nodes may be lost, but group %u has %d members", diagnosis.survival.nodes, i,
               members);
    }
    diagnosis_fini(&diagnosis);
}

/* --- Requests */

/* Asks the control group's primary, which may be a deposed one. Returns the status. */
static int ask(struct world *world, uint32_t replicas, bool is_forced)
{
    struct node *node = running(world_find_leader(world, 0));
    if (!node) {
        return ERR_NOT_PRIMARY;
    }
    Cairn__V1__NodeRequest request = CAIRN__V1__NODE_REQUEST__INIT;
    uint32_t before = node->groups.topology->replicas;
    struct buf text = { 0 };
    struct err err = { 0 };
    char number[16];
    snprintf(number, sizeof number, "%u", replicas);
    request.node = number;
    request.change = CAIRN__V1__NODE_CHANGE__REPLICAS_RAISE;
    request.is_forced = is_forced;
    int status = admin_handle(node, &request, &text, &err);
    buf_fini(&text);
    LOG_INFO(&world->logger, "world: %s is asked for %u replicas: %s", node->config.name, replicas,
             status == 0 ? "proposed" : err.text);
    expect(world, status != 0 || replicas >= before, "R1: %u replicas are lowered to %u", before,
           replicas);
    return status;
}

/* Asks for the goal, or for any number up to it. */
static void ask_any(struct world *world)
{
    struct random *random = &world->nemesis;
    uint32_t goal = world->raise.goal;
    uint32_t replicas = random_percent(random, 50) ? goal : 1 + random_below(random, goal);
    int status = ask(world, replicas, random_percent(random, FORCE_PERCENT));
    world->report->raises += status == 0 && replicas > world->raise.seen;
    world->report->raises_refused += status != 0 && status != ERR_NOT_PRIMARY;
}

void world_raise_replicas(struct world *world, uint64_t until_us)
{
    while (world->schedule.now_us < until_us && world->report->violations == 0) {
        world_run_until(world, world->schedule.now_us + STEP_US, NULL);
        for (uint32_t i = 0; i < world->machine_count; i++) {
            if (running(&world->nodes[i])) {
                judge_node(world, running(&world->nodes[i]));
            }
        }
        if (random_percent(&world->nemesis, ASK_PERCENT)) {
            ask_any(world);
        }
        bool is_growing = world->raise.seen > world->replicas && world_is_formed(world) &&
                          !world->guest.node && !world_are_members_there(world);
        if (is_growing && random_percent(&world->nemesis, DIAGNOSE_PERCENT)) {
            judge_diagnosis(world);
        }
    }
}

/* --- The end of a run */

static void upgrade(struct world *world)
{
    for (uint32_t i = 0; i < world->node_count; i++) {
        if (world->nodes[i].known_level != 0) {
            world->nodes[i].known_level = 0;
            world_strike_end(&world->nodes[i], ENV_SIM_CRASH);
        }
    }
}

static bool is_complete(struct world *world)
{
    const struct node *node = running(&world->nodes[0]);
    return node && node->groups.topology->replicas == world->raise.goal && world_is_formed(world) &&
           world_are_members_there(world);
}

/* Repeats the request, as the command does after an unknown outcome, until the groups are full. */
static void complete(struct world *world)
{
    uint64_t end_us = world->schedule.now_us + SETTLE_MAX_US + world_images_max_us(world);
    while (!is_complete(world) && world->report->violations == 0) {
        const struct node *node = running(&world->nodes[0]);
        if (node && node->groups.topology->replicas < world->raise.goal) {
            ask(world, world->raise.goal, false);
        }
        world_run_until(world, world->schedule.now_us + STEP_US, NULL);
        if (world_is_formed(world) && !world->guest.node) {
            judge_node(world, running(&world->nodes[0]));
            judge_diagnosis(world);
        }
        expect(world, world->schedule.now_us < end_us, "no progress: the raise does not end");
    }
}

/* R2 and R3. */
static void judge_complete(struct world *world)
{
    struct diagnosis diagnosis;
    for (uint32_t i = 0; i < world->node_count && world->report->violations == 0; i++) {
        expect(world, measure_under_replicated(running(&world->nodes[i])) == 0,
               "R2: %s still reports missing replicas", world->nodes[i].name);
    }
    probe_diagnose(world, &diagnosis);
    expect(world, !diagnosis_says(&diagnosis, "fewer than"), "R3: replicas are called missing");
    diagnosis_fini(&diagnosis);
}

/* R4. Half of the runs lose members of the control group. */
static void lose_minority(struct world *world)
{
    struct topology *topology = topology_ref(running(&world->nodes[0])->groups.topology);
    uint32_t group = random_percent(&world->nemesis, 50) ? 0 : 1;
    uint32_t first = (uint32_t)random_below(&world->nemesis, world->node_count);
    uint32_t left = (world->raise.goal - 1) / 2;
    struct abilities abilities;
    for (uint32_t i = 0; i < world->node_count && left > 0; i++) {
        struct world_node *node = &world->nodes[(first + i) % world->node_count];
        if (node_find_replica(running(node), group)) {
            LOG_INFO(&world->logger, "world: %s is lost for good", node->name);
            world_end_process(node, ENV_SIM_POWER_LOSS);
            left--;
        }
    }
    world_run_until(world, world->schedule.now_us + ELECTION_US, NULL);
    world->health.topology = topology;
    probe_abilities(world, &abilities);
    topology_unref(topology);
    expect(world, abilities.served == abilities.all, "R4: keys fail after a minority is lost");
    expect(world, abilities.can_back_up, "R4: backups fail after a minority is lost");
    world->report->raises_survived++;
}

void world_judge_replicas(struct world *world)
{
    upgrade(world);
    complete(world);
    world_run_until(world, world->schedule.now_us + SECOND_US, NULL); /* followers hear of it */
    judge_complete(world);
    if (world->report->violations == 0) {
        lose_minority(world);
    }
}
