/* The fault of BIAS_DISTANCE: nodes and links become distant or slow for some seconds. A distant
 * link has a long, constant round trip. A slow one has delays that vary widely. */
#include "sim/world/world_private.h"

#include "node/node_private.h"
#include "server/server.h"

enum {
    STAY_LEAST_US = 2 * SECOND_US, /* a node needs about 7 s to find itself slow */
    STAY_MOST_US = 20 * SECOND_US,
    FAR_LEAST_US = 10 * 1000,  /* one way */
    FAR_MOST_US = 120 * 1000,  /* the same */
    SITE_MOST_US = 15 * 1000,  /* the same, if all links are distant */
    JITTER_MOST_US = 40 * 1000 /* the typical delay of a slow link */
};

static void set_link(struct world *world, uint32_t from, uint32_t to, uint32_t us, bool is_slow)
{
    uint32_t(*delays)[NETWORK_MACHINES_MAX] =
        is_slow ? world->network.latency_us : world->network.distance_us;
    delays[from][to] = delays[to][from] = us;
}

static void move_node(struct world *world, uint32_t node, uint32_t us, bool is_slow)
{
    /* Clients may stay near the node, so that they hear from it before the other nodes do. */
    uint32_t end = random_percent(&world->nemesis, 50) ? NETWORK_MACHINES_MAX : world->node_count;
    for (uint32_t i = 0; i < end; i++) {
        set_link(world, node, i, us, is_slow);
    }
    LOG_INFO(&world->logger, "world: n%u is %s, %u us", node + 1, is_slow ? "slow" : "distant", us);
}

void world_end_distances(struct world *world)
{
    for (uint32_t i = 0; i < world->node_count; i++) {
        struct server *server = world->nodes[i].server;
        world->report->slow_networks += server && server_node(server)->network.is_slow;
    }
    for (uint32_t i = 0; i < NETWORK_MACHINES_MAX; i++) {
        for (uint32_t j = 0; j < NETWORK_MACHINES_MAX; j++) {
            world->network.distance_us[i][j] = 0;
            world->network.latency_us[i][j] = (uint32_t)random_between(&world->nemesis, 50, 1000);
        }
    }
}

void world_strike_distance(struct world *world)
{
    struct random *random = &world->nemesis;
    if (world->schedule.now_us < world->distances_until_us) {
        return;
    }
    world->distances_until_us =
        world->schedule.now_us + random_between(random, STAY_LEAST_US, STAY_MOST_US);
    world_end_distances(world);
    uint32_t node = world_draw_node(world)->number;
    uint32_t other = world_draw_node(world)->number;
    uint32_t far_us = (uint32_t)random_between(random, FAR_LEAST_US, FAR_MOST_US);
    uint32_t site_us = (uint32_t)random_below(random, SITE_MOST_US);
    switch (random_below(random, 9)) {
    case 0:
        LOG_INFO(&world->logger, "world: all nodes are near");
        break;
    case 1:
        set_link(world, node, other, far_us, false);
        LOG_INFO(&world->logger, "world: n%u is distant from n%u", node + 1, other + 1);
        break;
    case 2:
        for (uint32_t i = 0; i < world->node_count; i++) {
            move_node(world, i, site_us, false);
        }
        break;
    case 3:
        move_node(world, node, (uint32_t)random_between(random, 1000, JITTER_MOST_US), true);
        break;
    case 4:
        move_node(world, other, far_us, false);
        move_node(world, node, far_us, false);
        break;
    default:
        move_node(world, node, far_us, false);
    }
}
