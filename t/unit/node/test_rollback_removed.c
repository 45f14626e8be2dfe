/* Shows what a replica does when a peer reports that its group has removed it (R7 of rollback.c).
 * An old disk may have brought it back, so it must not vote again in the reported term. */
#include "../replica/replica_fixture.h"

#include "node/node_private.h"

enum { ENTRIES = 3, COMMIT_TERM = 7, COMMIT_INDEX = 40, PEER = 2 };

static const struct topology_partition group = {
    .group = GROUP,
    .replicas = { { REPLICA, NODE }, { REPLICA + 1, PEER }, { REPLICA + 2, PEER + 1 } },
    .replica_count = 3,
};

/* Starts the replica after a peer has reported that those up to the id `last` were removed. */
static void open_after_report(struct world *world, uint32_t last)
{
    world_init(world, ENTRIES, &group);
    struct topology topology = { 0 };
    struct peer_link link = { .node_id = PEER };
    struct node *node = MEM_NEW(struct node);
    node->env = &world->fake->env;
    node->logger = &world->logger;
    node->followed = node->groups.topology = &topology;
    node->links.items[node->links.count++] = &link;
    node->recall = rollback_new(node);

    struct rollback_told told = { 0 };
    const uint64_t memory[] = { COMMIT_TERM, COMMIT_TERM,  0,          COMMIT_TERM,
                                COMMIT_TERM, COMMIT_INDEX, COMMIT_TERM }; /* as pack_removed's */
    put_u32(buf_extend(&told.memory, 4), GROUP | UINT32_C(1) << 31);
    put_u32(buf_extend(&told.memory, 4), last << 1);
    for (size_t i = 0; i < sizeof memory / sizeof *memory; i++) {
        put_u64(buf_extend(&told.memory, 8), memory[i]);
    }
    assert_true(rollback_hear(node->recall, &link, &told, 1));
    rollback_opened(node->recall, world->replica);

    rollback_told_fini(&told);
    rollback_free(node->recall);
    mem_free(node);
}

static void a_removed_replica_spends_its_vote_and_owes_the_entry(void **state)
{
    struct world world;
    open_after_report(&world, REPLICA);
    const struct raft *raft = replica_raft(world.replica);
    assert_int_equal(raft->term, COMMIT_TERM);
    assert_int_equal(raft->vote, REPLICA);
    assert_int_equal(raft->owed_term, COMMIT_TERM);
    assert_int_equal(raft->owed_index, COMMIT_INDEX);
    world_fini(&world);
}

static void its_successor_is_not_bound(void **state)
{
    struct world world;
    open_after_report(&world, REPLICA - 1);
    assert_int_equal(replica_raft(world.replica)->term, LOG_TERM);
    assert_int_equal(replica_raft(world.replica)->owed_index, 0);
    world_fini(&world);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_removed_replica_spends_its_vote_and_owes_the_entry),
        cmocka_unit_test(its_successor_is_not_bound),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
