/* Compares what a client without credentials may do in two clusters. */
#ifndef TOOLS_RESTORE_EXPOSURE_H
#define TOOLS_RESTORE_EXPOSURE_H

#include "cluster/rights.h"

/* The keys of the source that begin with `from` are written with `to` in its place. */
struct restore_exposure_scope {
    struct span from, to;
    bool is_one_key; /* only the key `from` itself */
};

/* Returns whether a client without credentials may read or write a key of the scope in the target,
 * but not its original in the source. An empty list of users lets it do everything. A NULL source
 * is unknown, and counts as closed. */
bool restore_exposure_exists(const struct rights *source, const struct rights *target,
                             struct restore_exposure_scope scope);

#endif
