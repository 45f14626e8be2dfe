/* cairn_fdw.h: an overview of the foreign data wrapper, and the includes that all its files need.
 * The directories are layers (README.md), listed here from the lowest to the highest.
 *
 *   compat.h            the differences between PostgreSQL versions
 *   invariant.h         CHECK
 *
 * row/, tested by sql/regress
 *   table_layout.h      how columns map to keys and values; file_format.h, how files are written
 *   row.c               entries of the store -> slots, slots -> keys and values
 *   segment.c           key columns <-> bytes of a key; key_filter.c tests keys before decoding
 *   document.c          a row's columns <-> one JSON object
 *   member.c            one column's value <-> JSON text
 *   json_patch.c        writes a new value into the text of the old one
 *   json_repair.c       replaces invalid characters in logs
 *   literal.c           the scalars in the text form of arrays, ranges and composites
 *   text.c              UTF-8 of the cluster <-> the database's encoding
 *   date_style.c        the order and time zone of dates; file_value.c, the notations of files
 *   column_default.c    DEFAULT and GENERATED expressions
 *   dump_loss.c         warns of what pg_dump leaves out
 *   path_pattern.c      matches keys against the option `pattern`
 *   view_gap.c          warns if a view seems to miss its files or their members
 *
 * table/, tested by sql/regress
 *   option.c            options of servers, tables, columns; the validator; a table's layout
 *   file_option.c       the options of file tables
 *   view_option.c       how loosely a table matches the names of files and members
 *   past_point.c        the text of a point in the past
 *   catalog.c           recognizes Cairn tables; reads and sets options
 *   extension.c         asks for ALTER EXTENSION … UPDATE
 *   owned.c             the options of owned tables; whether the database has joined
 *   key_set.c           the keys or ranges that clauses select
 *
 * cluster/, tested by t/sql/basics/600_fdw.t
 *   connection.c        one handle per server and credentials; waiting on the latch; errors
 *   function.c          the privileges of SQL functions; those that show connections
 *   lookups.c           batches of single-key reads
 *   as_of.c             reading tables as they were: cairn.as_of and the option as_of
 *
 * query/, tested by t/sql/queries/660_pushdown.t
 *   node_condition.c    expressions -> the fields and steps of the nodes' queries
 *   collation.c         the collations under which the nodes can order text
 *   node_aggregate.c    the nodes' partial aggregates -> PostgreSQL's transition states
 *
 * index/, tested by t/sql/indexes/662_indexes.t and t/sql/indexes/663_random_indexes.t
 *   index_cache.c       the cluster's definitions, and the columns that they stand for
 *   index_txn.c         the transaction's changes of them
 *   index_fit.c         asks src/query whether an index suits a query
 *
 * txn/, tested by t/sql/transactions/646_one_transaction.t and t/sql/transactions/625_bulk_load.t
 *   statement.c         whether one statement is the transaction's only use of Cairn
 *   reading.c           chooses the read snapshot of a statement or a transaction
 *   sharing.c           whether a statement may share the snapshot of its function's caller
 *   serial.c            the reads of a SERIALIZABLE transaction, which COMMIT checks
 *   write_buffer.c      the transaction's writes, by key, visible by command and subtransaction
 *   commit_request.c    a key's writes -> one request
 *   key_note.c          tells a change of a key from a delete
 *   move.c              what a row takes along when its key changes
 *   load.c              sends the writes of bulk loads while they go on
 *
 * lock/, tested by t/sql/transactions/630_isolation.t and t/sql/locks/631_row_locks.t
 *   key_lock.c          locks on keys, and waiting for them, in PostgreSQL's lock manager
 *   cluster_lock.c      the same locks in the cluster, which exclude other servers
 *   wait_graph.c        local waits, for the detector of deadlocks between servers
 *   view_lock.c         refuses LOCK on a view of a Cairn table
 *   index_lock.c        the lock under which a transaction changes the indexes of a prefix
 *
 * unique/, tested by t/sql/indexes/675_unique.t and t/sql/indexes/676_unique_servers.t
 *   unique_check.c      enforces unique indexes for the writes of statements and commits
 *   unique_probe.c      finds the row that has a value, among own and stored rows
 *   unique_lock.c       locks values; unique_scan.c looks them up in the cluster
 *   unique_value.c      a row -> its canonical value under an index
 *   unique_create.c     CREATE UNIQUE INDEX: checks the older rows
 *   unique_undo.c       finds the duplicates that an undo has left
 *   unique_error.c      the error for a duplicate key
 *   copy_line.c         the line of COPY's input that such an error names
 *
 * publish/, tested by t/sql/migrations/696_outdated_copies.t and t/sql/migrations/836_unpublished_changes.t
 *   definition_write.c  a table -> JSON; definition_read.c makes SQL of it
 *   definition_form.c   the expressions that such a definition may use
 *   definition_type.c   what a user-defined type consists of
 *   published.c         what the session knows of each published definition; its lock
 *   publish.c           stores a definition; finds definitions for IMPORT
 *   table_copy.c        checks the statements and commits of outdated copies
 *   copy_compare.c      whether a statement fits another definition
 *   unique_record.c     the unique indexes that an owned table's definition requires
 *   copy_rows.c         checks written rows against that definition's constraints
 *
 * plan/, tested by t/sql/queries/622_random_where.t and t/sql/queries/660_pushdown.t
 *   fdw_plan.c          the planner's callbacks
 *   pushdown.c          which clauses become keys or ranges
 *   node_plan.c         what the nodes filter, aggregate or rank
 *   index_plan.c        which index the nodes will use; orders and joins for it
 *   estimate.c          how many rows there are; ANALYZE
 *   column_sample.c     statistics for the columns of a table that was never analyzed
 *   join_estimate.c     which tables need more estimates; counts through an index
 *   effects.c           what a statement's functions may do
 *   system_column.c     refuses ctid, xmin and the like
 *   unique.c            tells the planner that keys are unique
 *   distrust.c          keeps it from relying on other constraints
 *   upsert.c            ON CONFLICT: what the planner must not see of it
 *
 * scan/, tested by the same
 *   fdw_scan.c          the executor's callbacks; scan_explain.c has EXPLAIN
 *   node_query.c        the query that the nodes get
 *   list_parts.c        divides an IN list that is too long for one query
 *   merged_scan.c       merges the scans of those parts
 *   ordered_scan.c      rows in the order of an index, in growing batches
 *   small_read.c        reads few rows without a read snapshot
 *   single_row.c        the same for a join of two rows, and for a claim with SKIP LOCKED
 *   lookahead.c         joins that look keys up by hundreds
 *   rescan_cache.c      scans that run for each row of another table read once
 *   read_set.c          what was read of the rows that a statement changes or locks
 *   row_lock.c          locks those rows and reads them again; SELECT … FOR UPDATE
 *   unconfirmed.c       checks that an error does not come from an outdated row
 *   fdw_changes.c       cairn_changes
 *
 * write/, tested by sql/regress
 *   fdw_modify.c        the executor's callbacks; fdw_direct.c writes one key without reading it
 *   lock_step.c         locks and rechecks the rows of UPDATE and DELETE
 *   conflict.c          ON CONFLICT: what an inserted row meets
 *   literal_key.c       the key of a written row whose name has two spellings
 *   overlap.c           defaults and constraints of columns that contain each other
 *   recompute.c         computes the writes of changed rows again after a conflict
 *   truncate.c          TRUNCATE
 *   sequence.c          cairn_nextval, cairn_setval and serial columns
 *   copy_freeze.c       accepts COPY … FREEZE
 *
 * commit/, tested by t/sql/transactions/621_conflict_retry.t and t/sql/transactions/624_atomic.t
 *   fdw_commit.c        sends the buffer before the local commit; commit.h lists the files it uses
 *   repeat.c            retries an autocommit statement after a conflict
 *   attempt_view.c      hides those retries from other extensions
 *
 * files/, tested by t/sql/formats/650_file_tables.t
 *   file_table.c        file tables (CSV, JSON lines, lines); README.md lists the other files
 *
 * import/, tested by sql/regress
 *   import.c            IMPORT FOREIGN SCHEMA; the other files guess the columns
 *
 * history/, tested by t/sql/history/670_sql_history.t
 *   history_rows.c      cairn_log, cairn_history, cairn_diff; history_args.c has their arguments
 *   history_manage.c    rules, named snapshots and undo
 *
 * index_ddl/, tested by t/sql/indexes/662_indexes.t and t/sql/indexes/664_index_transactions.t
 *   index_ddl.c         takes index DDL from PostgreSQL; index_create.c executes CREATE INDEX
 *   index_key.c         the index that an owned table gets on its key
 *   index_await.c       waits while the nodes build an index
 *   index_commit.c      makes the transaction's changes take effect, or undoes them
 *   index_recipe.c      the statements that replace a partial index or one on expressions
 *   index_tables.c      the tables to which an index belongs
 *   index_view.c        cairn_indexes
 *
 * schema/, tested by t/sql/migrations/692_alter.t and t/sql/migrations/695_random_migrations.t
 *   alter_prepare.c     changes the subcommands of ALTER TABLE that PostgreSQL would refuse
 *   alter.c             the event triggers that migrate each table that a statement has changed
 *   migration.h         the steps of such a migration, which are in migrate_*.c
 *   shape.c             a table's definition under a catalog snapshot
 *   stored_rows.c       reads all stored values for a migration
 *   index_alter.c       notices when ALTER TABLE detaches a column from an index
 *   table_publish.c     cairn_publish, and its check of the rows
 *   table_refresh.c     cairn_refresh
 *   owned_prepare.c     gives owned tables their options and sequences
 *   owned_ddl.c         publishes their CREATE and ALTER; cairn_drop
 *   owned_join.c        cairn_join, and joining by the first CREATE
 *   stored_keys.c       lists the keys below a prefix for these two
 *
 *   hooks.c             PostgreSQL's hooks, and the control flow of a statement
 *   cairn_fdw.c         the entry points: loading, and the FDW callbacks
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

#endif
