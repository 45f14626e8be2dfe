/* Parses timestamps in the local time zone; see iso_time.h. */
#include "tools/cli/iso_time.h"

#include "base/point.h"
#include "client/cairn.h"
#include "client/transport/wall_clock.h"

bool iso_time_parse(const char *text, int64_t *time_us)
{
    struct date date;
    if (!date_parse(text, &date)) {
        return false;
    }
    if (date.form == DATE_ISO && !date.has_offset) {
        /* This accepts a time that daylight saving skips or repeats; zone_resolve would not. */
        *time_us = (int64_t)mktime(&date.fields) * 1000000 + date.part_us;
        return true;
    }
    return (date.form == DATE_ISO || date.form == DATE_ABSOLUTE) &&
           zone_resolve(&date, cairn_local_zone, 0, time_us) == NULL;
}

const char *iso_time_parse_when(const char *text, int64_t *time_us, const char **warning)
{
    static const char forms[] = "use a date such as 2026-01-31T12:34:56Z, a time such as 14:30, "
                                "or an age such as 2d";
    int64_t now_us = wall_clock_now_us();
    struct date date;
    struct point point;
    *warning = NULL;
    if (iso_time_parse(text, time_us)) {
        int64_t unused;
        *warning =
            date_parse(text, &date) ? zone_resolve(&date, cairn_local_zone, now_us, &unused) : NULL;
        if (!*warning && point_warning(text, cairn_local_zone)) {
            *warning = "restore takes a date without an offset in your time zone, but --list and "
                       "`cairn log` show UTC; for UTC, end its time of day with Z";
        }
        return NULL;
    }
    if (date_parse(text, &date)) {
        return zone_resolve(&date, cairn_local_zone, now_us, time_us);
    }
    const char *age = point_fallback(text) ? point_fallback(text) : text;
    if (!point_parse(age, &point) || (point.kind != POINT_AGO && point.kind != POINT_NOW)) {
        return forms;
    }
    *time_us = point.value < (uint64_t)now_us ? now_us - (int64_t)point.value : 0;
    *warning = point_warning(age, NULL);
    return NULL;
}
