/* Tests the parsing of timestamps in the forms that programs write. Invalid times and dates are
 * refused. */
#include "tools/cli/iso_time.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <time.h>

#include <cmocka.h>

enum { HOUR_S = 3600 };

/* Thursday, 2026-12-24T03:00:00Z */
#define MOMENT_S INT64_C(1798081200)
#define SECOND_US INT64_C(1000000)

static void many_forms_mean_the_same(void **state)
{
    static const char *const texts[] = {
        "2026-12-24T03:00:00Z",
        "2026-12-24 03:00:00+00",
        "2026-12-24 03:00:00.000000+00",
        "2026-12-24 03:00:00 +0000",
        "2026-12-24T03:00:00.000Z",
        "2026-12-24 08:30:00+0530",
        "2026-12-24 08:30:00+05:30",
        "2026-12-23 23:00:00-04",
        "2026-12-24T03:00+00:00",
        "20261224T030000Z",
        "20261224T0300Z",
        "2026-12-24t03:00:00z",
        "2026-12-24 03:00:00 UTC",
        "2026-12-24 03:00:00 GMT",
        "2026/12/24 03:00:00Z",
        " 2026-12-24T03Z ",
        "2026-12-24 03:53:28+00:53:28",
        "2026-12-23T24:00:00-03:00",
        "2026-12-24 3:00",
        "2026-12-24 04:00:00 CET",
        "Thu Dec 24 03:00:00 2026",
        "@1798081200",
        "2026-12-24T03:00:00",
    };
    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        int64_t found = 0;
        print_message("%s\n", texts[i]);
        assert_true(iso_time_parse(texts[i], &found));
        assert_int_equal(found, MOMENT_S * SECOND_US);
    }
}

static void fractions_are_kept(void **state)
{
    static const struct {
        const char *text;
        int64_t part_us;
    } cases[] = {
        { "2026-12-24 03:00:00.5+00", 500000 },        { "2026-12-24T03:00:00,25Z", 250000 },
        { "2026-12-24T03:00:00.123456Z", 123456 },     { "2026-12-24T03:00:00.123456789Z", 123457 },
        { "2026-12-24 03:00:00.000001499+00", 1 },     { "20261224T030000.5Z", 500000 },
        { "2026-12-24T03:00:00.9999999Z", SECOND_US },
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        int64_t found = 0;
        print_message("%s\n", cases[i].text);
        assert_true(iso_time_parse(cases[i].text, &found));
        assert_int_equal(found, MOMENT_S * SECOND_US + cases[i].part_us);
    }
}

static void times_without_offset_are_local(void **state)
{
    int64_t day = 0, old = 0;
    setenv("TZ", "XXX-2", 1); /* two hours east */
    tzset();
    assert_true(iso_time_parse("2026-12-24", &day));
    assert_int_equal(day, (MOMENT_S - 5 * HOUR_S) * SECOND_US);
    assert_true(iso_time_parse("1969-12-31 23:59:59.5Z", &old));
    assert_int_equal(old, -SECOND_US / 2);
    setenv("TZ", "UTC", 1);
    tzset();
}

static void others_are_refused(void **state)
{
    static const char *const texts[] = {
        "",
        "yesterday",
        "2026",
        "2026-12",
        "26-12-24",
        "2026-13-01",
        "2026-02-29",
        "2026-04-31",
        "2026-12-24T",
        "2026-12-24T25:00:00Z",
        "2026-12-24T24:00:01Z",
        "2026-12-24T03:60Z",
        "2026-12-24 03:00:00+16",
        "2026-12-24 03:00:00+5",
        "2026-12-24 03:00:00.Z",
        "2026-12-24 03:00:00 CST",
        "03:00",
        "2026-12-24 03:00:00+00 BC",
        "2026-12-24T03:00:00Z!",
        "24.12.2026",
        "12/24/2026",
        "1798081200",
        "2026-1224",
        "0044-03-15 12:00:00+00 BC",
    };
    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        int64_t found = 7;
        print_message("%s\n", texts[i]);
        assert_false(iso_time_parse(texts[i], &found));
        assert_int_equal(found, 7);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(many_forms_mean_the_same),
        cmocka_unit_test(fractions_are_kept),
        cmocka_unit_test(times_without_offset_are_local),
        cmocka_unit_test(others_are_refused),
    };
    setenv("TZ", "UTC", 1);
    tzset();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
