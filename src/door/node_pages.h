/* Endpoints that describe the local node: /metrics for Prometheus, /healthz for process
 * supervisors, and /readyz for load balancers.
 *
 * serve.c routes to the three handlers, and grpc_node.c uses node_trouble for gRPC health checks.
 * They answer from a copy of the node's last report (node_report.h), so they work while the node is
 * stalled or has no majority. A failed probe gets status 503 with the reason as text. The probes
 * need no credentials, but /metrics does if the cluster has users. */
#ifndef DOOR_NODE_PAGES_H
#define DOOR_NODE_PAGES_H

#include "door/http/http_exchange.h"

/* Returns NULL if the node is alive and, with wants_ready, can serve requests. Otherwise returns
 * the reason as a static string. */
const char *node_trouble(const struct door *door, bool wants_ready);

extern const struct exchange_handler node_metrics, node_health, node_readiness;

#endif
