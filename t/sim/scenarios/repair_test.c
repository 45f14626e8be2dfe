/* Shows that a replica snapshot that takes 40 minutes is sent only once, although its partition is
 * written all the while, and that the receiver then catches up from the log. */
#include "sim/scenarios/repair_test.h"

#include <stdio.h>

#include "base/check.h"
#include "client/core_private.h"
#include "node/node_private.h"
#include "server/server.h"
#include "sim/env/caller.h"
#include "sim/scenarios/small_cluster.h"

enum {
    NODES = SMALL_CLUSTER_NODES,
    ABSENT = NODES - 1,
    MS = 1000,
    SECOND_US = 1000 * MS,
    KEYS = 600,
    VALUE_BYTES = 4000,
    ROUNDS = 4, /* of writes to all keys: more than the log keeps for an absent node */
    BYTES_PER_SECOND = 1000,
    TRANSFER_S = KEYS * VALUE_BYTES / BYTES_PER_SECOND,
    WRITE_GAP_S = 10,
    PARTITION = 1,
    KEY_BYTES = 16,
    PENDING = 1,
};

struct scenario {
    struct small_cluster cluster;
    struct caller caller;
    char keys[KEYS][KEY_BYTES]; /* all in PARTITION */
    int status;
};

static struct node *node_at(const struct scenario *scenario, uint32_t i)
{
    return server_node(scenario->cluster.nodes[i].server);
}

static uint64_t applied_at(const struct scenario *scenario, uint32_t i)
{
    struct node *node = node_at(scenario, i);
    uint32_t group = node->groups.topology->partitions[PARTITION].group;
    return replica_applied(node_find_replica(node, group));
}

static void on_result(void *arg, struct cairn_result *result)
{
    ((struct scenario *)arg)->status = result->status;
}

static void put(struct scenario *scenario, uint32_t number)
{
    static const char value[VALUE_BYTES];
    const char *key = scenario->keys[number % KEYS];
    struct caller *caller = &scenario->caller;
    struct cairn_request request = { .verb = CAIRN_PUT,
                                     .key = key,
                                     .key_size = strlen(key),
                                     .value = value,
                                     .value_size = sizeof value };
    scenario->status = PENDING;
    int status =
        core_submit(caller->core, &request, on_result, scenario, caller_now_us(caller), NULL);
    CHECK(status == 0);
    caller_rouse(caller);
    while (scenario->status == PENDING) {
        small_cluster_run(&scenario->cluster, MS);
    }
    CHECK(scenario->status == 0);
}

static void choose_keys(struct scenario *scenario)
{
    const struct topology *topology = node_at(scenario, 0)->groups.topology;
    for (uint32_t number = 0, count = 0; count < KEYS; number++) {
        snprintf(scenario->keys[count], KEY_BYTES, "%u", number);
        count += topology_locate(topology, span_of_string(scenario->keys[count])) == PARTITION;
    }
}

/* Leaves a cluster whose last node has just returned and needs a snapshot of PARTITION. */
static void begin(struct scenario *scenario)
{
    struct small_cluster *cluster = &scenario->cluster;
    small_cluster_begin(cluster, "repair");
    small_cluster_run(cluster, 5 * (uint64_t)SECOND_US);
    caller_init(&scenario->caller, &(struct caller_config){ .schedule = &cluster->schedule,
                                                            .network = &cluster->network,
                                                            .random = &cluster->random,
                                                            .machine = NODES,
                                                            .seed = 1,
                                                            .endpoints = cluster->endpoints,
                                                            .timeout_ms = 10000 });
    choose_keys(scenario);
    env_sim_kill(cluster->nodes[ABSENT].env, ENV_SIM_CRASH);
    server_abandon(cluster->nodes[ABSENT].server);
    env_sim_reap(cluster->nodes[ABSENT].env);
    for (uint32_t i = 0; i < ROUNDS * KEYS; i++) {
        put(scenario, i);
    }
    small_cluster_run(cluster, 5 * (uint64_t)SECOND_US);
    small_cluster_boot(cluster, ABSENT);
    for (uint32_t i = 0; i < NODES; i++) {
        node_at(scenario, i)->config.image_bytes_per_second = BYTES_PER_SECOND;
    }
}

void repair_test(void (*ok)(void *ctx, bool passed, const char *name), void *ctx)
{
    struct scenario *scenario = MEM_NEW(struct scenario);
    begin(scenario);
    uint32_t seconds = 0;
    do {
        put(scenario, seconds);
        small_cluster_run(&scenario->cluster, WRITE_GAP_S * (uint64_t)SECOND_US);
        seconds += WRITE_GAP_S;
    } while (applied_at(scenario, ABSENT) != applied_at(scenario, 0) && seconds < 2 * TRANSFER_S);

    uint64_t bytes = node_at(scenario, ABSENT)->counters.image_bytes_received, abandoned = 0;
    for (uint32_t i = 0; i < NODES; i++) {
        abandoned += node_at(scenario, i)->counters.images_given_up;
    }
    printf("# after %u s, %lu bytes were received and %lu transfers abandoned\n", seconds, bytes,
           abandoned);
    ok(ctx, seconds >= TRANSFER_S && seconds < 2 * TRANSFER_S,
       "repair: a replica catches up after a snapshot of 40 minutes, under writes");
    ok(ctx, bytes < (uint64_t)KEYS * VALUE_BYTES / 10 * 11 && abandoned == 0,
       "repair: the snapshot was sent only once");

    caller_kill(&scenario->caller);
    small_cluster_end(&scenario->cluster);
    caller_fini(&scenario->caller);
    schedule_fini(&scenario->cluster.schedule);
    mem_free(scenario);
}
