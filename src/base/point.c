/* Parses points in the past; see point.h. The forms cannot be confused: a name begins with a
 * letter, and "now" and transaction ids are not valid names. */
#include "base/point.h"

#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/date.h"
#include "base/units.h"

#define LETTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
#define DIGITS "0123456789"

enum { TIME_DIGITS = 16, PARTITION_DIGITS_MAX = 9 };

const char point_forms_text[] =
    "use a snapshot's name, a date such as 2026-03-01T12:00:00Z, an age "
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

/* Parses "10m", "10 minutes" or "10m ago". A number without a unit could be a year or a version, so
 * it is refused. May shorten `text`. */
static bool parse_ago(char *text, struct point *out)
{
    static const char suffix[] = "ago";
    size_t size = strlen(text), suffix_size = sizeof suffix - 1;
    uint64_t ms;
    if (size > suffix_size && strcasecmp(text + size - suffix_size, suffix) == 0) {
        text[size - suffix_size] = '\0';
    }
    if (!strpbrk(text, LETTERS) || !units_parse_ms(text, 1, &ms)) {
        return false;
    }
    *out = (struct point){ POINT_AGO, ms < UINT64_MAX / 1000 ? ms * 1000 : UINT64_MAX };
    return true;
}

/* A URL's query turns the '+' of "12:00:00+01:00" into a space, unless it was written as %2B. */
static bool parse_date_from_url(const char *text, struct date *out)
{
    char copy[POINT_TEXT_BYTES_MAX + 1];
    char *space = strrchr(memcpy(copy, text, strlen(text) + 1), ' ');
    if (!space || !memchr(copy, ':', (size_t)(space - copy))) {
        return false;
    }
    *space = '+';
    return date_parse(copy, out);
}

bool point_parse(const char *text, struct point *out)
{
    char copy[POINT_TEXT_BYTES_MAX + 1];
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
    if (date_parse(text, &date) || parse_date_from_url(text, &date)) {
        int64_t time_us = date_to_us(&date);
        *out = (struct point){ POINT_DATE, time_us > 0 ? (uint64_t)time_us : 0 };
        return true;
    }
    return parse_ago(memcpy(copy, text, size + 1), out);
}

bool point_is_name(const char *text)
{
    struct point point;
    return point_parse(text, &point) && point.kind == POINT_NAME;
}
