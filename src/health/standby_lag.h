/* Describes a standby cluster and its lag, for `cairn health` and the status page. `cluster` is the
 * status report of cluster_view.h. */
#ifndef HEALTH_STANDBY_LAG_H
#define HEALTH_STANDBY_LAG_H

#include <jansson.h>

/* Returns NULL unless the cluster is a standby. Otherwise returns a new object with the members
 * "loading", "lag_seconds" and "max_lag_seconds" (both null while unknown), and "text". */
json_t *standby_lag_describe(const json_t *cluster);

/* Adds a trouble (troubles.h) if the cluster is a standby that is late or cannot be read. */
void standby_lag_add_troubles(json_t *troubles, const json_t *cluster);

#endif
