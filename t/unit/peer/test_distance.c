/* Tests how many round trips it takes to judge a link. A congested link carries only a few. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "peer/distance.h"

static bool is_settled_by(uint64_t samples, uint64_t round_trip_us)
{
    struct distance distance = { 0 };
    for (uint64_t sent_us = 1; sent_us <= samples; sent_us++) {
        distance_hear(&distance, sent_us, DISTANCE_UNKNOWN, sent_us + round_trip_us);
    }
    distance_age(&distance, DISTANCE_WINDOW_US);
    assert_int_equal(distance_us(&distance), round_trip_us);
    return distance_is_settled(&distance);
}

static void a_congested_link_needs_fewer_samples(void **state)
{
    assert_false(is_settled_by(9, 249999));
    assert_true(is_settled_by(10, 249999));
    assert_false(is_settled_by(3, 250000));
    assert_true(is_settled_by(4, 250000));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_congested_link_needs_fewer_samples),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
