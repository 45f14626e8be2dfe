/* Parses times that are compared on this host, without asking the cluster: `cairn restore --at` and
 * the times in imported rows. Unlike in a point, an ISO date without an offset is local time here.
 *
 * The whole text must be one time, apart from surrounding spaces. The functions print nothing, and
 * leave *time_us unchanged on failure. */
#ifndef TOOLS_ISO_TIME_H
#define TOOLS_ISO_TIME_H

#include <stdbool.h>
#include <stdint.h>

/* Converts a timestamp of base/date.h that includes its day to microseconds since 1970. Returns
 * false if the format is unknown or the text names no single instant. */
bool iso_time_parse(const char *text, int64_t *time_us);

/* Also accepts what is relative to the present: an age, a time of day, "yesterday" and "now".
 * Returns NULL, or a static reason with a remedy. *warning is set to NULL or a static warning. */
const char *iso_time_parse_when(const char *text, int64_t *time_us, const char **warning);

#endif
