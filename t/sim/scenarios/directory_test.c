/* Shows that the directory index (store/files/directory_index.h) does not deny a directory whose
 * only key reached the node in an unusual way. Random runs reuse their directories, and the index
 * never forgets one.
 *
 * All keys are in one partition, whose primary is the first node. The first key of a new directory
 * is written in one of two situations, and a lookup must then find the directory:
 *
 *   walk      The node is building its index, and has passed the place of the key.
 *   snapshot  The node is cut off. It gets the key in a replica snapshot, and becomes the primary
 *             again.
 *
 * A case also fails if its situation did not arise. */
#include "sim/scenarios/directory_test.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "client/core_private.h"
#include "node/node_private.h"
#include "server/server.h"
#include "sim/env/caller.h"
#include "sim/scenarios/small_cluster.h"
#include "store/store_private.h"

enum {
    NODES = SMALL_CLUSTER_NODES,
    CLIENT = NODES, /* a machine */
    PRIMARY = 0,
    MS = 1000,
    SECOND_US = 1000 * MS,
    PATIENCE_US = 60 * SECOND_US,
    WALKED_KEYS = 600, /* with WALKED_BYTES each, the walk takes several ticks */
    WALKED_BYTES = 1500,
    FILLER_BYTES = 64 << 10,
    FILLERS_MAX = 200,
};

struct scenario {
    struct small_cluster cluster;
    struct caller client;
    size_t partition;
    uint32_t group;
    unsigned key_number; /* makes each key unique */
    int pending, status;
    bool has_more; /* the latest lookup has found a key in the directory */
    uint8_t value[FILLER_BYTES];
};

static struct node *node_at(const struct scenario *scenario, uint32_t node)
{
    return server_node(scenario->cluster.nodes[node].server);
}

static const struct raft *raft_at(const struct scenario *scenario, uint32_t node)
{
    return replica_raft(node_find_replica(node_at(scenario, node), scenario->group));
}

/* Returns false if the condition does not come to hold. */
static bool run_until(struct scenario *scenario, bool (*holds)(const struct scenario *scenario))
{
    for (int us = 0; us < PATIENCE_US && !holds(scenario); us += MS) {
        small_cluster_run(&scenario->cluster, MS);
    }
    return holds(scenario);
}

/* --- Calls */

static void on_put(void *arg, struct cairn_result *result)
{
    CHECK(result->status == 0);
    ((struct scenario *)arg)->pending--;
}

static void on_looked(void *arg, int status, const struct cairn_look *found)
{
    struct scenario *scenario = arg;
    scenario->status = status;
    scenario->has_more = status == 0 && found->has_more;
    scenario->pending--;
}

static bool is_idle(const struct scenario *scenario)
{
    return scenario->pending == 0;
}

static void await(struct scenario *scenario)
{
    caller_rouse(&scenario->client);
    bool has_ended = run_until(scenario, is_idle);
    CHECK(has_ended);
}

static void begin_put(struct scenario *scenario, const char *key, size_t value_size)
{
    struct cairn_request put = { .verb = CAIRN_PUT,
                                 .key = key,
                                 .key_size = strlen(key),
                                 .value = scenario->value,
                                 .value_size = value_size };
    int status = core_submit(scenario->client.core, &put, on_put, scenario,
                             caller_now_us(&scenario->client), NULL);
    CHECK(status == 0);
    scenario->pending++;
}

/* Writes a new key with this prefix into the scenario's partition. */
static void put_new(struct scenario *scenario, const char *prefix, size_t value_size)
{
    const struct topology *topology = core_topology(scenario->client.core);
    char key[32];
    do {
        snprintf(key, sizeof key, "%s%u", prefix, scenario->key_number++);
    } while (topology_locate(topology, span_of_string(key)) != scenario->partition);
    begin_put(scenario, key, value_size);
    await(scenario);
}

/* Looks the new directory up, until the result is certain. Returns whether it has keys. */
static bool finds_directory(struct scenario *scenario)
{
    for (int us = 0;; us += 10 * MS) {
        struct core_lookup *lookup;
        CHECK(us < PATIENCE_US);
        scenario->status = core_lookup(scenario->client.core, span_of_string("new"), on_looked,
                                       scenario, caller_now_us(&scenario->client), &lookup);
        scenario->pending += scenario->status == 0;
        await(scenario);
        if (scenario->status == 0) {
            return scenario->has_more;
        }
        small_cluster_run(&scenario->cluster, 10 * (uint64_t)MS);
    }
}

/* --- Situations: each writes the directory's key, and returns whether the situation arose */

static bool is_indexed(const struct scenario *scenario)
{
    return directory_index_is_known(&node_at(scenario, PRIMARY)->store->folders.index,
                                    scenario->group);
}

