/* Compactions, with BIAS_COMPACT and in some other runs: while faults strike, random nodes are
 * asked to compact. They are short and frequent, so crashes meet every phase. What a compaction
 * loses shows in the ordinary checks. This file checks that a compaction finds no damage where
 * there is none, that it keeps no full log waiting for a flush, and that a start leaves no copy
 * behind. */
#include "sim/world/world_private.h"

#include <unistd.h>

#include "store/compact/store_compact.h"

enum { PAUSE_MAX_US = 2 * SECOND_US, HELD_TICKS_MAX = SECOND_US / 2 / NODE_TICK_US };

/* A copy with too few or too many keys is discarded, so no other check would notice it. */
static void judge_result(struct world *world, const struct node *node)
{
    if (node->compaction.result.code == ERR_CORRUPT && !world->workload.is_rotten) {
        char *text = mem_printf("a compaction found damage on a sound disk: %s",
                                node->compaction.result.text);
        world_note_violation(world, text);
        mem_free(text);
    }
}

void world_run_compaction(struct schedule_event *event)
{
    struct world *world = container_of(event, struct world, compaction.next);
    struct random *random = &world->compaction.random;
    struct world_node *of = &world->nodes[random_below(random, world->machine_count)];
    struct node *node = of->server ? server_node(of->server) : NULL;
    if (node && node->store && !node->is_stopped) {
        LOG_INFO(&world->logger, "world: %s is asked to compact", of->name);
        judge_result(world, node);
        compaction_request(node);
    }
    schedule_add(&world->schedule, event,
                 world->schedule.now_us + random_between(random, 1, PAUSE_MAX_US));
}

void world_note_compactions(struct world_node *of)
{
    const struct store *store = server_node(of->server)->store;
    if (store) {
        judge_result(of->world, server_node(of->server));
        of->world->report->compactions += store_counters(store)->compactions;
        of->world->report->compactions_cut +=
            store_compaction_phase(store) != STORE_COMPACTION_NONE;
    }
}

/* C5 of store_compact.c. Writers notice a full log only if they need that node for a majority, so
 * the check of their calls seldom would. Ticks do not count the time in which a node is paused. */
void world_judge_held_flush(struct world_node *of)
{
    const struct node *node = server_node(of->server);
    if (!node || !node->store) {
        return;
    }
    bool is_held = store_compaction_phase(node->store) == STORE_COMPACTION_HOLDING &&
                   !node->is_stopping && !store_is_flushing(node->store) &&
                   store_active_operations(node->store) > 0 &&
                   node_log_bytes(node) >= node_log_budget(node) / 100 * LIMIT_LOG_SLOW_PERCENT;
    if (!is_held) {
        of->unheld_tick = node->ticks;
    } else if (node->ticks - of->unheld_tick > HELD_TICKS_MAX) {
        world_note_violation(of->world, "a compaction keeps a full log waiting for a flush");
    }
}

void world_judge_leftovers(struct world_node *of)
{
    static const char *const names[] = { "compact.mdb", "compact.mdb-lock" };
    for (size_t i = 0; server_node(of->server)->store && i < sizeof names / sizeof *names; i++) {
        char *path = mem_printf("%s/store/%s", of->data, names[i]);
        if (access(path, F_OK) == 0) {
            world_note_violation(of->world, "a node has started with the copy of a compaction");
        }
        mem_free(path);
    }
}
