/* Tests which exclusions a new history rule lacks, and that the advised patterns are right. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "request/history/rule_overlap.h"

static struct overlap_rule rule_of(const char *prefix, const char *pattern)
{
    return (struct overlap_rule){ span_of_string(prefix),
                                  span_of(pattern, pattern[0] ? strlen(pattern) + 1 : 0) };
}

static void test_missing_pattern(void **state)
{
    (void)state;
    static const struct {
        const char *old_prefix, *old_pattern, *prefix, *pattern, *missing;
    } cases[] = {
        { "app/", "*.key", "web/", "", NULL },
        { "app/", "*.key", "app/sub/", "", "*.key" },
        { "app/", "*.key", "app/sub/", "*.key", NULL },
        { "app/", "*.key", "app/s", "", "*.key" },
        { "app/", "*.key", "", "", "/app/**/*.key" },
        { "app/", "*.key", "", "*.key", NULL },
        { "app/", "*.key", "", "app/**/*.key", NULL },
        { "app/", "/tls", "ap", "", "/app/tls" },
        { "app/", "/tls", "app/t", "tls", "/tls" }, /* patterns are compared as text */
        { "a[1]/", "tls/", "", "", "/a\\[1]/**/tls/" },
        { "app/", "/tls", "app/sub/", "", NULL },
        { "app/", "tls/", "app/a/tls/b/", "", NULL }, /* it lies in the excluded directory */
        { "app/", "s*/tls/*.key", "app/sub/", "", "/tls/*.key" },
        { "app/", "s*/tls/*.key", "app/sub/tls/", "", "/*.key" },
        { "app/", "s*/tls/*.key", "app/sub/tls/deep/", "", NULL },
        { "app/", "doc/**/*.pdf", "app/doc/a/b/", "", "/**/*.pdf" },
        { "app/", "doc/**/*.pdf", "app/doc/", "*.pdf", NULL },
        { "app/", "**/tls/key", "app/tls/", "**/tls/key", "/key" },
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct rule_overlap overlap;
        bool is_found = rule_overlap_find(rule_of(cases[i].old_prefix, cases[i].old_pattern),
                                          rule_of(cases[i].prefix, cases[i].pattern), &overlap);
        assert_string_equal(is_found ? overlap.missing : "none",
                            cases[i].missing ? cases[i].missing : "none");
    }
}

static bool excludes(struct overlap_rule rule, struct span key)
{
    struct span pattern;
    while (history_patterns_next(&rule.exclusions, &pattern)) {
        if (history_pattern_matches(pattern, rule.prefix, key)) {
            return true;
        }
    }
    return false;
}

/* Takes all advice, and compares the two rules on every key of up to six names "a" and "b". */
static void check_advice(struct overlap_rule old, struct span prefix)
{
    char patterns[HISTORY_PATTERNS_BYTES_MAX];
    struct overlap_rule added = { prefix, span_of(patterns, 0) };
    struct rule_overlap overlap;
    struct span bad;
    while (rule_overlap_find(old, added, &overlap)) {
        size_t size = strlen(overlap.missing) + 1;
        memcpy(patterns + added.exclusions.size, overlap.missing, size);
        added.exclusions.size += size;
        assert_null(history_patterns_check(added.exclusions, &bad));
    }
    if (span_has_prefix(prefix, old.prefix) && excludes(old, prefix)) {
        return;
    }
    for (unsigned bits = 2; bits < 128; bits++) {
        char text[16];
        size_t size = 0;
        for (unsigned rest = bits; rest > 1; rest /= 2) {
            text[size++] = rest % 2 ? 'a' : 'b';
            text[size++] = '/';
        }
        struct span key = span_of(text, size - 1);
        if (span_has_prefix(key, prefix)) {
            assert_int_equal(excludes(added, key),
                             span_has_prefix(key, old.prefix) && excludes(old, key));
        }
    }
}

static void test_advice_excludes_the_same_keys(void **state)
{
    (void)state;
    static const char *const prefixes[] = { "", "a/", "b/", "a/a/", "a/b/", "a/b/a/" };
    static const char *const patterns[] = { "b",        "b/",        "/b",          "a/b",
                                            "*/b/a",    "**/b/b",    "a/**/b",      "a/**",
                                            "/**/a/b/", "a/**/**/b", "**/a/**/b/a", "a/**/" };
    enum { PREFIXES = sizeof prefixes / sizeof *prefixes };
    for (size_t i = 0; i < sizeof patterns / sizeof *patterns; i++) {
        for (size_t old = 0; old < PREFIXES; old++) {
            for (size_t added = 0; added < PREFIXES; added++) {
                check_advice(rule_of(prefixes[old], patterns[i]), span_of_string(prefixes[added]));
            }
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_missing_pattern),
        cmocka_unit_test(test_advice_excludes_the_same_keys),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
