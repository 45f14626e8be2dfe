/* Shows that no request waits long while a node is drained or filled. Puts and gets start at a
 * fixed rate. Each client asks one node only, so that they also reach the nodes whose replicas come
 * and go. Time is virtual, so any long wait is a wait for a timer. */
#include "sim/scenarios/drain_test.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "node/node_private.h"
#include "server/server.h"
#include "sim/env/caller.h"
#include "sim/scenarios/small_cluster.h"

enum {
    NODES = 4,
    CLIENTS = NODES + 1, /* the last one asks any node */
    KEYS = 97,
    MS = 1000,
    SECOND_US = 1000 * MS,
    CHANGES = 6,
    OFFSET_US = 70 * MS, /* so that the changes meet the nodes' timers in different phases */
    CALLS_MAX = 20 * 1000,
    /* A handover takes a few syncs, and a request that meets it may be retried at two ticks. */
    WAIT_US_MAX = 30 * MS,
};

struct call {
    struct scenario *scenario;
    uint64_t began_us;
};

struct scenario {
    struct small_cluster cluster;
    struct caller clients[CLIENTS];
    /* Of the current period: */
    struct call calls[CALLS_MAX];
    uint64_t waits_us[CALLS_MAX];
    uint32_t begun, ended, failed;
};

struct waits {
    uint64_t p99_us, longest_us;
};

static struct node *node_at(const struct scenario *scenario, uint32_t i)
{
    return server_node(scenario->cluster.nodes[i].server);
}

static void on_result(void *arg, struct cairn_result *result)
{
    const struct call *call = arg;
    struct scenario *scenario = call->scenario;
    scenario->failed += result->status != 0 && result->status != ERR_NOT_FOUND;
    scenario->waits_us[scenario->ended++] = scenario->cluster.schedule.now_us - call->began_us;
}

/* Starts one request each millisecond. */
static void load(struct scenario *scenario, uint64_t us)
{
    for (uint64_t i = 0; i < us / MS; i++) {
        uint32_t number = scenario->begun++;
        CHECK(number < CALLS_MAX);
        struct caller *client = &scenario->clients[number % CLIENTS];
        char key[16];
        struct cairn_request request = {
            .verb = number % 4 == 0 ? CAIRN_GET : CAIRN_PUT,
            .key = key,
            .key_size = (size_t)snprintf(key, sizeof key, "key-%u", number % KEYS),
        };
        scenario->calls[number] = (struct call){ scenario, scenario->cluster.schedule.now_us };
        int status = core_submit(client->core, &request, on_result, &scenario->calls[number],
                                 caller_now_us(client), NULL);
        CHECK(status == 0);
        caller_rouse(client);
        small_cluster_run(&scenario->cluster, MS);
    }
}

static int compare_waits(const void *a, const void *b)
{
    uint64_t left = *(const uint64_t *)a, right = *(const uint64_t *)b;
    return (left > right) - (left < right);
}

static struct waits end_period(struct scenario *scenario, const char *name)
{
    while (scenario->ended < scenario->begun) {
        small_cluster_run(&scenario->cluster, MS);
    }
    size_t count = scenario->ended;
    qsort(scenario->waits_us, count, sizeof scenario->waits_us[0], compare_waits);
    struct waits waits = { scenario->waits_us[count * 99 / 100], scenario->waits_us[count - 1] };
    printf("# %s: %zu requests, p99 %lu us, longest %lu us\n", name, count, waits.p99_us,
           waits.longest_us);
    scenario->begun = scenario->ended = 0;
    return waits;
}

/* Whether a replica is missing, left over or still being filled, or a primary has yet to move. */
static bool is_moving(const struct scenario *scenario)
{
    for (uint32_t i = 0; i < NODES; i++) {
        const struct node *node = node_at(scenario, i);
        for (size_t at = 1; at < node->groups.topology->partition_count; at++) {
            const struct topology_partition *target = &node->groups.topology->partitions[at];
            const struct replica *replica = groups_find(&node->groups, target->group);
            bool should_lead = target->replicas[0].node_id == node->id;
            if (replica ? !replica_is_wanted(replica) || replica_is_primary(replica) != should_lead
                        : should_lead) {
                return true;
            }
        }
    }
    return false;
}

