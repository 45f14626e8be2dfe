/* Tests which time counts as a primary's service, and that a version is never old too early. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/hash.h"
#include "replica/service_clock.h"

enum {
    SAMPLE_US = SERVICE_CLOCK_SAMPLE_US,
    SILENCE_US = SERVICE_CLOCK_SILENCE_US,
    SLACK_US = SERVICE_CLOCK_STEP_US + 2 * SAMPLE_US,
    VERSION = 100,
};

struct primary {
    struct service_clock clock;
    struct service_sample now;
};

static void pass(struct primary *primary, uint64_t us)
{
    primary->now.now_us += us;
    service_clock_sample(&primary->clock, &primary->now);
}

static void serve(struct primary *primary, uint64_t us)
{
    for (uint64_t passed_us = 0; passed_us < us; passed_us += SAMPLE_US) {
        pass(primary, SAMPLE_US);
    }
}

static bool is_old(const struct primary *primary, uint64_t version)
{
    return service_clock_is_old(&primary->clock, primary->now.term, version);
}

/* Returns a primary that lacks one second of service until VERSION is old. */
static struct primary almost(void)
{
    struct primary primary = { .now = { .term = 1, .is_serving = true, .version = VERSION } };
    pass(&primary, 0);
    serve(&primary, SILENCE_US - 1000 * 1000);
    return primary;
}

static void assert_lacks_a_second(struct primary *primary)
{
    serve(primary, 1000 * 1000 - SAMPLE_US);
    assert_false(is_old(primary, VERSION));
    serve(primary, 2 * SAMPLE_US);
    assert_true(is_old(primary, VERSION));
    assert_false(is_old(primary, VERSION + 1));
}

static void a_version_ages_with_the_service(void **state)
{
    struct primary primary = almost();
    assert_lacks_a_second(&primary);
}

static void stalls_do_not_count(void **state)
{
    struct primary primary = almost();
    for (int i = 0; i < 100; i++) {
        pass(&primary, 2 * SAMPLE_US + 1);
    }
    assert_lacks_a_second(&primary);
}

static void time_without_service_does_not_count(void **state)
{
    struct primary primary = almost();
    primary.now.is_serving = false;
    serve(&primary, SILENCE_US);
    primary.now.is_serving = true;
    assert_lacks_a_second(&primary);
}

static void a_log_that_stands_still_does_not_count(void **state)
{
    struct primary primary = almost();
    primary.now.last_index++;
    pass(&primary, 0);
    serve(&primary, SILENCE_US);
    primary.now.applied++;
    assert_lacks_a_second(&primary);
}

static void another_term_starts_from_zero(void **state)
{
    struct primary primary = almost();
    serve(&primary, SILENCE_US);
    assert_true(is_old(&primary, VERSION));
    primary.now.term++;
    assert_false(is_old(&primary, VERSION)); /* also before its first sample */
    pass(&primary, SAMPLE_US);
    serve(&primary, SILENCE_US - 1000 * 1000);
    assert_lacks_a_second(&primary);
}

/* A version is written between any two samples, which come at uneven times. */
static void versions_are_old_neither_early_nor_late(void **state)
{
    enum { SAMPLES = 1000 };
    static uint64_t sampled_us[SAMPLES]; /* by version: when it was first seen */
    struct primary primary = { .now = { .term = 1, .is_serving = true } };
    pass(&primary, 0);
    for (uint64_t version = 1; version < SAMPLES; version++) {
        primary.now.version = primary.now.applied = version;
        primary.now.last_index = version + 1;
        pass(&primary, SAMPLE_US + hash_u64(version) % SAMPLE_US);
        sampled_us[version] = primary.now.now_us;
        for (uint64_t earlier = 1; earlier <= version; earlier++) {
            uint64_t age_us = primary.now.now_us - sampled_us[earlier];
            assert_true(is_old(&primary, earlier) ? age_us >= SILENCE_US
                                                  : age_us < SILENCE_US + SLACK_US);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_version_ages_with_the_service),
        cmocka_unit_test(stalls_do_not_count),
        cmocka_unit_test(time_without_service_does_not_count),
        cmocka_unit_test(a_log_that_stands_still_does_not_count),
        cmocka_unit_test(another_term_starts_from_zero),
        cmocka_unit_test(versions_are_old_neither_early_nor_late),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
