/* Tests which keys match a shape (wire/key_shape.h), including near misses. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "wire/key_shape.h"

static void keys_have_their_shape(void **state)
{
    static const struct {
        const char *shape, *yes[8], *no[16];
    } rows[] = {
        { "s", { "0", "9999", "-1", "-9999" }, { "", "-", "-0", "00", "01", "10000", "1a", "+1", "1/", "1/2" } },
        { "i", { "999999999" }, { "2147483647", "9999999999" } },
        { "l", { "999999999999999999", "-999999999999999999" }, { "9223372036854775807" } },
        { "t", { "a", "...", "\xc3\xa9", " ", "~" }, { "", ".", "..", "%", "a%41", "a\tb", "\x7f", "\xc3", "\xed\xa0\x80", "a/b", "/" } },
        { "b", { "t", "f" }, { "true", "", "T" } },
        { "h", { "00", "ab01" }, { "", "%", "a", "AB", "0g" } },
        { "g", { "01234567-89ab-cdef-0123-456789abcdef" },
          { "01234567-89AB-cdef-0123-456789abcdef", "0123456789abcdef0123456789abcdef", "01234567-89ab-cdef-0123-456789abcde" } },
        { "d", { "2026-02-28", "0001-01-01", "9999-12-30" },
          { "0000-01-01", "2026-02-29", "2026-02-30", "2026-13-01", "2026-00-01", "2026-01-00", "2026-1-1", "10000-01-01", "infinity", "0044-03-15 BC" } },
        { "z", { "2026-11-20T22:44:41.000000Z" },
          { "2026-11-20T24:00:00.000000Z", "2026-11-20T22:60:41.000000Z", "2026-11-20T22:44:60.000000Z", "2026-11-20T22:44:41Z", "2026-11-20T22:44:41.000000z" } },
        { "it", { "1/a", "-5/b" }, { "1", "a/1", "1/a/", "1/a/b", "1/", "/a" } },
        { "U", { "a/b%", "\x01", "\xc3\xa9" }, { "", "\xff" } },
        { "A", { "\xff", "/" }, { "" } },
    };
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        assert_true(key_shape_is_valid(rows[i].shape));
        for (size_t k = 0; rows[i].yes[k]; k++) {
            assert_true(key_has_shape(span_of_string(rows[i].yes[k]), rows[i].shape));
        }
        for (size_t k = 0; rows[i].no[k]; k++) {
            assert_false(key_has_shape(span_of_string(rows[i].no[k]), rows[i].shape));
        }
    }
    assert_false(key_has_shape(span_of("a\0b", 3), "U"));
    assert_true(key_has_shape(span_of("a\0b", 3), "A"));
}

static void only_shapes_are_shapes(void **state)
{
    static const char *const bad[] = { "", "x", "tU", "AA", "i/t", "iiiiiiiiiiiiiiiiiiiiiiiiiiiiiiiii" };
    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) {
        assert_false(key_shape_is_valid(bad[i]));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(keys_have_their_shape),
        cmocka_unit_test(only_shapes_are_shapes),
    };
    return cmocka_run_group_tests_name("key shape", tests, NULL, NULL);
}
