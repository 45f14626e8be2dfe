/* Read snapshots and named snapshots on six simulated nodes with slow links, beside a writer. Times
 * are virtual, so the counts and bounds hold on any machine. The workloads check what snapshots
 * contain. */
#include "sim/scenarios/distance_test.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "node/node_private.h"
#include "request/snapshot/snapshot_private.h"
#include "server/server.h"
#include "sim/env/caller.h"
#include "sim/scenarios/small_cluster.h"

enum {
    NODES = 6,
    MS = 1000,
    SECOND_US = 1000 * MS,
    KEYS = 64, /* reach all 16 partitions */
    FAR_US = 150 * MS,
    PENDING = 1, /* the status of a call that has not ended */
};

struct scenario {
    struct small_cluster cluster;
    struct caller reader, writer;
    int status, puts;
    bool is_writing;
    struct cairn_snapshot snapshot;
    /* For how long each node has been holding its commits, the longest such time, and the sums. */
    uint64_t holding_us[NODES], longest_us, held_us[NODES];
    void (*ok)(void *ctx, bool passed, const char *name);
    void *ctx;
};

struct attempts {
    uint64_t taken, voided, named_voided;
};

static void check(const struct scenario *scenario, bool passed, const char *name)
{
    scenario->ok(scenario->ctx, passed, name);
}

static struct node *node_at(const struct scenario *scenario, uint32_t i)
{
    return server_node(scenario->cluster.nodes[i].server);
}

static struct attempts count_attempts(const struct scenario *scenario, struct attempts before)
{
    struct attempts sum = { -before.taken, -before.voided, -before.named_voided };
    for (uint32_t i = 0; i < NODES; i++) {
        const struct counters *counters = &node_at(scenario, i)->counters;
        sum.taken += counters->snapshots;
        sum.voided += counters->snapshots_void;
        sum.named_voided += counters->named_snapshots_void;
    }
    return sum;
}

/* Returns the node that has the primary of a group. */
static uint32_t find_primary(const struct scenario *scenario, uint32_t group)
{
    for (uint32_t i = 0; i < NODES; i++) {
        const struct replica *replica = node_find_replica(node_at(scenario, i), group);
        if (replica && replica_is_primary(replica)) {
            return i;
        }
    }
    return NODES;
}

/* Returns a node that has primaries and coordinates neither kind of snapshot. */
static uint32_t find_bystander(const struct scenario *scenario)
{
    uint32_t group = 2, node = find_primary(scenario, group);
    while (node == find_primary(scenario, 0) || node == find_primary(scenario, 1)) {
        node = find_primary(scenario, ++group);
    }
    CHECK(node < NODES);
    return node;
}

/* --- Clients */

static void on_put(void *arg, struct cairn_result *result)
{
    ((struct scenario *)arg)->is_writing = false;
}

static void on_result(void *arg, struct cairn_result *result)
{
    struct scenario *scenario = arg;
    scenario->status = result->status;
    scenario->snapshot.id = result->meta.version;
}

static void on_page(void *arg, int status)
{
    ((struct scenario *)arg)->status = status;
}

static void on_report(void *arg, int status, struct cairn_history_report *report)
{
    ((struct scenario *)arg)->status = status;
    free(report);
}

/* Runs for one millisecond, keeps the writer busy, and notes which running nodes hold commits. */
static void step(struct scenario *scenario)
{
    if (!scenario->is_writing) {
        char key[16];
        int size = snprintf(key, sizeof key, "k/%d", scenario->puts++ % KEYS);
        struct cairn_request put = { .verb = CAIRN_PUT, .key = key, .key_size = (size_t)size };
        int status = core_submit(scenario->writer.core, &put, on_put, scenario,
                                 caller_now_us(&scenario->writer), NULL);
        CHECK(status == 0);
        scenario->is_writing = true;
        caller_rouse(&scenario->writer);
    }
    small_cluster_run(&scenario->cluster, MS);
    for (uint32_t i = 0; i < NODES; i++) {
        bool is_holding =
            node_at(scenario, i)->requests.snapshots->hold.id != 0 &&
            scenario->cluster.nodes[i].env->paused_until_us <= scenario->cluster.schedule.now_us;
        uint64_t us = is_holding ? scenario->holding_us[i] + MS : 0;
        scenario->holding_us[i] = us;
        scenario->held_us[i] += is_holding ? MS : 0;
        scenario->longest_us = us > scenario->longest_us ? us : scenario->longest_us;
    }
}

