/* Tests the parsing of sizes, durations and flags: the accepted forms with their values, and
 * ambiguous input, which must be refused. */
#include "base/units.h"

#include <setjmp.h>
#include <stdarg.h>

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
        cmocka_unit_test(flags_are_taken_as_people_write_them),
        cmocka_unit_test(what_is_no_number_is_refused_and_changes_nothing),
        cmocka_unit_test(sizes_are_shown_short),
    };
    return cmocka_run_group_tests_name("units", tests, NULL, NULL);
}
