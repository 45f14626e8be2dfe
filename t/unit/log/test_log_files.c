/* Tests payloads that have a file of their own: the order of their writes, their removal, and what
 * happens when a file cannot be made or is damaged. test_log_crash.c has the crashes. */
#include "log_script.h"

/* Entry 1 of term 1 has a payload in both groups. Only that of LARGE gets a file. */
enum { LARGE = 1, SMALL = 2 };
#define FIRST_FILE "data/log/1-10-1-1.chunk"

static void append_small(struct world *world, uint32_t group, uint64_t first, uint64_t term)
{
    world->file_bytes = UINT32_MAX;
    append(world, group, first, 1, term);
    world->file_bytes = 1;
}

static int setup(void **state)
{
    struct world *world = world_new(1);
    world->file_bytes = 1;
    world_start(world);
    add_groups(world);
    fake_run(world->fake);
    *state = world;
    return 0;
}

static int teardown(void **state)
{
    world_free(*state);
    return 0;
}

static void only_the_own_group_waits_for_a_file(void **state)
{
    struct world *world = *state;
    append(world, LARGE, 1, 1, 1);
    append_small(world, LARGE, 2, 1);
    append_small(world, SMALL, 1, 1);
    fake_run_tasks(world->fake);
    assert_true(fake_run_job(world->fake, ENV_JOB_LOG));
    assert_int_equal(world->groups[SMALL].durable, 1);
    assert_int_equal(world->groups[LARGE].durable, 0);
    assert_true(log_is_busy(world->log));
    fake_run(world->fake);
    assert_int_equal(world->groups[LARGE].durable, 2);
    assert_int_equal(log_stats(world->log)->files, 1);
    reopen(world);
    check_all_recovered(world);
}

static void a_file_stays_until_its_cut_is_durable(void **state)
{
    struct world *world = *state;
    append(world, LARGE, 1, 1, 1);
    fake_run(world->fake);
    cut(world, LARGE, 2);
    fake_run_tasks(world->fake);
    assert_false(fake_run_job(world->fake, ENV_JOB_READ));
    assert_non_null(fake_find(world->fake, FIRST_FILE));
    fake_run(world->fake);
    assert_null(fake_find(world->fake, FIRST_FILE));
}

static void a_replaced_file_stays_until_its_successor_is_durable(void **state)
{
    struct world *world = *state;
    append(world, LARGE, 1, 1, 1);
    fake_run(world->fake);
    append(world, LARGE, 1, 1, 2);
    append_small(world, SMALL, 1, 1);
    fake_run_tasks(world->fake);
    assert_true(fake_run_job(world->fake, ENV_JOB_LOG));
    assert_false(fake_run_job(world->fake, ENV_JOB_READ));
    assert_non_null(fake_find(world->fake, FIRST_FILE));
    fake_run(world->fake);
    assert_null(fake_find(world->fake, FIRST_FILE));
    assert_non_null(fake_find(world->fake, "data/log/1-10-1-2.chunk"));
}

static void without_space_the_payload_goes_into_the_segment(void **state)
{
    struct world *world = *state;
    world->fake->space_left = 0;
    append(world, LARGE, 1, 1, 1);
    fake_run(world->fake);
    assert_int_equal(world->groups[LARGE].durable, 1);
    assert_int_equal(log_stats(world->log)->files_refused, 1);
    assert_null(fake_find(world->fake, FIRST_FILE));
    world->fake->space_left = SIZE_MAX / 2;
    reopen(world);
    check_all_recovered(world);
}

static void closing_writes_what_waits_for_a_file(void **state)
{
    struct world *world = *state;
    append(world, LARGE, 1, 2, 1);
    fake_run_tasks(world->fake);
    append(world, LARGE, 3, 1, 1);
    reopen(world);
    assert_int_equal(find_start(world, LARGE)->raft.last_index, 3);
    check_all_recovered(world);
}

static void a_damaged_file_is_a_hole_that_a_peer_fills(void **state)
{
    struct world *world = *state;
    struct blob *payload = payload_of(LARGE, 1, 1);
    append(world, LARGE, 1, 1, 1);
    fake_run(world->fake);
    fake_find(world->fake, FIRST_FILE)->cached[0] ^= 1;
    reopen(world);
    assert_int_equal(log_first_hole(world->log, LARGE, 0), 1);
    assert_null(log_find_file(world->log, LARGE, 1, payload));
    assert_true(log_fill(world->log, LARGE, 1, 1, blob_span(payload)));
    fake_run(world->fake);
    reopen(world);
    check_all_recovered(world);
    assert_null(fake_find(world->fake, FIRST_FILE));
    blob_unref(payload);
}

static void a_log_without_peers_names_a_missing_file(void **state)
{
    struct world *world = *state;
    struct err err;
    append(world, LARGE, 1, 1, 1);
    fake_run(world->fake);
    kill_process(world);
    fake_unname(world->fake, FIRST_FILE);
    world->is_alone = true;
    assert_int_equal(world_open(world, &err), ERR_CORRUPT);
    assert_non_null(strstr(err.text, FIRST_FILE));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
        TEST(only_the_own_group_waits_for_a_file),
        TEST(a_file_stays_until_its_cut_is_durable),
        TEST(a_replaced_file_stays_until_its_successor_is_durable),
        TEST(without_space_the_payload_goes_into_the_segment),
        TEST(closing_writes_what_waits_for_a_file),
        TEST(a_damaged_file_is_a_hole_that_a_peer_fills),
        TEST(a_log_without_peers_names_a_missing_file),
    };
    return cmocka_run_group_tests_name("log_files", tests, NULL, NULL);
}
