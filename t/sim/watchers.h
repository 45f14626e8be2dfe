/* Watchers of whatever the workloads do: one more client, whose watches are compared with what the nodes have applied.
 *
 *   V1  every node that applies an entry notes the same changes for it
 *   V2  a watch tells each change behind its beginning that its filter lets through, in order, once, with its value
 *   V3  what a watch has told, a linearizable read that begins later sees
 *   V4  with what was there at first and what came since, a watch knows the present state of every key
 *   V5  when all is well, nothing is left untold, and no watch reports an outage
 *   V6  a watch is never silent, also during faults: it delivers a change within SILENT_MAX_US,
 *       unless it reports an outage or is working through a backlog
 *   V7  where the only fault is that all nodes restart, a running watch does not end
 *
 * Most watches begin anew now and then: from where they were, from a token of some time ago, from
 * now, or with what is there. Two are steady: they run until they fail, as a service's watch does. */
#ifndef SIM_WATCHERS_H
#define SIM_WATCHERS_H

#include "base/logger.h"
#include "sim/caller.h"

struct node;
struct watchers;

struct watchers_config {
    struct schedule *schedule;
    struct network *network;
    struct logger *logger;
    uint32_t machine;
    uint64_t seed;
    const char *endpoints;
    bool has_only_restarts; /* V7 is checked */
    void (*violated)(void *ctx, const char *text);
    void *ctx;
};

struct watchers *watchers_new(const struct watchers_config *config);
void watchers_begin(struct watchers *watchers);
/* A node has applied an entry, a moment ago. */
void watchers_applied(struct watchers *watchers, struct node *node, uint32_t group, uint64_t index);
/* A node's process has ended. */
void watchers_node_ended(struct watchers *watchers);
/* All is well, and nothing is written any more: watches that are there go on, and none begins anew. */
void watchers_expect_end(struct watchers *watchers);
bool watchers_are_done(const struct watchers *watchers);
/* What is still untold, for the story's end. */
void watchers_tell(const struct watchers *watchers);
/* Ends all watches: what follows is another cluster for them. */
void watchers_rest(struct watchers *watchers);
/* The process ends; before network_fini. */
void watchers_kill(struct watchers *watchers);
void watchers_free(struct watchers *watchers);

#endif
