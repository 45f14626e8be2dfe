/* Shows how a node counts its starts, that its file survives crashes and torn writes, and which
 * disks count as older than the last start. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "../log/fake_env.h"

#include "node/repair/boot_history.h"

static struct boot_history open_starts(struct fake_env *fake)
{
    struct boot_history starts;
    struct err err;
    assert_int_equal(boot_history_open(&starts, &fake->env, "data", &err), 0);
    return starts;
}

/* Begins a start as a node does. */
static struct boot_history begin(struct fake_env *fake, uint64_t boot_id)
{
    struct err err;
    struct boot_history starts = open_starts(fake);
    boot_history_begin(&starts, boot_id);
    assert_int_equal(boot_history_save(&starts, &err), 0);
    return starts;
}

static bool is_older(const struct boot_history *starts, uint64_t number, uint64_t boot_id)
{
    return boot_history_are_older(starts->own, starts->own_count,
                                  (struct boot_history_mark){ number, boot_id });
}

static struct fake_env *new_disk(void)
{
    struct fake_env *fake = fake_new(1);
    struct err err;
    assert_int_equal(env_dir_make(&fake->env, "data", &err), 0);
    return fake;
}

static void starts_are_numbered_and_kept(void **state)
{
    struct fake_env *fake = new_disk();
    struct boot_history starts = { 0 };
    for (uint64_t i = 1; i <= STARTS_KEPT + 5; i++) {
        starts = begin(fake, 1000 + i);
        assert_int_equal(boot_history_newest(&starts).number, i);
        assert_int_equal(boot_history_newest(&starts).boot_id, 1000 + i);
        boot_history_fini(&starts);
    }
    starts = open_starts(fake);
    assert_int_equal(starts.own_count, STARTS_KEPT);
    assert_int_equal(starts.own[0].number, 6);
    boot_history_fini(&starts);
    fake_free(fake);
}

/* Another node's disk knows `count` starts, the newest with that number. */
static bool learn(struct boot_history *starts, uint64_t node_id, uint64_t newest, size_t count)
{
    struct boot_history_mark own[STARTS_KEPT];
    for (size_t i = 0; i < count; i++) {
        uint64_t number = newest - count + 1 + i;
        own[i] = (struct boot_history_mark){ number, 1000 + number };
    }
    return boot_history_learn(starts, node_id, own, count);
}

static void others_are_remembered(void **state)
{
    struct fake_env *fake = new_disk();
    struct err err;
    struct boot_history starts = begin(fake, 1);
    assert_int_equal(boot_history_of(&starts, 7).number, 0);
    for (uint64_t id = 1; id <= LIMIT_NODES; id++) {
        assert_true(learn(&starts, id, id + 3, 1));
    }
    assert_false(learn(&starts, 7, 10, 1));
    assert_true(learn(&starts, 7, 11, 1));
    assert_false(learn(&starts, LIMIT_NODES + 1, 1, 1));
    assert_int_equal(boot_history_save(&starts, &err), 0);
    boot_history_fini(&starts);
    starts = open_starts(fake);
    assert_int_equal(boot_history_of(&starts, 7).number, 11);
    assert_int_equal(boot_history_of(&starts, 7).boot_id, 1011);
    assert_int_equal(boot_history_of(&starts, LIMIT_NODES).number, LIMIT_NODES + 3);
    boot_history_fini(&starts);
    fake_free(fake);
}

/* One node alone has all its starts remembered; the more there are, the fewer of each. */
static void others_share_the_room(void **state)
{
    struct fake_env *fake = new_disk();
    struct err err;
    struct boot_history starts = begin(fake, 1);
    struct boot_history_mark known[STARTS_KEPT];
    assert_true(learn(&starts, 1, 40, STARTS_KEPT));
    assert_int_equal(boot_history_all_of(&starts, 1, known), STARTS_KEPT);
    assert_int_equal(known[0].number, 40);
    assert_int_equal(known[STARTS_KEPT - 1].number, 41 - STARTS_KEPT);
    assert_false(learn(&starts, 1, 40, STARTS_KEPT));
    for (uint64_t id = 2; id <= 9; id++) {
        assert_true(learn(&starts, id, 50 + id, 10));
    }
    for (uint64_t id = 1; id <= 9; id++) {
        assert_int_equal(boot_history_all_of(&starts, id, known), LIMIT_NODES / 9);
        assert_int_equal(known[0].number, id == 1 ? 40 : 50 + id);
        assert_int_equal(known[1].number, known[0].number - 1);
    }
    assert_false(learn(&starts, 1, 40, STARTS_KEPT));
    boot_history_forget(&starts, 1);
    assert_int_equal(boot_history_all_of(&starts, 1, known), 0);
    assert_int_equal(boot_history_all_of(&starts, 2, known), LIMIT_NODES / 9);
    assert_int_equal(boot_history_save(&starts, &err), 0);
    boot_history_fini(&starts);
    starts = open_starts(fake);
    assert_int_equal(boot_history_of(&starts, 9).number, 59);
    boot_history_fini(&starts);
    fake_free(fake);
}

