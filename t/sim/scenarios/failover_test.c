/* Shows when followers replace a primary without waiting for the election timeout, and when they
 * must not (I28 in raft/raft.c, L5 in raft/lease.h).
 *
 * After a process is killed, every partition without lease readers takes a write within FAST_US of
 * virtual time. A firewall that closes connections looks the same to the followers, so the old
 * primary must then give no outdated answer. One broken link, a reconnect, congestion and a planned
 * restart cause no fast election. Below feature level 15 there is none at all. */
#include "sim/scenarios/failover_test.h"

#include <string.h>

#include "base/check.h"
#include "base/level.h"
#include "client/core_private.h"
#include "client/cursor.h"
#include "node/node_private.h"
#include "server/server.h"
#include "sim/scenarios/script.h"

enum {
    MS = 1000,
    FAST_US = 30 * MS,
    PROMISED_US = 450 * MS, /* the election timeout, less the longest time between two heartbeats */
    SETTLE_US = 8000 * MS,  /* until leases have lapsed and primaries are where they belong */
    GROUPS = 17,            /* with the control group, which is number 0 */
    KILLS = 12,
    PHASE_US = 370, /* by which each kill is later than the last, relative to the writes */
};

static const struct cairn_request lease_get = { .verb = CAIRN_GET_META,
                                                .consistency = CAIRN_LEASE };
static const struct cairn_request put = { .verb = CAIRN_PUT };

static struct replica *find_replica(struct small_cluster *cluster, uint32_t node, uint32_t group)
{
    return cluster->nodes[node].env->is_dead
               ? NULL
               : groups_find(&server_node(cluster->nodes[node].server)->groups, group);
}

/* Sums the statistics of the running replicas. */
static struct replica_stats count(struct small_cluster *cluster)
{
    struct replica_stats sum = { 0 };
    for (uint32_t i = 0; i < cluster->node_count * GROUPS; i++) {
        const struct replica *replica = find_replica(cluster, i / GROUPS, i % GROUPS);
        if (replica) {
            sum.elections += replica_stats(replica)->elections;
            sum.elections_fast += replica_stats(replica)->elections_fast;
            sum.leases_asked += replica_stats(replica)->leases_asked;
        }
    }
    return sum;
}

/* Whether a node other than `old` leads the group and has committed an entry. */
static bool is_led(struct small_cluster *cluster, uint32_t group, uint32_t old)
{
    for (uint32_t node = 0; node < cluster->node_count; node++) {
        const struct replica *replica = node != old ? find_replica(cluster, node, group) : NULL;
        if (replica && replica_is_primary(replica) &&
            replica_raft(replica)->commit >= replica_raft(replica)->noop_index) {
            return true;
        }
    }
    return false;
}

/* Returns how long it takes until other nodes than `old` lead the groups from `first` to `last`. */
static uint64_t await_led(struct small_cluster *cluster, uint32_t first, uint32_t last,
                          uint32_t old)
{
    uint64_t began_us = cluster->schedule.now_us;
    for (uint32_t group = first; group <= last; group++) {
        while (!is_led(cluster, group, old) && cluster->schedule.now_us < began_us + SETTLE_US) {
            small_cluster_run(cluster, MS);
        }
    }
    return cluster->schedule.now_us - began_us;
}

static void kill_node(struct small_cluster *cluster, uint32_t node)
{
    env_sim_kill(cluster->nodes[node].env, ENV_SIM_CRASH);
    server_abandon(cluster->nodes[node].server);
    env_sim_reap(cluster->nodes[node].env);
}

static void recover(struct script *script)
{
    network_unblock_all(&script->cluster.network);
    script_start_nodes(script);
    script_run(script, SETTLE_US);
    script_connect(script, &script->writer);
    script_connect(script, &script->rival);
}

/* Closes all links of the node, which does not notice. Clients still reach it. */
static void close_links(struct script *script, uint32_t node)
{
    for (uint32_t other = 0; other < SCRIPT_NODES; other++) {
        if (other != node) {
            network_refuse(&script->cluster.network, other, node, false);
        }
    }
}

/* --- A process is killed */

