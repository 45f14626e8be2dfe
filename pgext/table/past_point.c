/* past_point.c: see past_point.h. */
#include "pgext/table/past_point.h"

#include <ctype.h>

#include "pgtime.h"
#include "utils/builtins.h"
#include "utils/datetime.h"
#include "utils/timestamp.h"

const char past_point_hint[] =
    "Specify a snapshot's name, a timestamp, a time such as '14:30', a transaction id, or an age "
    "such as '10m'.";

const char *past_point_zone(int64_t time_s, int32_t *east_s)
{
    pg_time_t time = time_s;
    const struct pg_tm *fields = pg_localtime(&time, session_timezone);

    *east_s = fields != NULL ? (int32_t)fields->tm_gmtoff : 0;
    return fields != NULL && fields->tm_zone != NULL ? fields->tm_zone : "";
}

static bool begins_with_year(const char *point)
{
    const size_t year_size = strlen("2026");

    return strspn(point, "0123456789") == year_size && point[year_size] == '-';
}

static bool begins_with_clock(const char *point)
{
    return point[strspn(point, "0123456789")] == ':';
}

/* True for a date in ISO's order without a "T", and for a timestamp in any other DateStyle. Those
 * have a year, a space and a time. No name has all three, and an age only with "days". */
static bool is_postgres_date(const char *point)
{
    const size_t year_size = strlen("2026"), date_size = strlen("2026-03-01");
    bool has_year = false;

    if (begins_with_year(point)) {
        return strlen(point) <= date_size || point[date_size] != 'T';
    }
    for (const char *at = point; *at != '\0'; at++) {
        bool begins_field = at == point || at[-1] == ' ' || at[-1] == '/' || at[-1] == '.';

        has_year |= begins_field && strspn(at, "0123456789") == year_size &&
                    (at[year_size] == ' ' || at[year_size] == '/');
    }
    return has_year && strchr(point, ' ') != NULL && strchr(point, ':') != NULL &&
           strstr(point, " days") == NULL;
}

/* PostgreSQL would also read "10" and "12:00" as intervals, but people mean other things by those,
 * and no interval is written so. */
static bool looks_like_interval(const char *point)
{
    bool has_seconds = strchr(point, ':') != strrchr(point, ':');
    bool has_unit = strchr(point, ' ') != NULL && strpbrk(point, "ymdhsYMDHS") != NULL;

    return (isdigit((unsigned char)point[0]) || point[0] == '@') && (has_seconds || has_unit);
}

/* Converts the text of an interval, such as "1 day 02:00:00", to an age. A month has 30 days.
 * Returns any other text unchanged. PostgreSQL negates an interval that ends in "ago". That applies
 * here only to its own verbose output, which begins with "@". People mean the past by the word. */
static const char *interval_to_age(const char *point)
{
    char room[256], *fields[MAXDATEFIELDS];
    int types[MAXDATEFIELDS], count, type;
    struct pg_itm_in parts = { 0 };
    double day_count, ms;
    /* "14:30:00" is also a time of day, but PostgreSQL writes intervals so. */
    bool is_other_point = cairn_point_is_valid(point) && !begins_with_clock(point);

    if (is_other_point || !looks_like_interval(point) ||
        ParseDateTime(point, room, sizeof room, fields, types, MAXDATEFIELDS, &count) != 0 ||
        DecodeInterval(fields, types, count, INTERVAL_FULL_RANGE, &type, &parts) != 0 ||
        type != DTK_DELTA) {
        return point;
    }
    day_count =
        ((double)parts.tm_year * MONTHS_PER_YEAR + parts.tm_mon) * DAYS_PER_MONTH + parts.tm_mday;
    ms = (day_count * USECS_PER_DAY + (double)parts.tm_usec) / 1000;
    if (point[0] != '@' && pg_strcasecmp(fields[count - 1], "ago") == 0) {
        ms = 0 - ms;
    }
    return ms >= 0 ? psprintf("%.0fms", ms) : point;
}

char *past_point_format(TimestampTz time)
{
    struct pg_tm date;
    fsec_t microseconds;

    if (TIMESTAMP_NOT_FINITE(time) ||
        timestamp2tm(time, NULL, &date, &microseconds, NULL, NULL) != 0) {
        ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                        errmsg("a point in the past must be a finite timestamp")));
    }
    return psprintf("%04d-%02d-%02dT%02d:%02d:%02d.%06dZ", date.tm_year, date.tm_mon, date.tm_mday,
                    date.tm_hour, date.tm_min, date.tm_sec, (int)microseconds);
}

const char *past_point_normalize(const char *point)
{
    if (!is_postgres_date(point)) {
        return interval_to_age(point);
    }
    return past_point_format(DatumGetTimestampTz(DirectFunctionCall3(
        timestamptz_in, CStringGetDatum(point), ObjectIdGetDatum(InvalidOid), Int32GetDatum(-1))));
}

bool past_point_is_age(const char *point, uint64 *age_us)
{
    const char *warning;
    uint64_t ms = 0;
    bool is_age = cairn_duration_parse(past_point_normalize(point), 1, &ms, &warning);

    *age_us = Min(ms, PG_UINT64_MAX / 1000) * 1000;
    return is_age;
}

void past_point_warn(const char *point, const char *normal)
{
    const char *warning = cairn_point_warning(normal, past_point_zone);

    /* The other interfaces read "14:30:00" as a time of day. Intervals of less than an hour are
     * common, and are rarely meant as one. */
    if (normal != point && begins_with_clock(point) && strncmp(point, "00:", 3) != 0 &&
        cairn_point_is_valid(point)) {
        warning =
            "this is an interval, so it means that long ago; for a time of day, put \"today\" "
            "before it, and for an age, write it like 1h30m";
    }
    if (warning != NULL) {
        ereport(WARNING, (errmsg("point in the past \"%s\": %s", point, warning)));
    }
}

void past_point_validate(const char *point)
{
    /* Another session, such as one that restores a dump, may have another DateStyle. */
    bool depends_on_style = is_postgres_date(point) && !begins_with_year(point);

    if (point[0] != '\0' && !depends_on_style &&
        !cairn_point_is_valid(past_point_normalize(point))) {
        ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                        errmsg("invalid value for option \"as_of\": \"%s\"", point),
                        errhint("%s", past_point_hint)));
    }
}
