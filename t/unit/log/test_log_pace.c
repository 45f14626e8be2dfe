/* The zeroes of a new segment: they are written in pieces with pauses, but never so slowly that the
 * writer waits for them. A file that is left unfinished does no harm. */
#include "log_script.h"

#include "log/log_private.h"

enum { PIECES = 8, BYTES = PIECES * LOG_ZERO_PIECE_BYTES };

/* Returns a log with one spare, which pauses after the first piece of the second. */
static struct world *world_pausing(uint64_t seed)
{
    struct world *world = world_new(seed);
    world->segment_bytes = BYTES;
    world_start(world);
    add_groups(world);
    fake_run(world->fake);
    assert_int_equal(world->log->spare_count, 1);
    assert_int_equal(world->log->keeper.zeroed, LOG_ZERO_PIECE_BYTES);
    return world;
}

static void end_pause(struct world *world)
{
    fake_fire_timers(world->fake);
    fake_run(world->fake);
}

static void test_each_pause_is_followed_by_one_piece(void **state)
{
    struct world *world = world_pausing(1);
    for (uint64_t i = 1; i < PIECES; i++) {
        append(world, 1, i, 1, 1);
        fake_run(world->fake);
        assert_int_equal(world->log->keeper.zeroed, i * LOG_ZERO_PIECE_BYTES);
        end_pause(world);
    }
    assert_int_equal(world->log->spare_count, LOG_SPARES);
    reopen(world);
    check_all_recovered(world);
    world_free(world);
}

/* No pause ever ends here. */
static void test_zeroes_stay_ahead_of_the_writer(void **state)
{
    struct world *world = world_pausing(2);
    for (uint32_t i = 0; world->log->chain_count < 3; i++) {
        uint32_t group = 1 + i % GROUPS;
        append(world, group, world->groups[group].last + 1, 60, 1);
        fake_run(world->fake);
        assert_false(log_is_busy(world->log));
        bool is_half_full = 2 * log_current(world->log)->used > world->log->segment_sectors;
        assert_true(world->log->spare_count >= (is_half_full ? LOG_SPARES : 1));
    }
    reopen(world);
    check_all_recovered(world);
    world_free(world);
}

/* Entries are refused until the spare is complete, so nothing is gained by a pause. */
static void test_no_pause_after_a_full_disk(void **state)
{
    struct world *world = world_pausing(3);
    world->fake->space_left = 0;
    end_pause(world);
    assert_int_equal(log_admit(world->log, 1), ERR_DISK_FULL);
    assert_int_equal(world->fake->space_left, LOG_ZERO_PIECE_BYTES); /* the file is removed */
    world->fake->space_left = BYTES;
    end_pause(world);
    assert_int_equal(log_admit(world->log, 1), 0);
    world_free(world);
}

static void test_stop_or_power_loss_in_a_pause(void **state)
{
    for (int mode = 0; mode <= 4; mode++) {
        struct world *world = world_pausing(4);
        append(world, 1, 1, 10, 1);
        end_pause(world);
        if (mode == 4) {
            reopen(world);
        } else {
            kill_process(world);
            fake_power_loss(world->fake, mode);
            world_start(world);
        }
        check_all_recovered(world);
        for (size_t i = 0; i < world->fake->names.count; i++) {
            assert_null(strstr(world->fake->names.items[i].path, ".spare"));
        }
        world_free(world);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_each_pause_is_followed_by_one_piece),
        cmocka_unit_test(test_zeroes_stay_ahead_of_the_writer),
        cmocka_unit_test(test_no_pause_after_a_full_disk),
        cmocka_unit_test(test_stop_or_power_loss_in_a_pause),
    };
    return cmocka_run_group_tests_name("log_pace", tests, NULL, NULL);
}
