/* date_style.c: the options date_order and time_zone, and the values that need them. */
#include "pgext/row/date_style.h"
#include "pgext/compat.h"

#include <fnmatch.h>

#include "catalog/pg_type.h"
#include "commands/defrem.h"
#include "miscadmin.h"
#include "utils/datetime.h"

static const char DIGITS[] = "0123456789";

static bool is_digit(char c)
{
    return c >= '0' && c <= '9';
}

/* --- The options */

static void refuse_value(DefElem *option, const char *hint)
{
    ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                    errmsg("invalid value for option \"%s\": \"%s\"", option->defname,
                           defGetString(option)),
                    errhint("%s", hint)));
}

static int parse_order(DefElem *option)
{
    static const char *const orders[] = {
        [DATEORDER_YMD] = "YMD", [DATEORDER_DMY] = "DMY", [DATEORDER_MDY] = "MDY"
    };

    for (int i = 0; i < (int)lengthof(orders); i++) {
        if (pg_strcasecmp(defGetString(option), orders[i]) == 0) {
            return i;
        }
    }
    refuse_value(option, "Valid values are \"DMY\", \"MDY\" and \"YMD\".");
    pg_unreachable();
}

/* PostgreSQL would read '+02:00' and 'UTC+2' as POSIX does: as two hours west of Greenwich. Here the
 * first has the meaning that it has in a timestamp, and the second is refused. */
static pg_tz *parse_time_zone(DefElem *option)
{
    const char *name = defGetString(option);
    pg_tz *zone = NULL;

    if (fnmatch("[+-][01][0-9]", name, 0) == 0 ||
        fnmatch("[+-][01][0-9]:[0-5][0-9]", name, 0) == 0) {
        long minutes =
            strtol(name + 1, NULL, 10) * 60 + (name[3] == ':' ? strtol(name + 4, NULL, 10) : 0);

        zone = pg_tzset_offset((name[0] == '+' ? -60 : 60) * minutes);
    } else if (strchr(name, '/') != NULL || strpbrk(name, "0123456789") == NULL) {
        zone = pg_tzset(name);
    }
    if (zone == NULL || !pg_tz_acceptable(zone)) {
        refuse_value(option, "Specify a name such as 'UTC' or 'Europe/Berlin', or an offset such "
                             "as '+02:00'.");
    }
    return zone;
}

bool date_style_parse(DefElem *option, struct date_style *style)
{
    if (strcmp(option->defname, "date_order") == 0) {
        style->order = parse_order(option);
        style->has_order = true;
    } else if (strcmp(option->defname, "time_zone") == 0) {
        style->zone = parse_time_zone(option);
    } else {
        return false;
    }
    return true;
}

void date_style_swap(struct date_style *style)
{
    struct date_style wanted = *style;

    if (wanted.has_order) {
        style->order = DateOrder;
        DateOrder = wanted.order;
    }
    if (wanted.zone != NULL) {
        style->zone = session_timezone;
        session_timezone = wanted.zone;
    }
}

/* --- Doubts */

const char *date_read(const char *text, int parts[3], int digits[3])
{
    char separator = text[strspn(text, DIGITS)];

    if (separator != '/' && separator != '.' && separator != '-' && separator != ' ') {
        return NULL;
    }
    for (int i = 0; i < 3; i++) {
        if (i > 0 && *text++ != separator) {
            return NULL;
        }
        digits[i] = (int)strspn(text, DIGITS);
        if (digits[i] == 0 || digits[i] > 4) {
            return NULL;
        }
        parts[i] = (int)strtol(text, NULL, 10);
        text += digits[i];
    }
    return text;
}

static bool has_long_year(const char *text)
{
    for (; (text = strpbrk(text, DIGITS)) != NULL; text += strspn(text, DIGITS)) {
        if (strspn(text, DIGITS) >= 4) {
            return true;
        }
    }
    return false;
}

/* Returns true if another DateStyle would read the text as another date. */
static bool is_ambiguous_date(const char *text)
{
    int parts[3], digits[3];

    text = is_digit(text[0]) ? text : strpbrk(text, DIGITS);
    if (text == NULL || (is_digit(text[1]) && is_digit(text[2]))) { /* the year comes first */
        return false;
    }
    if (date_read(text, parts, digits) == NULL) { /* the month has a name, as in 15-Jan-26 */
        return DateOrder == DATEORDER_YMD && !has_long_year(text);
    }
    return parts[1] <= 12 &&
           (digits[2] > 2 ? parts[0] <= 12 && parts[0] != parts[1] : parts[0] <= 31);
}

/* Returns true if a timestamp's text has neither an offset nor the name of a zone. */
static bool is_local_time(const char *text)
{
    size_t size = strlen(text);
    const char *at;

    /* The usual forms end in Z, +01 or +01:00. */
    if (size > 6 && (text[size - 1] == 'Z' || text[size - 3] == '+' || text[size - 6] == '+')) {
        return false;
    }
    at = strchr(text, ':');
    if (at == NULL) { /* a date, a word such as infinity, or 20260102T030405Z */
        at = strchr(text, 'T');
        return strpbrk(text, DIGITS) != NULL && strpbrk(text, "Z+") == NULL &&
               (at == NULL || strchr(at, '-') == NULL);
    }
    while (is_digit(*at) || *at == ':' || *at == '.' || *at == ' ') {
        at++;
    }
    return *at == '\0' ||
           (*at != '-' && (pg_strcasecmp(at, "am") == 0 || pg_strcasecmp(at, "pm") == 0));
}

/* Returns false for an invalid text. If `zone` is NULL, that includes one with a zone. */
static bool decode_time(const char *text, struct pg_tm *time, fsec_t *fraction, int *zone)
{
    char buffer[MAXDATELEN + MAXDATEFIELDS], *fields[MAXDATEFIELDS];
    int types[MAXDATEFIELDS], count, kind;

    return ParseDateTime(text, buffer, sizeof buffer, fields, types, MAXDATEFIELDS, &count) == 0 &&
           compat_decode_time(fields, types, count, &kind, time, fraction, zone) == 0;
}

bool date_is_cut(Oid type, const char *text)
{
    struct pg_tm time;
    fsec_t fraction;
    int zone;

    if (type == DATEOID) {
        return strpbrk(text, ":T") != NULL && decode_time(text, &time, &fraction, &zone) &&
               (time.tm_hour != 0 || time.tm_min != 0 || time.tm_sec != 0 || fraction != 0);
    }
    return type == TIMESTAMPOID && !is_local_time(text) &&
           !decode_time(text, &time, &fraction, NULL) && decode_time(text, &time, &fraction, &zone);
}

bool date_style_applies(Oid type)
{
    return type == DATEOID || type == TIMESTAMPOID || type == TIMESTAMPTZOID;
}

void date_style_check(const struct date_style *style, Oid type, const char *text,
                      struct date_doubts *doubts)
{
    if (!style->has_order && is_ambiguous_date(text)) {
        doubts->date = text;
    }
    if (type == TIMESTAMPTZOID && style->zone == NULL && is_local_time(text)) {
        doubts->time = text;
    }
}
