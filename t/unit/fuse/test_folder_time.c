/* Times of folders against the in-memory cluster: names that come and go move them, at the price of one
 * write a second, and nothing that others set or deleted meanwhile comes back. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "fake_cairn.h"
#include "fuse/op/op.h"

static const struct mapping everything;
static struct mount mount;

static int set_up(void **state)
{
    struct cairn *cairn;
    assert_int_equal(cairn_open(&(struct cairn_options){ 0 }, &cairn, NULL), 0);
    mount_init(&mount, cairn, &everything);
    return 0;
}

static int tear_down(void **state)
{
    cairn_close(mount.cairn);
    inode_table_fini(&mount.inodes);
    return 0;
}

static struct cairn_result call(enum cairn_verb verb, const char *key, uint64_t mtime_us)
{
    struct cairn_request request = { .verb = verb, .key = key, .key_size = strlen(key) };
    struct cairn_result result = { 0 };
    if (verb == CAIRN_PUT || verb == CAIRN_SETATTR) {
        request.attributes.mask = CAIRN_ATTR_FLAGS | (mtime_us != 0 ? CAIRN_ATTR_MTIME : 0);
        request.attributes.flags = CAIRN_FLAG_DIRECTORY;
        request.attributes.mtime_us = mtime_us;
    }
    cairn_call(mount.cairn, &request, &result);
    return result;
}

static uint64_t recorded_us(const char *key)
{
    struct cairn_result result = call(CAIRN_GET_META, key, 0);
    assert_int_equal(result.status, 0);
    return meta_mtime_us(&result.meta);
}

static void work(void)
{
    for (int i = 0; i < 100; i++) {
        mount_tick(&mount);
        cairn_step(mount.cairn);
    }
}

static void test_many_names_cost_one_write(void **state)
{
    struct fake_cairn_counts before, after;
    uint64_t start_us = clock_wall_us(&mount);
    call(CAIRN_PUT, "d/", 1000000);
    fake_cairn_counts(mount.cairn, &before);
    for (int i = 0; i < 1000; i++) {
        folder_time_move(&mount, "d", 1);
        mount_tick(&mount);
        cairn_step(mount.cairn);
    }
    work();
    fake_cairn_counts(mount.cairn, &after);
    assert_int_equal(after.setattrs - before.setattrs, 1);
    assert_in_range(recorded_us("d/"), start_us, clock_wall_us(&mount));
    assert_true(folder_time_shown(&mount, "d", 1, NULL, recorded_us("d/")) > recorded_us("d/"));
    while (folder_time_finish(&mount)) {
        cairn_step(mount.cairn);
    }
    uint64_t recorded = recorded_us("d/");
    assert_int_equal(folder_time_shown(&mount, "d", 1, NULL, recorded), recorded);
}

static void test_a_time_that_was_set_stays(void **state)
{
    call(CAIRN_PUT, "d/", 1000000);
    folder_time_move(&mount, "d", 1);
    work();
    folder_time_move(&mount, "d", 1); /* waits for its second */
    folder_time_forget(&mount, "d", 1);
    call(CAIRN_SETATTR, "d/", 2000000);
    assert_false(folder_time_finish(&mount));
    work();
    assert_int_equal(recorded_us("d/"), 2000000);
    assert_int_equal(folder_time_shown(&mount, "d", 1, NULL, 2000000), 2000000);
}

static void test_a_time_that_another_host_sets_stays(void **state)
{
    call(CAIRN_PUT, "d/", 1000000);
    folder_time_move(&mount, "d", 1);
    work();
    folder_time_move(&mount, "d", 1);
    call(CAIRN_SETATTR, "d/", 2000000);
    while (folder_time_finish(&mount)) {
        cairn_step(mount.cairn);
    }
    assert_int_equal(recorded_us("d/"), 2000000);
}

