/* The cache of small values returns only the requested version, and stays within its bound. */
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
    assert_int_equal(values.bytes, 0);
    values_fini(&values);
}

static void test_least_recently_used_is_evicted(void **state)
{
    enum { FILES = 200 };
    struct values values;
    char key[16], *bytes = calloc(1, VALUES_ONE_BYTES_MAX + 1);
    values_init(&values);
    values_put(&values, text("large"), 5, span_of(bytes, VALUES_ONE_BYTES_MAX + 1));
    assert_null(values_find(&values, text("large"), 5).data);
    for (int i = 0; i < FILES; i++) {
        snprintf(key, sizeof key, "%d", i);
        values_put(&values, text(key), 5, span_of(bytes, VALUES_ONE_BYTES_MAX));
        assert_in_range(values.bytes, 1, VALUES_BYTES_MAX);
        assert_non_null(values_find(&values, text("0"), 5).data);
    }
    assert_null(values_find(&values, text("1"), 5).data);
    assert_non_null(values_find(&values, text(key), 5).data);
    values_fini(&values);
    free(bytes);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_only_that_version_is_found),
        cmocka_unit_test(test_least_recently_used_is_evicted),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
