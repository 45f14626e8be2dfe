/* See script.h. */
#include "sim/scenarios/script.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "node/node_private.h"
#include "server/server.h"

enum { STEP_US = 1000, CONNECTING_WRITES = 64 };

void script_connect(struct script *script, struct caller *caller)
{
    for (int i = 0; i < CONNECTING_WRITES; i++) {
        char key[SCRIPT_KEY_BYTES];
        snprintf(key, sizeof key, "first-%d", i);
        struct script_call put =
            script_do(script, caller, (struct cairn_request){ .verb = CAIRN_PUT }, key);
        CHECK(put.status == 0);
    }
}

static void init_caller(struct script *script, struct caller *caller, uint32_t machine)
{
    struct small_cluster *cluster = &script->cluster;
    caller_init(caller, &(struct caller_config){ .schedule = &cluster->schedule,
                                                 .network = &cluster->network,
                                                 .random = &cluster->random,
                                                 .machine = machine,
                                                 .seed = machine,
                                                 .endpoints = cluster->endpoints,
                                                 .timeout_ms = UINT32_MAX });
    caller_swap_frame_bytes(caller, SIZE_MAX); /* no transaction is staged */
    script_connect(script, caller);
}

struct script *script_begin(const char *name, void (*ok)(void *ctx, bool passed, const char *name),
                            void *ctx)
{
    struct script *script = MEM_NEW(struct script);
    script->ok = ok;
    script->ctx = ctx;
    small_cluster_begin(&script->cluster, name);
    script_run(script, 10 * SCRIPT_SECOND_US);
    init_caller(script, &script->writer, SCRIPT_NODES);
    init_caller(script, &script->rival, SCRIPT_NODES + 1);
    return script;
}

void script_end(struct script *script)
{
    caller_kill(&script->writer);
    caller_kill(&script->rival);
    small_cluster_end(&script->cluster);
    caller_fini(&script->writer);
    caller_fini(&script->rival);
    schedule_fini(&script->cluster.schedule);
    mem_free(script);
}

void script_ok(struct script *script, bool passed, const char *format, ...)
{
    char name[256];
    int size = snprintf(name, sizeof name, "%s: ", script->cluster.name);
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(name + size, sizeof name - (size_t)size, format, arguments);
    va_end(arguments);
    script->ok(script->ctx, passed, name);
    fflush(stdout); /* a CHECK may end the scenario after a failure */
}

uint64_t script_now_us(const struct script *script)
{
    return script->cluster.schedule.now_us;
}

void script_run(struct script *script, uint64_t us)
{
    small_cluster_run(&script->cluster, us);
}

bool script_await(struct script *script, const struct script_call *call, uint64_t us)
{
    for (uint64_t waited_us = 0; !call->is_done && waited_us < us; waited_us += STEP_US) {
        script_run(script, STEP_US);
    }
    return call->is_done;
}

/* --- Faults */

void script_stop_node(struct script *script, uint32_t node)
{
    struct test_node *stopped = &script->cluster.nodes[node];
    env_sim_kill(stopped->env, ENV_SIM_CRASH);
    server_abandon(stopped->server);
    env_sim_reap(stopped->env);
}

void script_stop_nodes(struct script *script)
{
    for (uint32_t node = 0; node < SCRIPT_NODES; node++) {
        if (!script->cluster.nodes[node].env->is_dead) {
            script_stop_node(script, node);
        }
    }
}

void script_start_nodes(struct script *script)
{
    for (uint32_t node = 0; node < SCRIPT_NODES; node++) {
        if (script->cluster.nodes[node].env->is_dead) {
            small_cluster_boot(&script->cluster, node);
        }
    }
}

void script_block(struct script *script, const struct caller *caller, bool is_mute, bool is_deaf)
{
    for (uint32_t node = 0; node < SCRIPT_NODES; node++) {
        network_block(&script->cluster.network, caller->env->machine, node, is_mute);
        network_block(&script->cluster.network, node, caller->env->machine, is_deaf);
    }
}

