/* Shows that writes do not wait for the last round of a compaction (C5 of store_compact.c).
 *
 * One of three nodes is down, so every write needs the node that compacts. Its steps copy one key
 * each, which makes a round take seconds, as it does in a large store. During the last round, a
 * client writes several times what the log may hold. */
#include "sim/scenarios/compaction_test.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/check.h"
#include "node/node_private.h"
#include "server/server.h"
#include "sim/scenarios/script.h"
#include "store/compact/store_compact.h"
#include "store/store_private.h"

enum {
    KEYS = 400,
    SMALL_BYTES = 1 << 10,
    LARGE_BYTES = 60 << 10,
    PAUSE_US = 10 * 1000, /* between two puts */
    JOB_US = 20 * 1000,   /* of a step, and of a flush */
    PUT_US_MAX = 500 * 1000,
};

/* Returns how long the put took. */
static uint64_t put(struct script *script, uint32_t number, size_t bytes)
{
    static const char value[LARGE_BYTES];
    char key[SCRIPT_KEY_BYTES];
    snprintf(key, sizeof key, "key-%u", number % KEYS);
    struct cairn_request request = { .verb = CAIRN_PUT, .value = value, .value_size = bytes };
    uint64_t began_us = script_now_us(script);
    struct script_call call = script_do(script, &script->writer, request, key);
    CHECK(call.status == 0);
    uint64_t took_us = script_now_us(script) - began_us;
    script_run(script, PAUSE_US);
    return took_us;
}

static bool is_in_last_round(const struct node *node)
{
    return store_compaction_phase(node->store) == STORE_COMPACTION_HOLDING;
}

/* A compaction keeps the step size with which it began, so flushes are not affected. */
static void begin_in_small_steps(struct script *script, struct node *node)
{
    uint64_t usual_bytes = node->store->config.flush_transaction_bytes;
    node->store->config.flush_transaction_bytes = 4 * SMALL_BYTES;
    compaction_request(node);
    script_run(script, SCRIPT_SECOND_US);
    CHECK(store_compaction_phase(node->store) == STORE_COMPACTION_COPYING);
    node->store->config.flush_transaction_bytes = usual_bytes;
}

void compaction_test(void (*ok)(void *ctx, bool passed, const char *name), void *ctx)
{
    struct script *script = script_begin("compaction", ok, ctx);
    struct node *node = server_node(script->cluster.nodes[0].server);
    script_stop_node(script, 2);
    for (uint32_t i = 0; i < KEYS; i++) {
        (void)put(script, i, SMALL_BYTES);
    }
    script->cluster.nodes[0].env->flush_delay_us = JOB_US;
    begin_in_small_steps(script, node);
    for (uint32_t i = 0; i < 100 * KEYS && !is_in_last_round(node); i++) {
        (void)put(script, i, SMALL_BYTES);
    }

    uint64_t longest_us = 0, bytes = 0;
    for (uint32_t i = 0; bytes < 4 * node_log_budget(node) && is_in_last_round(node); i++) {
        uint64_t took_us = put(script, i % 16, LARGE_BYTES);
        longest_us = took_us > longest_us ? took_us : longest_us;
        bytes += LARGE_BYTES;
    }
    script_ok(script, bytes >= 4 * node_log_budget(node),
              "four budgets of the log are written during the last round");
    script_ok(script, longest_us <= PUT_US_MAX, "no put waits for it (longest: %" PRIu64 " ms)",
              longest_us / 1000);

    script_run(script, SCRIPT_MINUTE_US);
    script_ok(script, store_counters(node->store)->compactions == 1,
              "the compaction ends when the load does");
    script_start_nodes(script);
    script_end(script);
}
