/* Tests which replica a node opens if its stored topology is older than its log, and names another
 * one. */
#include "replica_fixture.h"

/* Returns a group of three replicas, in which the local one has this id. */
static struct topology_partition group_with(uint64_t id)
{
    return (struct topology_partition){ .group = GROUP,
                                        .replica_count = 3,
                                        .replicas = { { .id = id, .node_id = NODE },
                                                      { .id = id + 1, .node_id = 2 },
                                                      { .id = id + 2, .node_id = 3 } } };
}

static void a_log_may_be_newer_than_the_topology(void **state)
{
    struct topology_partition older = group_with(REPLICA - 50);
    struct world world;
    world_init(&world, 3, &older);
    assert_int_equal(replica_raft(world.replica)->config.self, REPLICA);
    assert_false(replica_is_wanted(world.replica)); /* until a newer topology arrives */
    world_fini(&world);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_log_may_be_newer_than_the_topology),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
