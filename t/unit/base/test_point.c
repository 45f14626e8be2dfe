/* Tests the parsing of points in the past: each form as people type it, and what is refused. */
#include "base/point.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/date.h"

#define NOON_US UINT64_C(1772366400000000) /* 2026-03-01T12:00:00Z */
#define MINUTE_US UINT64_C(60000000)

static void forms_are_parsed(void **state)
{
    static const struct {
        const char *text;
        enum point_kind kind;
        uint64_t value;
    } cases[] = {
        { "now", POINT_NOW, 0 },
        { "NOW", POINT_NOW, 0 },
        { "nightly", POINT_NAME, 0 },
        { "v1.2_rc-3", POINT_NAME, 0 },
        { "2026-03-01T12:00:00Z", POINT_DATE, NOON_US },
        { "2026-03-01 12:00", POINT_DATE, NOON_US },
        { "2026-03-01", POINT_DATE, NOON_US - 720 * MINUTE_US },
        { "2026-03-01 13:00:00.25+01", POINT_DATE, NOON_US + 250000 },
        { "2026-03-01 06:30:00-05:30", POINT_DATE, NOON_US },
        { "2026-03-01T13:00:00 01:00", POINT_DATE, NOON_US }, /* a + in a URL */
        { "1969-12-31", POINT_DATE, 0 },
        { "10m", POINT_AGO, 10 * MINUTE_US },
        { "10m ago", POINT_AGO, 10 * MINUTE_US },
        { "10 minutes ago", POINT_AGO, 10 * MINUTE_US },
        { "1.5h", POINT_AGO, 90 * MINUTE_US },
        { "1 week ago", POINT_AGO, MINUTE_US * 60 * 24 * 7 },
        { "6629c1a04e7d3000-17", POINT_COMMIT, 0x6629c1a04e7d3000 },
        { "6629c1a04e7d3000-0~", POINT_COMMIT, 0x6629c1a04e7d2fff },
        { "a629c1a04e7d3000-1", POINT_COMMIT, 0xa629c1a04e7d3000 },
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct point point;
        if (!point_parse(cases[i].text, &point) || point.kind != cases[i].kind ||
            point.value != cases[i].value) {
            fail_msg("%s", cases[i].text);
        }
    }
}

static void other_texts_are_refused(void **state)
{
    static const char *const texts[] = {
        "",
        "10",
        "10 ago",
        "-5m",
        "2026-02-30",
        "2026-03-01T25:00",
        "two words",
        "a/b",
        ".hidden",
        "10 parsecs",
        "6629c1a04e7d3000",
        "6629c1a04e7d3000-",
        "6629c1a04e7d3000-1~~",
        "0000000000000001-1~",
    };
    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        struct point point;
        if (point_parse(texts[i], &point)) {
            fail_msg("%s", texts[i]);
        }
    }
}

static void names_cannot_be_other_points(void **state)
{
    char name[POINT_NAME_BYTES_MAX + 2] = { 0 };
    memset(name, 'x', POINT_NAME_BYTES_MAX);
    assert_true(point_is_name(name));
    name[POINT_NAME_BYTES_MAX] = 'x';
    assert_false(point_is_name(name));
    assert_false(point_is_name("now"));
    assert_false(point_is_name("10m"));
    assert_false(point_is_name("a629c1a04e7d3000-1"));
}

/* These rules need no zone files. In Berlin, 2026 has summer time from March 29 to October 25. */
#define BERLIN "CET-1CEST,M3.5.0,M10.5.0/3"
#define CHICAGO "CST6CDT,M3.2.0,M11.1.0"
#define CHINA "CST-8"
#define INDIA "IST-5:30"
#define NOON "2026-03-01T12:00:00Z"

static const char *process_zone(int64_t time_s, int32_t *east_s)
{
    time_t time = (time_t)time_s;
    struct tm fields;
    assert_non_null(localtime_r(&time, &fields));
    *east_s = (int32_t)fields.tm_gmtoff;
    return fields.tm_zone;
}

static zone_rules use_zone(const char *rules)
{
    if (!rules) {
        return NULL;
    }
    setenv("TZ", rules, 1);
    tzset();
    return process_zone;
}

struct translation {
    const char *zone, *now, *text;
    const char *expected; /* the text for the node, or a part of the reason for a refusal */
};

static const char *translate(const struct translation *row, char out[POINT_TEXT_BYTES_MAX + 1])
{
    struct date now;
    assert_true(date_parse(row->now, &now));
    return point_translate(row->text, use_zone(row->zone), date_to_us(&now), out);
}

