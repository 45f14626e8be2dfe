/* Parses timestamps; see date.h. strptime(3) is not used because it accepts "2026-02-31" as a
 * day in March and "26-1-2" as a day in the year 26.
 *
 * Each take_* function parses one part at *at, advances *at past it, and returns false if the part
 * is invalid. */
#include "base/date.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

enum { FRACTION_DIGITS = 6, OFFSET_HOURS_MAX = 15 }; /* the same limits as in PostgreSQL */

/* Parses exactly `count` digits. */
static bool take_digits(const char **at, int count, int *out)
{
    int number = 0;
    for (int i = 0; i < count; i++) {
        if ((*at)[i] < '0' || (*at)[i] > '9') {
            return false;
        }
        number = number * 10 + (*at)[i] - '0';
    }
    *at += count;
    *out = number;
    return true;
}

static void skip_spaces(const char **at)
{
    *at += strspn(*at, " \t");
}

/* Parses two digits. If `between` is not 0, that separator must come first, and one digit is
 * enough. Leaves *at unchanged on failure. */
static bool take_next(const char **at, char between, int *out)
{
    const char *digits = *at + (between != 0);
    if ((between != 0 && **at != between) ||
        (!take_digits(&digits, 2, out) && (between == 0 || !take_digits(&digits, 1, out)))) {
        return false;
    }
    *at = digits;
    return true;
}

/* Parses a date: 2026-01-31, 2026/01/31 or 20260131. */
static bool take_date(const char **at, struct tm *tm)
{
    static const int days[] = { 31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31 };
    int year, month, day;
    if (!take_digits(at, 4, &year)) {
        return false;
    }
    char between = **at == '-' || **at == '/' ? **at : 0;
    if (!take_next(at, between, &month) || !take_next(at, between, &day) || month < 1 ||
        month > 12) {
        return false;
    }
    bool is_leap = (year % 4 == 0 && year % 100 != 0) || year % 400 == 0;
    tm->tm_year = year - 1900;
    tm->tm_mon = month - 1;
    tm->tm_mday = day;
    return day >= 1 && day <= days[month - 1] + (month == 2 && is_leap);
}

/* Parses an optional fraction of a second, such as .789012345 or ,789, rounded to microseconds. */
static bool take_fraction(const char **at, int64_t *part_us)
{
    int count = 0, digit;
    if (**at != '.' && **at != ',') {
        return true;
    }
    for (++*at; take_digits(at, 1, &digit); count++) {
        *part_us = count < FRACTION_DIGITS ? *part_us * 10 + digit
                                           : *part_us + (count == FRACTION_DIGITS && digit >= 5);
    }
    for (int i = count; i < FRACTION_DIGITS; i++) {
        *part_us *= 10;
    }
    return count > 0;
}

/* Parses a time of day: 12:34:56.789, 12:34, 123456 or 12. */
static bool take_clock(const char **at, struct tm *tm, int64_t *part_us)
{
    bool is_short = (*at)[0] != '\0' && (*at)[1] == ':';
    if (!take_digits(at, is_short ? 1 : 2, &tm->tm_hour)) {
        return false;
    }
    char between = **at == ':' ? ':' : 0;
    if (take_next(at, between, &tm->tm_min) && take_next(at, between, &tm->tm_sec) &&
        !take_fraction(at, part_us)) {
        return false;
    }
    bool is_midnight = tm->tm_hour == 24 && tm->tm_min == 0 && tm->tm_sec == 0 && *part_us == 0;
    return (tm->tm_hour <= 23 || is_midnight) && tm->tm_min <= 59 && tm->tm_sec <= 60;
}

/* Parses a UTC offset: Z, UTC, GMT, +01, +0100 or +01:00. Seconds may follow, as in historical
 * local mean times. */
static bool take_offset(const char **at, int64_t *east_s)
{
    static const char *const names[] = { "UTC", "GMT", "Z" };
    int hours, minutes = 0, seconds = 0;
    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        if (strncasecmp(*at, names[i], strlen(names[i])) == 0) {
            *at += strlen(names[i]);
            return true;
        }
    }
    int sign = **at == '-' ? -1 : 1;
    ++*at;
    if (!take_digits(at, 2, &hours)) {
        return false;
    }
    char between = **at == ':' ? ':' : 0;
    if (take_next(at, between, &minutes)) {
        take_next(at, between, &seconds);
    }
    *east_s = sign * (int64_t)(hours * 3600 + minutes * 60 + seconds);
    return hours <= OFFSET_HOURS_MAX && minutes <= 59 && seconds <= 59;
}

bool date_parse(const char *text, struct date *out)
{
    struct tm tm = { .tm_isdst = -1 };
    int64_t part_us = 0, east_s = 0;
    const char *at = text;
    skip_spaces(&at);
    if (!take_date(&at, &tm)) {
        return false;
    }
    bool has_letter = *at == 'T' || *at == 't', has_offset = false;
    const char *behind = at;
    at += has_letter;
    skip_spaces(&at);
    bool has_clock = has_letter || (at > behind && *at != '\0');
    if (has_clock) {
        if (!take_clock(&at, &tm, &part_us)) {
            return false;
        }
        skip_spaces(&at);
        has_offset = *at != '\0';
        if (has_offset && (!strchr("+-ZzUuGg", *at) || !take_offset(&at, &east_s))) {
            return false;
        }
        skip_spaces(&at);
    }
    if (*at != '\0') {
        return false;
    }
    *out = (struct date){ tm, part_us, east_s, has_offset };
    return true;
}

int64_t date_to_us(const struct date *date)
{
    struct tm fields = date->fields;
    return (timegm(&fields) - date->east_s) * 1000000 + date->part_us;
}

const char *date_format(uint64_t time_us, char out[DATE_TEXT_BYTES])
{
    time_t seconds = (time_t)(time_us / 1000000);
    struct tm fields;
    if (!gmtime_r(&seconds, &fields) ||
        strftime(out, DATE_TEXT_BYTES, "%Y-%m-%dT%H:%M:%SZ", &fields) == 0) {
        snprintf(out, DATE_TEXT_BYTES, "?");
    }
    return out;
}
