/* estimate.h: row count estimates for the planner, and ANALYZE. */
#ifndef PGEXT_ESTIMATE_H
#define PGEXT_ESTIMATE_H

#include "cairn_fdw.h"
#include "key_set.h"

/* Estimates the number of keys in the range. Returns false if the cluster gives no estimate. */
extern bool estimate_keys(Oid server_id, Oid user_id, const struct key_range *range, double *out);
extern void estimate_init(FdwRoutine *routine);

#endif
