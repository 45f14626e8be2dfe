/* Counts the requests and round trips of path lookups and directory listings on 20 simulated nodes
 * that are 20 ms apart. Times are virtual, so the counts hold on any machine. The workload `look`
 * checks the results under faults. */
#include "sim/scenarios/lookup_test.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "node/node_private.h"
#include "server/server.h"
#include "sim/env/caller.h"
#include "sim/scenarios/small_cluster.h"

enum {
    NODES = 20,
    MS = 1000,
    SECOND_US = 1000 * MS,
    ROUND_TRIP_US = 20 * MS,
    SUBDIRECTORIES = 10,
    FILES = 100, /* in each */
    REPEATS = 10,
};

struct scenario {
    struct small_cluster cluster;
    struct caller client;
    int pending, status;
    struct cairn_look found;
};

struct cost {
    uint64_t requests, rounds; /* from the client; between nodes, to confirm reads */
    uint64_t us;
};

static struct cost cost_since(const struct scenario *scenario, struct cost before)
{
    struct cost sum = { -before.requests, -before.rounds,
                        scenario->cluster.schedule.now_us - before.us };
    for (uint32_t i = 0; i < NODES; i++) {
        const struct counters *counters = &server_node(scenario->cluster.nodes[i].server)->counters;
        sum.requests += counters->looks + counters->scans;
        sum.rounds += counters->read_rounds;
    }
    return sum;
}

static void on_done(void *arg, int status)
{
    struct scenario *scenario = arg;
    scenario->status = status;
    scenario->pending--;
}

static void on_put(void *arg, struct cairn_result *result)
{
    CHECK(result->status == 0);
    on_done(arg, 0);
}

static void on_looked(void *arg, int status, const struct cairn_look *found)
{
    if (status == 0) {
        ((struct scenario *)arg)->found = *found;
    }
    on_done(arg, status);
}

/* Waits for `count` calls, and returns the status of the last. */
static int await(struct scenario *scenario, int count)
{
    scenario->pending = count;
    caller_rouse(&scenario->client);
    while (scenario->pending > 0) {
        small_cluster_run(&scenario->cluster, MS);
    }
    return scenario->status;
}

static void fill(struct scenario *scenario)
{
    static char keys[SUBDIRECTORIES * FILES][16];
    for (int i = 0; i < SUBDIRECTORIES * FILES; i++) {
        snprintf(keys[i], sizeof keys[i], "d/%d/%d", i % SUBDIRECTORIES, i);
        struct cairn_request put = { .verb = CAIRN_PUT,
                                     .key = keys[i],
                                     .key_size = strlen(keys[i]) };
        int status = core_submit(scenario->client.core, &put, on_put, scenario,
                                 caller_now_us(&scenario->client), NULL);
        CHECK(status == 0);
    }
    await(scenario, SUBDIRECTORIES * FILES);
}

static bool look_up(struct scenario *scenario, const char *name)
{
    struct core_lookup *lookup;
    return core_lookup(scenario->client.core, span_of_string(name), on_looked, scenario,
                       caller_now_us(&scenario->client), &lookup) == 0 &&
           await(scenario, 1) == 0;
}

static bool finds_nothing(struct scenario *scenario)
{
    return look_up(scenario, "d/absent") && !scenario->found.has_key && !scenario->found.has_more;
}

static bool finds_a_file(struct scenario *scenario)
{
    return look_up(scenario, "d/3/13") && scenario->found.has_key && !scenario->found.has_more;
}

static bool finds_a_directory(struct scenario *scenario)
{
    return look_up(scenario, "d/3") && !scenario->found.has_key && scenario->found.has_more;
}