/* The kills hit the writes at different stages, so that the followers' logs differ. */
static void test_kills(struct script *script)
{
    uint64_t longest_us = 0;
    bool has_failed = false;
    for (uint32_t round = 0; round < KILLS; round++) {
        struct script_key keys[GROUPS];
        struct script_call calls[GROUPS];
        for (uint32_t group = 1; group < GROUPS; group++) {
            keys[group] = script_new_key(script, group);
            script_create(&script->writer, keys[group].text, NULL, &calls[group]);
        }
        script_run(script, (uint64_t)round * PHASE_US);
        uint64_t killed_us = script_now_us(script);
        kill_node(&script->cluster, round % SCRIPT_NODES);
        await_led(&script->cluster, 0, GROUPS - 1, round % SCRIPT_NODES);
        for (uint32_t group = 1; group < GROUPS; group++) {
            CHECK(script_await(script, &calls[group], SCRIPT_MINUTE_US));
            has_failed |= calls[group].status != 0;
        }
        uint64_t us = script_now_us(script) - killed_us;
        longest_us = us > longest_us ? us : longest_us;
        recover(script);
    }
    script_ok(script, !has_failed && longest_us <= FAST_US,
              "after a kill, all groups have a primary and all writes succeed within %lu ms",
              longest_us / MS);
}

/* A node that has only followed since its start must not ask for a lease when it begins to lead. */
static void test_kill_after_handover(struct script *script)
{
    uint32_t node = script_primary(script, 1);
    kill_node(&script->cluster, node);
    script_run(script, SETTLE_US);
    small_cluster_boot(&script->cluster, node);
    uint64_t began_us = script_now_us(script);
    while (!find_replica(&script->cluster, node, 1) ||
           !replica_is_primary(find_replica(&script->cluster, node, 1))) {
        script_run(script, MS);
        CHECK(script_now_us(script) < began_us + SETTLE_US);
    }
    script_run(script, 10ULL * MS);
    kill_node(&script->cluster, node);
    uint64_t us = await_led(&script->cluster, 1, 1, node);
    script_ok(script, us <= FAST_US, "a primary that has just taken over is replaced in %lu ms",
              us / MS);
    recover(script);
}

/* Returns the time of a failover of the key's group, after the writer has read the key twice. */
static uint64_t fail_over_after_reads(struct script *script, const struct script_key *key,
                                      uint64_t pause_us)
{
    script_do(script, &script->writer, lease_get, key->text);
    script_run(script, 10ULL * MS);
    uint32_t old = script_primary(script, key->group);
    const struct replica_stats *stats = replica_stats(script_replica(script, old, key->group));
    uint64_t confirmed = stats->reads;
    script_do(script, &script->writer, lease_get, key->text);
    script_ok(script, stats->reads == confirmed, "the primary answers a second read alone");
    script_run(script, pause_us);
    kill_node(&script->cluster, old);
    uint64_t us = await_led(&script->cluster, key->group, key->group, old);
    recover(script);
    return us;
}

static void test_lease_readers(struct script *script)
{
    struct script_key key = script_new_key(script, 0);
    uint64_t us = fail_over_after_reads(script, &key, SCRIPT_SECOND_US);
    script_ok(script, us >= PROMISED_US, "a partition with a lease reader waits %lu ms", us / MS);
    us = fail_over_after_reads(script, &key, 4 * SCRIPT_SECOND_US);
    script_ok(script, us <= FAST_US, "4 s after its last lease read, it waits %lu ms", us / MS);
    script->writer.core->checks_lease_reads = true;
    us = fail_over_after_reads(script, &key, 0);
    script->writer.core->checks_lease_reads = false;
    script_ok(script, us <= FAST_US, "with reads that are checked later, it waits %lu ms", us / MS);
}

/* --- The links of a live primary are closed */

/* The rival overwrites the key at the new primary, and returns the version. */
static uint64_t overwrite_elsewhere(struct script *script, const struct script_key *key,
                                    uint32_t old)
{
    network_refuse(&script->cluster.network, script->rival.env->machine, old, true);
    struct script_call written = script_do(script, &script->rival, put, key->text);
    CHECK(written.status == 0);
    return written.meta.version;
}

static void test_deposed_read(struct script *script, bool has_lease)
{
    struct script_key key = script_new_key(script, 0);
    script_do(script, &script->writer, put, key.text);
    uint32_t old = script_primary(script, key.group);
    if (has_lease) {
        script_do(script, &script->writer, lease_get, key.text);
        script_run(script, SCRIPT_SECOND_US);
    }
    close_links(script, old);
    uint64_t version = overwrite_elsewhere(script, &key, old);
    bool are_two = replica_is_primary(script_replica(script, old, key.group));
    struct script_call read = script_do(script, &script->writer, lease_get, key.text);
    script_ok(script, (has_lease || are_two) && read.status == 0 && read.meta.version == version,
              "a primary %s a lease gives no stale result after its links were closed",
              has_lease ? "with" : "without");
    recover(script);
}

static void on_fetched(void *arg, int status)
{
}

