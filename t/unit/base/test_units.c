/* Tests the parsing of sizes, durations and flags: the accepted forms with their values, and
 * ambiguous input, which must be refused. */
#include "base/units.h"

#include <setjmp.h>
#include <stdarg.h>
#include <string.h>

#include <cmocka.h>

struct sample {
    const char *text;
    uint64_t value;
};

static void sizes_are_taken_as_people_write_them(void **state)
{
    static const struct sample samples[] = {
        { "0", 0 },
        { "4096", 4096 },
        { "512B", 512 },
        { "1K", 1024 },
        { "1kb", 1024 },
        { "128 MB", 128 << 20 },
        { "128MiB", 128 << 20 },
        { "1g", 1 << 30 },
        { "1.5G", 3ull << 29 },
        { " 1.5 G \r\n", 3ull << 29 },
        { ".5k", 512 },
        { "0.1G", 107374182 },
        { "16TiB", 16ull << 40 },
        { "18446744073709551615", UINT64_MAX },
    };
    for (size_t i = 0; i < sizeof samples / sizeof *samples; i++) {
        uint64_t value = 1;
        assert_true(units_parse_bytes(samples[i].text, &value));
        assert_int_equal(value, samples[i].value);
    }
}

static void durations_are_taken_as_people_write_them(void **state)
{
    static const struct sample samples[] = {
        { "5", 5000 },           { "0.5", 500 },        { "500ms", 500 },  { "5s", 5000 },
        { "5 s", 5000 },         { "5S", 5000 },        { "1.5s", 1500 },  { "2m", 120000 },
        { "2 min", 120000 },     { "1 minute", 60000 }, { "1h", 3600000 }, { "1d", 86400000 },
        { "30 seconds", 30000 }, { "0.25 sec", 250 },
    };
    uint64_t value;
    for (size_t i = 0; i < sizeof samples / sizeof *samples; i++) {
        assert_true(units_parse_ms(samples[i].text, 1000, &value));
        assert_int_equal(value, samples[i].value);
    }
    assert_true(units_parse_ms("250", 1, &value));
    assert_int_equal(value, 250);
}

static void every_released_unit_keeps_its_value(void **state)
{
    static const struct sample durations[] = {
        { "3ms", 3 },
        { "3msec", 3 },
        { "3MS", 3 },
        { "3s", 3000 },
        { "3sec", 3000 },
        { "3secs", 3000 },
        { "3second", 3000 },
        { "3seconds", 3000 },
        { "3m", 180000 },
        { "3M", 180000 },
        { "3min", 180000 },
        { "3mins", 180000 },
        { "3minute", 180000 },
        { "3minutes", 180000 },
        { "3h", 10800000 },
        { "3hour", 10800000 },
        { "3hours", 10800000 },
        { "3d", 259200000 },
        { "3day", 259200000 },
        { "3days", 259200000 },
        { "3w", 1814400000 },
        { "3week", 1814400000 },
        { " 3 Weeks\r\n", 1814400000 },
    };
    static const struct sample sizes[] = {
        { "3b", 3 },
        { "3k", 3 << 10 },
        { "3KB", 3 << 10 },
        { "3KiB", 3 << 10 },
        { "3m", 3 << 20 },
        { "3Mb", 3 << 20 },
        { "3MiB", 3 << 20 },
        { "3G", 3ull << 30 },
        { "3GB", 3ull << 30 },
        { "3GiB", 3ull << 30 },
        { "3T", 3ull << 40 },
        { "3TB", 3ull << 40 },
        { "3TiB", 3ull << 40 },
    };
    uint64_t value = 0;
    for (size_t i = 0; i < sizeof durations / sizeof *durations; i++) {
        assert_true(units_parse_ms(durations[i].text, 1000, &value));
        assert_int_equal(value, durations[i].value);
    }
    for (size_t i = 0; i < sizeof sizes / sizeof *sizes; i++) {
        assert_true(units_parse_bytes(sizes[i].text, &value));
        assert_int_equal(value, sizes[i].value);
    }
}

static void durations_with_decreasing_units_are_added(void **state)
{
    static const struct sample samples[] = {
        { "1h30m", 5400000 }, { "1h 30m", 5400000 },       { "1 hour 30 minutes ", 5400000 },
        { "1H30M", 5400000 }, { "1w2d", 777600000 },       { "2m0.5s", 120500 },
        { "1h90m", 9000000 }, { "1d1h1m1s1ms", 90061001 },
    };
    static const char *const refused[] = {
        "1h30", "1 30m", "30m1h", "1h1h", "1M2d", "1h-30m", "1h,30m", "1h m", "30500568904w6d23h",
    };
    uint64_t value = 0;
    for (size_t i = 0; i < sizeof samples / sizeof *samples; i++) {
        assert_true(units_parse_ms(samples[i].text, 1000, &value));
        assert_int_equal(value, samples[i].value);
    }
    for (size_t i = 0; i < sizeof refused / sizeof *refused; i++) {
        if (units_parse_ms(refused[i], 1000, &value)) {
            fail_msg("%s", refused[i]);
        }
    }
    assert_false(units_parse_bytes("1G512M", &value));
}