/* Waits for the reader's call, whose submission returned `status`. */
static int await(struct scenario *scenario, int status)
{
    CHECK(status == 0);
    scenario->status = PENDING;
    caller_rouse(&scenario->reader);
    while (scenario->status == PENDING) {
        step(scenario);
    }
    return scenario->status;
}

/* Takes a read snapshot and returns whether a scan of it finds all keys. */
static bool read_snapshot(struct scenario *scenario)
{
    struct caller *reader = &scenario->reader;
    if (await(scenario, core_snapshot_open(reader->core, 0, on_result, scenario,
                                           caller_now_us(reader), NULL)) != 0) {
        return false;
    }
    struct cairn_scan_options options = { .consistency = CAIRN_SNAPSHOT,
                                          .snapshot = &scenario->snapshot };
    struct core_scan *scan;
    struct cairn_entry entry;
    int status = core_scan_open(reader->core, &options, caller_now_us(reader), &scan), found = 0;
    CHECK(status == 0);
    while ((status = core_scan_try(scan, &entry)) == 1 ||
           (status == ERR_BUSY &&
            await(scenario, cursor_fetch(core_scan_cursor(scan), on_page, scenario,
                                         caller_now_us(reader))) == 0)) {
        found += status == 1;
    }
    core_scan_close(scan);
    core_snapshot_close(reader->core, scenario->snapshot.id, caller_now_us(reader));
    return status == 0 && found == KEYS;
}

/* Returns how many of `count` reads fail. */
static int read_snapshots(struct scenario *scenario, int count, struct attempts *attempts)
{
    struct attempts before = count_attempts(scenario, (struct attempts){ 0 });
    int failed = 0;
    for (int i = 0; i < count; i++) {
        failed += !read_snapshot(scenario);
    }
    *attempts = count_attempts(scenario, before);
    printf("# %d of %d reads failed; %lu snapshots, %lu void attempts\n", failed, count,
           attempts->taken, attempts->voided);
    return failed;
}

/* --- Scenarios */

static void begin(struct scenario *scenario)
{
    *scenario =
        (struct scenario){ .cluster.node_count = NODES, .ok = scenario->ok, .ctx = scenario->ctx };
    small_cluster_begin(&scenario->cluster, "distance");
    struct caller_config config = { .schedule = &scenario->cluster.schedule,
                                    .network = &scenario->cluster.network,
                                    .random = &scenario->cluster.random,
                                    .machine = NODES,
                                    .seed = 7,
                                    .endpoints = scenario->cluster.endpoints,
                                    .timeout_ms = 5000 };
    caller_init(&scenario->reader, &config);
    config.machine++;
    caller_init(&scenario->writer, &config);
    small_cluster_run(&scenario->cluster, 5 * (uint64_t)SECOND_US);
    while (scenario->puts <= KEYS) {
        step(scenario);
    }
}

static void end(struct scenario *scenario)
{
    caller_kill(&scenario->reader);
    caller_kill(&scenario->writer);
    small_cluster_end(&scenario->cluster);
    caller_fini(&scenario->reader);
    caller_fini(&scenario->writer);
    schedule_fini(&scenario->cluster.schedule);
}

static void move_away(struct scenario *scenario, uint32_t node, uint32_t round_trip_us)
{
    for (uint32_t i = 0; i < NETWORK_MACHINES_MAX; i++) {
        scenario->cluster.network.distance_us[node][i] = round_trip_us / 2;
        scenario->cluster.network.distance_us[i][node] = round_trip_us / 2;
    }
}

/* Pauses a node and reads until its primaries have moved. Returns whether the reads succeed, no
 * hold is longer than `hold_us`, and commits are held for less than a third of the time. */
