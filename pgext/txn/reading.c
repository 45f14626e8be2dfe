/* reading.c: chooses the read snapshot for a statement, according to the isolation level.
 *
 *   READ COMMITTED             one snapshot of the cluster per PostgreSQL snapshot
 *   REPEATABLE READ and above  one per transaction, taken at its first read
 *
 * In READ COMMITTED, PostgreSQL takes a snapshot for each statement, including those of VOLATILE
 * functions. The statements of a STABLE function run under the very struct of their caller, so the
 * address of that struct identifies the read snapshot to use. The caller need not be a statement
 * that reads Cairn, or a statement at all: it can be a PL/pgSQL expression.
 *
 * A snapshot is taken at the first read, or when a cursor is opened. That costs a round trip, plus
 * several between the nodes. So a statement that reads a single key takes none, if nothing else can
 * read under its PostgreSQL snapshot: a single get is already consistent. Under the same
 * condition, a query with a single scan first tries to do without one (scan/small_read.c). So
 * does a join of two rows (scan/single_row.c).
 *
 * I1: Whether a statement reads a single key is known before its first read, because all its scans
 *     have called reading_join by then (ExecutorStart).
 * I2: Writes do not use snapshots. They are conditional on the versions that were read, and COMMIT
 *     checks them against the current data.
 * I3: A pair keeps its PostgreSQL snapshot registered, so that no other one gets the same address.
 *     When that registration is the only reference left, the pair is released. */
#include "pgext/cairn_fdw.h"
#include "pgext/txn/reading.h"
#include "pgext/cluster/connection.h"
#include "pgext/txn/sharing.h"

#include "access/parallel.h"
#include "access/xact.h"
#include "lib/ilist.h"
#include "miscadmin.h"
#include "tcop/pquery.h"
#include "utils/memutils.h"
#include "utils/resowner.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"

/* A PostgreSQL snapshot and its read snapshots. It is in TopMemoryContext, because an aborted
 * statement can be freed after its transaction. */
struct pair {
    dlist_node node;
    Snapshot local; /* NULL once no further statement can run under it */
    List *remotes;  /* struct remote *, one for each connection that was read */
    int readings;   /* the number of running statements that use it */
};

struct remote {
    struct connection *connection;
    struct cairn_snapshot *snapshot; /* NULL until it has been taken */
};

/* The read state of one running statement on one connection. */
struct reading {
    dlist_node node;
    EState *estate;
    struct connection *connection;
    struct pair *pair;               /* NULL if it has none yet, and above READ COMMITTED */
    struct cairn_snapshot *snapshot; /* the pair's */
    int scans;
    bool is_single; /* it reads one key once, and nothing else reads under its snapshot */
    const PlanState *sole_plan; /* of a query under whose snapshot nothing else reads; or NULL */
    bool fetches_all;
    bool is_forbidden; /* see reading_forbid */
    MemoryContextCallback callback;
};

static dlist_head pairs = DLIST_STATIC_INIT(pairs);
static dlist_head readings = DLIST_STATIC_INIT(readings);

/* --- Pairs */

static struct pair *pair_find(Snapshot local)
{
    dlist_iter walk;

    dlist_foreach(walk, &pairs)
    {
        struct pair *pair = dlist_container(struct pair, node, walk.cur);

        if (pair->local == local) {
            return pair;
        }
    }
    return NULL;
}

static struct pair *pair_new(Snapshot local)
{
    struct pair *pair = MemoryContextAllocZero(TopMemoryContext, sizeof *pair);

    pair->local = RegisterSnapshotOnOwner(local, TopTransactionResourceOwner);
    CHECK(pair->local == local); /* I3; the executor has registered it, so it is not copied */
    dlist_push_head(&pairs, &pair->node);
    return pair;
}

static struct remote *pair_remote(struct pair *pair, struct connection *connection)
{
    struct remote *remote;
    MemoryContext old;
    ListCell *cell;

