/* Sends one message to all nodes, including this one, and reports their answers. The coordinators
 * of read snapshots (verb_snapshot.c) and of history (verb_history_broadcast.c) use it to reach all
 * primaries.
 *
 * The sender does not need to know where the primaries are. Each node acts in the partitions whose
 * primary it has, and names them in its answer. A struct coverage records which partitions are
 * still missing, so a dead node that has no primaries delays nothing. Timeouts and retries are up
 * to the caller.
 *
 * Invariants
 *   O1  `heard` is called at most once for each node, and only for the latest message.
 *   O2  Sending to this node is the last thing that fanout_send does. That may call `heard` at
 *       once, which may send again, or stop the fan-out and free it. */
#ifndef REQUEST_FANOUT_H
#define REQUEST_FANOUT_H

#include "request/request_private.h"

/* Its owner embeds it, zeroed. */
struct fanout {
    size_t awaited_count; /* nodes that may still answer */
    size_t lost_count;    /* nodes that could not be asked, or whose answer will not come */
    /* Private. */
    void (*heard)(struct fanout *fanout, const struct frame *frame);
    struct request *request;    /* NULL while it is stopped */
    struct request_origin self; /* of the request that this node sends to itself */
};

struct fanout_plan {
    uint16_t verb;
    const ProtobufCMessage *message;
    struct span payload;
    uint32_t deadline_ms;  /* on this node; the others get the time that the request has left */
    uint32_t group;        /* the group whose primary coordinates; see request_forward */
    bool is_timed;         /* nodes answer without waiting, so the round trip is measured */
    const uint64_t *nodes; /* the ids of the nodes to ask, which may repeat; NULL: all */
    size_t node_count;
    /* Reports an answer, or with a NULL frame that one fewer is awaited. NULL allowed. */
    void (*heard)(struct fanout *fanout, const struct frame *frame);
};

/* Stops the previous message and sends this one, with the memory of `request`. The request's verb
 * must have fanout_answered and fanout_lost as its handlers. */
void fanout_send(struct fanout *fanout, struct request *request, const struct fanout_plan *plan);
/* Ignores all outstanding answers. Call it before the fan-out or its request is freed. */
void fanout_stop(struct fanout *fanout);
/* Sends a message whose answers do not matter. The request may have any verb. */
void fanout_notify(struct request *request, const struct fanout_plan *plan);

/* Unpacks the frame of `heard` into the request's memory. Returns NULL if the frame is NULL, an
 * error or malformed, or if out of memory. */
const void *fanout_unpack(const struct fanout *fanout, const struct frame *frame,
                          const ProtobufCMessageDescriptor *descriptor);

void fanout_answered(struct forward *forward, const struct frame *frame);
void fanout_lost(struct forward *forward);

/* The partitions for which no primary has answered yet. */
struct coverage {
    bool *is_missing; /* by group, in the memory of a request */
    size_t group_count, missing_count;
};

/* Marks all data partitions as missing, or only one if `only_group` is not 0. Returns false if out
 * of memory, or if the node has not followed its topology yet. */
bool coverage_init(struct coverage *coverage, struct request *request, uint32_t only_group);
/* Marks the groups of an answer as covered. Returns whether all of them were missing. */
bool coverage_add(struct coverage *coverage, const uint32_t *groups, size_t count);
/* Returns a missing group, or 0 if there is none. */
uint32_t coverage_find_missing(const struct coverage *coverage);

#endif