static void surprising_durations_get_a_warning(void **state)
{
    static const struct {
        const char *text;
        uint64_t plain_ms;
        const char *word; /* in the warning; NULL if there is none */
    } cases[] = {
        { "1M", 0, "months" },
        { "0.5 M ", 1000, "months" },
        { "1m", 0, NULL },
        { "1MIN", 0, NULL },
        { "5MS", 0, NULL },
        { "1H30M", 0, NULL },
        { "1M30S", 0, NULL },
        { "30", 1, "milliseconds" },
        { "0", 1, NULL },
        { "5000", 1, NULL },
        { "30ms", 1, NULL },
        { "5000", 1000, "in seconds" },
        { "30", 1000, NULL },
        { "86400", 0, NULL },
        { "3600", 1, "milliseconds" },
        { "86400", 1, "milliseconds" },
        { "1500", 1, NULL },
        { "1800000", 1, NULL },
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        const char *warning = units_ms_warning(cases[i].text, cases[i].plain_ms);
        if (cases[i].word ? !warning || !strstr(warning, cases[i].word) : warning != NULL) {
            fail_msg("%s", cases[i].text);
        }
    }
}

static void flags_are_taken_as_people_write_them(void **state)
{
    static const char *const yes[] = { "yes", "Yes", "TRUE", "on", "1", "y", " true\r\n" };
    static const char *const no[] = { "no", "NO", "False", "off", "0", "n" };
    bool flag;
    for (size_t i = 0; i < sizeof yes / sizeof *yes; i++) {
        flag = false;
        assert_true(units_parse_flag(yes[i], &flag) && flag);
    }
    for (size_t i = 0; i < sizeof no / sizeof *no; i++) {
        flag = true;
        assert_true(units_parse_flag(no[i], &flag) && !flag);
    }
    flag = true;
    assert_false(units_parse_flag("", &flag) || units_parse_flag("maybe", &flag) ||
                 units_parse_flag("yes no", &flag) || units_parse_flag("ye", &flag));
    assert_true(flag);
}

static void what_is_no_number_is_refused_and_changes_nothing(void **state)
{
    static const char *const texts[] = { "",
                                         " ",
                                         "G",
                                         "-1",
                                         "+1",
                                         "1,5G",
                                         "1.5",
                                         "1.5B",
                                         "1.5.5G",
                                         "0x10",
                                         "1e3",
                                         "1 2",
                                         "1GBs",
                                         "1.",
                                         "1.G",
                                         "99999999999G",
                                         "18446744073709551616",
                                         "five" };
    uint64_t value = 77;
    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        assert_false(units_parse_bytes(texts[i], &value));
        assert_false(units_parse_number(texts[i], &value));
    }
    assert_false(
        units_parse_ms("5 parsecs", 1000, &value) || units_parse_ms("5 s 3", 1000, &value) ||
        units_parse_ms("99999999999999999d", 1000, &value) || units_parse_ms("1.5", 1, &value));
    assert_int_equal(value, 77);
}

static void sizes_are_shown_short(void **state)
{
    static const struct sample samples[] = {
        { "0 B", 0 },
        { "1023 B", 1023 },
        { "1 KiB", 1024 },
        { "1.5 KiB", 1536 },
        { "64 GiB", 64ull << 30 },
        { "999 MiB", (999ull << 20) + 99999 },
        { "12.3 GiB", 13207024436 },
        { "8 MiB", 8 << 20 },
        { "1.7 EiB", 2000000000000000000 },
    };
    char text[UNITS_TEXT_BYTES];
    for (size_t i = 0; i < sizeof samples / sizeof *samples; i++) {
        assert_string_equal(units_format_bytes(samples[i].value, text), samples[i].text);
    }
    assert_string_equal(units_format_bytes(UINT64_MAX, text), "16 EiB");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(sizes_are_taken_as_people_write_them),
        cmocka_unit_test(durations_are_taken_as_people_write_them),
        cmocka_unit_test(every_released_unit_keeps_its_value),
        cmocka_unit_test(durations_with_decreasing_units_are_added),
        cmocka_unit_test(surprising_durations_get_a_warning),
        cmocka_unit_test(flags_are_taken_as_people_write_them),
        cmocka_unit_test(what_is_no_number_is_refused_and_changes_nothing),
        cmocka_unit_test(sizes_are_shown_short),
    };
    return cmocka_run_group_tests_name("units", tests, NULL, NULL);
}
