/* Parses and formats timestamps. Nothing here depends on the clock or on the local time zone. */
#ifndef BASE_DATE_H
#define BASE_DATE_H

#include <stdbool.h>
#include <stdint.h>
#include <time.h>

struct date {
    struct tm fields; /* year to second, as written */
    int64_t part_us;  /* the fraction of the second */
    int64_t east_s;   /* the offset from UTC; 0 if none was written */
    bool has_offset;
};

/* Parses one timestamp, which spaces may surround. The accepted formats are:
 *
 *   2026-01-31T12:34:56Z          ISO 8601
 *   20260131T123456Z              its short form
 *   2026-01-31 12:34:56.789+01    PostgreSQL
 *   2026-01-31 12:34:56 +0100     date and git
 *
 * Omitted trailing parts of the time of day are 0. Returns false if the format is unknown or the
 * date does not exist. */
bool date_parse(const char *text, struct date *out);

/* Returns microseconds since 1970. A date without an offset is taken as UTC. */
int64_t date_to_us(const struct date *date);

enum { DATE_TEXT_BYTES = 32 };
/* Formats a time as "2026-01-31T12:34:56Z", rounded down. Returns `out`. */
const char *date_format(uint64_t time_us, char out[DATE_TEXT_BYTES]);

#endif
