/* Read snapshots, validated reads and named snapshots on six simulated nodes with slow links, beside
 * a writer. Times are virtual, so the counts and bounds hold on any machine. The workloads check
 * what snapshots contain. */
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
    ROWS = 50, /* keys that the writer leaves alone */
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
    scenario->snapshot = (struct cairn_snapshot){ .id = result->meta.version };
}

static void on_done(void *arg, struct cairn_result *result)
{
    ((struct scenario *)arg)->status = result->status;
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

static uint64_t now_us(const struct scenario *scenario)
{
    return scenario->cluster.schedule.now_us;
}

/* A call of the reader. A get reads from its snapshot. */
static int call(struct scenario *scenario, enum cairn_verb verb, const char *key)
{
    struct caller *reader = &scenario->reader;
    struct cairn_request request = { .verb = verb, .key = key, .key_size = strlen(key) };
    if (verb == CAIRN_GET) {
        request.consistency = CAIRN_SNAPSHOT;
        request.snapshot = &scenario->snapshot;
    }
    return await(scenario, core_submit(reader->core, &request, on_done, scenario,
                                       caller_now_us(reader), NULL));
}

/* Scans a prefix in the snapshot. Returns the number of keys, or an error. */
static int count_keys(struct scenario *scenario, const char *prefix)
{
    struct caller *reader = &scenario->reader;
    struct cairn_scan_options options = { .prefix = prefix,
                                          .prefix_size = strlen(prefix),
                                          .consistency = CAIRN_SNAPSHOT,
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
    return status == 0 ? found : status;
}

/* Takes a read snapshot and returns whether a scan of it finds all the writer's keys. */
static bool read_snapshot(struct scenario *scenario)
{
    struct caller *reader = &scenario->reader;
    if (await(scenario, core_snapshot_open(reader->core, 0, on_result, scenario,
                                           caller_now_us(reader), NULL)) != 0) {
        return false;
    }
    int found = count_keys(scenario, "k/");
    core_snapshot_close(reader->core, scenario->snapshot.id, caller_now_us(reader));
    return found == KEYS;
}

static void open_tentative(struct scenario *scenario)
{
    int status = core_tentative_open(scenario->reader.core, &scenario->snapshot);
    CHECK(status == 0);
}

/* Validates and closes the tentative snapshot. */
static bool is_valid(struct scenario *scenario)
{
    struct caller *reader = &scenario->reader;
    int status = core_tentative_validate(reader->core, scenario->snapshot.id, on_page, scenario,
                                         caller_now_us(reader));
    status = status ? status : await(scenario, 0);
    core_tentative_close(reader->core, scenario->snapshot.id);
    return status == 0;
}

/* Returns whether a validated scan finds all rows. */
static bool read_rows(struct scenario *scenario)
{
    open_tentative(scenario);
    int found = count_keys(scenario, "r/");
    return is_valid(scenario) && found == ROWS;
}

/* Returns the mean time of 20 reads, or UINT32_MAX if one fails. */
static uint64_t time_reads(struct scenario *scenario, bool (*read)(struct scenario *scenario))
{
    uint64_t began_us = now_us(scenario);
    for (int i = 0; i < 20; i++) {
        if (!read(scenario)) {
            return UINT32_MAX;
        }
    }
    return (now_us(scenario) - began_us) / 20;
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

static void add_rows(struct scenario *scenario)
{
    for (int i = 0; i < ROWS; i++) {
        char key[16];
        snprintf(key, sizeof key, "r/%d", i);
        int status = call(scenario, CAIRN_PUT, key);
        CHECK(status == 0);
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

/* One long link makes no node hand over its primaries. */
static void lengthen_link(struct scenario *scenario, uint32_t node, uint32_t other)
{
    scenario->cluster.network.distance_us[node][other] = FAR_US / 2;
    scenario->cluster.network.distance_us[other][node] = FAR_US / 2;
}

static void move_all(struct scenario *scenario, uint32_t round_trip_us)
{
    for (uint32_t i = 0; i < NETWORK_MACHINES_MAX; i++) {
        move_away(scenario, i, round_trip_us);
    }
}

/* Returns the nodes that find their network slow, a bit for each. */
static uint32_t find_slow(const struct scenario *scenario)
{
    uint32_t slow = 0;
    for (uint32_t i = 0; i < NODES; i++) {
        slow |= (uint32_t)node_at(scenario, i)->network.is_slow << i;
    }
    return slow;
}

static bool has_primaries(const struct scenario *scenario, uint32_t node)
{
    for (uint32_t group = 0; group < node_at(scenario, node)->groups.count; group++) {
        if (find_primary(scenario, group) == node) {
            return true;
        }
    }
    return false;
}

/* Returns the nodes that were slow at some time while it ran. */
static uint32_t run_seconds(struct scenario *scenario, int seconds)
{
    uint32_t slow = 0;
    for (int i = 0; i < seconds; i++) {
        small_cluster_run(&scenario->cluster, SECOND_US);
        slow |= find_slow(scenario);
    }
    return slow;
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

static void lengthen_one_link(struct scenario *scenario)
{
    struct attempts attempts;
    begin(scenario);
    uint32_t node = find_bystander(scenario);
    int failed = read_snapshots(scenario, 10, &attempts);
    lengthen_link(scenario, node, find_primary(scenario, 1));
    failed += read_snapshots(scenario, 5, &attempts);
    failed += read_snapshots(scenario, 20, &attempts);
    check(scenario, failed == 0 && attempts.voided == 0 && find_bystander(scenario) == node,
          "distance: no snapshot read fails when a node is 150 ms from the coordinator");
    check(scenario, run_seconds(scenario, 15) == 0, "distance: one long link makes no node slow");
    read_snapshots(scenario, 3, &attempts);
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
    check(scenario, failed == 0 && find_primary(scenario, 1) != node,
          "distance: no snapshot read fails while a coordinator 150 ms away is replaced");
    end(scenario);
}

static void move_one_node(struct scenario *scenario)
{
    begin(scenario);
    move_all(scenario, MS);
    add_rows(scenario);
    uint32_t node = find_bystander(scenario);
    uint64_t validated_us = time_reads(scenario, read_rows);
    uint64_t snapshot_us = time_reads(scenario, read_snapshot);
    uint64_t moved_us = now_us(scenario);
    int failed = 0;
    move_away(scenario, node, FAR_US);
    while (has_primaries(scenario, node) && now_us(scenario) - moved_us < 60ULL * SECOND_US) {
        failed += !read_rows(scenario) && !read_snapshot(scenario);
        failed += !read_snapshot(scenario);
    }
    printf("# the node handed over after %lu ms\n", (now_us(scenario) - moved_us) / MS);
    check(scenario, failed == 0, "distance: no read fails when one node moves 150 ms away");
    check(scenario,
          find_slow(scenario) == 1U << node && now_us(scenario) - moved_us < 20ULL * SECOND_US,
          "distance: that node alone is slow, and has no primaries after 20 s");
    time_reads(scenario, read_rows); /* the client learns of the new primaries */
    uint64_t validated_far_us = time_reads(scenario, read_rows);
    uint64_t snapshot_far_us = time_reads(scenario, read_snapshot);
    printf("# validated reads take %lu us, and took %lu; snapshot reads %lu us, and took %lu\n",
           validated_far_us, validated_us, snapshot_far_us, snapshot_us);
    check(scenario, validated_far_us < 2 * validated_us && snapshot_far_us < 2 * snapshot_us,
          "distance: reads then take less than twice as long as before");
    run_seconds(scenario, 30);
    check(scenario, !has_primaries(scenario, node) && find_slow(scenario) == 1U << node,
          "distance: it gets no primaries back while it is far");
    move_away(scenario, node, MS);
    run_seconds(scenario, 30);
    check(scenario, has_primaries(scenario, node) && find_slow(scenario) == 0,
          "distance: its primaries return when it is near again");
    end(scenario);
}

/* Returns how many puts the writer makes in two seconds, while the reader calls `read` or rests. */
static int count_puts(struct scenario *scenario, bool (*read)(struct scenario *scenario))
{
    int before = scenario->puts;
    uint64_t began_us = now_us(scenario);
    while (now_us(scenario) - began_us < 2ULL * SECOND_US) {
        if (read) {
            read(scenario);
        } else {
            step(scenario);
        }
    }
    return (int)((uint64_t)(scenario->puts - before) * 2 * SECOND_US /
                 (now_us(scenario) - began_us));
}

static void count_round_trips(struct scenario *scenario)
{
    enum { TRIP_US = 20 * MS };
    begin(scenario);
    add_rows(scenario);
    move_all(scenario, MS);
    int alone = count_puts(scenario, NULL);
    int beside = count_puts(scenario, read_rows);
    struct attempts attempts = count_attempts(scenario, (struct attempts){ 0 });
    printf("# %d puts alone, %d beside validated reads, %d beside read snapshots\n", alone, beside,
           count_puts(scenario, read_snapshot));
    check(scenario, beside * 100 > alone * 95 && attempts.taken + attempts.voided == 0,
          "distance: validated reads of other keys pause no commits, and cost puts under 5%");
    move_all(scenario, TRIP_US);
    check(scenario, run_seconds(scenario, 15) == 0,
          "distance: if all links are long, no node is slow");
    uint64_t validated_us = time_reads(scenario, read_rows);
    printf("# a validated scan takes %.1f round trips, a scan of a read snapshot %.1f\n",
           (double)validated_us / TRIP_US, (double)time_reads(scenario, read_snapshot) / TRIP_US);
    check(scenario, validated_us < 7 * TRIP_US / 2,
          "distance: a validated scan of 50 keys takes three round trips");
    end(scenario);
}

/* Reads `key`, or scans r/ if that is NULL, lets `written` be created and deleted, and validates. */
static bool survives_write(struct scenario *scenario, const char *key, const char *written)
{
    open_tentative(scenario);
    int status = key ? call(scenario, CAIRN_GET, key) : count_keys(scenario, "r/");
    CHECK(status >= 0 || status == ERR_NOT_FOUND);
    status = call(scenario, CAIRN_PUT, written);
    status = status ? status : call(scenario, CAIRN_DELETE, written);
    CHECK(status == 0);
    return is_valid(scenario);
}

static void validate_changes(struct scenario *scenario)
{
    struct caller *reader = &scenario->reader;
    begin(scenario);
    add_rows(scenario);
    check(scenario, survives_write(scenario, NULL, "r0") && survives_write(scenario, "r/1", "r/1x"),
          "validation: writes next to what was read leave it valid");
    check(scenario, !survives_write(scenario, NULL, "r/") && !survives_write(scenario, "x", "x"),
          "validation: a key that came and went invalidates a scan, and a get that found nothing");

    struct cairn_linking linking = { .key = "r/1", .key_size = 3, .name = "link", .name_size = 4 };
    int status = await(scenario,
                       core_link(reader->core, &linking, NULL, on_done, scenario, caller_now_us(reader)));
    CHECK(status == 0);
    check(scenario, survives_write(scenario, "r/1", "y"), "validation: a hard link can be valid");
    open_tentative(scenario);
    status = call(scenario, CAIRN_GET, "r/1");
    status = status ? status : call(scenario, CAIRN_PUT, "link");
    check(scenario, status == 0 && !is_valid(scenario),
          "validation: a write through another hard link invalidates it");

    open_tentative(scenario);
    for (int i = 0; i <= LIMIT_VALIDATE_RANGES; i++) {
        char prefix[16];
        snprintf(prefix, sizeof prefix, "none/%d/", 100 + 2 * i);
        status = status ? status : count_keys(scenario, prefix);
    }
    check(scenario, status == 0 && !is_valid(scenario), "validation: it fails beyond 32 ranges");
    end(scenario);
}

static void name_snapshots(struct scenario *scenario)
{
    int failed = 0;
    begin(scenario);
    lengthen_link(scenario, find_bystander(scenario), find_primary(scenario, 0));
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
    lengthen_one_link(scenario);
    move_one_node(scenario);
    count_round_trips(scenario);
    validate_changes(scenario);
    move_the_coordinator(scenario);
    name_snapshots(scenario);
    mem_free(scenario);
}
