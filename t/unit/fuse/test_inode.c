/* The inode table: which inode a record under a name gets, and what moves with a directory. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <errno.h>
#include <stdio.h>

#include "fuse/inode/inode.h"
#include "fuse/inode/meta.h"
#include "fuse/state.h"

static struct mount mount;
static struct inode_table *const table = &mount.inodes;
static uint64_t last_version;

static int set_up(void **state)
{
    mount = (struct mount){ 0 };
    inode_table_init(table);
    knode_table_init(&mount);
    return 0;
}

static int tear_down(void **state)
{
    knode_table_fini(&mount);
    inode_table_fini(table);
    return 0;
}

static struct cairn_meta record(uint64_t id, uint32_t mode)
{
    return (struct cairn_meta){ .id = id,
                                .version = ++last_version,
                                .attributes = { .mask = CAIRN_ATTR_MODE, .mode = mode } };
}

static struct inode *look_up(struct inode *directory, const char *name, bool is_directory,
                             uint64_t id, uint32_t mode)
{
    struct cairn_meta meta = record(id, mode);
    struct inode *inode = inode_get(table, directory, name, is_directory, &meta);
    knode_new(&mount, inode)->lookups = 1;
    return inode;
}

static struct inode *file(struct inode *directory, const char *name, uint64_t id)
{
    return look_up(directory, name, false, id, 0644);
}

static struct inode *directory(struct inode *parent, const char *name, uint64_t id)
{
    return look_up(parent, name, true, id, 0755);
}

static void test_many_inodes_are_found_and_freed(void **state)
{
    size_t empty = table->count;
    struct inode *parent = directory(table->root, "d", 7);
    char path[32];
    for (int i = 0; i < 5000; i++) {
        snprintf(path, sizeof path, "d/n%d", i);
        assert_int_equal(file(parent, path + 2, 100 + i)->shown_number, 100 + i);
    }
    knode_forget(&mount, KNODE(parent->knodes.next), 1);
    for (int i = 0; i < 5000; i++) {
        size_t size = (size_t)snprintf(path, sizeof path, "d/n%d", i);
        struct inode *inode = inode_find_path(table, path, size, false);
        assert_ptr_equal(inode_find(table, inode->number), inode);
        assert_null(inode_find_path(table, path, size, true));
        knode_forget(&mount, KNODE(inode->knodes.next), 1);
    }
    assert_int_equal(table->count, empty);
}

static void test_a_directory_takes_its_entries_along(void **state)
{
    struct inode *old = directory(table->root, "cur", 1), *old_file = file(old, "f", 10);
    struct inode *new = directory(table->root, "cur", 2);
    assert_ptr_not_equal(new, old);
    assert_int_equal(inode_path_error(old_file), ESTALE);
    struct inode *new_file = file(new, "f", 11);
    assert_ptr_not_equal(new_file, old_file);

    assert_ptr_equal(directory(table->root, "old", 1), old);
    assert_string_equal(old_file->path, "old/f");
    assert_int_equal(inode_path_error(old_file), 0);
    assert_int_equal(old_file->meta.version, 0);
    assert_string_equal(new_file->path, "cur/f");
}

static void test_a_directory_never_moves_below_itself(void **state)
{
    struct inode *outer = directory(table->root, "a", 1), *inner = directory(outer, "b", 2);
    assert_ptr_not_equal(directory(inner, "a", 1), outer);
    assert_string_equal(inner->path, "a/b");
}

static void test_a_closed_file_is_rebound_only_with_equal_rights(void **state)
{
    struct inode *inode = file(table->root, "f", 10);
    assert_ptr_equal(file(table->root, "f", 11), inode);
    assert_int_equal(inode->shown_number, 11);
    assert_ptr_not_equal(look_up(table->root, "f", false, 12, 0600), inode);
    assert_true(inode->is_displaced);
}

static void test_an_open_file_keeps_its_id(void **state)
{
    struct inode *inode = inode_ref(file(table->root, "log", 10));
    assert_ptr_not_equal(file(table->root, "log", 11), inode);
    assert_int_equal(inode->id, 10);
    assert_ptr_equal(file(table->root, "log.1", 10), inode);
    assert_int_equal(inode_path_error(inode), 0);
}

/* file/versions.c raises st_ino when readers stay behind with an old version. */
static void test_a_raised_number_lasts_while_the_file_is_open(void **state)
{
    struct inode *inode = inode_ref(file(table->root, "f", 10));
    inode->shown_number++;
    assert_int_equal(file(table->root, "f", 10)->shown_number, 11);
    inode_unref(table, inode);
    assert_int_equal(file(table->root, "f", 10)->shown_number, 10);
}

static void test_a_listing_changes_no_name(void **state)
{
    struct inode *moved = directory(table->root, "new", 1);
    struct cairn_meta outdated = record(1, 0755);
    assert_null(inode_get_listed(table, table->root, "old", true, &outdated));
    assert_string_equal(moved->path, "new");
}

static void test_ancestors_count_the_slashes_of_the_key(void **state)
{
    static const struct mapping below = { "p/q/", 4 };
    uint64_t ids[INODE_DEPTH_MAX];
    table->mapping = &below;
    struct inode *implicit = inode_get(table, directory(table->root, "a", 5), "b", true, NULL);
    struct inode *inode = file(directory(implicit, "c", 6), "f", 10);
    assert_int_equal(inode_ancestors(table, inode, ids), 5);
    assert_memory_equal(ids, ((uint64_t[]){ 0, 0, 5, 0, 6 }), 5 * sizeof *ids);
}

/* A mount of 0.1.0 may have died while it had claimed the record. */
static void test_a_claimed_time_reads_correctly(void **state)
{
    for (int64_t us = -1700000000000000; us <= 1700000000000000; us += 3400000000000000) {
        for (uint64_t claimant = 0; claimant <= 15; claimant++) {
            struct cairn_meta meta = { .attributes.mask = CAIRN_ATTR_MTIME };
            meta.attributes.mtime_us = (uint64_t)us ^ (uint64_t)1 << 62 ^ claimant << 58;
            assert_int_equal(meta_mtime_us(&meta), (uint64_t)us);
        }
    }
}

#define TEST(function) cmocka_unit_test_setup_teardown(function, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_many_inodes_are_found_and_freed),
        TEST(test_a_directory_takes_its_entries_along),
        TEST(test_a_directory_never_moves_below_itself),
        TEST(test_a_closed_file_is_rebound_only_with_equal_rights),
        TEST(test_an_open_file_keeps_its_id),
        TEST(test_a_raised_number_lasts_while_the_file_is_open),
        TEST(test_a_listing_changes_no_name),
        TEST(test_ancestors_count_the_slashes_of_the_key),
        TEST(test_a_claimed_time_reads_correctly),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
