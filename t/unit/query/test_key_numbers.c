/* Compares walks over numbered keys with sorted lists of printed numbers, and tests which keys count
 * as numbered. */
#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "query/key_numbers.h"

#define COUNT(array) (sizeof(array) / sizeof *(array))

enum { TEXT_BYTES = 32 };

static struct key_numbers numbers_of(int64_t first, uint32_t count)
{
    return (struct key_numbers){ span_of_string("t/"), first, count };
}

static int compare_texts(const void *a, const void *b)
{
    return strcmp(a, b);
}

/* `sorted` has all keys of the numbers. */
static void check_walk(const struct key_numbers *numbers, char sorted[][TEXT_BYTES],
                       const char *from, const char *to, bool is_reverse)
{
    struct key_number_walk walk;
    struct span key;
    key_number_walk_init(&walk, numbers, span_of_string(from), span_of_string(to), is_reverse);
    for (uint32_t i = 0; i < numbers->count; i++) {
        const char *expected = sorted[is_reverse ? numbers->count - 1 - i : i];
        if (strcmp(expected, from) >= 0 && (!to[0] || strcmp(expected, to) < 0)) {
            assert_true(key_number_walk_next(&walk, &key));
            assert_true(span_equal(key, span_of_string(expected)));
            assert_true(key_numbers_have(numbers, key));
        }
    }
    assert_false(key_number_walk_next(&walk, &key));
}

static void test_walks_list_the_keys_in_order(void **state)
{
    static const struct {
        int64_t first;
        uint32_t count;
    } intervals[] = { { 0, 1 },           { -1, 1 },
                      { 1, 1000 },        { 1001, 1000 },
                      { -130, 100 },      { -4000, LIMIT_SCAN_NUMBERS },
                      { INT64_MIN, 300 }, { INT64_MAX - 299, 300 },
                      { 9900, 200 },      { 999999999999999900, 200 } };
    static const char *const bounds[] = { "",      "a",       "t/",     "t/-",  "t/-100", "t/0",
                                          "t/100", "t/100\1", "t/1500", "t/99", "u" };
    static char sorted[LIMIT_SCAN_NUMBERS][TEXT_BYTES];
    for (size_t i = 0; i < COUNT(intervals); i++) {
        struct key_numbers numbers = numbers_of(intervals[i].first, intervals[i].count);
        for (uint32_t k = 0; k < numbers.count; k++) {
            snprintf(sorted[k], TEXT_BYTES, "t/%" PRId64, numbers.first + k);
        }
        qsort(sorted, numbers.count, TEXT_BYTES, compare_texts);
        for (size_t k = 0; k < 2 * COUNT(bounds) * COUNT(bounds); k++) {
            check_walk(&numbers, sorted, bounds[k / 2 % COUNT(bounds)],
                       bounds[k / 2 / COUNT(bounds)], k % 2);
        }
    }
}

static void test_only_plain_numbers_count(void **state)
{
    static const char *const others[] = { "t/",   "t/-",  "t/-0", "t/00",  "t/07", "t/-07", "t/+7",
                                          "t/7x", "t/7/", "t/ 7", "t/-11", "t/11", "u/7",   "7" };
    struct key_numbers numbers = numbers_of(-10, 21);
    for (size_t i = 0; i < COUNT(others); i++) {
        assert_false(key_numbers_have(&numbers, span_of_string(others[i])));
        assert_true(key_numbers_have(&(struct key_numbers){ 0 }, span_of_string(others[i])));
    }
    assert_false(key_numbers_have(&numbers, span_of_string("t/18446744073709551617")));
    numbers = numbers_of(INT64_MIN, 10);
    assert_false(key_numbers_have(&numbers, span_of_string("t/9223372036854775808")));
    numbers = numbers_of(INT64_MAX, 1);
    assert_false(key_numbers_have(&numbers, span_of_string("t/-9223372036854775809")));
}

static void test_limits(void **state)
{
    static const uint8_t prefix[LIMIT_KEY_BYTES];
    struct key_numbers numbers = { span_of(prefix, LIMIT_KEY_BYTES - KEY_NUMBER_BYTES_MAX),
                                   INT64_MAX - LIMIT_SCAN_NUMBERS + 1, LIMIT_SCAN_NUMBERS };
    struct key_numbers too_many = numbers_of(0, LIMIT_SCAN_NUMBERS + 1);
    struct key_numbers too_great = numbers_of(INT64_MAX, 2);
    assert_true(key_numbers_are_valid(&numbers));
    numbers.prefix.size++;
    assert_false(key_numbers_are_valid(&numbers));
    assert_false(key_numbers_are_valid(&too_many));
    assert_false(key_numbers_are_valid(&too_great));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_walks_list_the_keys_in_order),
        cmocka_unit_test(test_only_plain_numbers_count),
        cmocka_unit_test(test_limits),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
