/* Converts timestamps to instants; see zone.h.
 *
 * A zone maps instants to local times, and this file needs the inverse. It tries the offsets that
 * the zone has a day before and a day after the local time. An offset fits if the zone has it at the
 * resulting instant. None fits in the hour that daylight saving time skips, and two fit in the hour
 * that it repeats. */
#include "base/zone.h"

#include <strings.h>

enum { DAY_S = 24 * 60 * 60, HALF_YEAR_S = 182 * DAY_S, SECOND_US = 1000 * 1000 };

/* The abbreviations of the tz database that have one meaning. It gives several to CST, CDT, IST and
 * PST. AST, BST and SST are left out because people also use them for Arabia, Bangladesh and
 * Singapore. */
static const struct {
    const char *name;
    int east_minutes;
} abbreviations[] = {
    { "ACDT", 630 },  { "ACST", 570 },  { "ADT", -180 }, { "AEDT", 660 }, { "AEST", 600 },
    { "AKDT", -480 }, { "AKST", -540 }, { "AWST", 480 }, { "CAT", 120 },  { "CEST", 120 },
    { "CET", 60 },    { "ChST", 600 },  { "EAT", 180 },  { "EDT", -240 }, { "EEST", 180 },
    { "EET", 120 },   { "EST", -300 },  { "HDT", -540 }, { "HKT", 480 },  { "HST", -600 },
    { "IDT", 180 },   { "JST", 540 },   { "KST", 540 },  { "MDT", -360 }, { "MEST", 120 },
    { "MET", 60 },    { "MSK", 180 },   { "MST", -420 }, { "NDT", -150 }, { "NST", -210 },
    { "NZDT", 780 },  { "NZST", 720 },  { "PDT", -420 }, { "PKT", 300 },  { "SAST", 120 },
    { "WAT", 60 },    { "WEST", 60 },   { "WET", 0 },    { "WIB", 420 },  { "WIT", 540 },
    { "WITA", 480 },
};

/* Looks first at the names that the local zone has around near_s, in both seasons. */
static bool find_abbreviation(const char *name, zone_rules local, int64_t near_s, int64_t *east_s)
{
    static const int64_t distances_s[] = { 0, -DAY_S, DAY_S, -HALF_YEAR_S, HALF_YEAR_S };
    for (size_t i = 0; local && i < sizeof distances_s / sizeof *distances_s; i++) {
        int32_t found_s;
        if (strcasecmp(local(near_s + distances_s[i], &found_s), name) == 0) {
            *east_s = found_s;
            return true;
        }
    }
    for (size_t i = 0; i < sizeof abbreviations / sizeof *abbreviations; i++) {
        if (strcasecmp(abbreviations[i].name, name) == 0) {
            *east_s = (int64_t)abbreviations[i].east_minutes * 60;
            return true;
        }
    }
    return false;
}

static int32_t offset_at(zone_rules zone, int64_t time_s)
{
    int32_t east_s;
    zone(time_s, &east_s);
    return east_s;
}

/* `wall_s` is the local time, counted as if it were UTC. */
static const char *find_local_offset(zone_rules local, int64_t wall_s, int64_t *east_s)
{
    int32_t before_s = offset_at(local, wall_s - DAY_S), after_s = offset_at(local, wall_s + DAY_S);
    bool fits_before = offset_at(local, wall_s - before_s) == before_s;
    bool fits_after = offset_at(local, wall_s - after_s) == after_s;
    if (!fits_before && !fits_after) {
        return "the clocks were put forward over this local time; choose an earlier or later one";
    }
    if (fits_before && fits_after && before_s != after_s) {
        return "the clocks were put back, so this local time occurred twice; add the zone's "
               "abbreviation or an offset such as +01:00";
    }
    *east_s = fits_before ? before_s : after_s;
    return NULL;
}

/* Fills in the day of a time of day. `east_s` is the offset by which today is determined. */
static void set_relative_day(struct date *date, int64_t now_s, int64_t east_s)
{
    time_t day_s = (time_t)(now_s + east_s - (date->form == DATE_YESTERDAY ? DAY_S : 0));
    struct tm day = { 0 };
    gmtime_r(&day_s, &day);
    date->fields.tm_year = day.tm_year;
    date->fields.tm_mon = day.tm_mon;
    date->fields.tm_mday = day.tm_mday;
}

const char *zone_resolve(const struct date *date, zone_rules local, int64_t now_us,
                         int64_t *time_us)
{
    struct date full = *date;
    bool is_relative = date->form == DATE_TODAY || date->form == DATE_YESTERDAY;
    bool is_local = !date->has_offset && !date->zone[0];
    int64_t now_s = now_us / SECOND_US, near_s = is_relative ? now_s : date_to_us(date) / SECOND_US;
    if (is_local && !local) {
        return "your time zone is not known here; add Z for UTC, or an offset such as +01:00";
    }
    if (date->zone[0] && !find_abbreviation(date->zone, local, near_s, &full.east_s)) {
        return "the zone's abbreviation is unknown or has several meanings; replace it with an "
               "offset such as -06:00 or +05:30";
    }
    if (is_relative) {
        set_relative_day(&full, now_s, is_local ? offset_at(local, now_s) : full.east_s);
    }
    const char *problem =
        is_local ? find_local_offset(local, date_to_us(&full) / SECOND_US, &full.east_s) : NULL;
    if (problem) {
        return problem;
    }
    if (date->form == DATE_TODAY && date_to_us(&full) > now_us) {
        return "this time is still to come today; put \"yesterday\" before it, or write the date";
    }
    *time_us = date_to_us(&full);
    return NULL;
}