static bool lists_subdirectories(struct scenario *scenario)
{
    struct caller *client = &scenario->client;
    struct cairn_scan_options options = { .prefix = "d/", .prefix_size = 2, .meta_only = true };
    struct core_scan *scan;
    struct cairn_entry entry;
    int status = core_scan_open(client->core, &options, caller_now_us(client), &scan), count = 0;
    CHECK(status == 0);
    core_scan_fold(scan, options.prefix_size);
    while ((status = core_scan_try(scan, &entry)) == 1 ||
           (status == ERR_BUSY &&
            cursor_fetch(core_scan_cursor(scan), on_done, scenario, caller_now_us(client)) == 0 &&
            await(scenario, 1) == 0)) {
        count += status == 1;
    }
    core_scan_close(scan);
    return status == 0 && count == SUBDIRECTORIES;
}

/* Whether the call is right each time, and takes one round trip and at most one request to each
 * node, without any between the nodes. */
static bool is_cheap(struct scenario *scenario, bool (*call)(struct scenario *scenario))
{
    struct cost before = cost_since(scenario, (struct cost){ 0 });
    int right = 0;
    for (int i = 0; i < REPEATS; i++) {
        right += call(scenario);
    }
    struct cost cost = cost_since(scenario, before);
    printf("# %d of %d right: %lu requests, %lu rounds between nodes, %lu us\n", right, REPEATS,
           cost.requests, cost.rounds, cost.us);
    return right == REPEATS && cost.requests <= (uint64_t)REPEATS * NODES && cost.rounds == 0 &&
           cost.us < (uint64_t)REPEATS * ROUND_TRIP_US * 3 / 2;
}

static void begin(struct scenario *scenario)
{
    struct small_cluster *cluster = &scenario->cluster;
    cluster->node_count = NODES;
    cluster->partitions = 64;
    small_cluster_begin(cluster, "lookup");
    caller_init(&scenario->client, &(struct caller_config){ .schedule = &cluster->schedule,
                                                            .network = &cluster->network,
                                                            .random = &cluster->random,
                                                            .machine = NODES,
                                                            .seed = 7,
                                                            .endpoints = cluster->endpoints,
                                                            .timeout_ms = 5000 });
    small_cluster_run(cluster, 5 * (uint64_t)SECOND_US);
    fill(scenario);
    finds_nothing(scenario); /* connects to every node */
    for (uint32_t i = 0; i <= NODES; i++) {
        for (uint32_t j = 0; j <= NODES; j++) {
            cluster->network.distance_us[i][j] = ROUND_TRIP_US / 2;
        }
    }
}

/* Cuts a node off from the others and from the client, and waits for new primaries. */
static void lose_a_node(struct scenario *scenario)
{
    for (uint32_t i = 0; i <= NODES; i++) {
        network_block(&scenario->cluster.network, 4, i, true);
        network_block(&scenario->cluster.network, i, 4, true);
    }
    for (int i = 0; i < 8; i++) {
        small_cluster_run(&scenario->cluster, SECOND_US / 2);
        lists_subdirectories(scenario);
    }
    small_cluster_run(&scenario->cluster, 2 * (uint64_t)SECOND_US);
}

void lookup_test(void (*ok)(void *ctx, bool passed, const char *name), void *ctx)
{
    struct scenario *scenario = MEM_NEW(struct scenario);
    begin(scenario);
    ok(ctx, is_cheap(scenario, finds_nothing),
       "lookup: an absent name takes one round trip, and two frames for each node");
    ok(ctx, is_cheap(scenario, finds_a_file), "lookup: so does a file");
    ok(ctx, is_cheap(scenario, finds_a_directory), "lookup: so does a directory");
    ok(ctx, is_cheap(scenario, lists_subdirectories), "lookup: so does a listing");
    lose_a_node(scenario);
    ok(ctx, is_cheap(scenario, finds_nothing), "lookup: a silent node does not delay lookups");
    ok(ctx, is_cheap(scenario, lists_subdirectories), "lookup: nor listings");
    caller_kill(&scenario->client);
    small_cluster_end(&scenario->cluster);
    caller_fini(&scenario->client);
    schedule_fini(&scenario->cluster.schedule);
    mem_free(scenario);
}
