/* Tests spelling suggestions: a typo finds the intended name, and a word that resembles no name
 * finds none. */
#include "base/nearest.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>

#include <cmocka.h>

static const char *find(const char *typed)
{
    static const char *const names[] = {
        "put", "get", "scan", "status", "partition list", "election-timeout-ms"
    };
    struct nearest nearest = nearest_to(typed);
    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        nearest_weigh(&nearest, names[i]);
    }
    return nearest.name;
}

static void typos_find_their_name(void **state)
{
    assert_string_equal(find("putt"), "put");
    assert_string_equal(find("sttaus"), "status");
    assert_string_equal(find("part"), "partition list");
    assert_string_equal(find("election-timeout"), "election-timeout-ms");
}

static void strangers_find_none(void **state)
{
    assert_null(find("xyzzy"));
    assert_null(find("a-name-that-is-longer-than-any-other-and-like-none-of-them-at-all-ever"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(typos_find_their_name),
        cmocka_unit_test(strangers_find_none),
    };
    return cmocka_run_group_tests_name("nearest", tests, NULL, NULL);
}
