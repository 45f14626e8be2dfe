/* Parses timestamps in ISO 8601 and similar formats.
 *
 * `cairn restore` uses it for --at, and transfer/table.c for the times in imported rows. The whole
 * text must be one timestamp, apart from surrounding spaces. The function allocates nothing, prints
 * nothing, and leaves *time_us unchanged on failure. */
#ifndef TOOLS_ISO_TIME_H
#define TOOLS_ISO_TIME_H

#include <stdbool.h>
#include <stdint.h>

/* Converts a timestamp to microseconds since 1970. The accepted formats are:
 *
 *   2026-01-31T12:34:56Z          ISO 8601
 *   20260131T123456Z              its short form
 *   2026-01-31 12:34:56.789+01    PostgreSQL
 *   2026-01-31 12:34:56 +0100     date and git
 *
 * Omitted trailing parts of the time of day are 0. A time without an offset is local time. Returns
 * false if the format is unknown or the date does not exist. */
bool iso_time_parse(const char *text, int64_t *time_us);

#endif