    foreach (cell, pair->remotes) {
        remote = lfirst(cell);
        if (remote->connection == connection) {
            return remote;
        }
    }
    old = MemoryContextSwitchTo(TopMemoryContext);
    remote = palloc0(sizeof *remote);
    remote->connection = connection;
    pair->remotes = lappend(pair->remotes, remote);
    connection->scans++; /* the handle must outlive the snapshot */
    MemoryContextSwitchTo(old);
    return remote;
}

static void pair_free_if_unused(struct pair *pair)
{
    ListCell *cell;

    if (pair->local != NULL || pair->readings > 0) {
        return;
    }
    foreach (cell, pair->remotes) {
        struct remote *remote = lfirst(cell);

        if (remote->snapshot != NULL) {
            connection_snapshot_close(remote->connection, remote->snapshot);
        }
        remote->connection->scans--;
    }
    list_free_deep(pair->remotes);
    dlist_delete(&pair->node);
    pfree(pair);
}

static void pair_release(struct pair *pair)
{
    Snapshot local = pair->local;

    pair->local = NULL;
    UnregisterSnapshotFromOwner(local, TopTransactionResourceOwner);
    pair_free_if_unused(pair);
}

/* Releases the pairs whose PostgreSQL snapshot has ended (I3), or all of them. */
static void release_pairs(bool is_all)
{
    dlist_mutable_iter walk;

    dlist_foreach_modify(walk, &pairs)
    {
        struct pair *pair = dlist_container(struct pair, node, walk.cur);

        if (pair->local != NULL &&
            (is_all || (pair->local->active_count == 0 && pair->local->regd_count == 1))) {
            pair_release(pair);
        }
    }
}

void reading_release_unused(void)
{
    release_pairs(false);
}

void reading_transaction_end(void)
{
    release_pairs(true);
}

/* --- Statements */

static void end(void *arg)
{
    struct reading *reading = arg;

    dlist_delete(&reading->node);
    if (reading->pair != NULL) {
        reading->pair->readings--;
        pair_free_if_unused(reading->pair);
    }
    reading->connection->scans--;
}

static struct reading *find(const struct connection *connection, const EState *estate)
{
    dlist_iter walk;

    dlist_foreach(walk, &readings)
    {
        struct reading *reading = dlist_container(struct reading, node, walk.cur);

        if (reading->estate == estate && reading->connection == connection) {
            return reading;
        }
    }
    return NULL;
}

/* A parallel worker has neither the leader's buffered writes nor its read snapshot. The planner
 * gives it no scan, so it gets here only in a function that is marked PARALLEL SAFE. The command id
 * shows whether the transaction may have written. */
void reading_check_parallel(const struct table *table)
{
    if (IsParallelWorker() &&
        (IsolationUsesXactSnapshot() || GetCurrentCommandId(false) != FirstCommandId)) {
        ereport(ERROR,
                (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                 errmsg("cannot read foreign table \"%s\" in a parallel worker", table->name),
                 errdetail("The worker would not see the transaction's writes or its snapshot."),
                 errhint("Mark the function that reads the table as PARALLEL RESTRICTED.")));
    }
}

struct reading *reading_join(struct connection *connection, EState *estate, bool is_single)
{
    struct reading *reading = find(connection, estate);

    if (reading == NULL) {
        reading = MemoryContextAllocZero(estate->es_query_cxt, sizeof *reading);
        reading->estate = estate;
        reading->connection = connection;
        reading->callback = (MemoryContextCallback){ .func = end, .arg = reading };
        connection->scans++;
        dlist_push_head(&readings, &reading->node);
        MemoryContextRegisterResetCallback(estate->es_query_cxt, &reading->callback);
    }
    reading->is_single = is_single && reading->scans == 0;
    reading->scans++;
    return reading;
}