static void new_forms_become_released_ones(void **state)
{
    static const struct translation rows[] = {
        { BERLIN, NOON, "1h30m", "5400000ms" },
        { BERLIN, NOON, "1 day 2 hours ago", "93600000ms" },
        { BERLIN, NOON, "@1772366400", NOON },
        { NULL, NOON, "@1772366400.25", "2026-03-01T12:00:00.250000Z" },
        { BERLIN, NOON, "@0", "1970-01-01T00:00:00Z" },
        { BERLIN, NOON, "13:00", NOON },
        { BERLIN, NOON, "9:05:07", "2026-03-01T08:05:07Z" },
        { BERLIN, NOON, "today 1:00 pm", NOON },
        { BERLIN, NOON, "12:30 AM", "2026-02-28T23:30:00Z" },
        { BERLIN, NOON, "12:30 PM", "2026-03-01T11:30:00Z" },
        { BERLIN, NOON, "Yesterday 14:30", "2026-02-28T13:30:00Z" },
        { BERLIN, NOON, "12:00Z", NOON },
        { NULL, NOON, "13:00+01:00", NOON },
        { NULL, NOON, "13:00 01:00", NOON },                             /* a + in a URL */
        { CHINA, "2026-03-01T17:00Z", "00:30", "2026-03-01T16:30:00Z" }, /* it is March 2 there */
        { CHICAGO, "2026-03-01T02:00Z", "yesterday 19:00", "2026-02-28T01:00:00Z" },
        /* Yesterday had another offset. */
        { BERLIN, "2026-03-29T12:00Z", "yesterday 14:30", "2026-03-28T13:30:00Z" },
        { BERLIN, "2026-03-29T22:10Z", "yesterday 14:30", "2026-03-29T12:30:00Z" },
        { BERLIN, "2026-03-29T12:00Z", "1:59", "2026-03-29T00:59:00Z" },
        { BERLIN, "2026-03-29T12:00Z", "3:00", "2026-03-29T01:00:00Z" },
        { BERLIN, "2026-10-25T12:00Z", "2:30 CEST", "2026-10-25T00:30:00Z" },
        { BERLIN, "2026-10-25T12:00Z", "2:30 CET", "2026-10-25T01:30:00Z" },
        { BERLIN, NOON, "Sun Mar  1 13:00:00 CET 2026", NOON },
        { NULL, NOON, "Sun Mar  1 12:00:00 UTC 2026", NOON },
        { NULL, NOON, "Sun Mar  1 17:45:00 +0545 2026", NOON },
        { NULL, NOON, "Sun Mar  1 09:00:00 -03 2026", NOON },
        { NULL, NOON, "Sun Mar  1 07:00:00 AM EST 2026", NOON },
        { NULL, NOON, "Sun 01 Mar 2026 01:00:00 PM CET", NOON },
        { NULL, NOON, "Sun  1 Mar 12:00:00 GMT 2026", NOON },
        { NULL, NOON, "Sun, 01 Mar 2026 13:00:00 +0100", NOON },
        { NULL, NOON, "Sun Mar 1 04:00:00 2026 -0800", NOON },
        { BERLIN, NOON, "Sun Mar 1 13:00:00 2026", NOON },
        { BERLIN, NOON, "July 1, 2025 14:00", "2025-07-01T12:00:00Z" },
        { CHINA, NOON, "2026-03-01 13:00 CET", NOON },
        { CHINA, NOON, "2026-03-01 20:00 CST", NOON },
        { CHICAGO, NOON, "2026-03-01 06:00 CST", NOON },
        { CHICAGO, NOON, "2026-03-01 07:00 CDT", NOON },
        { INDIA, NOON, "Sun Mar  1 17:30:00 IST 2026", NOON },
    };
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        char out[POINT_TEXT_BYTES_MAX + 1];
        const char *problem = translate(&rows[i], out);
        if (problem || strcmp(out, rows[i].expected) != 0) {
            fail_msg("%s: %s", rows[i].text, problem ? problem : out);
        }
    }
}

