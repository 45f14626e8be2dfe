/* Directory times, against the in-memory cluster. Changes of entries advance them at the cost of one
 * write a second, and never undo what another client has set or deleted meanwhile. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "fake_cairn.h"
#include "fuse/inode/known.h"
#include "fuse/ops/tick.h"
#include "fuse/inode/meta.h"
#include "fuse/names/dir_time.h"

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
    knode_table_fini(&mount);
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

/* The kernel looks a directory up before it changes its entries. */
static struct inode *look_up(const char *name)
{
    char key[64];
    snprintf(key, sizeof key, "%s/", name);
    struct cairn_result result = call(CAIRN_GET_META, key, 0);
    struct inode *inode = inode_get(&mount.inodes, mount.inodes.root, name, true,
                                    result.status == 0 ? &result.meta : NULL);
    knode_new(&mount, inode)->lookups = 1;
    return inode;
}

static uint64_t shown_us(const char *name)
{
    const struct inode *inode = look_up(name);
    return mount_mtime_us(&mount, inode, inode->has_meta ? &inode->meta : NULL);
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
    struct inode *directory = look_up("d");
    fake_cairn_counts(mount.cairn, &before);
    for (int i = 0; i < 1000; i++) {
        dir_time_touch(&mount, directory, 0, &mount.runs.others);
        mount_tick(&mount);
        cairn_step(mount.cairn);
    }
    work();
    fake_cairn_counts(mount.cairn, &after);
    assert_int_equal(after.setattrs - before.setattrs, 1);
    assert_in_range(recorded_us("d/"), start_us, clock_wall_us(&mount));
    assert_true(shown_us("d") > recorded_us("d/"));
    while (dir_time_flush(&mount, UINT64_MAX)) {
        cairn_step(mount.cairn);
    }
    uint64_t recorded = recorded_us("d/");
    assert_int_equal(shown_us("d"), recorded);
}

static void test_a_late_write_keeps_the_ctime(void **state)
{
    uint64_t created_us = call(CAIRN_PUT, "d/", 1000000).meta.time_us;
    struct inode *directory = look_up("d");
    dir_time_created(&mount, directory);
    dir_time_touch(&mount, directory, 0, &mount.runs.others);
    directory->modified_us -= 500 * 1000;
    while (dir_time_flush(&mount, UINT64_MAX)) {
        cairn_step(mount.cairn);
    }
    struct cairn_result record = call(CAIRN_GET_META, "d/", 0);
    assert_true(meta_mtime_us(&record.meta) > 1000000);
    assert_int_equal(meta_ctime_us(&record.meta), created_us);
}

static void test_a_time_that_another_host_sets_stays(void **state)
{
    call(CAIRN_PUT, "d/", 1000000);
    dir_time_touch(&mount, look_up("d"), 0, &mount.runs.others);
    work();
    dir_time_touch(&mount, look_up("d"), 0, &mount.runs.others);
    call(CAIRN_SETATTR, "d/", 2000000);
    while (dir_time_flush(&mount, UINT64_MAX)) {
        cairn_step(mount.cairn);
    }
    assert_int_equal(recorded_us("d/"), 2000000);
}

static void finish_all(void)
{
    while (dir_time_flush(&mount, UINT64_MAX)) {
        cairn_step(mount.cairn);
    }
}

static void test_a_time_set_before_the_first_write_stays(void **state)
{
    for (uint64_t set_us = 1000000; set_us <= 3000000; set_us += 1000000) {
        call(CAIRN_PUT, "d/", 2000000);
        dir_time_touch(&mount, look_up("d"), 0, &mount.runs.others);
        call(CAIRN_SETATTR, "d/", set_us); /* the second is the time that it had */
        assert_int_equal(shown_us("d"), set_us);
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
    dir_time_touch(&mount, look_up("d"), 0, &mount.runs.others);
    cairn_call(mount.cairn, &chmod, &result);
    finish_all();
    assert_in_range(recorded_us("d/"), start_us, clock_wall_us(&mount));
    /* Another mount's write for an earlier name. */
    start_us = clock_wall_us(&mount);
    dir_time_touch(&mount, look_up("d"), 0, &mount.runs.others);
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

static void test_a_deleted_directory_stays_deleted(void **state)
{
    struct cairn *other = fake_cairn_share(mount.cairn);
    call(CAIRN_PUT, "d/", 1000000);
    fake_cairn_hook(mount.cairn, delete_first, other);
    dir_time_touch(&mount, look_up("d"), 0, &mount.runs.others);
    work();
    fake_cairn_hook(mount.cairn, NULL, NULL);
    assert_int_equal(call(CAIRN_GET_META, "d/", 0).status, CAIRN_NOT_FOUND);
    cairn_close(other);
}

static void test_directories_without_a_record_get_none(void **state)
{
    call(CAIRN_PUT, "users/42", 0);
    mount.started_us = 1000000;
    dir_time_touch(&mount, look_up("users"), 0, &mount.runs.others);
    dir_time_touch(&mount, mount.inodes.root, 0, &mount.runs.others);
    work();
    assert_int_equal(fake_cairn_keys(mount.cairn), 1);
    assert_true(shown_us("users") > 1000000);
    assert_true(mount_mtime_us(&mount, mount.inodes.root, NULL) > 1000000);
    assert_false(dir_time_flush(&mount, UINT64_MAX));
}

#define TEST(function) cmocka_unit_test_setup_teardown(function, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_many_names_cost_one_write),
        TEST(test_a_late_write_keeps_the_ctime),
        TEST(test_a_time_that_another_host_sets_stays),
        TEST(test_a_deleted_directory_stays_deleted),
        TEST(test_directories_without_a_record_get_none),
        TEST(test_a_time_set_before_the_first_write_stays),
        TEST(test_other_changes_of_the_record_keep_nothing),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
