/* Tests that times grow along the log, even if the node's clock is behind the last entry. In a
 * cluster, the start and the frames of peers also advance that clock, which hides this rule. */
#include "replica_fixture.h"

static void on_written(struct replica_write *write, int status, const struct store_result *result)
{
    assert_int_equal(status, 0);
}

/* Deletes a key, and returns the time of its entry. */
static uint64_t delete_key(struct world *world)
{
    struct command command = { .type = COMMAND_DELETE,
                               .session = { 8, 0 },
                               .number = 1,
                               .lowest = 1,
                               .key = span_of_string("key-0") };
    struct replica_write write = { .payload = command_pack(&command), .done = on_written };
    replica_write(world->replica, &write);
    world_end_turn(world);
    assert_int_equal(replica_applied(world->replica), write.index);
    return store_replica_time(world->replica->store);
}

static void a_primary_continues_from_the_time_of_its_log(void **state)
{
    struct topology_partition group = { .group = GROUP,
                                        .replica_count = 1,
                                        .replicas = { { .id = REPLICA, .node_id = NODE } } };
    struct world world;
    world_init(&world, 3, &group);
    world_pass(&world, SECOND_US);
    uint64_t ahead = store_replica_time(world.replica->store);
    assert_true(hlc_to_us(ahead) > env_wall_us(world.host.env));
    world.hlc = (struct hlc){ 0 };
    assert_true(delete_key(&world) > ahead);
    world_fini(&world);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_primary_continues_from_the_time_of_its_log),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
