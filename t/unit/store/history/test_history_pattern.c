/* Tests the patterns of exclusions: what they match, and which are refused. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "store/history/history_pattern.h"

static const char *check(const char *pattern)
{
    struct span bad;
    return history_patterns_check(span_of(pattern, strlen(pattern) + 1), &bad);
}

static void test_matches(void **state)
{
    (void)state;
    static const struct {
        const char *pattern, *key;
        bool matches;
    } cases[] = {
        { "*.o", "p/a.o", true },
        { "*.o", "p/x/y/.o", true },
        { "*.o", "p/a.o/b", true },
        { "*.o", "p/a.old", false },
        { "*", "p/", false },
        { "p", "p/a", false },
        { "build/", "p/build", false },
        { "build/", "p/build/", true },
        { "build/", "p/x/build/y", true },
        { "/build", "p/build/y", true },
        { "/build", "p/x/build", false },
        { "a/b", "p/a/b", true },
        { "a/b", "p/x/a/b", false },
        { "a/*.c", "p/a/b/c.c", false },
        { "a/**/c", "p/a/c", true },
        { "a/**/c", "p/a/x/y/c", true },
        { "a/**/c", "p/a/x/cc", false },
        { "**/a/b", "p/a/a/b", true },
        { "a/**", "p/a/", false },
        { "a/**", "p/a/x/y", true },
        { "a*b*c", "p/abbcbc", true },
        { "a*b", "p/a/b", false },
        { "?.c", "p/ab.c", false },
        { "[a-c]?", "p/bx", true },
        { "[!a-c]x", "p/bx", false },
        { "[]-]", "p/-", true },
        { "\\*", "p/a", false },
        { "\\*", "p/*", true },
        { "b", "p/a//b", true },
        { "a/b/", "p/a/b/c", true },
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        assert_null(check(cases[i].pattern));
        if (history_pattern_matches(span_of_string(cases[i].pattern), span_of_string("p/"),
                                    span_of_string(cases[i].key)) != cases[i].matches) {
            fail_msg("%s and %s", cases[i].pattern, cases[i].key);
        }
    }
    assert_true(history_pattern_matches(span_of_string("/log-*"), span_of_string("p/lo"),
                                        span_of_string("p/log-1")));
}

static void test_refusals(void **state)
{
    (void)state;
    static const char *const bad[] = { "",   "/",   "a//b", "./a",   "a/..",        "!a",
                                       "[a", "[a-", "[]",   "a\\/b", "[[:digit:]]", "a\\" };
    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) {
        assert_non_null(check(bad[i]));
    }
    char list[2 * (HISTORY_PATTERNS_MAX + 1)] = { 0 },
                                          pattern[HISTORY_PATTERN_BYTES_MAX + 2] = { 0 };
    struct span found;
    for (size_t i = 0; i <= HISTORY_PATTERNS_MAX; i++) {
        list[2 * i] = (char)('0' + i);
    }
    assert_null(history_patterns_check(span_of(list, sizeof list - 2), &found));
    assert_non_null(history_patterns_check(span_of(list, sizeof list), &found));
    assert_non_null(history_patterns_check(span_of("a\0a", 4), &found));
    assert_non_null(history_patterns_check(span_of("a", 1), &found));
    memset(pattern, 'a', HISTORY_PATTERN_BYTES_MAX);
    assert_null(check(pattern));
    pattern[HISTORY_PATTERN_BYTES_MAX] = 'a';
    assert_non_null(check(pattern));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_matches),
        cmocka_unit_test(test_refusals),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
