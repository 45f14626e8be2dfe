/* Shows that a slow replica snapshot is sent only once, although its partition is written all the
 * while, and that the receiver then catches up from the log. In the first case, one snapshot takes
 * 40 minutes. In the second, all partitions need one, and share a rate so low that a piece waits
 * for longer than any of the transfer's timeouts. */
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
    PARTITIONS = 16,
    KEYS_MAX = 600,
    VALUE_BYTES = 4000,
    MISSED_WRITES = 2400, /* more than the log keeps for an absent node */
    KEY_BYTES = 16,
    PENDING = 1,
};

struct plan {
    uint32_t partitions; /* the keys are spread evenly over partitions 1 to this */
    uint32_t keys;
    uint32_t bytes_per_second;
    uint32_t write_gap_s;
    uint32_t least_s, most_s; /* the time that the repair must take */
    const char *catches_up, *is_sent_once;
};

static const struct plan plans[] = {
    { .partitions = 1,
      .keys = KEYS_MAX,
      .bytes_per_second = 1000,
      .write_gap_s = 10,
      .least_s = 2400,
      .most_s = 4800,
      .catches_up = "repair: a replica catches up after a snapshot of 40 minutes, under writes",
      .is_sent_once = "repair: the snapshot was sent only once" },
    { .partitions = PARTITIONS,
      .keys = 6 * PARTITIONS,
      .bytes_per_second = 540,
      .write_gap_s = 3,
      .least_s = 300,
      .most_s = 1000,
      .catches_up = "repair: 16 replicas catch up through a shared throttle, under writes",
      .is_sent_once = "repair: each of their snapshots was sent only once" },
};

struct scenario {
    const struct plan *plan;
    struct small_cluster cluster;
    struct caller caller;
    char keys[KEYS_MAX][KEY_BYTES];
    int status;
};

static struct node *node_at(const struct scenario *scenario, uint32_t i)
{
    return server_node(scenario->cluster.nodes[i].server);
}

static uint64_t applied_at(const struct scenario *scenario, uint32_t i, uint32_t partition)
{
    struct node *node = node_at(scenario, i);
    uint32_t group = node->groups.topology->partitions[partition].group;
    return replica_applied(node_find_replica(node, group));
}

static bool has_caught_up(const struct scenario *scenario)
{
    for (uint32_t partition = 1; partition <= scenario->plan->partitions; partition++) {
        if (applied_at(scenario, ABSENT, partition) != applied_at(scenario, 0, partition)) {
            return false;
        }
    }
    return true;
}

static void on_result(void *arg, struct cairn_result *result)
{
    ((struct scenario *)arg)->status = result->status;
}

static void put(struct scenario *scenario, uint32_t number)
{
    static const char value[VALUE_BYTES];
    const char *key = scenario->keys[number % scenario->plan->keys];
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
    for (uint32_t number = 0, count = 0; count < scenario->plan->keys; number++) {
        snprintf(scenario->keys[count], KEY_BYTES, "%u", number);
        count += topology_locate(topology, span_of_string(scenario->keys[count])) ==
                 1 + count % scenario->plan->partitions;
    }
}

/* Leaves a cluster whose last node has just returned and needs snapshots of the plan's partitions. */
static void begin(struct scenario *scenario)
{
    struct small_cluster *cluster = &scenario->cluster;
    cluster->partitions = PARTITIONS;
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
    for (uint32_t i = 0; i < MISSED_WRITES; i++) {
        put(scenario, i);
    }
    small_cluster_run(cluster, 5 * (uint64_t)SECOND_US);
    small_cluster_boot(cluster, ABSENT);
    for (uint32_t i = 0; i < NODES; i++) {
        node_at(scenario, i)->config.image_bytes_per_second = scenario->plan->bytes_per_second;
    }
}

static void run_plan(const struct plan *plan, void (*ok)(void *ctx, bool passed, const char *name),
                     void *ctx)
{
    struct scenario *scenario = MEM_NEW(struct scenario);
    scenario->plan = plan;
    begin(scenario);
    uint32_t seconds = 0;
    do {
        put(scenario, seconds / plan->write_gap_s);
        small_cluster_run(&scenario->cluster, plan->write_gap_s * (uint64_t)SECOND_US);
        seconds += plan->write_gap_s;
    } while (!has_caught_up(scenario) && seconds < plan->most_s);

    const struct node *receiver = node_at(scenario, ABSENT);
    uint64_t sent = 0, abandoned = 0;
    for (uint32_t i = 0; i < NODES; i++) {
        sent += node_at(scenario, i)->counters.image_bytes_sent;
        abandoned += node_at(scenario, i)->counters.images_given_up;
    }
    printf("# after %u s: %lu bytes sent, %lu received, %lu snapshots installed, %lu abandoned\n",
           seconds, sent, receiver->counters.image_bytes_received,
           receiver->counters.images_received, abandoned);
    ok(ctx, seconds >= plan->least_s && seconds < plan->most_s, plan->catches_up);
    /* A partition that is sent twice adds at least a sixteenth. */
    ok(ctx,
       abandoned == 0 && receiver->counters.images_received >= plan->partitions &&
           sent == receiver->counters.image_bytes_received &&
           sent < (uint64_t)plan->keys * VALUE_BYTES / 100 * 105,
       plan->is_sent_once);

    caller_kill(&scenario->caller);
    small_cluster_end(&scenario->cluster);
    caller_fini(&scenario->caller);
    schedule_fini(&scenario->cluster.schedule);
    mem_free(scenario);
}

void repair_test(void (*ok)(void *ctx, bool passed, const char *name), void *ctx)
{
    for (size_t i = 0; i < sizeof plans / sizeof plans[0]; i++) {
        run_plan(&plans[i], ok, ctx);
    }
}
