/* file_table.h: the callbacks of file tables, which file_table.c puts in place of the usual ones.
 *
 * To the other modules, a file table is a raw table that is not updatable, whose key is the path.
 */
#ifndef PGEXT_FILE_TABLE_H
#define PGEXT_FILE_TABLE_H

#include "pgext/cairn_fdw.h"
#include "pgext/cluster/connection.h"
#include "pgext/table/key_set.h"

/* The positions of the items in a scan's fdw_private list. All are lists of integers. The first two
 * have one element for each of fdw_exprs, which are the arguments that select keys. */
enum file_scan_private { FILE_SCAN_KINDS, FILE_SCAN_BRANCHES, FILE_SCAN_WANTED };

extern void file_table_init(void);
/* Makes the planner use the callbacks of file tables for `rel`, if it is one. */
extern void file_table_route(RelOptInfo *rel, Oid relid);
/* Call after all other modules have filled in the routine. */
extern void file_table_wrap(FdwRoutine *routine);

extern void file_plan_init(FdwRoutine *routine);
extern void file_scan_init(FdwRoutine *routine);

/* Estimates the total size of the table's files in the set, after decompression. Returns a negative
 * number if the cluster does not answer quickly. */
extern double file_estimate_bytes(const struct table *table, Oid user_id,
                                  const struct key_set *set);
extern bool file_analyze(Relation relation, AcquireSampleRowsFunc *func, BlockNumber *total_pages);

#endif