/* Sets reading->snapshot to that of the statement's PostgreSQL snapshot, if it needs one. */
static void share(struct reading *reading)
{
    struct remote *remote;

    if (reading->pair == NULL) {
        reading->pair = pair_find(reading->estate->es_snapshot);
        if (reading->pair == NULL && reading->is_single) {
            return;
        }
        if (reading->pair == NULL) {
            release_pairs(false); /* those of a function's earlier statements */
            reading->pair = pair_new(reading->estate->es_snapshot);
        }
        reading->pair->readings++;
    }
    remote = pair_remote(reading->pair, reading->connection);
    if (remote->snapshot == NULL) {
        remote->snapshot = connection_snapshot_open(reading->connection);
    }
    reading->snapshot = remote->snapshot;
}

const struct cairn_snapshot *reading_snapshot(struct reading *reading)
{
    struct connection *connection = reading->connection;

    CHECK(!reading->is_forbidden);
    if (IsolationUsesXactSnapshot()) {
        if (connection->snapshot == NULL) {
            connection->snapshot = connection_snapshot_open(connection);
        }
        return connection->snapshot;
    }
    if (reading->snapshot == NULL) {
        share(reading);
    }
    return reading->snapshot;
}

bool reading_sees_latest(const struct reading *reading)
{
    return !IsolationUsesXactSnapshot() && reading->snapshot == NULL &&
           pair_find(reading->estate->es_snapshot) == NULL;
}

const PlanState *reading_plan(const struct reading *reading, int scans)
{
    return reading->scans == scans && !reading->is_single && reading_sees_latest(reading)
               ? reading->sole_plan
               : NULL;
}

const PlanState *reading_sole_plan(const struct reading *reading, bool *fetches_all)
{
    *fetches_all = reading->fetches_all;
    return reading_plan(reading, 1);
}

void reading_forbid(struct reading *reading)
{
    reading->is_forbidden = true;
}

/* --- The start and end of a statement */

static bool calls_user_function(const PlannedStmt *plan)
{
    ListCell *cell;

    foreach (cell, plan->invalItems) { /* they list all functions that are not built in */
        if (lfirst_node(PlanInvalItem, cell)->cacheId == PROCOID) {
            return true;
        }
    }
    return false;
}

/* Returns true if a STABLE function may contain the statement. */
static bool is_read_only(const QueryDesc *query)
{
    const PlannedStmt *plan = query->plannedstmt;

    return query->operation == CMD_SELECT && !plan->hasModifyingCTE && plan->canSetTag;
}

/* Returns true while a cursor is being opened. The portals of plain statements have no name, and
 * those of EXECUTE are invisible. */
static bool is_cursor(const QueryDesc *query)
{
    return ActivePortal != NULL && ActivePortal->status == PORTAL_DEFINED &&
           ActivePortal->visible && ActivePortal->name[0] != '\0' &&
           list_member_ptr(ActivePortal->stmts, query->plannedstmt);
}

void reading_statement_start(QueryDesc *query)
{
    dlist_iter walk;

    dlist_foreach(walk, &readings)
    {
        struct reading *reading = dlist_container(struct reading, node, walk.cur);

        if (reading->estate != query->estate) {
            continue;
        }
        if (is_cursor(query)) {
            reading->is_single = false;
            (void)reading_snapshot(reading);
        } else if (calls_user_function(query->plannedstmt) ||
                   (is_read_only(query) && sharing_is_possible(query))) {
            reading->is_single = false;
        } else if (is_read_only(query)) {
            reading->sole_plan = query->planstate;
        }
    }
}

void reading_statement_run(QueryDesc *query, uint64 count)
{
    dlist_iter walk;

    dlist_foreach(walk, &readings)
    {
        struct reading *reading = dlist_container(struct reading, node, walk.cur);

        if (reading->estate == query->estate) {
            reading->fetches_all = count == 0;
        }
    }
}

/* A statement that writes is the outermost user of its snapshot. Its pair must be released at once,
 * because the next statement of a rule changes the snapshot, and expects no other reference. */
void reading_statement_end(QueryDesc *query)
{
    struct pair *pair = is_read_only(query) ? NULL : pair_find(query->estate->es_snapshot);

    if (pair != NULL) {
        pair_release(pair);
    }
}
