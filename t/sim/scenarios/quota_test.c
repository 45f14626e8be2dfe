/* Shows on five nodes how soon a quota takes and loses effect, and that no failure lifts it. A probe
 * keeps putting new keys under the prefix, so a single accepted write would be noticed. */
#include "sim/scenarios/quota_test.h"

#include <stdio.h>

#include "base/check.h"
#include "client/core_private.h"
#include "node/node_private.h"
#include "proto/usage.pb-c.h"
#include "request/usage/meter.h"
#include "server/server.h"
#include "sim/env/caller.h"
#include "sim/scenarios/small_cluster.h"

enum {
    NODES = 5,
    MS = 1000,
    SECOND_US = 1000 * MS,
    PROMISED_US = 30 * SECOND_US,
    MAX_KEYS = 64,
    KEY_BYTES = 16,
    PENDING = 1,
};

struct scenario {
    struct small_cluster cluster;
    struct caller caller;
    bool is_down[NODES];
    uint32_t first, next; /* the keys with the numbers [first, next) exist */
    int status;
};

static uint64_t now_us(const struct scenario *scenario)
{
    return scenario->cluster.schedule.now_us;
}

static struct node *node_at(const struct scenario *scenario, uint32_t i)
{
    return server_node(scenario->cluster.nodes[i].server);
}

static void run_s(struct scenario *scenario, uint32_t seconds)
{
    small_cluster_run(&scenario->cluster, (uint64_t)seconds * SECOND_US);
}

/* --- Calls */

static void on_result(void *arg, struct cairn_result *result)
{
    ((struct scenario *)arg)->status = result->status;
}

static void on_outcome(void *arg, struct cairn_outcome *outcome)
{
    ((struct scenario *)arg)->status = outcome->status;
}

static void on_asked(void *arg, int status, const struct frame *frame)
{
    (*(struct scenario **)arg)->status = status;
}

/* Waits for a call whose submission returned `status`. */
static int await(struct scenario *scenario, int status)
{
    CHECK(status == 0);
    scenario->status = PENDING;
    caller_rouse(&scenario->caller);
    while (scenario->status == PENDING) {
        small_cluster_run(&scenario->cluster, MS);
    }
    return scenario->status;
}

static struct cairn_request request_of(enum cairn_verb verb, uint32_t number, char key[KEY_BYTES])
{
    size_t size = (size_t)snprintf(key, KEY_BYTES, "q/%u", number);
    return (struct cairn_request){ .verb = verb, .key = key, .key_size = size };
}

static int call(struct scenario *scenario, enum cairn_verb verb, uint32_t number)
{
    char key[KEY_BYTES];
    struct caller *caller = &scenario->caller;
    struct cairn_request request = request_of(verb, number, key);
    return await(scenario, core_submit(caller->core, &request, on_result, scenario,
                                       caller_now_us(caller), NULL));
}

static int probe(struct scenario *scenario)
{
    int status = call(scenario, CAIRN_PUT, scenario->next);
    scenario->next += status == 0;
    return status;
}

/* Renames the oldest key. With `copies`, it stays. */
static int move(struct scenario *scenario, bool copies)
{
    char keys[2][KEY_BYTES];
    struct caller *caller = &scenario->caller;
    struct cairn_request writes[] = {
        request_of(CAIRN_PUT, scenario->next, keys[0]),
        request_of(copies ? CAIRN_PUT : CAIRN_DELETE, scenario->first, keys[1]),
    };
    struct cairn_transaction transaction = { .writes = writes, .write_count = 2 };
    struct core_txn *sent;
    int status = await(scenario, core_transact(caller->core, &transaction, on_outcome, scenario,
                                               caller_now_us(caller), &sent));
    scenario->next += status == 0;
    scenario->first += status == 0 && !copies;
    return status;
}

static int set_quota(struct scenario *scenario, const char *prefix, uint64_t max_keys)
{
    Cairn__V1__UsageRequest request = CAIRN__V1__USAGE_REQUEST__INIT;
    Cairn__V1__QuotaRequest quota = CAIRN__V1__QUOTA_REQUEST__INIT;
    uint8_t packed[64];
    quota.action = CAIRN__V1__QUOTA_REQUEST__ACTION__SET;
    quota.sets_keys = true;
    quota.max_keys = max_keys;
    request.prefix = (ProtobufCBinaryData){ strlen(prefix), (uint8_t *)(uintptr_t)prefix };
    request.quota = &quota;
    struct ask_control asked = { .verb = VERB_USAGE,
                                 .message = span_of(packed, message_pack(&request.base, packed)),
                                 .done = on_asked,
                                 .state = span_of((const void *)&scenario, sizeof(void *)) };
    return await(scenario, ask_control(scenario->caller.core, &asked,
                                       caller_now_us(&scenario->caller), NULL));
}

