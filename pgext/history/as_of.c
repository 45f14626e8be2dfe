/* as_of.c: the setting cairn.as_of and the table option as_of.
 *
 * The option overrides the setting, and an empty option means the present. A point is resolved once
 * for each transaction and connection, so "10m" is one instant for all of its statements.
 *
 * Any role can change the setting. It must not thereby feed old rows to code that decides what the
 * role may see, such as a view or a policy that reads a table of permissions. So the setting is
 * refused wherever a table is read with another role's privileges, and under row security. */
#include "pgext/history/as_of.h"

#include <ctype.h>

#include "access/parallel.h"
#include "miscadmin.h"
#include "pgtime.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/datetime.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/rls.h"
#include "utils/timestamp.h"

struct resolved {
    const struct connection *connection;
    char *point;
    uint64 time;
};

struct past_snapshot {
    struct connection *connection;
    struct cairn_snapshot *snapshot;
    MemoryContextCallback callback;
};

static const char point_hint[] =
    "Specify a snapshot's name, a timestamp, a time such as '14:30', a transaction id, or an age "
    "such as '10m'.";

static char *setting;
static List *resolved_points; /* struct resolved *, in TopTransactionContext */

/* The setting has no check hook. PostgreSQL would discard a value that fails it with only a warning,
 * if it was set before this library was loaded, and the session would read the present. */
void as_of_init(void)
{
    DefineCustomStringVariable("cairn.as_of", "Reads Cairn tables as they were at this point.",
                               "A snapshot's name, a timestamp, a transaction id, or an age such "
                               "as 10m. Empty means the present.",
                               &setting, "", PGC_USERSET, GUC_EXPLAIN, NULL, NULL, NULL);
}

const char *as_of_point(const struct table *table)
{
    const char *point = table->as_of != NULL ? table->as_of : setting;

    return point != NULL && point[0] != '\0' ? point : NULL;
}

void as_of_refuse(const struct table *table, const char *action)
{
    if (as_of_point(table) != NULL) {
        ereport(ERROR,
                (errcode(ERRCODE_READ_ONLY_SQL_TRANSACTION),
                 errmsg("cannot %s foreign table \"%s\" as of \"%s\"", action, table->name,
                        as_of_point(table)),
                 errdetail("The past is read-only."),
                 table->as_of != NULL
                     ? errhint("Use a table without the option \"as_of\".")
                     : errhint("Run RESET cairn.as_of first. To copy old rows, read them from a "
                               "table with the option \"as_of\".")));
    }
}

void as_of_explain(const struct table *table, ExplainState *es)
{
    if (as_of_point(table) != NULL) {
        ExplainPropertyText("As Of", as_of_point(table), es);
    }
}

/* --- Points */

/* The session's TimeZone, as a cairn_zone. */
static const char *session_zone(int64_t time_s, int32_t *east_s)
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
    double days, ms;
    /* "14:30:00" is also a time of day, but PostgreSQL writes intervals so. */
    bool is_other_point = cairn_point_is_valid(point) && !begins_with_clock(point);

    if (is_other_point || !looks_like_interval(point) ||
        ParseDateTime(point, room, sizeof room, fields, types, MAXDATEFIELDS, &count) != 0 ||
        DecodeInterval(fields, types, count, INTERVAL_FULL_RANGE, &type, &parts) != 0 ||
        type != DTK_DELTA) {
        return point;
    }
    days =
        ((double)parts.tm_year * MONTHS_PER_YEAR + parts.tm_mon) * DAYS_PER_MONTH + parts.tm_mday;
    ms = (days * USECS_PER_DAY + (double)parts.tm_usec) / 1000;
    if (point[0] != '@' && pg_strcasecmp(fields[count - 1], "ago") == 0) {
        ms = 0 - ms;
    }
    return ms >= 0 ? psprintf("%.0fms", ms) : point;
}

char *as_of_format(TimestampTz time)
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

/* Converts PostgreSQL's own forms to those of cairn.h. A date is in the session's time zone. */
static const char *normalize(const char *point)
{
    if (!is_postgres_date(point)) {
        return interval_to_age(point);
    }
    return as_of_format(DatumGetTimestampTz(DirectFunctionCall3(
        timestamptz_in, CStringGetDatum(point), ObjectIdGetDatum(InvalidOid), Int32GetDatum(-1))));
}

bool as_of_is_age(const char *point, uint64 *age_us)
{
    const char *warning;
    uint64_t ms = 0;
    bool is_age = cairn_duration_parse(normalize(point), 1, &ms, &warning);

    *age_us = Min(ms, PG_UINT64_MAX / 1000) * 1000;
    return is_age;
}

/* `normal` is the result of normalize. */
static void warn_of_point(const char *point, const char *normal)
{
    const char *warning = cairn_point_warning(normal, session_zone);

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

void as_of_validate(const char *point)
{
    /* Another session, such as one that restores a dump, may have another DateStyle. */
    bool depends_on_style = is_postgres_date(point) && !begins_with_year(point);

    if (point[0] != '\0' && !depends_on_style && !cairn_point_is_valid(normalize(point))) {
        ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                        errmsg("invalid value for option \"as_of\": \"%s\"", point),
                        errhint("%s", point_hint)));
    }
}

