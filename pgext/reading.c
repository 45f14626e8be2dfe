/* reading.c: chooses the read snapshot for a statement, according to the isolation level.
 *
 *   READ COMMITTED             one snapshot of the cluster per statement
 *   REPEATABLE READ and above  one per transaction, taken at its first read
 *   SERIALIZABLE               also, if the transaction writes, COMMIT checks the keys it read
 *
 * Taking a snapshot costs a round trip, plus several between the nodes. So a READ COMMITTED
 * statement that reads a single key takes none: a single get is already consistent.
 *
 * I1: Whether a statement reads a single key is known before its first read, because all its scans
 *     have called reading_join by then (ExecutorStart).
 * I2: Writes do not use snapshots. They are conditional on the versions that were read, and COMMIT
 *     checks them against the current data. */
#include "cairn_fdw.h"
#include "reading.h"
#include "connection.h"
#include "write_buffer.h"

#include "access/xact.h"
#include "lib/ilist.h"
#include "miscadmin.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

/* A cluster without snapshots is probed again after this time, because it may have been
 * upgraded. */
enum { OLD_CLUSTER_MS = 10 * 1000 };

/* The read state of one running statement on one connection. */
struct reading {
    dlist_node node;
    EState *estate;
    struct connection *connection;
    struct cairn_snapshot *snapshot; /* the statement's; NULL if not taken or per transaction */
    int scans;
    bool is_single; /* the statement has one scan, which reads one key once */
    MemoryContextCallback callback;
};

static dlist_head readings = DLIST_STATIC_INIT(readings);

static void end(void *arg)
{
    struct reading *reading = arg;

    dlist_delete(&reading->node);
    if (reading->snapshot != NULL) {
        connection_snapshot_close(reading->connection, reading->snapshot);
        reading->snapshot = NULL;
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

struct reading *reading_join(struct connection *connection, EState *estate, bool is_single)
{
    struct reading *reading = find(connection, estate);

    if (reading == NULL) {
        reading = MemoryContextAllocZero(estate->es_query_cxt, sizeof *reading);
        reading->estate = estate;
        reading->connection = connection;
        reading->callback = (MemoryContextCallback){ .func = end, .arg = reading };
        connection->scans++; /* the handle must outlive the snapshot */
        dlist_push_head(&readings, &reading->node);
        MemoryContextRegisterResetCallback(estate->es_query_cxt, &reading->callback);
    }
    reading->is_single = is_single && reading->scans == 0;
    reading->scans++;
    return reading;
}

static void refuse_level(const struct connection *connection, const char *detail, const char *hint)
{
    ereport(ERROR,
            (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
             errmsg("cannot read from server \"%s\" at isolation level %s", connection->server_name,
                    IsolationIsSerializable() ? "SERIALIZABLE" : "REPEATABLE READ"),
             errdetail("%s", detail), errhint("%s", hint)));
}

/* Takes a snapshot. Returns NULL if the cluster does not support snapshots. */
static struct cairn_snapshot *take(struct connection *connection)
{
    struct cairn_snapshot *snapshot = NULL;
    int status;

    if (connection->old_until != 0 && GetCurrentTimestamp() < connection->old_until) {
        return NULL;
    }
    status = connection_snapshot_open(connection, &snapshot);
    connection->old_until = status == CAIRN_UNSUPPORTED
                                ? TimestampTzPlusMilliseconds(GetCurrentTimestamp(), OLD_CLUSTER_MS)
                                : 0;
    if (status != 0 && status != CAIRN_UNSUPPORTED) {
        connection_raise(connection, status, NULL);
    }
    return snapshot;
}

const struct cairn_snapshot *reading_snapshot(struct reading *reading)
{
    struct connection *connection = reading->connection;

    if (connection->options.isolation_downgrade) {
        return NULL;
    }
    if (IsolationUsesXactSnapshot()) {
        if (connection->snapshot == NULL) {
            connection->snapshot = take(connection);
        }
        if (connection->snapshot == NULL) {
            refuse_level(connection,
                         "Not all of the cluster's nodes run a version that has snapshots.",
                         "Use READ COMMITTED, or set the server's option isolation to 'downgrade' "
                         "to read the newest rows at any level.");
        }
        return connection->snapshot;
    }
    if (reading->snapshot == NULL && !reading->is_single) {
        reading->snapshot = take(connection);
    }
    return reading->snapshot;
}

void reading_check_range(const struct connection *connection)
{
    if (IsolationIsSerializable() && !XactReadOnly && !connection->options.isolation_downgrade) {
        refuse_level(connection,
                     "The statement reads a range of keys, but COMMIT can check only single keys "
                     "for conflicts.",
                     "Select the rows by key, use REPEATABLE READ, or make the transaction READ "
                     "ONLY.");
    }
}

void reading_note_key(struct connection *connection, const struct cairn_request *request,
                      const struct cairn_result *result)
{
    if (IsolationIsSerializable() && !XactReadOnly && !connection->options.isolation_downgrade) {
        write_buffer_lock(connection, request->key, (int)request->key_size,
                          result->status == 0 ? result->meta.version : 0, true);
    }
}
