/* The fault of BIAS_PINS: a primary resigns while it has pinned its partition for a read snapshot.
 * The successor's writes then change the pinned replica before the snapshot has begun. */
#include "sim/world/world_private.h"

#include "node/node_private.h"
#include "request/snapshot/snapshot_private.h"
#include "server/server.h"

enum { RESIGN_PERCENT = 5 }; /* of the node's steps between its pin and KEEP */

void world_watch_pins(struct world *world, struct world_node *node)
{
    struct node *of = server_node(node->server);
    const struct snapshots *snapshots = of->requests.snapshots;
    if (!snapshots || !snapshots->hold.store_snapshot || !schedule_is_waiting(&world->strike) ||
        !random_percent(&world->nemesis, RESIGN_PERCENT)) {
        return;
    }
    uint64_t at = random_below(&world->nemesis, snapshots->hold.count);
    struct replica *replica = node_find_replica(of, snapshots->hold.held[at].group);
    if (replica && replica_is_primary(replica) && replica_resign(replica) == 0) {
        LOG_INFO(&world->logger, "world: n%u resigns from pinned group %u", node->number + 1,
                 replica_group(replica));
    }
}
