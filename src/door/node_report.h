/* What the own node tells of itself: written now and then by the node's thread, read by the door's. So a scrape costs the node
 * nothing, and a node whose loop stands still is found out. */
#ifndef DOOR_NODE_REPORT_H
#define DOOR_NODE_REPORT_H

#include <stdbool.h>

#include "base/counters.h"
#include "base/latency.h"
#include "base/limits.h"

struct node_facts {
    uint64_t told_us; /* monotonic; 0: never */
    char name[LIMIT_NAME_BYTES + 1];
    uint64_t id, epoch, uptime_us;
    bool has_users; /* the cluster has */
    bool is_ready; /* in a cluster, and each of its partitions has a primary */
    char unreachable[200]; /* names of the nodes that it cannot reach */
    struct counters counters;
    struct latencies latencies;
};

struct node_report;
struct node_report *node_report_new(void);
void node_report_free(struct node_report *report);
/* Any thread. */
void node_report_tell(struct node_report *report, const struct node_facts *facts);
void node_report_read(struct node_report *report, struct node_facts *out);
/* That alone, for each request. */
bool node_report_has_users(const struct node_report *report);

#endif
