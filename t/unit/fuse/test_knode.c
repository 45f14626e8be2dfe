/* The knode table: how long knodes and their dentries last, and which names a knode may get. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "fuse/inode/knode.h"
#include "fuse/state.h"

static struct mount mount;
static struct knode *root;

static int set_up(void **state)
{
    mount = (struct mount){ 0 };
    inode_table_init(&mount.inodes);
    knode_table_init(&mount);
    root = knode_find(&mount, INODE_ROOT);
    return 0;
}

static int tear_down(void **state)
{
    knode_table_fini(&mount);
    inode_table_fini(&mount.inodes);
    return 0;
}

/* A lookup that returns a new knode for the file with this id. */
static struct knode *look_up(struct knode *parent, const char *name, bool is_directory, uint64_t id)
{
    struct cairn_meta meta = { .id = id, .version = 1 };
    struct knode *knode =
        knode_new(&mount, inode_get(&mount.inodes, parent->inode, name, is_directory, &meta));
    knode->lookups = 1;
    dentry_add(&mount, knode, parent->number, name);
    knode_place(knode, parent->number, name);
    return knode;
}

static void test_an_inode_lasts_until_its_last_knode_is_forgotten(void **state)
{
    struct knode *first = look_up(root, "f", false, 10), *second = look_up(root, "f", false, 10);
    uint64_t first_number = first->number, second_number = second->number;
    assert_ptr_equal(first->inode, second->inode);
    first->lookups = 3;
    knode_forget(&mount, first, 2);
    assert_ptr_equal(knode_find(&mount, first_number), first);
    knode_forget(&mount, first, 1);
    assert_null(knode_find(&mount, first_number));
    assert_non_null(inode_child(&mount.inodes, root->inode, "f"));
    knode_forget(&mount, second, 5); /* more than it has */
    assert_null(inode_child(&mount.inodes, root->inode, "f"));
    assert_null(dentry_first(&mount, INODE_ROOT, "f"));
    assert_true(look_up(root, "f", false, 10)->number > second_number);
}

static void test_the_preferred_knode_comes_first(void **state)
{
    struct knode *first = look_up(root, "d", true, 10), *second = look_up(root, "d", true, 10);
    assert_ptr_equal(first->inode->knodes.next, &first->sibling);
    knode_prefer(second);
    assert_ptr_equal(first->inode->knodes.next, &second->sibling);
}

static void test_a_name_lists_its_latest_knode_first(void **state)
{
    struct knode *old = look_up(root, "f", false, 10), *new = look_up(root, "f", false, 10);
    struct dentry *dentry = dentry_find(&mount, INODE_ROOT, "f", old->number);
    uint64_t serial = dentry->serial;
    assert_ptr_equal(dentry_first(&mount, INODE_ROOT, "f")->knode, new);
    assert_ptr_equal(dentry_add(&mount, old, INODE_ROOT, "f"), dentry);
    assert_ptr_equal(dentry_first(&mount, INODE_ROOT, "f"), dentry);
    assert_int_not_equal(dentry->serial, serial);
    dentry_remove(&mount, dentry);
    assert_null(dentry_find(&mount, INODE_ROOT, "f", old->number));
    assert_ptr_equal(dentry_first(&mount, INODE_ROOT, "f")->knode, new);
}

/* N1 */
static void test_a_knode_gets_no_second_name(void **state)
{
    struct knode *file = look_up(root, "f", false, 10), *other = look_up(root, "d", true, 11);
    assert_true(knode_may_have_name(file, INODE_ROOT, "f"));
    assert_false(knode_may_have_name(file, INODE_ROOT, "g"));
    assert_false(knode_may_have_name(file, other->number, "f"));
    dentry_remove(&mount, dentry_first(&mount, INODE_ROOT, "f"));
    assert_true(knode_may_have_name(file, other->number, "g"));
}

static void test_a_directory_keeps_its_parent(void **state)
{
    struct knode *moved = look_up(root, "a", true, 10), *other = look_up(root, "b", true, 11);
    dentry_remove(&mount, dentry_first(&mount, INODE_ROOT, "a"));
    assert_true(knode_may_have_name(moved, INODE_ROOT, "c"));
    assert_false(knode_may_have_name(moved, other->number, "a"));
}

/* The kernel may not have processed the later reply yet. */
static void test_a_timeout_outlasts_a_reply_without_one(void **state)
{
    struct knode *knode = look_up(root, "f", false, 10);
    struct dentry *dentry = dentry_first(&mount, INODE_ROOT, "f");
    assert_false(knode_is_timed(knode));
    dentry->timed_until_us = UINT64_MAX;
    dentry->is_reset = false;
    assert_false(knode_is_timed(look_up(root, "f", false, 10)));
    assert_true(dentry->is_reset);
    assert_true(knode_is_timed(knode));
    dentry->timed_until_us = 1;
    assert_false(knode_is_timed(knode));
}

static void test_a_foreign_rename_puts_a_tree_out_of_place(void **state)
{
    struct knode *outer = look_up(root, "a", true, 10), *inner = look_up(outer, "b", true, 11);
    assert_true(knode_is_in_place(&mount, inner));
    inode_move(&mount.inodes, outer->inode, root->inode, "c");
    assert_false(knode_is_in_place(&mount, outer));
    assert_false(knode_is_in_place(&mount, inner));
    knode_place(outer, INODE_ROOT, "c");
    assert_true(knode_is_in_place(&mount, inner));
}

#define TEST(function) cmocka_unit_test_setup_teardown(function, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_an_inode_lasts_until_its_last_knode_is_forgotten),
        TEST(test_the_preferred_knode_comes_first),
        TEST(test_a_name_lists_its_latest_knode_first),
        TEST(test_a_knode_gets_no_second_name),
        TEST(test_a_directory_keeps_its_parent),
        TEST(test_a_timeout_outlasts_a_reply_without_one),
        TEST(test_a_foreign_rename_puts_a_tree_out_of_place),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
