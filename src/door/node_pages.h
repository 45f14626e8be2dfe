/* Endpoints that describe the local node: /metrics for Prometheus, /healthz for process
 * supervisors, and /readyz for load balancers. */
#ifndef DOOR_NODE_PAGES_H
#define DOOR_NODE_PAGES_H

#include "door/http_exchange.h"

/* Returns NULL if the node is alive and, with wants_ready, can serve requests. Otherwise returns
 * the reason as a static string. */
const char *node_trouble(const struct door *door, bool wants_ready);

extern const struct exchange_handler node_metrics, node_health, node_readiness;

#endif
