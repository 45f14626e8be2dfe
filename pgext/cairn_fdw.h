/* cairn_fdw.h: an overview of the foreign data wrapper, and the includes that all its files need.
 * Each module's declarations are in the header with its name.
 *
 *   compat.h        the differences between PostgreSQL versions
 *   option.c        options of servers, tables, columns; the validator; a table's description
 *   text.c          UTF-8 of the cluster <-> the database's encoding
 *   segment.c       key columns <-> bytes of a key
 *   document.c      a row's columns <-> one JSON object
 *   member.c        one column's value <-> JSON text
 *   row.c           entries of the store -> slots, slots -> keys and values
 *   overlap.c       defaults and constraints of columns that contain each other
 *   column_default.c  DEFAULT and GENERATED expressions
 *   pushdown.c      which clauses become keys or ranges (planner)
 *   key_set.c       which keys or ranges those are (executor)
 *   node_plan.c     what the nodes filter, aggregate or rank (planner); node_query.c (executor)
 *   node_condition.c  expressions -> the fields and steps of such a query
 *   node_aggregate.c  the nodes' partial aggregates -> PostgreSQL's transition states
 *   estimate.c      how many rows there are; ANALYZE
 *   connection.c    one handle per server and credentials; waiting on the latch; errors
 *   write_buffer.c  the transaction's writes, by key, visible by command and subtransaction
 *   load.c          sends the writes of bulk loads while they go on
 *   fdw_commit.c    sends the buffer before the local commit; commit_txn.c, commit_send.c: the two ways
 *   commit_order.c  puts that commit after everything that can fail locally
 *   move.c          what a row takes along when its key changes
 *   repeat.c        retries an autocommit statement after a conflict
 *   recompute.c     computes the writes of changed rows again after a conflict
 *   effects.c       what a statement's functions may do
 *   lookups.c       batches of single-key reads
 *   function.c      SQL functions for people
 *   fdw_changes.c   cairn_changes
 *   as_of.c         reading tables as they were: cairn.as_of and the option as_of
 *   history_rows.c  cairn_log, cairn_history, cairn_diff; history_args.c has their arguments
 *   history_manage.c  rules, named snapshots and undo
 *   truncate.c      TRUNCATE
 *   key_lock.c      locks on keys, in PostgreSQL's lock manager
 *   row_lock.c      locks rows and reads them again; SELECT … FOR UPDATE
 *   lock_step.c     locks and rechecks the rows of UPDATE and DELETE
 *   conflict.c      ON CONFLICT (key): what an inserted row meets
 *   upsert.c        ON CONFLICT (key): what the planner must not see of it
 *   unique.c        tells the planner that keys are unique
 *   import.c        IMPORT FOREIGN SCHEMA; import_sample.c and import_files.c guess the columns
 *   file_table.c    file tables (CSV, JSON lines, lines); README.md lists the other file_ files
 *   dump_loss.c     warns of what pg_dump leaves out
 *   copy_freeze.c   accepts COPY … FREEZE
 *   lookahead.c     joins that look keys up by hundreds
 *   read_set.c      what was read of the rows that a statement changes
 *   reading.c       what a statement or a transaction reads is of one moment
 *   sharing.c       whether a statement may share the snapshot of its function's caller
 *   serial.c        the reads of a SERIALIZABLE transaction, which COMMIT checks
 *   rescan_cache.c        scans that run for each row of another table read once
 *   scan_state.h    a running scan: fdw_scan.c, fdw_direct.c, scan_explain.c
 *   fdw_plan.c, fdw_scan.c, fdw_modify.c   the planner's and executor's callbacks
 *
 * No longjmp ever crosses a frame of the client library: its wait hook catches errors and they are
 * thrown again after the library has returned. Memory follows PostgreSQL's contexts; what the
 * library allocates is freed by context callbacks.
 */
#ifndef CAIRN_FDW_H
#define CAIRN_FDW_H

#include "postgres.h"

#include "access/tupdesc.h"
#include "executor/tuptable.h"
#include "fmgr.h"
#include "foreign/fdwapi.h"
#include "lib/stringinfo.h"
#include "nodes/execnodes.h"
#include "nodes/pathnodes.h"
#include "utils/rel.h"

#include "client/cairn.h"
#include "pgext/compat.h"
#include "pgext/invariant.h"

/* Initializers of the modules. Each fills in its FDW callbacks. */
extern void plan_init(FdwRoutine *routine);
extern void scan_init(FdwRoutine *routine);
extern void modify_init(FdwRoutine *routine);
extern void row_lock_init(FdwRoutine *routine);
extern void direct_init(FdwRoutine *routine);
extern void truncate_init(FdwRoutine *routine);
extern void import_init(FdwRoutine *routine);

#endif
