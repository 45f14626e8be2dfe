/* Gathered primaries (cluster/primaries.h), with --gather and in some runs from WORLD_COLD_SEED on.
 * While faults strike, an operator gathers and spreads the primaries. The last setting stays for the
 * rest of the run. The ordinary checks judge what the clients read, and this file checks one
 * thing: if the primaries are gathered in the end, partitions on the same nodes share a primary. */
#include "sim/world/world_private.h"

enum {
    GATHER_PERCENT = 30,
    GATHER_STREAM = 0x6100,
    SPREAD_MAX_US = 3 * SECOND_US,
    GATHERED_MAX_US = 12 * SECOND_US,
    SHARED_MAX_US = 60 * SECOND_US,
};

/* Returns the control group's primary, which may be a deposed one, or NULL. */
static struct node *find_control(struct world *world)
{
    const struct world_node *of = world_find_leader(world, 0);
    struct node *node = of && of->server ? server_node(of->server) : NULL;
    return node && !node->is_stopped ? node : NULL;
}

/* Returns whether the primaries should now be gathered. */
static bool ask_for_other_setting(struct world *world, struct node *node)
{
    bool gathers = !node->groups.topology->is_gathered;
    Cairn__V1__NodeRequest request = CAIRN__V1__NODE_REQUEST__INIT;
    request.change = gathers ? CAIRN__V1__NODE_CHANGE__PRIMARIES_GATHER
                             : CAIRN__V1__NODE_CHANGE__PRIMARIES_SPREAD;
    struct buf text = { 0 };
    struct err err = { 0 };
    int status = admin_handle(node, &request, &text, &err);
    buf_fini(&text);
    LOG_INFO(&world->logger, "world: %s is asked to %s the primaries: %s", node->config.name,
             gathers ? "gather" : "spread", status == 0 ? "proposed" : err.text);
    if (status != 0) {
        return !gathers;
    }
    world->report->gatherings += gathers;
    world->report->spreadings += !gathers;
    return gathers;
}

static void change_setting(struct schedule_event *event)
{
    struct world *world = container_of(event, struct world, gather.next);
    struct node *node = find_control(world);
    uint64_t most_us = node && ask_for_other_setting(world, node) ? GATHERED_MAX_US : SPREAD_MAX_US;
    schedule_add(&world->schedule, event,
                 world->schedule.now_us + random_between(&world->gather.random, 1, most_us));
}

void world_begin_gathering(struct world *world)
{
    const struct world_options *options = world->options;
    uint64_t like = options->like ? options->like : options->seed;
    struct random shape = random_stream(like, GATHER_STREAM);
    if (options->gather || (like >= WORLD_COLD_SEED && random_percent(&shape, GATHER_PERCENT))) {
        world->gather.random = random_stream(options->seed, GATHER_STREAM + 1);
        world->gather.next.run = change_setting;
        change_setting(&world->gather.next);
    }
}

bool world_try_to_gather(struct world *world)
{
    struct node *node = find_control(world);
    if (node && !node->groups.topology->is_gathered) {
        ask_for_other_setting(world, node);
    }
    return node && node->groups.topology->is_gathered;
}

static bool are_primaries_shared(struct world *world)
{
    const struct node *node = find_control(world);
    const struct topology *topology = node ? node->groups.topology : NULL;
    for (size_t i = 2; topology && topology->is_gathered && i < topology->partition_count; i++) {
        const struct topology_partition *one = &topology->partitions[i];
        const struct topology_partition *first = &topology->partitions[1];
        while (!topology_has_same_nodes(first, one)) {
            first++;
        }
        if (world_find_leader(world, first->group) != world_find_leader(world, one->group)) {
            return false;
        }
    }
    return node != NULL;
}

void world_judge_gathering(struct world *world)
{
    uint64_t until_us = world->schedule.now_us + SHARED_MAX_US + world_images_max_us(world);
    if (world->report->gatherings > 0 && !world_run_until(world, until_us, are_primaries_shared) &&
        world->report->violations == 0) {
        world_note_violation(world, "partitions on the same nodes keep different primaries");
    }
}
