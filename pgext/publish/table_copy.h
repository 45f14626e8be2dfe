/* table_copy.h: keeps statements on an outdated copy of a published table from giving wrong
 * results. docs/internals/safety.md#published-definitions describes the protocol.
 *
 * A statement is compared with the definition as the session knows it (published.h,
 * copy_compare.h). A scan compares again when a response shows that a generation has changed.
 * COMMIT declares what its writes were compared with, and the nodes refuse it if that is outdated.
 *
 * All functions raise object_not_in_prerequisite_state (55000) for a use that does not fit. */
#ifndef PGEXT_TABLE_COPY_H
#define PGEXT_TABLE_COPY_H

#include "pgext/cluster/connection.h"

#include "nodes/execnodes.h"

struct copy_scan;
struct published;

/* Whether the table was a current copy, and has been altered so that the published definition would
 * refuse some statement or row, or allow a row that the table refuses.
 * It asks the cluster nothing. */
extern bool table_copy_must_publish(struct published *published, const struct table *table);

/* `wanted` is indexed by attnum - 1, and is NULL for a file table. Returns NULL if the scan needs
 * no further checks. */
extern struct copy_scan *table_copy_begin_scan(struct connection *connection,
                                               const struct table *table, ForeignScanState *node,
                                               const bool *wanted);
/* Call after each fetch, before its result is used. */
extern void table_copy_check_scan(struct copy_scan *scan);
/* For what uses the present rows without a scan; call it after reading them. `attnums` is NULL for
 * all columns. */
extern void table_copy_check_read(struct connection *connection, const struct table *table,
                                  Bitmapset *attnums);
/* For what relies on a column's default without writing a row. It reads the definition. */
extern void table_copy_check_default(struct connection *connection, const struct table *table,
                                     int attnum);
/* Call before a statement writes or locks a row. It waits for a migration on another server.
 * `target` is NULL for TRUNCATE. */
extern void table_copy_begin_write(struct connection *connection, const struct table *table,
                                   EState *estate, ResultRelInfo *target, CmdType operation);

/* Compares the writes again if the session has heard of a change, and checks their rows against
 * published constraints. It checks no row twice against one definition. */
extern void table_copy_check_commit(struct connection *connection, void *arg);
/* The same, but for all rows. Each attempt to commit calls it first, through connection_each. */
extern void table_copy_begin_commit(struct connection *connection, void *arg);
/* Appends the written tables to a commit's declaration, which is palloc'd. */
extern uint64 *table_copy_declare(struct connection *connection, uint64 *declaration, size_t *size);

enum copy_news {
    COPY_UNCHANGED,
    COPY_ADVANCED,  /* the declaration has changed */
    COPY_IS_LOCKED, /* a migration is under way; only without `waits` */
};

/* Reads the definitions of the written tables, and compares the writes with them. Unless
 * `is_refused` says that the nodes have asked for it, it passes over tables that are not known to
 * be published. */
extern enum copy_news table_copy_follow(struct connection *connection, bool is_refused, bool waits);

#endif