/* Drains or fills the last node under load. */
static struct waits change(struct scenario *scenario, Cairn__V1__NodeChange what, const char *name)
{
    Cairn__V1__NodeRequest request = CAIRN__V1__NODE_REQUEST__INIT;
    struct buf text = { 0 };
    struct err err;
    int status = ERR_NOT_PRIMARY;
    request.node = scenario->cluster.nodes[NODES - 1].name;
    request.change = what;
    for (uint32_t i = 0; i < NODES && status == ERR_NOT_PRIMARY; i++) {
        status = admin_handle(node_at(scenario, i), &request, &text, &err);
    }
    buf_fini(&text);
    CHECK(status == 0);
    bool is_filling = what == CAIRN__V1__NODE_CHANGE__NODE_FILL;
    CHECK(node_has_replicas(node_at(scenario, NODES - 1)) != is_filling);
    while (node_has_replicas(node_at(scenario, NODES - 1)) != is_filling || is_moving(scenario)) {
        load(scenario, 100 * (uint64_t)MS);
    }
    return end_period(scenario, name);
}

static void begin(struct scenario *scenario)
{
    struct small_cluster *cluster = &scenario->cluster;
    cluster->node_count = NODES;
    cluster->partitions = 64;
    small_cluster_begin(cluster, "drain");
    small_cluster_run(cluster, 10 * (uint64_t)SECOND_US);
    for (uint32_t i = 0; i < CLIENTS; i++) {
        struct caller *client = &scenario->clients[i];
        const char *endpoints = i < NODES ? cluster->nodes[i].address : cluster->endpoints;
        caller_init(client, &(struct caller_config){ .schedule = &cluster->schedule,
                                                     .network = &cluster->network,
                                                     .random = &cluster->random,
                                                     .machine = NODES + i,
                                                     .seed = i + 1,
                                                     .endpoints = endpoints,
                                                     .timeout_ms = 10000 });
        snprintf(client->only_address, sizeof client->only_address, "%s",
                 i < NODES ? endpoints : "");
    }
    load(scenario, SECOND_US / 2);
    end_period(scenario, "connecting");
}

static void end(struct scenario *scenario)
{
    for (uint32_t i = 0; i < CLIENTS; i++) {
        caller_kill(&scenario->clients[i]);
    }
    small_cluster_end(&scenario->cluster);
    for (uint32_t i = 0; i < CLIENTS; i++) {
        caller_fini(&scenario->clients[i]);
    }
    schedule_fini(&scenario->cluster.schedule);
    mem_free(scenario);
}

void drain_test(void (*ok)(void *ctx, bool passed, const char *name), void *ctx)
{
    struct scenario *scenario = MEM_NEW(struct scenario);
    begin(scenario);
    load(scenario, SECOND_US);
    struct waits calm = end_period(scenario, "calm");
    struct waits worst = { 0 };
    for (int i = 0; i < CHANGES; i++) {
        small_cluster_run(&scenario->cluster, OFFSET_US);
        struct waits waits = i % 2
                                 ? change(scenario, CAIRN__V1__NODE_CHANGE__NODE_FILL, "filling")
                                 : change(scenario, CAIRN__V1__NODE_CHANGE__NODE_DRAIN, "draining");
        worst.p99_us = waits.p99_us > worst.p99_us ? waits.p99_us : worst.p99_us;
        worst.longest_us =
            waits.longest_us > worst.longest_us ? waits.longest_us : worst.longest_us;
    }
    ok(ctx, scenario->failed == 0, "moves: no request fails");
    ok(ctx, worst.longest_us <= WAIT_US_MAX, "moves: no request waits long");
    ok(ctx, 2 * worst.p99_us <= 3 * calm.p99_us,
       "moves: the 99th percentile is at most 1.5 times the calm one");
    end(scenario);
}
