/* Tests the parsing of points in the past: each form as people type it, and what is refused. */
#include "base/point.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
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
        cmocka_unit_test(dates_are_formatted),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
