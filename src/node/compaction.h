/* Decides when this node compacts its store (store/compact/store_compact.h): on request, or when
 * most of a large file has been free for --compact-after.
 *
 *   idle ──▶ flushing ──▶ queued ──▶ running ──▶ idle
 *                ▲                      │
 *                └──── it gave way ─────┘
 *
 * One node of a cluster compacts at a time, so that only one disk has the extra load. Nodes report
 * in their greetings whether they are queued or running. A queued node starts when no other node
 * runs, and none with a lower id is queued. If late greetings let two start, the one with the
 * higher id gives way. Nothing but speed depends on this, because a compacting node serves.
 *
 * The node flushes first, so that recent deletes have freed their pages, and waits until no replica
 * is being received or removed. A compaction that gives way, to a change of replicas or to writes,
 * has up to five attempts. Nodes that cannot reach each other may compact at once. */
#ifndef NODE_COMPACTION_H
#define NODE_COMPACTION_H

#include "base/counters.h"
#include "base/err.h"
#include "proto/client.pb-c.h"

struct node;

/* The first three are sent in greetings. */
enum compaction_state {
    COMPACTION_IDLE,
    COMPACTION_QUEUED,
    COMPACTION_RUNNING,
    COMPACTION_FLUSHING,
};

/* Zeroed at first. */
struct node_compaction {
    enum compaction_state state;
    bool is_requested;     /* by an administrator */
    unsigned attempts;     /* of this compaction */
    uint64_t flushes;      /* it is queued when the store has made so many */
    uint64_t since_us;     /* of the state */
    uint64_t advised_us;   /* since when a compaction would help; 0: it would not */
    uint64_t ended;        /* compactions so far, with those that failed */
    struct err result;     /* of the last one */
    uint64_t bytes_before; /* the file's size at the start of the last attempt */
};

void compaction_tick(struct node *node);
/* Asks for a compaction, unless one is under way. */
void compaction_request(struct node *node);
/* For request_host; ctx is the node. The texts in *out are valid until the next event. */
void compaction_serve(void *ctx, Cairn__V1__CompactRequest__Action action,
                      Cairn__V1__CompactResponse *out);
/* What a greeting reports. */
uint32_t compaction_report(const struct node *node);
void compaction_count(struct node *node, struct counters *out);

#endif
