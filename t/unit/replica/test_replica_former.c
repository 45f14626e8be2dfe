/* Tests that a replica that has left its group stays readable without pinning the log, and that it
 * opens as an ordinary replica after a crash. */
#include "replica_fixture.h"

enum { ENTRIES = 40 };

static const struct topology_partition alone = {
    .group = GROUP, .replica_count = 1, .replicas = { { .id = REPLICA, .node_id = NODE } }
};

static void flush(struct world *world)
{
    assert_true(store_freeze(world->store));
    assert_true(store_flush_start(world->store));
    fake_run(world->fake);
    store_turn_end(world->store);
}

static void expect_key(struct world *world, struct replica *replica, const char *key)
{
    struct record record;
    assert_int_equal(store_get(replica_store(replica), span_of_string(key), &record, NULL), 0);
    store_turn_end(world->store);
}

static void is_read_while_the_log_forgets_it(void **state)
{
    struct world world;
    struct err err;
    (void)state;
    world_init(&world, ENTRIES, &alone);
    world_pass(&world, SECOND_US);
    struct replica *former = world.replica;
    uint64_t applied = replica_applied(former);
    assert_true(applied > ENTRIES);
    assert_true(replica_may_stay_readable(former));
    replica_retire(former);
    world.replica = NULL; /* the fixture sends it no more events */
    replica_free_log(former);
    assert_int_equal(replica_raft(former)->log_start,
                     1); /* nothing is flushed, so a restart needs the whole log */
    flush(&world);
    replica_free_log(former);
    assert_int_equal(replica_raft(former)->log_start, applied + 1);
    expect_key(&world, former, "key-0");

    /* The process dies. */
    fake_run(world.fake);
    replica_close(former);
    log_close(world.log);
    fake_run(world.fake);
    store_close(world.store);
    fake_run(world.fake);
    world_open_log(&world, true);
    world.host.log = world.log;
    world_open_store(&world);
    world.host.store = world.store;
    const struct log_group_start *start = log_group_at(world.log, 0);
    assert_int_equal(start->raft.log_start, applied + 1);
    assert_int_equal(replica_open(&world.host, &alone, 1, NODE, start, &world.replica, &err), 0);
    assert_false(replica_is_damaged(world.replica));
    assert_int_equal(replica_applied(world.replica), applied);
    expect_key(&world, world.replica, "key-0");
    world_fini(&world);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(is_read_while_the_log_forgets_it),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
