/* What two records say about a file's bytes, against the in-memory cluster. The writes are described
 * as the mount describes them, and each also shows that the mount predicts the stored stamp. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "client/files/record_stamp.h"
#include "fake_cairn.h"
#include "fuse/inode/meta.h"

enum { FILE_ID = 77 };

static struct cairn *cairn;

static int set_up(void **state)
{
    return cairn_open(&(struct cairn_options){ 0 }, &cairn, NULL);
}

static int tear_down(void **state)
{
    cairn_close(cairn);
    return 0;
}

/* Returns the record after the write. */
static struct cairn_meta store(enum cairn_verb verb, size_t size, struct cairn_attributes attributes)
{
    static const char zeroes[16];
    struct cairn_request request = { .verb = verb,
                                     .key = "f",
                                     .key_size = 1,
                                     .value = zeroes,
                                     .value_size = size,
                                     .attributes = attributes,
                                     .id = FILE_ID };
    struct cairn_result result;
    assert_int_equal(cairn_call(cairn, &request, &result), 0);
    request = (struct cairn_request){ .verb = CAIRN_GET_META, .key = "f", .key_size = 1 };
    assert_int_equal(cairn_call(cairn, &request, &result), 0);
    return result.meta;
}

static struct cairn_attributes at_time(uint64_t mtime_us)
{
    return (struct cairn_attributes){ .mask = CAIRN_ATTR_MTIME, .mtime_us = mtime_us };
}

/* All these puts have one modification time, so only the stamp tells them apart. */
static struct cairn_meta put(const struct cairn_meta *before, enum meta_change change, size_t size,
                             bool is_unfinished)
{
    struct cairn_attributes sent = at_time(1), predicted = before ? before->attributes : sent;
    meta_describe_change(cairn, &sent, before, change, is_unfinished);
    struct cairn_meta after = store(CAIRN_PUT, size, sent);
    data_merge_attributes(&predicted, &sent);
    assert_int_equal(record_stamp(&predicted), record_stamp(&after.attributes));
    assert_int_equal(record_stamp_stated(&predicted), 0);
    assert_int_equal(meta_is_unfinished(&after), is_unfinished);
    return after;
}

static void test_the_greatest_change_counts(void **state)
{
    struct cairn_meta records[5] = { put(NULL, META_REWRITTEN, 4, false) };
    for (int change = META_SAME; change <= META_REWRITTEN; change++) {
        const struct cairn_meta *before = &records[change];
        records[change + 1] = put(before, change, change == META_SAME ? 4 : 8, false);
        assert_int_equal(meta_change_since(before, &records[change + 1]), change);
        assert_int_equal(meta_change_since(&records[0], &records[change + 1]), change);
        assert_int_equal(meta_is_log(&records[change + 1]), change == META_APPENDED);
    }
    struct cairn_meta appended = put(&records[4], META_APPENDED, 9, false);
    assert_int_equal(meta_change_since(&records[3], &appended), META_REWRITTEN);
    struct cairn_meta shorter = put(&appended, META_EDITED, 2, false);
    assert_int_equal(meta_change_since(&appended, &shorter), META_REWRITTEN);
}

static void test_another_writer_rewrites_even_with_equal_size_and_time(void **state)
{
    struct cairn_meta before = store(CAIRN_PUT, 4, at_time(1));
    for (int i = 0; i < 2 * STAMP_REWRITES_MAX; i++) {
        struct cairn_meta after = store(CAIRN_PUT, 4, before.attributes);
        assert_int_equal(meta_change_since(&before, &after), META_REWRITTEN);
        before = after;
    }
}

static void test_a_file_of_an_earlier_release(void **state)
{
    struct cairn_meta old = store(CAIRN_PUT, 4, at_time(5)), other = old;
    assert_int_equal(record_stamp(&old.attributes), 0);
    assert_int_equal(meta_change_since(&old, &other), META_SAME);
    other.size++;
    assert_int_equal(meta_change_since(&old, &other), META_REWRITTEN);
    struct cairn_meta touched = store(CAIRN_SETATTR, 0, at_time(6));
    assert_int_equal(meta_change_since(&old, &touched), META_SAME);
    struct cairn_meta appended = put(&old, META_APPENDED, 8, false);
    assert_int_equal(meta_change_since(&old, &appended), META_APPENDED);
}

static void test_a_log_that_appends_have_created(void **state)
{
    struct cairn_meta log = put(NULL, META_APPENDED, 1, true);
    log = put(&log, META_APPENDED, 2, false);
    assert_int_equal(meta_change_since(NULL, &log), META_APPENDED);
    log = put(&log, META_EDITED, 2, false);
    log = put(&log, META_APPENDED, 3, false);
    assert_int_equal(meta_change_since(NULL, &log), META_REWRITTEN);
}

static void test_the_close_clears_only_the_mark(void **state)
{
    struct cairn_meta open = put(NULL, META_REWRITTEN, 4, true);
    struct cairn_attributes sent = { 0 };
    meta_describe_change(cairn, &sent, NULL, META_SAME, false);
    struct cairn_meta closed = store(CAIRN_SETATTR, 0, sent);
    assert_false(meta_is_unfinished(&closed));
    assert_int_equal(meta_change_since(&open, &closed), META_SAME);
    data_merge_attributes(&open.attributes, &sent);
    assert_int_equal(record_stamp(&open.attributes), record_stamp(&closed.attributes));
}

#define TEST(function) cmocka_unit_test_setup_teardown(function, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_the_greatest_change_counts),
        TEST(test_another_writer_rewrites_even_with_equal_size_and_time),
        TEST(test_a_file_of_an_earlier_release),
        TEST(test_a_log_that_appends_have_created),
        TEST(test_the_close_clears_only_the_mark),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
