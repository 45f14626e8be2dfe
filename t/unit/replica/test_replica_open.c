/* Tests which replica a node opens if its stored topology and its log name different ones, at a
 * feature level without membership changes. This happens when the stored topology is from before an
 * upgrade and the log is newer. */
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

static void a_topology_that_is_newer_than_the_log_names_what_was_never_here(void **state)
{
    struct topology_partition own = group_with(REPLICA), newer = group_with(REPLICA + 50);
    struct world world;
    struct replica *other;
    struct err err;
    world_init(&world, 3, &own);
    assert_int_equal(
        replica_open(&world.host, &newer, 1, NODE, log_group_at(world.log, 0), &other, &err),
        ERR_CORRUPT);
    world_fini(&world);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_log_may_be_newer_than_the_topology),
        cmocka_unit_test(a_topology_that_is_newer_than_the_log_names_what_was_never_here),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
