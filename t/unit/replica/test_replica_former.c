/* Tests that a replica that has left its group stays readable without pinning the log, and that it
 * opens as an ordinary replica after a crash, until its log durably says that it has ended. */
#include "replica_fixture.h"

enum { ENTRIES = 40, TICKS = 50 };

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

static void reopen_log_and_store(struct world *world)
{
    store_close(world->store);
    fake_run(world->fake);
    world_open_log(world, true);
    world->host.log = world->log;
    world_open_store(world);
    world->host.store = world->store;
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
    reopen_log_and_store(&world);
    const struct log_group_start *start = log_group_at(world.log, 0);
    assert_int_equal(start->raft.log_start, applied + 1);
    assert_int_equal(replica_open(&world.host, &alone, 1, NODE, start, &world.replica, &err), 0);
    assert_false(replica_is_damaged(world.replica));
    assert_int_equal(replica_applied(world.replica), applied);
    expect_key(&world, world.replica, "key-0");
    world_fini(&world);
}

/* Returns a retired replica whose keys are only in the store. */
static struct replica *retire_flushed(struct world *world)
{
    world_init(world, ENTRIES, &alone);
    world->host.feature_level = LEVEL_KNOWN;
    world_pass(world, SECOND_US);
    struct replica *former = world->replica;
    replica_retire(former);
    world->replica = NULL;
    flush(world);
    replica_free_log(former);
    fake_run(world->fake);
    return former;
}

/* Calls replica_forget at each tick, as the node does, while the log's writes hang. Returns whether
 * that has freed the replica. */
static bool forget_while_log_hangs(struct world *world, struct replica *former)
{
    bool is_forgotten = false;
    for (int tick = 0; tick < TICKS; tick++) {
        is_forgotten = is_forgotten || replica_forget(former);
        fake_fire_timers(world->fake);
        for (int job_class = 0; job_class < ENV_JOB_CLASSES; job_class++) {
            if (job_class != ENV_JOB_LOG) {
                fake_run_job(world->fake, job_class);
            }
        }
    }
    return is_forgotten;
}

static void lose_power(struct world *world)
{
    fake_power_loss(world->fake, 2); /* all that was not synced is lost */
    log_abandon(world->log);
    reopen_log_and_store(world);
}

static void keeps_its_data_until_its_end_is_durable(void **state)
{
    struct world world;
    struct err err;
    bool is_over;
    (void)state;
    struct replica *former = retire_flushed(&world);
    uint64_t applied = replica_applied(former);
    if (!forget_while_log_hangs(&world, former)) {
        replica_close(former);
    }
    lose_power(&world);
    assert_int_equal(log_group_replica(world.log, GROUP, &is_over), REPLICA);
    assert_false(is_over);
    const struct log_group_start *start = log_group_at(world.log, 0);
    assert_int_equal(replica_open(&world.host, &alone, 1, NODE, start, &world.replica, &err), 0);
    assert_false(replica_is_damaged(world.replica));
    assert_int_equal(replica_applied(world.replica), applied);
    expect_key(&world, world.replica, "key-0");

    /* This time the log writes the end, so the replica goes, and stays away after a power loss. */
    former = world.replica;
    replica_retire(former);
    world.replica = NULL;
    assert_false(replica_forget(former));
    fake_run(world.fake);
    assert_true(replica_forget(former));
    fake_run(world.fake);
    lose_power(&world);
    assert_int_equal(log_group_replica(world.log, GROUP, &is_over), REPLICA);
    assert_true(is_over);
    world_fini(&world);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(is_read_while_the_log_forgets_it),
        cmocka_unit_test(keeps_its_data_until_its_end_is_durable),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
