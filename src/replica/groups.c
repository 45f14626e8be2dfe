/* Finds the primary or the local replica of a group; see groups.h. */
#include "replica/groups.h"

uint64_t groups_leader(const struct groups *groups, uint32_t group)
{
    struct replica *replica = groups_find(groups, group);
    if (replica) {
        return replica_leader_node(replica);
    }
    if (group < groups->count && groups->leaders[group] != 0) {
        return groups->leaders[group];
    }
    const struct topology_partition *known = topology_find_group(groups->topology, group);
    return known ? known->replicas[0].node_id : 0;
}

void groups_note_leader(struct groups *groups, uint32_t group, uint64_t node_id)
{
    if (group < groups->count && node_id != 0) {
        groups->leaders[group] = node_id;
    }
}

struct replica *groups_find_snapshot_replica(const struct groups *groups, uint32_t group)
{
    struct replica *replica = groups_find(groups, group);
    for (size_t i = 0; !replica && i < groups->former_count; i++) {
        replica = replica_group(groups->former[i]) == group ? groups->former[i] : NULL;
    }
    return replica;
}
