/* The deadlock detector, which runs on the control group's primary. Each waiting owner periodically
 * reports edges of the wait-for graph. The one whose report closes a cycle is the victim. Nothing is
 * replicated: a new detector has the whole graph after one period.
 *
 * A waiter reports its blockers at every deadlock_timeout, and at least once a second. It can be
 * the victim only once its own `deadlock_timeout` has passed. Reports are withdrawn when the wait
 * ends, or expire. */
#ifndef REQUEST_DEADLOCK_H
#define REQUEST_DEADLOCK_H

#include "base/list.h"
#include "base/mem.h"

struct deadlock_detector {
    struct list reports;
    size_t edge_count;
};

/* Replaces the owner's report by `count` edges, each a waiter followed by its blocker. Returns 0,
 * ERR_BUSY if the graph is full, ERR_NO_MEMORY, or ERR_ABORTED if the owner is on a cycle. The
 * report is kept only after 0, so a cycle has one victim. A patient owner gets no ERR_ABORTED. */
int deadlock_report(struct deadlock_detector *detector, struct mem_gate *gate, uint64_t owner,
                    const uint64_t *edges, size_t count, uint64_t until_us, bool is_patient);
/* Frees the reports that have expired by then. */
void deadlock_expire(struct deadlock_detector *detector, uint64_t now_us);

#endif
