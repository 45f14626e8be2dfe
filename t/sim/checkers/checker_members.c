/* Invariants of replicas that leave their group: see checker_members.h. */
#include "sim/checkers/checker_members.h"

#include "node/node_private.h"
#include "replica/replica_private.h"

/* Records the initial and the newest committed members, for M1. */
static void note_committed(struct checker_group *group, const struct raft_members *members)
{
    if (members->count == 0) {
        return; /* the replica does not know them yet */
    }
    if (members->index >= group->members.index) {
        group->members = *members;
    }
    if (members->index == 0 && group->founders.count == 0) {
        group->founders = *members;
    }
}

/* M1, M2. M1 leaves out later replicas: one may be allowed to end as a learner, and then be added
 * by a primary with an older topology. */
static void check_leaving(struct checker *checker, uint32_t node, uint32_t number,
                          const struct replica *replica)
{
    const struct checker_group *group = &checker->groups[number];
    const struct topology *topology = checker->nodes[node]->followed;
    if (replica_is_dismissed(replica) && raft_members_find(&group->founders, replica->self) &&
        raft_members_find(&group->members, replica->self)) {
        checker_fail(checker, "n%u may end its replica of group %u, which is still a member",
                     node + 1, number);
    }
    if (replica->leave_asked_ms != 0 && replica->self >= topology->next_replica_id) {
        checker_fail(checker, "n%u asks to leave group %u by a topology older than its replica",
                     node + 1, number);
    }
}

void checker_members_step(struct checker *checker, uint32_t node, uint32_t number,
                          const struct replica *replica)
{
    note_committed(&checker->groups[number], raft_members_committed(replica_raft(replica)));
    check_leaving(checker, node, number, replica);
}