/* A node reads the first group as it always did, and refuses the second. */
static void other_texts_are_sent_unchanged(void **state)
{
    static const char *const released[] = {
        "now",
        "yesterday",
        "today",
        "Mar",
        "10m",
        "1M",
        "1.5 hours ago",
        "2026-03-01",
        "20260301",
        "2026-03-01 12:00",
        "2026-03-01T12:00",
        "2026-03-29 02:30",
        "2026/03/01 12:00 GMT",
        "2026-03-01T13:00:00 01:00",
        "6629c1a04e7d3000-17~",
    };
    static const char *const malformed[] = {
        "14",
        "1430",
        "14:3",
        "25:00",
        "14:60",
        "13:00 PM",
        "14:30 10",
        "yesterday 14",
        "1h30",
        "@",
        "@-1",
        "@1772366400000",
        "Mon Mar 1 13:00:00 2026",
        "Feb 30 12:00 2026",
        "Mar 1 13:00",
        "Sun Mar 1 13:00:00 CET 2026 +0100",
        "14:30 UTC+2",
        "tomorrow 14:30",
        "1 13:00 2026",
    };
    char out[POINT_TEXT_BYTES_MAX + 1];
    for (size_t i = 0; i < sizeof released / sizeof *released; i++) {
        assert_null(point_translate(released[i], use_zone(BERLIN), NOON_US, out));
        assert_string_equal(out, released[i]);
        assert_true(point_is_valid(out));
    }
    for (size_t i = 0; i < sizeof malformed / sizeof *malformed; i++) {
        assert_null(point_translate(malformed[i], use_zone(BERLIN), NOON_US, out));
        assert_string_equal(out, malformed[i]);
        assert_false(point_is_valid(out));
    }
    assert_string_equal(point_fallback("yesterday"), "24h");
    assert_null(point_fallback("today"));
}

static void nothing_is_guessed(void **state)
{
    static const struct translation rows[] = {
        { BERLIN, NOON, "13:01", "still to come" },
        { BERLIN, "2026-03-29T12:00Z", "2:30", "put forward" },
        { BERLIN, "2026-10-25T12:00Z", "2:30", "twice" },
        { CHICAGO, "2026-12-01T12:00Z", "Sun Nov 1 01:30:00 2026", "twice" },
        { BERLIN, NOON, "2026-03-01 06:00 CST", "several meanings" },
        { CHICAGO, NOON, "Sun Mar  1 17:30:00 IST 2026", "several meanings" },
        { BERLIN, NOON, "10:00 XYZ", "unknown" },
        { NULL, NOON, "10:00", "not known here" },
        { NULL, NOON, "Sun Mar 1 13:00:00 2026", "not known here" },
    };
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        char out[POINT_TEXT_BYTES_MAX + 1];
        const char *problem = translate(&rows[i], out);
        if (!problem || !strstr(problem, rows[i].expected)) {
            fail_msg("%s: %s", rows[i].text, problem ? problem : out);
        }
    }
}

static void surprising_points_get_a_warning(void **state)
{
    static const char london[] = "GMT0BST,M3.5.0/1,M10.5.0";
    static const struct {
        const char *zone, *text;
        const char *word; /* in the warning; NULL if there is none */
    } cases[] = {
        { BERLIN, "2026-03-01 12:00", "UTC" },
        { BERLIN, "2026-03-01", "UTC" },
        { "UTC0", "2026-03-01 12:00", NULL },
        { NULL, "2026-03-01 12:00", NULL },
        { london, "2026-03-01 12:00", NULL },
        { london, "2026-07-01 12:00", "UTC" },
        { BERLIN, "2026-03-01 12:00Z", NULL },
        { BERLIN, "2026-03-01 12:00 CET", NULL },
        { BERLIN, "2026-03-01T13:00 01:00", NULL },
        { BERLIN, "14:30", NULL },
        { BERLIN, "1M", "months" },
        { NULL, "6 M ago", "months" },
        { BERLIN, "1m", NULL },
        { BERLIN, "M", NULL },
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        const char *warning = point_warning(cases[i].text, use_zone(cases[i].zone));
        if (cases[i].word ? !warning || !strstr(warning, cases[i].word) : warning != NULL) {
            fail_msg("%s", cases[i].text);
        }
    }
}

static void dates_are_formatted(void **state)
{
    char text[DATE_TEXT_BYTES];
    assert_string_equal(date_format(NOON_US + 999999, text), "2026-03-01T12:00:00Z");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(forms_are_parsed),
        cmocka_unit_test(other_texts_are_refused),
        cmocka_unit_test(names_cannot_be_other_points),
        cmocka_unit_test(new_forms_become_released_ones),
        cmocka_unit_test(other_texts_are_sent_unchanged),
        cmocka_unit_test(nothing_is_guessed),
        cmocka_unit_test(surprising_points_get_a_warning),
        cmocka_unit_test(dates_are_formatted),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
