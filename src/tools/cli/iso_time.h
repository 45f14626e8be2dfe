/* Parses timestamps in ISO 8601 and similar formats.
 *
 * `cairn restore` uses it for --at, and transfer/table.c for the times in imported rows. The whole
 * text must be one timestamp, apart from surrounding spaces. The function allocates nothing, prints
 * nothing, and leaves *time_us unchanged on failure. */
#ifndef TOOLS_ISO_TIME_H
#define TOOLS_ISO_TIME_H

#include <stdbool.h>
#include <stdint.h>

/* Converts a timestamp in one of the formats of base/date.h to microseconds since 1970. A time
 * without an offset is local time. Returns false if the format is unknown or the date does not
 * exist. */
bool iso_time_parse(const char *text, int64_t *time_us);

#endif
