/* Shows that a link's round trip is measured without common clocks, and when a node counts as slow. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "node/monitor/slow_network.h"

enum { MS = 1000, BEAT_US = 100 * MS, PEERS = 4 };

/* One frame each way. The other node's clock is far ahead, and it answers after `held_us`. */
static void exchange(struct distance *own, uint64_t now_us, uint32_t round_trip_us,
                     uint32_t held_us, enum distance_opinion its_opinion)
{
    struct distance other = { 0 };
    uint64_t its_us = now_us + 1234567890123;
    distance_hear(&other, distance_stamp(own, now_us), own->opinion, its_us);
    distance_hear(own, distance_stamp(&other, its_us + held_us), its_opinion,
                  now_us + round_trip_us + held_us);
}

static void the_estimate_is_the_lowest_recent_sample(void **state)
{
    struct distance own = { 0 };
    uint64_t now_us = UINT32_MAX - 1000; /* the stamps wrap around */
    distance_age(&own, now_us);
    exchange(&own, now_us, 4000, DISTANCE_HELD_MAX_US + 1, DISTANCE_NEAR);
    assert_int_equal(distance_us(&own), 0);
    exchange(&own, now_us, 4000, 30 * MS, DISTANCE_NEAR);
    exchange(&own, now_us + BEAT_US, 90 * MS, 0, DISTANCE_NEAR);
    assert_int_equal(distance_us(&own), 4000);
    for (int window = 0; window < 2; window++) {
        assert_int_equal(distance_us(&own), 4000);
        now_us += DISTANCE_WINDOW_US;
        distance_age(&own, now_us);
        exchange(&own, now_us, 150 * MS, 0, DISTANCE_NEAR);
    }
    assert_int_equal(distance_us(&own), 150 * MS);
}

static void frames_of_older_and_newer_nodes_say_nothing(void **state)
{
    struct distance own = { 0 };
    distance_hear(&own, 0, 0, BEAT_US);
    assert_int_equal(distance_us(&own), 0);
    assert_int_equal((uint32_t)distance_stamp(&own, BEAT_US), 0);
    distance_hear(&own, 0, DISTANCE_FAR + 1, BEAT_US);
    assert_int_equal(own.its_opinion, DISTANCE_UNKNOWN);
}

/* Runs a node for 10 s with such links and opinions of its peers. Returns whether it is slow, and
 * its own opinions in `formed`. */
static bool is_slow(const uint32_t *round_trips_ms, const enum distance_opinion *heard,
                    enum distance_opinion *formed)
{
    static struct peer_link items[PEERS];
    static struct peer_links links;
    struct slow_disk_verdict verdict = { 0 };
    links = (struct peer_links){ .count = PEERS };
    for (size_t i = 0; i < PEERS; i++) {
        items[i] = (struct peer_link){ 0 };
        links.items[i] = &items[i];
    }
    for (uint64_t now_us = BEAT_US; now_us < 100ULL * BEAT_US; now_us += BEAT_US) {
        for (size_t i = 0; i < PEERS; i++) {
            exchange(&items[i].peer.distance, now_us, round_trips_ms[i] * MS, 0, heard[i]);
        }
        slow_network_look(&verdict, &links, now_us + BEAT_US - 1);
    }
    for (size_t i = 0; i < PEERS; i++) {
        formed[i] = items[i].peer.distance.opinion;
    }
    return verdict.is_slow;
}

static void a_node_judges_its_links_and_is_judged_by_its_peers(void **state)
{
    const enum distance_opinion unknown = DISTANCE_UNKNOWN;
    const enum distance_opinion near = DISTANCE_NEAR;
    const enum distance_opinion far = DISTANCE_FAR;
    const uint32_t mixed[] = { 1, 1, 20, 90 };
    const uint32_t all_long[] = { 90, 90, 90, 90 };
    enum distance_opinion formed[PEERS];

    assert_false(is_slow(mixed, (enum distance_opinion[]){ near, near, far, far }, formed));
    assert_int_equal(formed[1], near);
    assert_int_equal(formed[2], DISTANCE_DOUBTFUL);
    assert_int_equal(formed[3], far);
    assert_true(is_slow(all_long, (enum distance_opinion[]){ far, far, far, near }, formed));
    assert_int_equal(formed[3], near);
    assert_true(is_slow(all_long, (enum distance_opinion[]){ far, far, unknown, unknown }, formed));
    assert_false(
        is_slow(all_long, (enum distance_opinion[]){ far, unknown, unknown, unknown }, formed));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_estimate_is_the_lowest_recent_sample),
        cmocka_unit_test(frames_of_older_and_newer_nodes_say_nothing),
        cmocka_unit_test(a_node_judges_its_links_and_is_judged_by_its_peers),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
