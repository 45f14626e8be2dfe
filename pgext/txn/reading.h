/* reading.h: chooses the read snapshot for a statement, according to the isolation level.
 *
 * A read snapshot shows all keys of the cluster as of one point in time. fdw_scan.c calls
 * reading_join when a scan begins, and reading_snapshot before it reads. All scans that run under
 * one PostgreSQL snapshot on one connection share the read snapshot, and must not close it.
 *
 * A parallel worker has its own connection, so it can share neither the snapshot nor the write
 * buffer. */
#ifndef PGEXT_READING_H
#define PGEXT_READING_H

#include "pgext/cairn_fdw.h"
#include "pgext/cluster/connection.h"

#include "executor/execdesc.h"

struct reading;

/* Registers a scan that is about to begin. `is_single` says that the scan reads one key, once.
 * Returns the statement's read state, which lives as long as the statement. */
extern struct reading *reading_join(struct connection *connection, EState *estate, bool is_single);
/* Raises feature_not_supported (0A000) in a parallel worker that must not read the table. */
extern void reading_check_parallel(const struct table *table);
/* Returns the snapshot to read from, or NULL if the statement's single read needs none. */
extern const struct cairn_snapshot *reading_snapshot(struct reading *reading);
/* Returns true if the next read will see every write that has been committed by now, because no
 * snapshot has been taken for it yet. */
extern bool reading_sees_latest(const struct reading *reading);
/* Returns the statement's plan if it is a query that would take a read snapshot for a single scan,
 * and nothing else can read under its PostgreSQL snapshot. Otherwise returns NULL. *fetches_all
 * receives whether the statement's caller fetches all its rows. */
extern const PlanState *reading_sole_plan(const struct reading *reading, bool *fetches_all);
/* The same for a query with that many scans on the connection. */
extern const PlanState *reading_plan(const struct reading *reading, int scans);
/* Records that the statement's rows have been validated. A read snapshot would show another
 * instant, so reading_snapshot must not be called any more. */
extern void reading_forbid(struct reading *reading);

/* Call after ExecutorStart. Decides whether the statement needs a snapshot; a cursor takes it now. */
extern void reading_statement_start(QueryDesc *query);
/* Call before ExecutorRun, with its count of rows. */
extern void reading_statement_run(QueryDesc *query, uint64 count);
/* Call before ExecutorEnd. */
extern void reading_statement_end(QueryDesc *query);
/* Releases the read snapshots under which no further statement can run. */
extern void reading_release_unused(void);
extern void reading_transaction_end(void);

#endif