/* Probes ten times a second until it gets this status. Returns whether that was in time. */
static bool becomes(struct scenario *scenario, int status)
{
    uint64_t begun_us = now_us(scenario);
    while (probe(scenario) != status && now_us(scenario) - begun_us <= PROMISED_US) {
        small_cluster_run(&scenario->cluster, 100 * (uint64_t)MS);
    }
    printf("# %s after %llu ms\n", status ? "refused" : "accepted",
           (unsigned long long)(now_us(scenario) - begun_us) / MS);
    return now_us(scenario) - begun_us <= PROMISED_US;
}

/* Whether no probe is accepted for five seconds, and the last is refused because of the quota. */
static bool stays_refused(struct scenario *scenario)
{
    int status = ERR_QUOTA;
    for (uint32_t i = 0; i < 50 && status != 0; i++) {
        status = probe(scenario);
        small_cluster_run(&scenario->cluster, 100 * (uint64_t)MS);
    }
    return status == ERR_QUOTA;
}

static void delete_down_to(struct scenario *scenario, uint32_t count)
{
    while (scenario->next - scenario->first > count) {
        int status = call(scenario, CAIRN_DELETE, scenario->first++);
        CHECK(status == 0);
    }
}

/* --- Nodes */

static uint32_t find_meter(struct scenario *scenario)
{
    for (uint64_t end_us = now_us(scenario) + PROMISED_US;; run_s(scenario, 1)) {
        for (uint32_t i = 0; i < NODES; i++) {
            if (!scenario->is_down[i] && node_at(scenario, i)->requests.meter) {
                return i;
            }
        }
        CHECK(now_us(scenario) < end_us);
    }
}

static void crash(struct scenario *scenario, uint32_t i)
{
    struct test_node *node = &scenario->cluster.nodes[i];
    env_sim_kill(node->env, ENV_SIM_CRASH);
    server_abandon(node->server);
    env_sim_reap(node->env);
    scenario->is_down[i] = true;
}

static void restart_crashed(struct scenario *scenario)
{
    for (uint32_t i = 0; i < NODES; i++) {
        if (scenario->is_down[i]) {
            scenario->is_down[i] = false;
            small_cluster_boot(&scenario->cluster, i);
        }
    }
}

static bool is_exact(struct scenario *scenario)
{
    struct quota quota = meter_read(&node_at(scenario, find_meter(scenario))->requests, 0);
    return quota.is_measured && quota.used_keys == scenario->next - scenario->first;
}

static uint64_t count_walks(const struct scenario *scenario)
{
    uint64_t count = 0;
    for (uint32_t i = 0; i < NODES; i++) {
        count += store_counters(node_at(scenario, i)->store)->scans;
    }
    return count;
}

/* --- The stories */

static bool idles(struct scenario *scenario)
{
    run_s(scenario, 3);
    uint64_t before = count_walks(scenario);
    run_s(scenario, 3);
    return before > 0 && count_walks(scenario) == before && is_exact(scenario);
}

/* Every change of the list gives it a new version, at a different time on each node. */
static bool renames(struct scenario *scenario)
{
    bool is_right = true;
    for (uint32_t i = 0; i < 16; i++) {
        size_t frame_bytes = caller_swap_frame_bytes(&scenario->caller, 1);
        if (i % 2 == 0) { /* the others are staged */
            caller_swap_frame_bytes(&scenario->caller, frame_bytes);
        }
        is_right &= set_quota(scenario, "q/", MAX_KEYS - i % 3) == 0;
        is_right &= move(scenario, false) == 0 && move(scenario, true) == ERR_QUOTA;
        caller_swap_frame_bytes(&scenario->caller, frame_bytes);
    }
    return is_right;
}

/* Crashes two replicas of a partition. The control group has five, and keeps its majority. */
static void lose_partition(struct scenario *scenario)
{
    for (uint32_t i = 0, count = 0; count < 2; i++) {
        CHECK(i < NODES);
        if (node_find_replica(node_at(scenario, i), 1)) {
            crash(scenario, i);
            count++;
        }
    }
}

/* A further quota makes the meter begin again while partitions are lost. */
static bool survives_lost_partitions(struct scenario *scenario)
{
    delete_down_to(scenario, MAX_KEYS + 1);
    run_s(scenario, 3);
    uint64_t used = meter_read(&node_at(scenario, find_meter(scenario))->requests, 0).used_keys;
    lose_partition(scenario);
    bool is_right = set_quota(scenario, "z/", 1) == 0;
    run_s(scenario, 8);
    const struct requests *requests = &node_at(scenario, find_meter(scenario))->requests;
    printf("# %lu keys before, %lu with lost partitions\n", used,
           meter_read(requests, 0).used_keys);
    is_right &= used == MAX_KEYS + 1 && meter_read(requests, 0).used_keys == used &&
                requests->quotas->exceeded_count == 1 &&
                !meter_read(requests, requests->quotas->count - 1).is_measured;
    restart_crashed(scenario);
    return is_right && stays_refused(scenario);
}

