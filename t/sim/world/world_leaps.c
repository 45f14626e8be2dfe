/* The fault of BIAS_LEAPS: a coordinator crashes just after its transaction has committed, and all
 * wall clocks leap so far ahead that the partitions forget the client's session. The client then
 * repeats the transaction at another node, and the partitions that prepared it refuse it as late. */
#include "sim/world/world_private.h"

#include "node/node_private.h"
#include "request/txn/verb_txn_private.h"
#include "server/server.h"
#include "sim/env/env_sim.h"
#include "store/session.h"

enum { LEAP_PERCENT = 2 }; /* of the steps of home's primary while its answer is on the way */

/* Whether `primary` has committed a transaction for which `coordinator` still awaits the decision. */
static bool is_decision_in_flight(struct node *primary, struct node *coordinator)
{
    LIST_FOR(link, &coordinator->requests.all)
    {
        const struct txn *txn = container_of(link, struct request, link)->txn;
        struct replica *home = txn && txn->phase == TXN_DECIDING
                                   ? node_find_replica(primary, txn->steps[0].group)
                                   : NULL;
        if (home && replica_is_primary(home) &&
            txn_table_find_decision(store_replica_txns(replica_store(home)), &txn->id)) {
            return true;
        }
    }
    return false;
}

static bool are_all_running(const struct world *world)
{
    for (uint32_t i = 0; i < world->node_count; i++) {
        if (!world->nodes[i].server) {
            return false;
        }
    }
    return true;
}

void world_watch_decisions(struct world *world, struct world_node *node)
{
    if (!schedule_is_waiting(&world->strike) || !are_all_running(world) ||
        !random_percent(&world->nemesis, LEAP_PERCENT)) {
        return;
    }
    struct world_node *other = world_draw_node(world);
    if (other == node || !other->server ||
        !is_decision_in_flight(server_node(node->server), server_node(other->server)) ||
        !world_strike_end(other, ENV_SIM_CRASH)) {
        return;
    }
    LOG_INFO(&world->logger, "world: a coordinator has crashed, and all clocks leap");
    for (uint32_t i = 0; i < world->machine_count; i++) {
        world->nodes[i].env->wall_offset_us += (int64_t)(SESSION_KEEP_US + SESSION_RETRY_US);
    }
    world_note_fault(world, FAULT_CRASH);
    world_note_fault(world, FAULT_CLOCK_JUMP);
}
