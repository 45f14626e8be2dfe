/* Shows that a node without a majority refuses a write before the client's timeout, so that the
 * client knows that nothing was applied. With real processes, a stall of the node makes the outcome
 * unknown, which is why t/faults/132_outage.t cannot demand this of every write. */
#include "sim/scenarios/outage_test.h"

#include "base/check.h"
#include "client/core.h"
#include "server/server.h"
#include "sim/env/caller.h"
#include "sim/scenarios/small_cluster.h"

enum { NODES = SMALL_CLUSTER_NODES, MS = 1000, SECOND_US = 1000 * MS, WRITES_MAX = 50 };

struct scenario {
    struct small_cluster cluster;
    struct caller caller;
    uint32_t answered, refused;
};

static void on_result(void *arg, struct cairn_result *result)
{
    struct scenario *scenario = arg;
    scenario->answered++;
    scenario->refused += result->status == ERR_UNAVAILABLE;
}

/* Sends `count` puts at once. Returns whether all are refused by the end of their timeout. */
static bool are_refused(struct scenario *scenario, uint8_t count, uint32_t timeout_ms)
{
    struct caller *caller = &scenario->caller;
    uint8_t keys[WRITES_MAX];
    CHECK(count <= WRITES_MAX);
    scenario->answered = scenario->refused = 0;
    for (uint8_t i = 0; i < count; i++) {
        keys[i] = i;
        struct cairn_request put = {
            .verb = CAIRN_PUT, .key = &keys[i], .key_size = 1, .timeout_ms = timeout_ms
        };
        int status =
            core_submit(caller->core, &put, on_result, scenario, caller_now_us(caller), NULL);
        CHECK(status == 0);
    }
    caller_rouse(caller);
    small_cluster_run(&scenario->cluster, (uint64_t)(timeout_ms + 50) * MS);
    return scenario->answered == count && scenario->refused == count;
}

void outage_test(void (*ok)(void *ctx, bool passed, const char *name), void *ctx)
{
    struct scenario *scenario = MEM_NEW(struct scenario);
    struct small_cluster *cluster = &scenario->cluster;
    small_cluster_begin(cluster, "outage");
    small_cluster_run(cluster, 5 * (uint64_t)SECOND_US);
    for (uint32_t i = 1; i < NODES; i++) {
        env_sim_kill(cluster->nodes[i].env, ENV_SIM_CRASH);
        server_abandon(cluster->nodes[i].server);
        env_sim_reap(cluster->nodes[i].env);
    }
    small_cluster_run(cluster, 3 * (uint64_t)SECOND_US); /* the survivor steps down */
    caller_init(&scenario->caller, &(struct caller_config){ .schedule = &cluster->schedule,
                                                            .network = &cluster->network,
                                                            .random = &cluster->random,
                                                            .machine = NODES,
                                                            .seed = NODES,
                                                            .endpoints = cluster->endpoints,
                                                            .timeout_ms = 5000 });
    ok(ctx, are_refused(scenario, 1, 1000), "outage: a write is refused within its second");
    ok(ctx, are_refused(scenario, 1, 2000), "outage: so is one with a timeout of two seconds");
    ok(ctx, are_refused(scenario, WRITES_MAX, 1000), "outage: and so are many at once");
    caller_kill(&scenario->caller);
    for (uint32_t i = 1; i < NODES; i++) {
        small_cluster_boot(cluster, i); /* small_cluster_end ends all nodes */
    }
    small_cluster_end(cluster);
    caller_fini(&scenario->caller);
    schedule_fini(&cluster->schedule);
    mem_free(scenario);
}
