/* Parses timestamps in the local time zone; see iso_time.h. */
#include "tools/cli/iso_time.h"

#include "base/date.h"

bool iso_time_parse(const char *text, int64_t *time_us)
{
    struct date date;
    if (!date_parse(text, &date)) {
        return false;
    }
    *time_us = date.has_offset ? date_to_us(&date)
                               : (int64_t)mktime(&date.fields) * 1000000 + date.part_us;
    return true;
}
