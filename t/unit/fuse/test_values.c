/* Bytes of closed files: given back once, only of the version that is asked for, and within a bound. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "fuse/names/values.h"

static bool give(struct values *values, const char *key, uint64_t version, const char *text)
{
    size_t size = strlen(text);
    uint8_t *bytes = malloc(size + 1);
    memcpy(bytes, text, size + 1);
    bool is_taken = values_give(values, key, strlen(key), version, bytes, size);
    if (!is_taken) {
        free(bytes);
    }
    return is_taken;
}

/* The text, to be freed; NULL: there is none. */
static char *take(struct values *values, const char *key, uint64_t version)
{
    uint8_t *bytes;
    size_t size;
    bool is_there = values_take(values, key, strlen(key), version, &bytes, &size);
    assert_true(!is_there || strlen((char *)bytes) == size);
    return is_there ? (char *)bytes : NULL;
}

static void test_only_that_version_comes_back(void **state)
{
    struct values values;
    values_init(&values);
    assert_true(give(&values, "a", 7, "seven"));
    assert_true(give(&values, "b", 7, "other"));
    assert_null(take(&values, "a", 8));
    char *text = take(&values, "a", 7);
    assert_string_equal(text, "seven");
    free(text);
    assert_null(take(&values, "a", 7));
    assert_true(give(&values, "b", 9, "newer"));
    assert_null(take(&values, "b", 7));
    values_drop(&values, "b", 1);
    assert_null(take(&values, "b", 9));
    assert_int_equal(values.bytes, 0);
    hashtab_fini(&values.by_key);
}

static void test_what_was_used_last_stays(void **state)
{
    enum { FILES = 200, SIZE = 1 << 20 };
    struct values values;
    char key[16], *text = malloc(SIZE + 2);
    values_init(&values);
    memset(text, 'x', SIZE + 1);
    text[SIZE + 1] = 0;
    assert_false(give(&values, "large", 5, text));
    text[SIZE - 100] = 0;
    for (int i = 0; i < FILES; i++) {
        snprintf(key, sizeof key, "%d", i);
        assert_true(give(&values, key, 5, text));
        assert_in_range(values.bytes, 1, 32 << 20);
    }
    assert_null(take(&values, "0", 5));
    for (int i = 0; i < FILES; i++) {
        snprintf(key, sizeof key, "%d", i);
        char *found = take(&values, key, 5);
        assert_true(i < FILES - 20 || found != NULL);
        free(found);
    }
    assert_int_equal(values.bytes, 0);
    hashtab_fini(&values.by_key);
    free(text);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_only_that_version_comes_back),
        cmocka_unit_test(test_what_was_used_last_stays),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
