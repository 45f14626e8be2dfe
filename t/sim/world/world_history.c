/* The world's part in runs with the history workload. It feeds the ledger, and checks at the end
 * that the space of history is freed. */
#include "sim/world/world_private.h"

#include <stdlib.h>

#include "base/hlc.h"
#include "sim/checkers/ledger.h"
#include "store/history/store_history.h"

enum { CLOCKS_EVERY_US = 20 * 1000 };

void world_excuse_trimming(struct world *world)
{
    if (world->workload.squeezed_us == UINT64_MAX) {
        world->workload.squeezed_us = world->schedule.now_us;
    }
}

/* Retention holds beside one clock that is wrong. A single node has no other clock to compare its
 * own with after a restart. */
static void note_wrong_clocks(struct world *world)
{
    bool has_started = world->report->boots > world->boots_noted;
    for (uint32_t i = 0; i < world->machine_count; i++) {
        struct env_sim *env = world->nodes[i].env;
        int64_t error_us =
            (int64_t)(env_now_us(&env->env) - world->schedule.now_us) + env->wall_offset_us;
        world->wrong_clocks |= (uint32_t)(llabs(error_us) > SECOND_US || env->wall_stop_us != 0)
                               << i;
    }
    world->boots_noted = world->report->boots;
    if (__builtin_popcount(world->wrong_clocks) > 1 ||
        (world->node_count == 1 && world->wrong_clocks != 0 && has_started)) {
        world_excuse_trimming(world);
    }
}

static void note_clocks(struct world *world)
{
    struct workload *workload = &world->workload;
    uint64_t time = workload->ledger->newest_time, now_us = world->schedule.now_us;
    for (uint32_t i = 0; i < world->machine_count; i++) {
        struct world_node *node = &world->nodes[i];
        if (node->server) {
            struct env *env = &node->env->env;
            uint64_t own =
                hlc_now(&server_node(node->server)->hlc, env_wall_us(env), env_now_us(env));
            time = own > time ? own : time;
        }
    }
    ledger_note_clock(workload->ledger, time, now_us);
    world->clocks_noted_us = now_us;
}

void world_note_applied(struct world_node *node, uint32_t group, uint64_t index,
                        struct span payload)
{
    struct world *world = node->world;
    struct replica *replica = node_find_replica(server_node(node->server), group);
    const struct pointers *changes = &world->workload.ledger->changes;
    size_t known = changes->count;
    const char *problem =
        ledger_note_entry(world->workload.ledger, replica, index, payload, world->schedule.now_us);
    for (; world->options->trace && known < changes->count; known++) {
        const struct ledger_change *change = changes->items[known];
        LOG_DEBUG(
            &world->logger,
            "ledger: %s commit=%016lx-%u kind=%d version=%lu size=%zu sum=%08x mode=%o claim=%s",
            ledger_name(change->key->name), change->commit.time, change->commit.partition,
            change->kind, change->version, change->value.size, change->value_sum,
            change->attributes.mode, change->claim);
    }
    if (problem) {
        checker_fail(&world->checker, "history: entry %lu of group %u is wrong: %s", index, group,
                     problem);
    }
    if (world->schedule.now_us >= world->clocks_noted_us + CLOCKS_EVERY_US) {
        note_clocks(world);
        note_wrong_clocks(world);
    }
}

bool world_is_history_freed(struct world *world)
{
    if (!world_is_formed(world)) {
        return false;
    }
    for (uint32_t group = 1; group < world->checker.group_count; group++) {
        for (uint32_t i = 0; i < world->node_count; i++) {
            struct replica *replica = node_find_replica(server_node(world->nodes[i].server), group);
            if (replica && store_history_bytes(replica_store(replica)) > 0) {
                return false;
            }
        }
    }
    return true;
}
