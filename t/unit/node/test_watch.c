/* Tests alarms (node/monitor/alarms.h). A problem is reported once when it has lasted long enough,
 * and once more when it is over. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "node/monitor/alarms.h"

enum { ON_US = 300, OFF_US = 1000, STEP_US = 100 };

/* Updates the alarm every STEP_US between `from` and `to`. Returns the number of reports. */
static unsigned look(struct alarm *alarm, bool is_bad, uint64_t from, uint64_t to)
{
    unsigned told = 0;
    for (uint64_t now = from; now < to; now += STEP_US) {
        told += alarm_update(alarm, is_bad, now, ON_US, OFF_US);
    }
    return told;
}

static void what_does_not_last_is_not_told(void **state)
{
    struct alarm alarm = { 0 };
    for (uint64_t at = 1000; at < 10000; at += 1000) {
        assert_int_equal(look(&alarm, true, at, at + ON_US), 0);
        assert_int_equal(look(&alarm, false, at + ON_US, at + 1000), 0);
    }
    assert_false(alarm.is_on);
}

static void what_lasts_is_told_once(void **state)
{
    struct alarm alarm = { 0 };
    assert_int_equal(look(&alarm, true, 1000, 100000), 1);
    assert_true(alarm.is_on);
    assert_int_equal(alarm.changed_us, 1000 + ON_US);
}

static void its_end_is_told_when_that_lasts(void **state)
{
    struct alarm alarm = { 0 };
    look(&alarm, true, 1000, 2000);
    assert_int_equal(look(&alarm, false, 2000, 2000 + OFF_US), 0);
    assert_int_equal(look(&alarm, true, 2000 + OFF_US, 4000), 0); /* the gap was too short */
    assert_int_equal(look(&alarm, false, 4000, 8000), 1);
    assert_false(alarm.is_on);
    assert_int_equal(alarm.changed_us, 4000 + OFF_US);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(what_does_not_last_is_not_told),
        cmocka_unit_test(what_lasts_is_told_once),
        cmocka_unit_test(its_end_is_told_when_that_lasts),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
