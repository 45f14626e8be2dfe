/* column_sample.h: statistics for the member columns of a JSON table that was never analyzed. */
#ifndef PGEXT_COLUMN_SAMPLE_H
#define PGEXT_COLUMN_SAMPLE_H

#include "pgext/cairn_fdw.h"

#include "utils/selfuncs.h"

/* For get_relation_stats_hook. Returns false, and leaves *out alone, if it has no statistics. */
extern bool column_sample_statistics(PlannerInfo *root, const RangeTblEntry *entry,
                                     AttrNumber attnum, VariableStatData *out);

#endif
