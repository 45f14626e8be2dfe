/* The format numbers that a node writes at each feature level. A release can be taken back only if
 * this build writes that release's formats at that release's level, so the expected numbers are
 * literals: they must not follow the constants of base/format.h. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/level_stored.h"

static void released_levels_keep_their_formats(void **state)
{
    (void)state;
    for (uint32_t level = LEVEL_FIRST; level <= LEVEL_0_7; level++) {
        assert_int_equal(level_format(level, FORMAT_LOG, FORMAT_LOG), 1);
        assert_int_equal(level_format(level, FORMAT_STORE_FIRST, FORMAT_STORE), level == 1 ? 2 : 3);
        assert_int_equal(level_format(level, FORMAT_IMAGE_FIRST, FORMAT_IMAGE), level == 1 ? 1 : 2);
    }
}

static void the_highest_level_writes_the_newest_formats(void **state)
{
    (void)state;
    assert_int_equal(level_format(LEVEL_KNOWN, FORMAT_LOG, FORMAT_LOG), FORMAT_LOG_READ);
    assert_int_equal(level_format(LEVEL_KNOWN, FORMAT_STORE_FIRST, FORMAT_STORE),
                     FORMAT_STORE_READ);
    assert_int_equal(level_format(LEVEL_KNOWN, FORMAT_IMAGE_FIRST, FORMAT_IMAGE),
                     FORMAT_IMAGE_READ);
}

/* A store raises its own level to that of a format that it finds. */
static void a_released_format_proves_only_the_level_that_introduced_it(void **state)
{
    (void)state;
    assert_int_equal(level_of_format(2, FORMAT_STORE_FIRST, FORMAT_STORE), LEVEL_FIRST);
    assert_int_equal(level_of_format(3, FORMAT_STORE_FIRST, FORMAT_STORE), LEVEL_STATE);
    assert_int_equal(level_of_format(1, FORMAT_IMAGE_FIRST, FORMAT_IMAGE), LEVEL_FIRST);
    assert_int_equal(level_of_format(2, FORMAT_IMAGE_FIRST, FORMAT_IMAGE), LEVEL_STATE);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(released_levels_keep_their_formats),
        cmocka_unit_test(the_highest_level_writes_the_newest_formats),
        cmocka_unit_test(a_released_format_proves_only_the_level_that_introduced_it),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
