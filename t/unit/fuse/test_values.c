/* The cache of values returns only the requested version, and stays within its bound. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "fuse/names/values.h"

static struct span text(const char *string)
{
    return span_of(string, strlen(string));
}

static void test_only_that_version_is_found(void **state)
{
    struct values values;
    values_init(&values);
    values_put(&values, text("a"), 7, text("seven"));
    values_put(&values, text("b"), 7, text("other"));
    assert_null(values_find(&values, text("a"), 8).data);
    assert_true(span_equal(values_find(&values, text("a"), 7), text("seven")));
    values_put(&values, text("b"), 9, text(""));
    assert_null(values_find(&values, text("b"), 7).data);
    assert_non_null(values_find(&values, text("b"), 9).data);
    values_drop(&values, text("a"));
    values_drop(&values, text("b"));
    assert_null(values_find(&values, text("b"), 9).data);
    assert_int_equal(values.short_in_memory.bytes, 0);
    values_fini(&values);
}

static void put_many(struct values *values, const char *prefix, int count, size_t size)
{
    char key[32], *bytes = calloc(1, size);
    for (int i = 0; i < count; i++) {
        snprintf(key, sizeof key, "%s%d", prefix, i);
        values_put(values, text(key), 5, span_of(bytes, size));
        assert_in_range(values->short_in_memory.bytes + values->long_in_memory.bytes, 1,
                        VALUES_BYTES_MAX);
    }
    free(bytes);
}

static void test_least_recently_used_is_evicted(void **state)
{
    struct values values;
    values_init(&values);
    put_many(&values, "a", 40, 1 << 20);
    assert_non_null(values_find(&values, text("a0"), 5).data);
    put_many(&values, "b", 40, 1 << 20);
    assert_non_null(values_find(&values, text("a0"), 5).data);
    assert_null(values_find(&values, text("a1"), 5).data);
    assert_non_null(values_find(&values, text("b39"), 5).data);
    values_fini(&values);
}

static void test_short_and_long_values_leave_each_other_room(void **state)
{
    struct values values;
    values_init(&values);
    put_many(&values, "source", 1000, 10000);
    put_many(&values, "photo", 10, 8 << 20);
    assert_non_null(values_find(&values, text("source0"), 5).data);
    put_many(&values, "object", 700, 100000);
    assert_null(values_find(&values, text("source0"), 5).data);
    assert_non_null(values_find(&values, text("photo9"), 5).data);
    values_fini(&values);
}

static void test_a_reference_outlasts_its_value(void **state)
{
    struct values values;
    values_init(&values);
    values_put(&values, text("a"), 7, text("seven"));
    assert_null(values_ref(&values, text("a"), 8));
    struct value_bytes *bytes = values_ref(&values, text("a"), 7);
    values_put(&values, text("a"), 8, text("eight"));
    values_fini(&values);
    assert_true(span_equal(span_of(bytes->data, bytes->size), text("seven")));
    values_unref(bytes);
}

static void test_a_list_of_chunks_is_not_taken_for_contents(void **state)
{
    struct span key = span_of_string("file"), list = span_of_string("list");
    struct values values;
    values_init(&values);
    values_put_chunks(&values, key, 1, list);
    assert_true(span_equal(values_find_chunks(&values, key, 1), list));
    assert_null(values_find_chunks(&values, key, 2).data);
    assert_null(values_find(&values, key, 1).data);
    assert_null(values_ref(&values, key, 1));
    values_put(&values, key, 2, span_of_string("contents"));
    assert_null(values_find_chunks(&values, key, 1).data);
    assert_null(values_find_chunks(&values, key, 2).data);
    values_fini(&values);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_only_that_version_is_found),
        cmocka_unit_test(test_least_recently_used_is_evicted),
        cmocka_unit_test(test_short_and_long_values_leave_each_other_room),
        cmocka_unit_test(test_a_reference_outlasts_its_value),
        cmocka_unit_test(test_a_list_of_chunks_is_not_taken_for_contents),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