static bool survives_pause(struct scenario *scenario, uint32_t node, uint64_t hold_us)
{
    struct attempts attempts;
    uint32_t coordinator = find_primary(scenario, 1);
    uint64_t began_us = scenario->cluster.schedule.now_us;
    scenario->longest_us = scenario->held_us[coordinator] = 0;
    env_sim_pause(scenario->cluster.nodes[node].env, began_us + 600 * (uint64_t)SECOND_US);
    int failed = read_snapshots(scenario, 3, &attempts);
    uint64_t took_us = scenario->cluster.schedule.now_us - began_us;
    printf("# held for %lu of %lu us, at most %lu us at once\n", scenario->held_us[coordinator],
           took_us, scenario->longest_us);
    return failed == 0 && attempts.voided > 0 && scenario->longest_us <= hold_us &&
           scenario->held_us[coordinator] < took_us / 3;
}

static void spread_over_zones(struct scenario *scenario)
{
    struct attempts attempts;
    begin(scenario);
    for (uint32_t i = 0; i < NODES; i++) {
        for (uint32_t j = 0; j < NODES; j++) {
            scenario->cluster.network.latency_us[i][j] = 2 * MS; /* on average, with a long tail */
        }
    }
    int failed = read_snapshots(scenario, 300, &attempts);
    check(scenario, failed == 0 && attempts.voided * 50 < attempts.taken + attempts.voided,
          "distance: at a round trip of 4 ms, under 2% of the attempts are void");
    check(scenario, survives_pause(scenario, find_bystander(scenario), 120 * (uint64_t)MS),
          "distance: a paused node holds commits for at most 120 ms at once");
    end(scenario);
}

static void move_one_node(struct scenario *scenario)
{
    struct attempts attempts;
    begin(scenario);
    uint32_t node = find_bystander(scenario);
    int failed = read_snapshots(scenario, 10, &attempts);
    move_away(scenario, node, FAR_US);
    failed += read_snapshots(scenario, 5, &attempts);
    failed += read_snapshots(scenario, 20, &attempts);
    check(scenario, failed == 0 && attempts.voided == 0 && find_bystander(scenario) == node,
          "distance: no snapshot read fails when one node moves 150 ms away");
    check(scenario, survives_pause(scenario, node, 2 * FAR_US + 10 * MS),
          "distance: when that node is paused, commits are held for two round trips at most");
    end(scenario);
}

static void move_the_coordinator(struct scenario *scenario)
{
    struct attempts attempts;
    begin(scenario);
    uint32_t node = find_primary(scenario, 1);
    move_away(scenario, node, FAR_US);
    int failed = read_snapshots(scenario, 20, &attempts);
    check(scenario, failed == 0 && find_primary(scenario, 1) == node,
          "distance: no snapshot read fails when the coordinator is 150 ms away");
    end(scenario);
}

static void name_snapshots(struct scenario *scenario)
{
    int failed = 0;
    begin(scenario);
    move_away(scenario, find_bystander(scenario), FAR_US);
    for (int i = 0; i < 5; i++) {
        char name[] = { (char)('a' + i), 0 };
        struct cairn_history_request create = { .verb = CAIRN_HISTORY_SNAPSHOT_CREATE,
                                                .name = name };
        failed +=
            await(scenario, core_history_submit(scenario->reader.core, &create, on_report, scenario,
                                                caller_now_us(&scenario->reader), NULL)) != 0;
    }
    struct attempts attempts = count_attempts(scenario, (struct attempts){ 0 });
    printf("# %d named snapshots failed; %lu void attempts\n", failed, attempts.named_voided);
    check(scenario, failed == 0 && attempts.named_voided <= 1,
          "distance: named snapshots need one void attempt to learn of a node 150 ms away");
    end(scenario);
}

void distance_test(void (*ok)(void *ctx, bool passed, const char *name), void *ctx)
{
    struct scenario *scenario = MEM_NEW(struct scenario);
    scenario->ok = ok;
    scenario->ctx = ctx;
    spread_over_zones(scenario);
    move_one_node(scenario);
    move_the_coordinator(scenario);
    name_snapshots(scenario);
    mem_free(scenario);
}
