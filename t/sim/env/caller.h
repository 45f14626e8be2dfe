/* A caller: one client process of the simulation. It owns a client core and is its driver: links of the core become connections of a
 * simulated env. */
#ifndef SIM_CALLER_H
#define SIM_CALLER_H

#include "base/logger.h"
#include "client/core.h"
#include "sim/env/env_sim.h"

struct caller {
    struct env_sim *env;
    struct core *core;
    struct list links;
    struct env_task step;
    struct env_timer due;
    uint64_t stepped_us; /* the last step, by caller_now_us */
    char only_address[48]; /* if not empty, connections to any other address fail */
};

struct caller_config {
    struct schedule *schedule;
    struct network *network;
    struct random *random; /* the core's seed and the clock's drift come from it */
    uint32_t machine;      /* of the network */
    uint32_t grain_us;     /* of the process' loop, see env_sim.h */
    uint64_t seed;
    const char *endpoints;
    uint32_t timeout_ms;
    uint32_t chunk_bytes;  /* of large values, and what is larger is one; 0: as in production */
    struct mem_gate *gate; /* the core's; NULL: none */
};

void caller_init(struct caller *caller, const struct caller_config *config);
/* The same without a core. The owner opens one on caller_transport, whose ctx is the caller. */
void caller_init_process(struct caller *caller, const struct caller_config *config);
extern const struct core_transport caller_transport;
core_backlog_fn caller_backlog; /* of that transport */
/* Adds another client to the process of `first`. End it with caller_close before that process. */
void caller_init_beside(struct caller *caller, const struct caller *first,
                        const struct caller_config *config);
void caller_close(struct caller *caller);
/* Ends the process without closing its core, so no callback runs. */
void caller_end_process(struct caller *caller, enum env_sim_end end);
/* The client's clock. */
uint64_t caller_now_us(struct caller *caller);
/* To be called after each submission: the core's next step is run at the end of this event. */
void caller_wake(struct caller *caller);
/* Frames that its links have carried and that are not answered, though they can be: the node still has the connection. One that
 * lost its power took it along, of which an idle client hears late, and then it has nothing more to ask. */
size_t caller_open_requests(const struct caller *caller);
/* Logs all that are not answered. */
void caller_tell_open(const struct caller *caller, struct logger *logger);
/* Sets the size above which its transactions are staged, and returns the previous size. */
size_t caller_swap_frame_bytes(struct caller *caller, size_t bytes);
/* Sets the size of the pages of its logs of changes; 0: as in production. */
void caller_set_log_page(struct caller *caller, uint32_t bytes);
/* Whether a node has greeted it. */
bool caller_is_connected(const struct caller *caller);
/* All its connections break, with whatever is under way on them. */
void caller_break_links(struct caller *caller);
/* Wakes it from outside of its own events, where it may be at rest. */
void caller_rouse(struct caller *caller);
/* The process ends; requests under way are answered with ERR_CANCELLED in this call. Scans must be closed. */
void caller_kill(struct caller *caller);
/* After network_fini. */
void caller_fini(struct caller *caller);
/* Makes the client believe that this node has the primary of the group. */
void caller_believe_primary(struct caller *caller, uint32_t group, uint64_t node_id);

#endif