static void test_deposed_watch(struct script *script)
{
    struct caller *caller = &script->writer;
    struct script_key key = script_new_key(script, 0);
    script_do(script, caller, put, key.text);
    uint32_t old = script_primary(script, key.group);
    close_links(script, old);
    overwrite_elsewhere(script, &key, old);
    struct cairn_watch_options options = { .key = key.text, .key_size = strlen(key.text) };
    struct core_watch *watch;
    CHECK(core_watch_open(caller->core, &options, caller_now_us(caller), &watch) == 0);
    CHECK(cursor_fetch(core_watch_cursor(watch), on_fetched, NULL, caller_now_us(caller)) == 0);
    caller_rouse(caller);
    script_run(script, 2 * SCRIPT_SECOND_US);
    recover(script);
    uint64_t later = script_do(script, &script->rival, put, key.text).meta.version, first = 0;
    for (int i = 0; i < 100 && first == 0; i++) {
        struct cairn_change change;
        int status = core_watch_try(watch, &change);
        first = status == 1 && change.kind != CAIRN_CHANGE_READY ? change.meta.version : 0;
        caller_rouse(caller);
        script_run(script, 10ULL * MS);
    }
    core_watch_close(watch);
    script_ok(script, first == later,
              "a watch that begins at a deposed primary reports no earlier change");
    script_ok(script, count(&script->cluster).leases_asked == 0, "and it asks for no lease");
}

/* --- Nobody has failed */

static void test_no_false_election(struct script *script)
{
    struct small_cluster *cluster = &script->cluster;
    struct replica_stats before = count(cluster);
    for (uint32_t i = 0; i < 2 * SCRIPT_NODES; i++) {
        network_refuse(&cluster->network, i % SCRIPT_NODES, (i + 1) % SCRIPT_NODES, true);
        script_run(script, i < SCRIPT_NODES ? MS : 3 * SCRIPT_SECOND_US);
        recover(script);
    }
    script_ok(script, count(cluster).elections == before.elections,
              "one link that reconnects, or is refused for 3 s, causes no election");

    struct network_bottleneck narrow = { .bytes_per_second = 8 << 10 };
    for (uint32_t node = 1; node < SCRIPT_NODES; node++) {
        cluster->network.bottlenecks[0][node] = &narrow;
    }
    script_connect(script, &script->writer);
    script_run(script, 5 * SCRIPT_SECOND_US);
    network_decongest(&cluster->network);
    recover(script);
    script_ok(script, count(cluster).elections_fast == before.elections_fast,
              "congestion causes no fast election");

    server_stop(cluster->nodes[0].server);
    while (!cluster->nodes[0].has_stopped) {
        script_run(script, MS);
    }
    kill_node(cluster, 0);
    before = count(cluster);
    script_run(script, 2 * SCRIPT_SECOND_US);
    script_ok(script, count(cluster).elections == before.elections,
              "the exit after a planned stop causes no election");
    recover(script);
}

/* --- Other clusters */

/* Kills the node that leads group 1, and returns the time until `last` and all groups before it,
 * down to `first`, have another primary. */
static uint64_t kill_primary(struct small_cluster *cluster, uint32_t first, uint32_t last)
{
    small_cluster_run(cluster, SETTLE_US);
    uint32_t old = 0;
    while (!replica_is_primary(find_replica(cluster, old, 1))) {
        old++;
        CHECK(old < cluster->node_count);
    }
    kill_node(cluster, old);
    uint64_t us = await_led(cluster, first, last, old);
    small_cluster_boot(cluster, old);
    return us;
}

static void test_five_replicas(void (*ok)(void *ctx, bool passed, const char *name), void *ctx)
{
    struct small_cluster *cluster = MEM_NEW(struct small_cluster);
    cluster->node_count = cluster->replicas = 5;
    small_cluster_begin(cluster, "failover");
    small_cluster_run(cluster, 2 * SCRIPT_SECOND_US);
    ok(ctx, kill_primary(cluster, 0, GROUPS - 1) <= FAST_US,
       "failover: five replicas elect at once");
    small_cluster_end(cluster);
    schedule_fini(&cluster->schedule);
    mem_free(cluster);
}

void failover_test(void (*ok)(void *ctx, bool passed, const char *name), void *ctx)
{
    struct script *script = script_begin("failover", ok, ctx);
    test_deposed_watch(script);
    test_kills(script);
    test_kill_after_handover(script);
    test_lease_readers(script);
    test_deposed_read(script, false);
    test_deposed_read(script, true);
    test_no_false_election(script);
    script_end(script);
    test_five_replicas(ok, ctx);
}
