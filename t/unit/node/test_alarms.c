/* Shows when a burst of changes is logged as one line. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "node/monitor/alarms.h"

enum { SECOND_US = 1000 * 1000, TICK_US = SECOND_US / 4, PAUSE_US = 2 * SECOND_US };

/* A tick reads the clock first, and notes a change with a later reading. */
static void a_change_within_the_tick_waits_for_the_pause(void **state)
{
    struct burst burst = { 0 };
    burst_extend(&burst, SECOND_US + 7);
    assert_false(burst_take(&burst, SECOND_US, PAUSE_US));
    assert_false(burst_take(&burst, SECOND_US + 6 + PAUSE_US, PAUSE_US));
    assert_true(burst_take(&burst, SECOND_US + 7 + PAUSE_US, PAUSE_US));
    assert_false(burst_take(&burst, UINT64_MAX, PAUSE_US));
}

static void steady_changes_are_logged_every_five_seconds(void **state)
{
    struct burst burst = { 0 };
    int lines = 0;
    for (uint64_t now_us = SECOND_US; now_us < (uint64_t)19 * SECOND_US; now_us += TICK_US) {
        burst_extend(&burst, now_us + 7);
        lines += burst_take(&burst, now_us, PAUSE_US);
    }
    assert_int_equal(lines, 3);
    assert_true(burst_take(&burst, UINT64_MAX, PAUSE_US)); /* the node stops */
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_change_within_the_tick_waits_for_the_pause),
        cmocka_unit_test(steady_changes_are_logged_every_five_seconds),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