/* The kernel looks the folder up before a name comes or goes. */
static void look_up(const char *path)
{
    char key[64];
    snprintf(key, sizeof key, "%s/", path);
    struct cairn_result result = call(CAIRN_GET_META, key, 0);
    struct inode *inode = inode_at_path(&mount.inodes, path, strlen(path), true);
    inode->lookups = 1;
    mount_note_fresh(inode, &result.meta, 0);
}

static void finish_all(void)
{
    while (folder_time_finish(&mount)) {
        cairn_step(mount.cairn);
    }
}

static void test_a_time_set_before_the_first_write_stays(void **state)
{
    for (uint64_t set_us = 1000000; set_us <= 3000000; set_us += 1000000) {
        call(CAIRN_PUT, "d/", 2000000);
        look_up("d");
        folder_time_move(&mount, "d", 1);
        call(CAIRN_SETATTR, "d/", set_us); /* the second is the time that it had */
        struct cairn_result record = call(CAIRN_GET_META, "d/", 0);
        assert_int_equal(folder_time_shown(&mount, "d", 1, &record.meta, set_us), set_us);
        finish_all();
        assert_int_equal(recorded_us("d/"), set_us);
    }
}

static void test_other_changes_of_the_record_keep_nothing(void **state)
{
    uint64_t start_us = clock_wall_us(&mount);
    struct cairn_request chmod = { .verb = CAIRN_SETATTR,
                                   .key = "d/",
                                   .key_size = 2,
                                   .attributes = { .mask = CAIRN_ATTR_MODE, .mode = 0700 } };
    struct cairn_result result;
    call(CAIRN_PUT, "d/", 2000000);
    look_up("d");
    folder_time_move(&mount, "d", 1);
    cairn_call(mount.cairn, &chmod, &result);
    finish_all();
    assert_in_range(recorded_us("d/"), start_us, clock_wall_us(&mount));
    /* Another mount's write for an earlier name. */
    start_us = clock_wall_us(&mount);
    folder_time_move(&mount, "d", 1);
    call(CAIRN_SETATTR, "d/", start_us - 1000000);
    finish_all();
    assert_in_range(recorded_us("d/"), start_us, clock_wall_us(&mount));
}

static void delete_first(void *ctx, const struct cairn_request *request)
{
    if (request->verb == CAIRN_SETATTR) {
        struct cairn *other = ctx;
        struct cairn_request set = { .verb = CAIRN_DELETE,
                                     .key = request->key,
                                     .key_size = request->key_size };
        struct cairn_result result;
        cairn_call(other, &set, &result);
    }
}

static void test_a_deleted_folder_stays_deleted(void **state)
{
    struct cairn *other = fake_cairn_share(mount.cairn);
    call(CAIRN_PUT, "d/", 1000000);
    fake_cairn_hook(mount.cairn, delete_first, other);
    folder_time_move(&mount, "d", 1);
    work();
    fake_cairn_hook(mount.cairn, NULL, NULL);
    assert_int_equal(call(CAIRN_GET_META, "d/", 0).status, CAIRN_NOT_FOUND);
    cairn_close(other);
}

static void test_folders_without_a_record_get_none(void **state)
{
    call(CAIRN_PUT, "users/42", 0);
    folder_time_move(&mount, "users", 5);
    folder_time_move(&mount, "", 0);
    work();
    assert_int_equal(fake_cairn_keys(mount.cairn), 1);
    assert_true(folder_time_shown(&mount, "users", 5, NULL, 1000000) > 1000000);
    assert_true(folder_time_shown(&mount, "", 0, NULL, 1000000) > 1000000);
    assert_false(folder_time_finish(&mount));
}

#define TEST(function) cmocka_unit_test_setup_teardown(function, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_many_names_cost_one_write),
        TEST(test_a_time_that_was_set_stays),
        TEST(test_a_time_that_another_host_sets_stays),
        TEST(test_a_deleted_folder_stays_deleted),
        TEST(test_folders_without_a_record_get_none),
        TEST(test_a_time_set_before_the_first_write_stays),
        TEST(test_other_changes_of_the_record_keep_nothing),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
