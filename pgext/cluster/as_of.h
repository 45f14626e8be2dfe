/* as_of.h: reading tables as they were: the setting cairn.as_of and the table option as_of.
 *
 * A scan that begins calls as_of_open. If that returns a snapshot, the scan reads from it alone. It
 * does not see the transaction's own writes, and SERIALIZABLE does not check what it has read,
 * because the past cannot change. */
#ifndef PGEXT_AS_OF_H
#define PGEXT_AS_OF_H

#include "pgext/cairn_fdw.h"
#include "pgext/cluster/connection.h"

#include "commands/explain.h"

/* Defines the setting. */
extern void as_of_init(void);
/* Call after ExecutorStart, for every statement. */
extern void as_of_statement_start(const EState *estate);
/* Returns the point at which the table is read, or NULL for the present. */
extern const char *as_of_point(const struct table *table);
/* Returns the snapshot that a scan must read, or NULL for the present. It lives as long as the
 * statement. `scan_user` is the owner of the view that the scan is in, or InvalidOid. Raises
 * insufficient_privilege (42501) where the setting could bypass an access check. */
extern const struct cairn_snapshot *
as_of_open(struct connection *connection, const struct table *table, EState *estate, Oid scan_user);
/* Raises read_only_sql_transaction (25006) if the table is read in the past. `action` is a verb. */
extern void as_of_refuse(const struct table *table, const char *action);
extern void as_of_explain(const struct table *table, ExplainState *es);

/* Returns the commit time of a point (cairn.h, "History"), which may also be the text of a
 * timestamptz or of an interval. It asks the cluster each time. */
extern uint64 as_of_resolve(struct connection *connection, const char *point);
/* Returns a snapshot at a commit time, which is freed with the memory context. */
extern const struct cairn_snapshot *as_of_snapshot(struct connection *connection, uint64 time,
                                                   MemoryContext context);

#endif
