/* An extra client that watches the keys of the workloads. Its watches are compared with what the
 * nodes have applied.
 *
 *   V1  Every node that applies an entry records the same changes for it.
 *   V2  A watch delivers each matching change after its start: once, in order, with its value.
 *   V3  A linearizable read that begins after a change was delivered sees that change.
 *   V4  The initial scan and the later changes together give the current state of every key.
 *   V5  In a healed cluster, every change is delivered and no watch reports an outage.
 *   V6  Even during faults, a watch delivers a change within SILENT_MAX_US, unless it reports
 *       an outage or is working through a backlog.
 *   V7  If the only fault is a restart of all nodes, a running watch does not end.
 *
 * Most watches restart now and then: from their position, from an older token, from the present, or
 * with an initial scan. Two are *steady*: they run until they fail, as a service's watch does. */
#ifndef SIM_WATCHERS_H
#define SIM_WATCHERS_H

#include "base/logger.h"
#include "sim/env/caller.h"

struct node;
struct watchers;

struct watchers_config {
    struct schedule *schedule;
    struct network *network;
    struct logger *logger;
    uint32_t machine;
    uint64_t seed;
    const char *endpoints;
    const char *only_address; /* of the one node that the client can reach; NULL: all */
    bool has_only_restarts; /* V7 is checked */
    void (*violated)(void *ctx, const char *text);
    void *ctx;
};

struct watchers *watchers_new(const struct watchers_config *config);
void watchers_begin(struct watchers *watchers);
/* Call this right after a node has applied an entry. */
void watchers_applied(struct watchers *watchers, struct node *node, uint32_t group, uint64_t index);
/* Call this when a node's process has ended. */
void watchers_node_ended(struct watchers *watchers);
/* Call this when the cluster is healed and writes have stopped. Running watches are no longer
 * restarted. */
void watchers_expect_end(struct watchers *watchers);
bool watchers_are_done(const struct watchers *watchers);
/* Logs the changes that are still undelivered, for the end of the trace. */
void watchers_tell(const struct watchers *watchers);
/* Closes all watches, which cannot follow the changes to the cluster that come next. */
void watchers_rest(struct watchers *watchers);
/* Ends the client's process. Call this before network_fini. */
void watchers_kill(struct watchers *watchers);
void watchers_free(struct watchers *watchers);

#endif
