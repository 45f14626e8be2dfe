/* Shows that the estimate of a round trip follows a link that changes, and ignores stalls. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "peer/round_trip.h"

struct story {
    struct round_trip trip;
    uint64_t now_us, id;
};

static void exchange(struct story *story, int count, uint64_t took_us, bool is_success)
{
    for (int i = 0; i < count; i++) {
        round_trip_begin(&story->trip, ++story->id, story->now_us);
        story->now_us += took_us;
        round_trip_end(&story->trip, story->id, is_success, story->now_us);
    }
}

static uint64_t patience_us(const struct story *story)
{
    return round_trip_patience_us(&story->trip, story->now_us);
}

static void one_sample_is_enough_and_three_change_the_estimate(void **state)
{
    struct story story = { 0 };
    assert_int_equal(patience_us(&story), 0);
    exchange(&story, 1, 4000, true);
    assert_int_equal(patience_us(&story), 8000);
    exchange(&story, 10, 4000, true);
    exchange(&story, 2, 150000, true);
    assert_int_equal(patience_us(&story), 8000);
    exchange(&story, 1, 150000, true);
    assert_int_equal(patience_us(&story), 300000);
    exchange(&story, 3, 100, true);
    assert_int_equal(patience_us(&story), 200);
}

static void a_stall_is_one_sample_and_is_not_waited_for(void **state)
{
    struct story story = { 0 };
    exchange(&story, 1, 4000, true);
    for (uint64_t id = 100; id < 120; id++) {
        round_trip_begin(&story.trip, id, story.now_us);
        assert_int_equal(patience_us(&story), id == 100 ? 8000 : 0);
        story.now_us += 100000;
    }
    for (uint64_t id = 100; id < 120; id++) {
        round_trip_end(&story.trip, id, true, story.now_us);
    }
    assert_int_equal(patience_us(&story), 8000);
}

static void failures_and_lost_requests_are_no_samples(void **state)
{
    struct story story = { 0 };
    exchange(&story, 5, 500000, false);
    round_trip_begin(&story.trip, ++story.id, story.now_us);
    round_trip_cancel(&story.trip);
    assert_int_equal(patience_us(&story), 0);
    exchange(&story, 1, 4000, true);
    assert_int_equal(patience_us(&story), 8000);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(one_sample_is_enough_and_three_change_the_estimate),
        cmocka_unit_test(a_stall_is_one_sample_and_is_not_waited_for),
        cmocka_unit_test(failures_and_lost_requests_are_no_samples),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