/* The newer slot is spoiled: the older one counts. Both: nothing is known. */
static void a_spoiled_slot_costs_what_it_held(void **state)
{
    struct fake_env *fake = new_disk();
    struct err err;
    struct boot_history starts;
    for (uint64_t i = 1; i <= 3; i++) {
        starts = begin(fake, i);
        boot_history_fini(&starts);
    }
    struct env_file *file;
    assert_int_equal(env_file_open(&fake->env, "data/starts", ENV_FILE_WRITE, &file, &err), 0);
    assert_int_equal(env_file_write(&fake->env, file, 3 % 2 * STARTS_SLOT_BYTES + 30, "x", 1, &err),
                     0);
    starts = open_starts(fake);
    assert_int_equal(boot_history_newest(&starts).number, 2);
    boot_history_fini(&starts);
    assert_int_equal(env_file_write(&fake->env, file, 0, "xxxx", 4, &err), 0);
    starts = open_starts(fake);
    assert_int_equal(starts.own_count, 0);
    assert_true(is_older(&starts, 3, 3));
    boot_history_fini(&starts);
    env_file_close(&fake->env, file);
    fake_free(fake);
}

static void a_disk_is_older_than_a_start_that_it_does_not_know(void **state)
{
    struct fake_env *fake = new_disk();
    struct boot_history starts;
    for (uint64_t i = 1; i <= 5; i++) {
        starts = begin(fake, 10 * i);
        if (i < 5) {
            boot_history_fini(&starts);
        }
    }
    assert_false(is_older(&starts, 0, 0)); /* nobody has heard of it */
    assert_false(is_older(&starts, 5, 50));
    assert_false(is_older(&starts, 2, 20));
    assert_true(is_older(&starts, 6, 60));
    assert_true(is_older(&starts, 5, 51)); /* the same number, used twice */
    assert_true(is_older(&starts, 3, 31)); /* and three starts later it still shows */
    boot_history_fini(&starts);
    fake_free(fake);
}

/* Once adopted, neither start is unknown any more: not the forgotten one, and not the one that had
 * its number. */
static void adopting_ends_it(void **state)
{
    struct fake_env *fake = new_disk();
    struct err err;
    struct boot_history starts = begin(fake, 10);
    assert_true(is_older(&starts, 1, 11));
    boot_history_adopt(&starts, &(struct boot_history_mark){ 1, 11 }, 1, 10);
    assert_int_equal(boot_history_save(&starts, &err), 0);
    boot_history_fini(&starts);
    starts = open_starts(fake);
    assert_int_equal(boot_history_newest(&starts).number, 2);
    assert_false(is_older(&starts, 1, 11));
    assert_false(is_older(&starts, 1, 10));
    assert_false(is_older(&starts, 2, 10));
    boot_history_adopt(&starts, &(struct boot_history_mark){ 9, 90 }, 1, 10);
    assert_int_equal(boot_history_newest(&starts).number, 10);
    assert_false(is_older(&starts, 9, 90));
    assert_true(is_older(&starts, 8, 80));
    boot_history_fini(&starts);
    fake_free(fake);
}

/* Another node may have been away since any of them. */
static void all_lost_starts_are_adopted(void **state)
{
    struct fake_env *fake = new_disk();
    struct boot_history starts = begin(fake, 10);
    const struct boot_history_mark lost[] = { { 2, 21 }, { 3, 31 }, { 4, 41 } };
    boot_history_begin(&starts, 20);
    assert_true(is_older(&starts, 4, 41));
    assert_true(is_older(&starts, 2, 21));
    boot_history_adopt(&starts, lost, 3, 20);
    assert_int_equal(boot_history_newest(&starts).number, 5);
    for (size_t i = 0; i < 3; i++) {
        assert_false(is_older(&starts, lost[i].number, lost[i].boot_id));
    }
    assert_false(is_older(&starts, 2, 20));
    assert_true(is_older(&starts, 3, 30)); /* nobody has told of that one */
    for (uint32_t i = 1; i < starts.own_count; i++) {
        assert_true(starts.own[i - 1].number <= starts.own[i].number);
    }
    boot_history_fini(&starts);
    fake_free(fake);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(starts_are_numbered_and_kept),
        cmocka_unit_test(others_are_remembered),
        cmocka_unit_test(others_share_the_room),
        cmocka_unit_test(a_spoiled_slot_costs_what_it_held),
        cmocka_unit_test(a_disk_is_older_than_a_start_that_it_does_not_know),
        cmocka_unit_test(adopting_ends_it),
        cmocka_unit_test(all_lost_starts_are_adopted),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
