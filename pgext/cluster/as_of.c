/* as_of.c: the setting cairn.as_of and the table option as_of.
 *
 * The option overrides the setting, and an empty option means the present. A point is resolved once
 * for each transaction and connection, so "10m" is one instant for all of its statements.
 *
 * Any role can change the setting. It must not thereby feed old rows to code that decides what the
 * role may see, such as a view or a policy that reads a table of permissions. So the setting is
 * refused wherever a table is read with another role's privileges, and under row security. */
#include "pgext/cluster/as_of.h"
#include "pgext/table/past_point.h"

#include "access/parallel.h"
#include "lib/ilist.h"
#include "miscadmin.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/rls.h"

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

/* A statement that has started and not ended. It is in the statement's memory. */
struct open_statement {
    dlist_node node;
    const EState *estate;
    MemoryContextCallback callback;
};

static char *setting;
static dlist_head open_statements = DLIST_STATIC_INIT(open_statements);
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

uint64 as_of_resolve(struct connection *connection, const char *point)
{
    struct cairn_history_request request = { .verb = CAIRN_HISTORY_RESOLVE,
                                             .name = past_point_normalize(point) };
    const struct cairn_history_report *report;
    int status;

    past_point_warn(point, request.name);
    cairn_use_zone(connection->handle, past_point_zone);
    status = connection_history(connection, &request, &report);
    if (status == CAIRN_NOT_FOUND) {
        ereport(ERROR, (errcode(ERRCODE_UNDEFINED_OBJECT),
                        errmsg("snapshot \"%s\" does not exist on server \"%s\"", point,
                               connection->server_name)));
    }
    if (status == CAIRN_USAGE) {
        ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                        errmsg("invalid point in the past: \"%s\"", point),
                        errdetail("%s", cairn_last_error(connection->handle)),
                        errhint("%s", past_point_hint)));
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

static void forget_statement(void *arg)
{
    dlist_delete(&((struct open_statement *)arg)->node);
}

/* It notes every statement, because one can change the setting while it runs. */
void as_of_statement_start(const EState *estate)
{
    struct open_statement *statement = MemoryContextAlloc(estate->es_query_cxt, sizeof *statement);

    statement->estate = estate;
    statement->callback = (MemoryContextCallback){ .func = forget_statement, .arg = statement };
    MemoryContextRegisterResetCallback(estate->es_query_cxt, &statement->callback);
    dlist_push_head(&open_statements, &statement->node);
}

/* A policy may call the function that reads the table. An open cursor counts too. */
static bool may_serve_policy(void)
{
    dlist_iter walk;

    dlist_foreach(walk, &open_statements)
    {
        if (has_row_security(dlist_container(struct open_statement, node, walk.cur)->estate)) {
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
    if (has_row_security(estate)) {
        return "The statement is subject to row-level security.";
    }
    return may_serve_policy()
               ? "A calling statement or an open cursor is subject to row-level security."
               : NULL;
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
