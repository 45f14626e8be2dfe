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
enum { SECONDS_DIGITS_MAX = 11 }; /* of @SECONDS; refuses milliseconds, which have 13 */

#define LETTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
#define DIGITS "0123456789"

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

/* Stores a day if it exists. The month counts from 1. */
static bool set_day(struct tm *tm, int year, int month, int day)
{
    static const int days[] = { 31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31 };
    bool is_leap = (year % 4 == 0 && year % 100 != 0) || year % 400 == 0;
    tm->tm_year = year - 1900;
    tm->tm_mon = month - 1;
    tm->tm_mday = day;
    return month >= 1 && month <= 12 && day >= 1 &&
           day <= days[month - 1] + (month == 2 && is_leap);
}

/* Parses a date: 2026-01-31, 2026/01/31 or 20260131. */
static bool take_date(const char **at, struct tm *tm)
{
    int year, month, day;
    if (!take_digits(at, 4, &year)) {
        return false;
    }
    char between = (char)(**at == '-' || **at == '/' ? **at : 0);
    return take_next(at, between, &month) && take_next(at, between, &day) &&
           set_day(tm, year, month, day);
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

/* Parses a UTC offset: +01, +0100 or +01:00. Seconds may follow, as in historical local mean
 * times. */
static bool take_offset(const char **at, int64_t *east_s)
{
    int hours, minutes = 0, seconds = 0;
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

/* Parses this word in any case, and the spaces after it. Leaves *at unchanged on failure. */
static bool take_word(const char **at, const char *word)
{
    size_t size = strspn(*at, LETTERS);
    if (size != strlen(word) || strncasecmp(*at, word, size) != 0) {
        return false;
    }
    *at += size;
    skip_spaces(at);
    return true;
}

/* Parses an optional offset or abbreviation, and the spaces around it. */
static bool take_zone(const char **at, struct date *date)
{
    enum { NAME_BYTES_MIN = 3 };
    skip_spaces(at);
    size_t size = strspn(*at, LETTERS);
    if (take_word(at, "UTC") || take_word(at, "GMT") || take_word(at, "Z")) {
        date->has_offset = true;
    } else if (**at == '+' || **at == '-') {
        date->has_offset = true;
        if (!take_offset(at, &date->east_s)) {
            return false;
        }
    } else if (size >= NAME_BYTES_MIN && size < sizeof date->zone) {
        memcpy(date->zone, *at, size);
        *at += size;
    }
    skip_spaces(at);
    return true;
}

static bool take_iso(const char **at, struct date *date)
{
    if (!take_date(at, &date->fields)) {
        return false;
    }
    bool has_letter = **at == 'T' || **at == 't';
    const char *behind = *at;
    *at += has_letter;
    skip_spaces(at);
    bool has_clock = has_letter || (*at > behind && **at != '\0');
    if (has_clock && (!take_clock(at, &date->fields, &date->part_us) || !take_zone(at, date))) {
        return false;
    }
    date->form = date->zone[0] ? DATE_ABSOLUTE : DATE_ISO;
    return true;
}

/* Parses @1769859296, with an optional fraction. */
static bool take_seconds(const char **at, struct date *date)
{
    size_t count = **at == '@' ? strspn(*at + 1, DIGITS) : 0;
    time_t seconds = 0;
    if (count == 0 || count > SECONDS_DIGITS_MAX) {
        return false;
    }
    ++*at;
    for (int digit; take_digits(at, 1, &digit);) {
        seconds = seconds * 10 + digit;
    }
    date->form = DATE_ABSOLUTE;
    date->has_offset = true;
    return gmtime_r(&seconds, &date->fields) && take_fraction(at, &date->part_us);
}

/* Parses a time of day with a colon, then an optional AM or PM, then an optional zone. */
static bool take_clock_and_zone(const char **at, struct date *date)
{
    struct tm *tm = &date->fields;
    size_t digits = strspn(*at, DIGITS);
    if (digits > 2 || (*at)[digits] != ':' || strspn(*at + digits + 1, DIGITS) != 2 ||
        !take_clock(at, tm, &date->part_us)) {
        return false;
    }
    skip_spaces(at);
    bool is_afternoon = take_word(at, "PM");
    if (is_afternoon || take_word(at, "AM")) {
        if (tm->tm_hour < 1 || tm->tm_hour > 12) {
            return false;
        }
        tm->tm_hour = tm->tm_hour % 12 + (is_afternoon ? 12 : 0);
    }
    return take_zone(at, date);
}

static bool take_time_of_day(const char **at, struct date *date)
{
    date->form = take_word(at, "yesterday") ? DATE_YESTERDAY : DATE_TODAY;
    if (date->form == DATE_TODAY) {
        take_word(at, "today");
    }
    return take_clock_and_zone(at, date);
}

static void skip_separator(const char **at)
{
    *at += **at == ',';
    skip_spaces(at);
}

/* Parses one of the names, whole or as its first three letters, and returns its index. Returns -1
 * and leaves *at unchanged if there is none. */
static int take_name(const char **at, const char *const *names, int count)
{
    size_t size = strspn(*at, LETTERS);
    for (int i = 0; i < count; i++) {
        if ((size == 3 || size == strlen(names[i])) && strncasecmp(*at, names[i], size) == 0) {
            *at += size;
            skip_separator(at);
            return i;
        }
    }
    return -1;
}

/* Parses a number of `least` to `most` digits. Leaves *at unchanged on failure. */
static bool take_number(const char **at, size_t least, size_t most, int *out)
{
    size_t count = strspn(*at, DIGITS);
    if (count < least || count > most || !take_digits(at, (int)count, out)) {
        return false;
    }
    skip_separator(at);
    return true;
}

/* Parses the forms with a month's name. A weekday is optional, but must be the right one. */
static bool take_worded(const char **at, struct date *date)
{
    static const char *const weekdays[] = { "Sunday",   "Monday", "Tuesday", "Wednesday",
                                            "Thursday", "Friday", "Saturday" };
    static const char *const months[] = { "January",   "February", "March",    "April",
                                          "May",       "June",     "July",     "August",
                                          "September", "October",  "November", "December" };
    int weekday = take_name(at, weekdays, 7), month = take_name(at, months, 12), day, year;
    if (!take_number(at, 1, 2, &day)) {
        return false;
    }
    month = month >= 0 ? month : take_name(at, months, 12);
    bool has_year = take_number(at, 4, 4, &year);
    if (!take_clock_and_zone(at, date)) {
        return false;
    }
    bool has_zone = date->has_offset || date->zone[0];
    if (!has_year && (!take_number(at, 4, 4, &year) || (!has_zone && !take_zone(at, date)))) {
        return false;
    }
    struct tm midnight = { 0 };
    if (!set_day(&date->fields, year, month + 1, day) ||
        !set_day(&midnight, year, month + 1, day)) {
        return false;
    }
    timegm(&midnight); /* sets tm_wday */
    date->form = DATE_ABSOLUTE;
    return weekday < 0 || weekday == midnight.tm_wday;
}

bool date_parse(const char *text, struct date *out)
{
    static bool (*const forms[])(const char **at, struct date *date) = {
        take_iso,
        take_seconds,
        take_time_of_day,
        take_worded,
    };
    skip_spaces(&text);
    for (size_t i = 0; i < sizeof forms / sizeof *forms; i++) {
        struct date date = { .fields.tm_isdst = -1 };
        const char *at = text;
        if (forms[i](&at, &date) && at[strspn(at, " \t")] == '\0') {
            *out = date;
            return true;
        }
    }
    return false;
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
