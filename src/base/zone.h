/* Converts a parsed timestamp (date.h) to an instant, in the caller's time zone. The caller passes
 * the zone and the present time in, so nothing here reads a clock or a zone file. */
#ifndef BASE_ZONE_H
#define BASE_ZONE_H

#include "base/date.h"

/* A time zone. It stores its offset from UTC at a time in *east_s, and returns its abbreviation at
 * that time. The result is never NULL, and need only be valid until the next call. */
typedef const char *(*zone_rules)(int64_t time_s, int32_t *east_s);

/* Stores the date's microseconds since 1970 in *time_us and returns NULL. A date with neither an
 * offset nor an abbreviation is in the zone `local`, which is NULL if the caller's zone is unknown.
 *
 * It never guesses. It returns a static reason with a remedy if the abbreviation is unknown or
 * ambiguous, if daylight saving time skips or repeats the local time, or if a time of today is
 * later than now_us. */
const char *zone_resolve(const struct date *date, zone_rules local, int64_t now_us,
                         int64_t *time_us);

#endif