uint64 as_of_resolve(struct connection *connection, const char *point)
{
    struct cairn_history_request request = { .verb = CAIRN_HISTORY_RESOLVE,
                                             .name = normalize(point) };
    const struct cairn_history_report *report;
    int status;

    warn_of_point(point, request.name);
    cairn_use_zone(connection->handle, session_zone);
    status = connection_history(connection, &request, &report);
    if (status == CAIRN_NOT_FOUND) {
        ereport(ERROR, (errcode(ERRCODE_UNDEFINED_OBJECT),
                        errmsg("snapshot \"%s\" does not exist on server \"%s\"", point,
                               connection->server_name)));
    }
    if (status == CAIRN_USAGE) {
        ereport(ERROR,
                (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                 errmsg("invalid point in the past: \"%s\"", point),
                 errdetail("%s", cairn_last_error(connection->handle)), errhint("%s", point_hint)));
    }
    if (status != 0) {
        connection_raise(connection, status, NULL);
    }
    return report->time;
}

static void forget_points(void *arg)
{
    resolved_points = NIL;
}

static uint64 resolve_once(struct connection *connection, const char *point)
{
    struct resolved *resolved;
    MemoryContext old;
    ListCell *cell;
    uint64 time;

    foreach (cell, resolved_points) {
        resolved = lfirst(cell);
        if (resolved->connection == connection && strcmp(resolved->point, point) == 0) {
            return resolved->time;
        }
    }
    time = as_of_resolve(connection, point);
    old = MemoryContextSwitchTo(TopTransactionContext);
    if (resolved_points == NIL) {
        MemoryContextCallback *callback = palloc0(sizeof *callback);

        callback->func = forget_points;
        MemoryContextRegisterResetCallback(TopTransactionContext, callback);
    }
    resolved = palloc(sizeof *resolved);
    *resolved = (struct resolved){ connection, pstrdup(point), time };
    resolved_points = lappend(resolved_points, resolved);
    MemoryContextSwitchTo(old);
    return time;
}

/* --- Snapshots */

static void close_snapshot(void *arg)
{
    struct past_snapshot *past = arg;

    if (past->connection->depth == 0) {
        cairn_snapshot_close(past->snapshot);
    }
    past->connection->scans--;
}

const struct cairn_snapshot *as_of_snapshot(struct connection *connection, uint64 time,
                                            MemoryContext context)
{
    struct past_snapshot *past = MemoryContextAllocZero(context, sizeof *past);
    int status = cairn_snapshot_at(connection->handle, time, &past->snapshot);

    if (status != 0) {
        connection_raise(connection, status, NULL);
    }
    past->connection = connection;
    past->callback = (MemoryContextCallback){ .func = close_snapshot, .arg = past };
    MemoryContextRegisterResetCallback(context, &past->callback);
    connection->scans++;
    return past->snapshot;
}

static bool has_row_security(const EState *estate)
{
    ListCell *cell;

    foreach (cell, estate->es_range_table) {
        const RangeTblEntry *rte = lfirst_node(RangeTblEntry, cell);

        if (rte->rtekind == RTE_RELATION &&
            check_enable_rls(rte->relid, InvalidOid, true) == RLS_ENABLED) {
            return true;
        }
    }
    return false;
}

/* Returns why the setting must not apply to this scan, or NULL. */
static const char *find_refusal(const struct table *table, const EState *estate, Oid scan_user)
{
    if (GetUserId() != GetOuterUserId()) {
        return "The table is read by a function that runs as another role.";
    }
    if (OidIsValid(scan_user) && scan_user != GetUserId() &&
        pg_class_aclcheck(table->relid, GetUserId(), ACL_SELECT) != ACLCHECK_OK) {
        return "The table is read through a view, and you have no SELECT privilege on the table.";
    }
    return has_row_security(estate) ? "The statement is subject to row-level security." : NULL;
}

const struct cairn_snapshot *as_of_open(struct connection *connection, const struct table *table,
                                        EState *estate, Oid scan_user)
{
    const char *point = as_of_point(table), *refusal;

    if (point == NULL) {
        return NULL;
    }
    refusal = table->as_of == NULL ? find_refusal(table, estate, scan_user) : NULL;
    if (refusal != NULL) {
        ereport(ERROR, (errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
                        errmsg("cannot apply cairn.as_of to foreign table \"%s\"", table->name),
                        errdetail("%s", refusal),
                        errhint("A table with the option \"as_of\" ignores the setting. The value "
                                "'' makes it always read the present.")));
    }
    if (IsParallelWorker()) {
        ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                        errmsg("cannot read the past of foreign table \"%s\" in a parallel worker",
                               table->name),
                        errhint("Mark the function that reads the table as PARALLEL RESTRICTED.")));
    }
    return as_of_snapshot(connection, resolve_once(connection, point), estate->es_query_cxt);
}
