/* A node's metrics: one field for each line of tbl/metrics.def. */
#ifndef BASE_COUNTERS_H
#define BASE_COUNTERS_H

#include <stdint.h>

struct counters {
#define METRIC(name, kind, text) uint64_t name;
#include "tbl/metrics.def"
#undef METRIC
};

#endif
