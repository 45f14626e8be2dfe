/* This node's view of the Raft groups: the topology (the cluster's map of nodes and replicas), the
 * local replicas and each group's primary. The node owns it. Request handling (src/request) and the
 * confirmation of reads (peer/read_index.h) consult it.
 *
 * A returned replica is borrowed, and may be closed at the node's next tick
 * (node/membership/node_follow.c). For a group without a local replica, the primary is only a
 * guess: the last one reported, or else the first replica in the topology. The caller must expect
 * ERR_NOT_PRIMARY from that node. */
#ifndef REPLICA_GROUPS_H
#define REPLICA_GROUPS_H

#include "replica/replica.h"

struct groups {
    struct topology *topology; /* NULL until the cluster is formed */
    struct buf packed;         /* the same topology, serialized */
    /* The level in `packed` if it is below the floor, otherwise 0 (node/node_level.h). */
    uint32_t unconverted_level;
    /* By group number; empty until the cluster is formed. */
    size_t count;
    struct replica **replicas; /* NULL: no replica here */
    uint64_t *leaders;         /* node id of the last known primary; 0: unknown */
    /* Replicas that have left their group but hold parts of read snapshots that are still in use.
     * They serve only those reads. They apply no entries and do not learn of new primaries. */
    struct replica **former;
    size_t former_count;
};

static inline struct replica *groups_find(const struct groups *groups, uint32_t group)
{
    return group < groups->count ? groups->replicas[group] : NULL;
}

/* Returns the current or former replica that can serve a read snapshot of the group, or NULL. A
 * node has at most one replica of a group at a time. */
struct replica *groups_find_snapshot_replica(const struct groups *groups, uint32_t group);

/* Returns the node id of the group's primary as far as this node knows, or 0 if it is unknown. */
uint64_t groups_leader(const struct groups *groups, uint32_t group);
/* Records the primary that another node has reported. */
void groups_note_leader(struct groups *groups, uint32_t group, uint64_t node_id);

#endif
