/* Cold reads (store/fetch/store_fetch.h), with --cold and in most runs from WORLD_COLD_SEED on. Any
 * page may be missing at any time. The ordinary checks find a wrong answer, an error that reaches a
 * client, a rebuilt index and replicas that differ. Repairs and retries would hide two more
 * mistakes, so this file checks that:
 *
 *   K1  No store finds damage while all disks are sound.
 *   K2  No store gives up a read snapshot, unless a disk has rotted or an allocation has failed. */
#include "sim/world/world_private.h"

enum { COLD_PERCENT = 75, COLD_STREAM = 0x6000 };

void world_draw_cold(struct world *world)
{
    static const uint32_t one_in[] = { 2, 4, 4, 16 };
    const struct world_options *options = world->options;
    uint64_t like = options->like ? options->like : options->seed;
    struct random shape = random_stream(like, COLD_STREAM);
    bool is_drawn = random_percent(&shape, COLD_PERCENT) && like >= WORLD_COLD_SEED;
    for (uint32_t i = 0; (is_drawn || options->cold) && i < world->machine_count; i++) {
        env_sim_make_cold(world->nodes[i].env, one_in[random_below(&shape, 4)],
                          random_stream(options->seed, COLD_STREAM + 1 + i));
    }
}

void world_judge_cold(struct world_node *of)
{
    struct world *world = of->world;
    const struct store *store = server_node(of->server)->store;
    if (!store || !of->env->env.page_cache) {
        return;
    }
    const struct store_stats *stats = store_counters(store);
    const struct mem_gate *gate = env_gate(&of->env->env, MEM_STORE);
    world->report->fetches += stats->fetches;
    if (world->workload.is_rotten || world->bias == BIAS_HEALTH) { /* that one damages stores */
        return;
    }
    if (stats->damages > 0) {
        world_note_violation(world, "a store with cold reads found damage on a sound disk");
    }
    if (stats->moments_lost > 0 && !(gate && gate->refused > 0)) {
        world_note_violation(world, "a store with cold reads lost a read snapshot without a cause");
    }
}
