/* file_table.h: the callbacks of file tables, which file_table.c puts in place of the usual ones. */
#ifndef PGEXT_FLAT_TABLE_H
#define PGEXT_FLAT_TABLE_H

#include "pgext/cairn_fdw.h"
#include "pgext/connection.h"
#include "pgext/scan/key_set.h"

/* The positions of the items in a scan's fdw_private list. All are lists of integers. The first two
 * have one element for each of fdw_exprs, which are the arguments that select keys. */
enum flat_private { FLAT_KINDS, FLAT_BRANCHES, FLAT_WANTED };

extern void flat_table_init(void);
/* Makes the planner use the callbacks of file tables for `rel`, if it is one. */
extern void flat_table_route(RelOptInfo *rel, Oid relid);
/* Call after all other modules have filled in the routine. */
extern void flat_table_wrap(FdwRoutine *routine);

extern void flat_plan_init(FdwRoutine *routine);
extern void flat_scan_init(FdwRoutine *routine);

/* Estimates the total size of the table's files in the set, after decompression. Returns a negative
 * number if the cluster does not answer quickly. */
extern double flat_estimate_bytes(const struct table *table, Oid user_id,
                                  const struct key_set *set);
extern bool flat_analyze(Relation relation, AcquireSampleRowsFunc *func, BlockNumber *total_pages);

#endif