/* The prefix is exactly full, and a rename is under way in most rounds of the meter. */
static bool ignores_renames(struct scenario *scenario)
{
    bool is_right = true;
    while (is_right && scenario->next < MAX_KEYS) {
        is_right = probe(scenario) == 0;
    }
    for (uint32_t round = 0; round < 12 && is_right; round++) {
        const struct requests *requests = &node_at(scenario, find_meter(scenario))->requests;
        run_s(scenario, 1);
        is_right = move(scenario, false) == 0; /* so the next round has keys to walk */
        for (uint64_t walks = count_walks(scenario); count_walks(scenario) == walks;) {
            small_cluster_run(&scenario->cluster, 50);
        }
        for (uint32_t i = 0; i < 8; i++) {
            is_right &= move(scenario, false) == 0;
        }
        small_cluster_run(&scenario->cluster, 50 * (uint64_t)MS);
        is_right &= requests->quotas->exceeded_count == 0;
    }
    return is_right;
}

static bool survives_lack_of_memory(struct scenario *scenario)
{
    bool is_right = true;
    for (uint64_t attempt = 1; attempt <= 12; attempt++) {
        for (uint32_t i = 0; i < NODES; i++) {
            scenario->cluster.nodes[i].gates.of[MEM_SCAN].refuse_in = attempt;
            scenario->cluster.nodes[i].gates.of[MEM_REQUEST].refuse_in = attempt;
        }
        is_right &= set_quota(scenario, attempt % 2 ? "y/" : "x/", attempt) == 0;
        is_right &= move(scenario, false) == 0 && move(scenario, true) == ERR_QUOTA;
        small_cluster_run(&scenario->cluster, 400 * (uint64_t)MS);
    }
    for (uint32_t i = 0; i < NODES; i++) {
        scenario->cluster.nodes[i].gates = (struct mem_gates){ 0 };
    }
    run_s(scenario, 3);
    return is_right && is_exact(scenario);
}

static void begin(struct scenario *scenario)
{
    scenario->cluster.node_count = NODES;
    small_cluster_begin(&scenario->cluster, "quota");
    run_s(scenario, 5);
    caller_init(&scenario->caller,
                &(struct caller_config){ .schedule = &scenario->cluster.schedule,
                                         .network = &scenario->cluster.network,
                                         .random = &scenario->cluster.random,
                                         .machine = NODES,
                                         .seed = NODES,
                                         .endpoints = scenario->cluster.endpoints,
                                         .timeout_ms = 20000 });
    CHECK(set_quota(scenario, "q/", MAX_KEYS) == 0);
}

/* Passes the quota by one key. */
static bool fill(struct scenario *scenario)
{
    bool is_right = true;
    while (is_right && scenario->next - scenario->first <= MAX_KEYS) {
        is_right = probe(scenario) == 0;
    }
    return is_right;
}

void quota_test(void (*ok)(void *ctx, bool passed, const char *name), void *ctx)
{
    struct scenario *scenario = MEM_NEW(struct scenario);
    begin(scenario);
    ok(ctx, ignores_renames(scenario), "quotas: renames during a round cause no refusal");
    ok(ctx, fill(scenario) && becomes(scenario, ERR_QUOTA), "quotas: a full prefix is refused");
    ok(ctx, idles(scenario), "quotas: the meter is exact, and reads no keys while none change");
    ok(ctx, renames(scenario), "quotas: renames work and copies do not, while the list changes");
    ok(ctx, survives_lack_of_memory(scenario), "quotas: that holds when allocations fail");

    crash(scenario, find_meter(scenario));
    ok(ctx, stays_refused(scenario), "quotas: a failover of the meter lifts no refusal");
    for (uint32_t i = 0; i < NODES; i++) {
        if (!scenario->is_down[i]) {
            crash(scenario, i);
        }
    }
    restart_crashed(scenario);
    ok(ctx, stays_refused(scenario), "quotas: neither does a restart of all nodes");
    ok(ctx, survives_lost_partitions(scenario), "quotas: nor do partitions that cannot be read");

    delete_down_to(scenario, MAX_KEYS / 4);
    crash(scenario, find_meter(scenario));
    ok(ctx, becomes(scenario, 0), "quotas: deletes take effect although the meter's node dies");
    restart_crashed(scenario);
    run_s(scenario, 5);
    bool is_filled = fill(scenario);
    crash(scenario, find_meter(scenario));
    ok(ctx, is_filled && becomes(scenario, ERR_QUOTA), "quotas: so does passing the limit");

    restart_crashed(scenario);
    caller_kill(&scenario->caller);
    small_cluster_end(&scenario->cluster);
    caller_fini(&scenario->caller);
    schedule_fini(&scenario->cluster.schedule);
    mem_free(scenario);
}