/* Whether the walk is in the partition's stored keys, which all sort after the new directory. */
static bool is_walk_past(const struct scenario *scenario)
{
    const struct store_directories *walk = &node_at(scenario, PRIMARY)->store->folders;
    return walk->walked && walk->walked->group == scenario->group &&
           walk->layer > DIRECTORY_LAYER_FROZEN && walk->place.key_size > 0;
}

static bool stage_walk(struct scenario *scenario)
{
    for (int i = 0; i < WALKED_KEYS; i++) {
        put_new(scenario, "old/", WALKED_BYTES);
    }
    small_cluster_run(&scenario->cluster, SECOND_US); /* the store flushes them */
    /* The first lookup starts the walk. */
    if (finds_directory(scenario) || !run_until(scenario, is_walk_past)) {
        return false;
    }
    put_new(scenario, "new/", 1);
    return is_walk_past(scenario) && run_until(scenario, is_indexed);
}

/* Whether the other two nodes have truncated their logs beyond that entry. */
static bool is_truncated(const struct scenario *scenario, uint64_t index)
{
    return raft_at(scenario, 1)->log_start > index && raft_at(scenario, 2)->log_start > index;
}

static bool leads_again(const struct scenario *scenario)
{
    const struct raft *raft = raft_at(scenario, PRIMARY);
    return raft->role == RAFT_LEADER && raft->commit >= raft->noop_index;
}

static bool stage_snapshot(struct scenario *scenario)
{
    if (finds_directory(scenario) || !run_until(scenario, is_indexed)) {
        return false;
    }
    for (uint32_t machine = PRIMARY + 1; machine <= CLIENT; machine++) {
        network_block(&scenario->cluster.network, PRIMARY, machine, true);
        network_block(&scenario->cluster.network, machine, PRIMARY, true);
    }
    /* The nodes close their connections, so that no entry waits in one. */
    small_cluster_run(&scenario->cluster, 6 * (uint64_t)SECOND_US);
    put_new(scenario, "new/", 1);
    uint64_t index = raft_at(scenario, 1)->last_index; /* both have it: it is committed */
    for (int i = 0; i < FILLERS_MAX && !is_truncated(scenario, index); i++) {
        put_new(scenario, "old/", FILLER_BYTES);
        small_cluster_run(&scenario->cluster, 20 * (uint64_t)MS);
    }
    bool needs_snapshot = is_truncated(scenario, index);
    network_unblock_all(&scenario->cluster.network);
    return needs_snapshot && run_until(scenario, leads_again);
}

/* --- Cases */

static void begin(struct scenario *scenario)
{
    struct small_cluster *cluster = &scenario->cluster;
    small_cluster_begin(cluster, "directory");
    small_cluster_run(cluster, 5 * (uint64_t)SECOND_US);
    caller_init(&scenario->client, &(struct caller_config){ .schedule = &cluster->schedule,
                                                            .network = &cluster->network,
                                                            .random = &cluster->random,
                                                            .machine = CLIENT,
                                                            .seed = 7,
                                                            .endpoints = cluster->endpoints,
                                                            .timeout_ms = PATIENCE_US / MS });
    begin_put(scenario, "k", 1); /* fetches the topology */
    await(scenario);
    const struct topology *topology = core_topology(scenario->client.core);
    do {
        CHECK(scenario->partition + 1 < topology->partition_count);
        scenario->group = topology->partitions[++scenario->partition].group;
    } while (raft_at(scenario, PRIMARY)->role != RAFT_LEADER);
}

static void end(struct scenario *scenario)
{
    caller_kill(&scenario->client);
    small_cluster_end(&scenario->cluster);
    caller_fini(&scenario->client);
    schedule_fini(&scenario->cluster.schedule);
}

void directory_test(void (*ok)(void *ctx, bool passed, const char *name), void *ctx)
{
    static const struct {
        const char *name;
        bool (*stage)(struct scenario *scenario);
    } situations[] = {
        { "behind the index's walk", stage_walk },
        { "in a replica snapshot", stage_snapshot },
    };
    for (size_t i = 0; i < sizeof situations / sizeof *situations; i++) {
        struct scenario *scenario = MEM_NEW(struct scenario);
        begin(scenario);
        const char *fault = "the situation did not arise";
        if (situations[i].stage(scenario)) {
            fault = finds_directory(scenario) ? NULL : "stale result";
        }
        end(scenario);
        mem_free(scenario);
        char name[256];
        snprintf(name, sizeof name, "directory: a lookup finds a key that arrived %s%s%s",
                 situations[i].name, fault ? ": " : "", fault ? fault : "");
        ok(ctx, fault == NULL, name);
    }
}
