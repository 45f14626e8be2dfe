/* Hybrid logical time: strictly increasing whatever the wall clock does, readable as microseconds, and going on by itself, a little
 * slower than a clock, where it is ahead. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/hlc.h"

#define BEGIN_US 1700000000000000u
#define DAY_US (86400ull * 1000 * 1000)

static void follows_the_clock_when_it_moves(void **state)
{
    (void)state;
    struct hlc clock = { 0 };
    uint64_t first = hlc_next(&clock, BEGIN_US, 5000, false);
    assert_int_equal(hlc_to_us(first), BEGIN_US);
    uint64_t second = hlc_next(&clock, BEGIN_US + 1, 5001, false);
    assert_int_equal(hlc_to_us(second), BEGIN_US + 1);
    assert_true(second > first);
}

static void counts_when_the_clock_stands_or_jumps_back(void **state)
{
    (void)state;
    struct hlc clock = { 0 };
    uint64_t time = hlc_next(&clock, 1000, 0, false);
    for (int i = 0; i < 10000; i++) {
        uint64_t next = hlc_next(&clock, i % 2 ? 1000 : 5, 0, false);
        assert_true(next > time && next <= time + 2); /* one of 4,096 is for dated entries */
        assert_false(hlc_is_dated(next));
        time = next;
    }
    /* 10,000 in one microsecond have borrowed two more. */
    assert_int_equal(hlc_to_us(time), 1002);
    assert_int_equal(hlc_to_us(hlc_next(&clock, 1003, 0, false)), 1003);
}

/* A day ahead for one entry; then the clock is right again. Seven seconds of the log's time pass in eight, whether there are entries
 * or not, and however many: up to a million a second. */
static void goes_on_by_itself_when_it_is_ahead(void **state)
{
    (void)state;
    static const uint64_t pauses_ms[] = { 1, 20, 8000 };
    for (size_t i = 0; i < sizeof pauses_ms / sizeof *pauses_ms; i++) {
        struct hlc clock = { 0 };
        uint64_t last = hlc_next(&clock, BEGIN_US + DAY_US, 1000000, false), pause_ms = pauses_ms[i];
        for (uint64_t passed_ms = pause_ms; passed_ms <= 80000; passed_ms += pause_ms) {
            uint64_t wall_us = BEGIN_US + passed_ms * 1000, now_us = 1000000 + passed_ms * 1000;
            assert_true(hlc_is_ahead(&clock, wall_us, now_us));
            for (int j = 0; j < 100; j++) {
                uint64_t time = hlc_next(&clock, wall_us, now_us, true);
                assert_true(time > last && hlc_is_dated(time));
                last = time;
            }
            uint64_t right_us = BEGIN_US + DAY_US + passed_ms * 1000 / 8 * 7;
            assert_in_range(hlc_to_us(last), right_us, right_us + 100);
        }
    }
}

static void is_caught_up_with(void **state)
{
    (void)state;
    struct hlc clock = { 0 };
    hlc_next(&clock, BEGIN_US + 2000000, 0, false);
    assert_true(hlc_is_ahead(&clock, BEGIN_US, 0));
    assert_true(hlc_is_ahead(&clock, BEGIN_US + 7900000, 7900000));
    assert_false(hlc_is_ahead(&clock, BEGIN_US + 8100000, 8100000)); /* by less than a second */
    uint64_t time = hlc_next(&clock, BEGIN_US + 16100000, 16100000, false);
    assert_int_equal(time, hlc_from_us(BEGIN_US + 16100000));
}

/* Another node's time is taken over where it is ahead of how far this one's has gone on; it goes on from there. */
static void hears_others(void **state)
{
    (void)state;
    struct hlc clock = { 0 };
    hlc_hear(&clock, hlc_from_us(BEGIN_US), 0);
    assert_true(hlc_next(&clock, BEGIN_US, 0, false) > hlc_from_us(BEGIN_US));
    clock = (struct hlc){ 0 };
    hlc_hear(&clock, hlc_from_us(BEGIN_US - 5), 0);
    assert_int_equal(hlc_now(&clock, BEGIN_US, 0), hlc_from_us(BEGIN_US));
    hlc_hear(&clock, hlc_from_us(BEGIN_US + DAY_US), 0);
    assert_int_equal(hlc_to_us(hlc_now(&clock, BEGIN_US, 8000000)), BEGIN_US + DAY_US + 7000000);
    hlc_hear(&clock, hlc_from_us(BEGIN_US + DAY_US + 6000000), 8000000);
    assert_int_equal(hlc_to_us(hlc_now(&clock, BEGIN_US, 8000000)), BEGIN_US + DAY_US + 7000000);
    hlc_hear(&clock, hlc_from_us(BEGIN_US + DAY_US + 9000000), 8000000);
    assert_int_equal(hlc_to_us(hlc_now(&clock, BEGIN_US, 16000000)), BEGIN_US + DAY_US + 16000000);
}

/* A node restarts while its wall clock is ahead, and the clock is corrected before the first entry. */
static void goes_on_from_a_time_that_the_wall_clock_had_passed(void **state)
{
    (void)state;
    struct hlc clock = { 0 };
    hlc_hear(&clock, hlc_from_us(BEGIN_US + DAY_US), 0);
    assert_int_equal(hlc_to_us(hlc_now(&clock, BEGIN_US + DAY_US + 5, 0)), BEGIN_US + DAY_US + 5);
    assert_int_equal(hlc_to_us(hlc_now(&clock, BEGIN_US, 8000000)), BEGIN_US + DAY_US + 7000000);
}

/* Two nodes whose clocks are right answer each other, each a moment after it has read its clocks: no answer's time is ahead of them. */
static void is_not_pushed_ahead_by_answers(void **state)
{
    (void)state;
    struct hlc clocks[2] = { 0 };
    uint64_t passed_us = 0;
    for (int i = 0; i < 100000; i++) {
        struct hlc *clock = &clocks[i % 2], *other = &clocks[(i + 1) % 2];
        uint64_t time = hlc_next(clock, BEGIN_US + passed_us, passed_us, false);
        assert_true(hlc_to_us(time) <= BEGIN_US + passed_us);
        passed_us += (uint64_t)i * 7919 % 300 + 1;
        hlc_hear(other, time, passed_us);
        passed_us += (uint64_t)i % 3;
    }
}

static void holds_the_year_2112(void **state)
{
    (void)state;
    uint64_t us = (1ull << 52) - 1;
    assert_int_equal(hlc_to_us(hlc_from_us(us)), us);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(follows_the_clock_when_it_moves),
        cmocka_unit_test(counts_when_the_clock_stands_or_jumps_back),
        cmocka_unit_test(goes_on_by_itself_when_it_is_ahead),
        cmocka_unit_test(is_caught_up_with),
        cmocka_unit_test(hears_others),
        cmocka_unit_test(goes_on_from_a_time_that_the_wall_clock_had_passed),
        cmocka_unit_test(is_not_pushed_ahead_by_answers),
        cmocka_unit_test(holds_the_year_2112),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
