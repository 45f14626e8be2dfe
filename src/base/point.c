/* Parses points in the past; see point.h. The forms cannot be confused: a name begins with a
 * letter, and "now" and transaction ids are not valid names. */
#include "base/point.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/check.h"
#include "base/units.h"

#define LETTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
#define DIGITS "0123456789"

enum { TIME_DIGITS = 16, PARTITION_DIGITS_MAX = 9 };

const char point_forms_text[] =
    "use a snapshot's name, a date such as 2026-03-01T12:00:00Z, a time such as 14:30, an age "
    "such as 10m, a transaction id, or now";
const char point_name_text[] = "a name is a letter followed by up to 63 of A-Z a-z 0-9 . _ -, and "
                               "cannot be \"now\" or a transaction id";

/* Parses "6629c1a04e7d3000-17", with an optional '~'. */
static bool parse_commit(const char *text, struct point *out)
{
    if (strspn(text, DIGITS "abcdef") != TIME_DIGITS || text[TIME_DIGITS] != '-') {
        return false;
    }
    const char *partition = text + TIME_DIGITS + 1;
    size_t digits = strspn(partition, DIGITS);
    bool is_before = partition[digits] == '~';
    uint64_t time = strtoull(text, NULL, 16);
    if (digits == 0 || digits > PARTITION_DIGITS_MAX || partition[digits + is_before] != '\0' ||
        time <= 1) {
        return false;
    }
    *out = (struct point){ POINT_COMMIT, time - is_before };
    return true;
}

/* Copies an age such as "10m ago" without its last word. Returns `out`. */
static const char *without_ago(const char *text, char out[POINT_TEXT_BYTES_MAX + 1])
{
    static const char suffix[] = "ago";
    size_t size = strlen(text), suffix_size = sizeof suffix - 1;
    if (size > suffix_size && strcasecmp(text + size - suffix_size, suffix) == 0) {
        size -= suffix_size;
    }
    snprintf(out, POINT_TEXT_BYTES_MAX + 1, "%.*s", (int)size, text);
    return out;
}

/* Parses "10m", "1h30m" or "10 minutes ago". A number without a unit could be a year or a version,
 * so it is refused. */
static bool parse_ago(const char *text, struct point *out)
{
    char age[POINT_TEXT_BYTES_MAX + 1];
    uint64_t ms;
    if (!strpbrk(without_ago(text, age), LETTERS) || !units_parse_ms(age, 1, &ms)) {
        return false;
    }
    *out = (struct point){ POINT_AGO, ms < UINT64_MAX / 1000 ? ms * 1000 : UINT64_MAX };
    return true;
}

/* A URL's query turns the '+' of "12:00:00+01:00" into a space, unless it was written as %2B. */
static bool parse_date_from_url(const char *text, struct date *out)
{
    char copy[POINT_TEXT_BYTES_MAX + 1];
    snprintf(copy, sizeof copy, "%s", text);
    char *space = strrchr(copy, ' ');
    if (!space || !memchr(copy, ':', (size_t)(space - copy))) {
        return false;
    }
    *space = '+';
    return date_parse(copy, out);
}

bool point_parse(const char *text, struct point *out)
{
    size_t size = strlen(text);
    struct date date;
    if (size == 0 || size > POINT_TEXT_BYTES_MAX) {
        return false;
    }
    if (strcasecmp(text, "now") == 0) {
        *out = (struct point){ POINT_NOW, 0 };
        return true;
    }
    if (parse_commit(text, out)) {
        return true;
    }
    if (strchr(LETTERS, text[0])) {
        *out = (struct point){ POINT_NAME, 0 };
        return size <= POINT_NAME_BYTES_MAX && strspn(text, LETTERS DIGITS "._-") == size;
    }
    if ((date_parse(text, &date) || parse_date_from_url(text, &date)) && date.form == DATE_ISO) {
        int64_t time_us = date_to_us(&date);
        *out = (struct point){ POINT_DATE, time_us > 0 ? (uint64_t)time_us : 0 };
        return true;
    }
    return parse_ago(text, out);
}

bool point_is_name(const char *text)
{
    struct point point;
    return point_parse(text, &point) && point.kind == POINT_NAME;
}

/* Whether an age has several numbers, as "1h30m" has. */
static bool is_sum(const char *age)
{
    return strpbrk(age + strcspn(age, LETTERS), DIGITS) != NULL;
}

const char *point_translate(const char *text, zone_rules local, int64_t now_us,
                            char out[POINT_TEXT_BYTES_MAX + 1])
{
    struct point point;
    struct date date;
    CHECK(strlen(text) <= POINT_TEXT_BYTES_MAX);
    snprintf(out, POINT_TEXT_BYTES_MAX + 1, "%s", text);
    if (point_parse(text, &point)) {
        if (point.kind == POINT_AGO && is_sum(text)) {
            snprintf(out, POINT_TEXT_BYTES_MAX + 1, "%" PRIu64 "ms", point.value / 1000);
        }
        return NULL;
    }
    /* Only HTTP has no local zone. Elsewhere, "14:30 10" is more likely a mistake than an offset. */
    if (!date_parse(text, &date) && (local || !parse_date_from_url(text, &date))) {
        return NULL;
    }
    int64_t time_us;
    const char *problem = zone_resolve(&date, local, now_us, &time_us);
    if (problem) {
        return problem;
    }
    uint64_t date_us = time_us > 0 ? (uint64_t)time_us : 0;
    size_t size = strlen(date_format(date_us, out)) - strlen("Z");
    if (date_us % 1000000 != 0) {
        snprintf(out + size, POINT_TEXT_BYTES_MAX + 1 - size, ".%06" PRIu64 "Z", date_us % 1000000);
    }
    return NULL;
}

const char *point_fallback(const char *text)
{
    return strcasecmp(text, "yesterday") == 0 ? "24h" : NULL; /* as in date(1) and git */
}

bool point_is_valid(const char *text)
{
    struct point point;
    struct date date;
    return point_parse(text, &point) ||
           (strlen(text) <= POINT_TEXT_BYTES_MAX && date_parse(text, &date));
}

const char *point_warning(const char *text, zone_rules local)
{
    char age[POINT_TEXT_BYTES_MAX + 1];
    struct point point;
    struct date date;
    int32_t east_s = 0;
    if (!point_parse(text, &point)) {
        return NULL;
    }
    if (point.kind == POINT_AGO) {
        return units_ms_warning(without_ago(text, age), 0);
    }
    if (local && point.kind == POINT_DATE && date_parse(text, &date) && !date.has_offset) {
        local(date_to_us(&date) / 1000000, &east_s);
    }
    return east_s == 0 ? NULL
                       : "a date without an offset is in UTC, not in your time zone; end its time "
                         "of day with Z, an offset such as +01:00, or your zone's abbreviation";
}
