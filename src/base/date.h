/* Parses and formats timestamps. Nothing here depends on the clock or on the local time zone. */
#ifndef BASE_DATE_H
#define BASE_DATE_H

#include <stdbool.h>
#include <stdint.h>
#include <time.h>

enum { DATE_ZONE_BYTES = 8 };

enum date_form {
    DATE_ISO,       /* ISO 8601 without a zone's name; the only form that is sent to nodes */
    DATE_ABSOLUTE,  /* any other form that has a year, and @SECONDS */
    DATE_TODAY,     /* `fields` has only the time of day */
    DATE_YESTERDAY, /* likewise */
};

struct date {
    struct tm fields; /* year to second, as written */
    int64_t part_us;  /* the fraction of the second */
    int64_t east_s;   /* the offset from UTC; 0 if none was written */
    bool has_offset;
    enum date_form form;
    char zone[DATE_ZONE_BYTES]; /* an abbreviation other than UTC, GMT and Z; "" if none */
};

/* Parses one timestamp, which spaces may surround. The accepted formats are:
 *
 *   2026-01-31T12:34:56Z              ISO 8601
 *   20260131T123456Z                  its short form
 *   2026-01-31 12:34:56.789+01        PostgreSQL
 *   2026-01-31 12:34:56 +0100         git log --date=iso
 *   Sat Jan 31 12:34:56 CET 2026      date
 *   Sat 31 Jan 2026 12:34:56 PM CET   date in en_US, which may also have the order above
 *   Sat, 31 Jan 2026 12:34:56 +0100   date -R
 *   Sat Jan 31 12:34:56 2026 +0100    git log
 *   @1769859296                       seconds since 1970
 *   12:34, yesterday 12:34            a time of day
 *
 * An offset or a zone's abbreviation is optional wherever there is a time of day. Omitted trailing
 * parts of the time of day are 0. Returns false if the format is unknown or the date does not
 * exist. zone.h converts the result to an instant. */
bool date_parse(const char *text, struct date *out);

/* Returns the microseconds since 1970 of `fields` at the offset `east_s`. It ignores `zone`. */
int64_t date_to_us(const struct date *date);

enum { DATE_TEXT_BYTES = 32 };
/* Formats a time as "2026-01-31T12:34:56Z", rounded down. Returns `out`. */
const char *date_format(uint64_t time_us, char out[DATE_TEXT_BYTES]);

#endif