void script_gather(struct script *script, bool is_gathered)
{
    Cairn__V1__NodeRequest request = CAIRN__V1__NODE_REQUEST__INIT;
    request.change = is_gathered ? CAIRN__V1__NODE_CHANGE__PRIMARIES_GATHER
                                 : CAIRN__V1__NODE_CHANGE__PRIMARIES_SPREAD;
    struct node *node = server_node(script->cluster.nodes[script_primary(script, 0)].server);
    struct buf text = { 0 };
    struct err err;
    int status = admin_handle(node, &request, &text, &err);
    CHECK(status == 0);
    buf_fini(&text);
    script_run(script, 20 * SCRIPT_SECOND_US);
}

struct replica *script_replica(struct script *script, uint32_t node, uint32_t group)
{
    return groups_find(&server_node(script->cluster.nodes[node].server)->groups, group);
}

uint32_t script_primary(struct script *script, uint32_t group)
{
    uint32_t node = 0;
    while (script->cluster.nodes[node].env->is_dead ||
           !replica_is_primary(script_replica(script, node, group))) {
        node++;
        CHECK(node < SCRIPT_NODES);
    }
    return node;
}

/* --- Requests */

uint32_t script_group_of(struct script *script, const char *key)
{
    const struct topology *topology = core_topology(script->writer.core);
    return topology->partitions[topology_locate(topology, span_of_string(key))].group;
}

struct script_key script_new_key(struct script *script, uint32_t group)
{
    struct script_key key;
    do {
        snprintf(key.text, sizeof key.text, "key-%05u", script->key_count++);
        key.group = script_group_of(script, key.text);
    } while (group != 0 && key.group != group);
    return key;
}

static void on_result(void *arg, struct cairn_result *result)
{
    struct script_call *call = arg;
    call->is_done = true;
    call->status = result->status;
    call->meta = result->meta;
}

static void on_outcome(void *arg, struct cairn_outcome *outcome)
{
    on_result(arg, &(struct cairn_result){ .status = outcome->status });
}

void script_submit(struct caller *caller, struct cairn_request request, const char *key,
                   struct write_guard *guard, struct script_call *call)
{
    *call = (struct script_call){ 0 };
    request.key = key;
    request.key_size = strlen(key);
    int status =
        core_submit(caller->core, &request, on_result, call, caller_now_us(caller), &call->id);
    CHECK(status == 0);
    core_guard(caller->core, call->id, guard);
    caller_rouse(caller);
}

void script_create(struct caller *caller, const char *key, struct write_guard *guard,
                   struct script_call *call)
{
    struct cairn_request put = { .verb = CAIRN_PUT, .condition = CAIRN_IF_ABSENT };
    script_submit(caller, put, key, guard, call);
}

void script_rename(struct caller *caller, const char *from, const char *to,
                   struct write_guard *guard, struct script_call *call)
{
    const struct cairn_request writes[] = {
        { .verb = CAIRN_PUT, .key = to, .key_size = strlen(to), .condition = CAIRN_IF_ABSENT },
        { .verb = CAIRN_DELETE,
          .key = from,
          .key_size = strlen(from),
          .condition = CAIRN_IF_PRESENT },
    };
    struct cairn_transaction transaction = { .writes = writes, .write_count = 2 };
    struct core_txn *txn;
    *call = (struct script_call){ 0 };
    int status =
        core_transact(caller->core, &transaction, on_outcome, call, caller_now_us(caller), &txn);
    CHECK(status == 0);
    core_txn_guard(txn, guard);
    caller_rouse(caller);
}

struct script_call script_do(struct script *script, struct caller *caller,
                             struct cairn_request request, const char *key)
{
    struct script_call call;
    script_submit(caller, request, key, NULL, &call);
    bool is_done = script_await(script, &call, SCRIPT_MINUTE_US);
    CHECK(is_done);
    return call;
}

uint64_t script_version(struct script *script, const char *key)
{
    struct script_call call =
        script_do(script, &script->rival, (struct cairn_request){ .verb = CAIRN_GET_META }, key);
    CHECK(call.status == 0 || call.status == ERR_NOT_FOUND);
    return call.status == 0 ? call.meta.version : 0;
}
