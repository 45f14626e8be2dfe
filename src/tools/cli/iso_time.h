/* Times as people and programs write them: ISO 8601 and what is near it. */
#ifndef TOOLS_ISO_TIME_H
#define TOOLS_ISO_TIME_H

#include <stdbool.h>
#include <stdint.h>

/* "2026-01-31T12:34:56Z", as PostgreSQL has it ("2026-01-31 12:34:56.789+01"), as `date` and git do ("2026-01-31 12:34:56 +0100"), or in the short form
 * ("20260131T123456Z"). What is missing at the end of the time of day is 0. Without an offset it is local time. False: it is none of these, or there is no
 * such day. */
bool iso_time_parse(const char *text, int64_t *time_us);

#endif
