/* Checks a change to a lock table by a user who may only read the file. As on a local disk, such a
 * user may take and release its own flock(2) locks and fcntl(2) read locks. It may also remove the
 * locks of sessions that have ended, and add or remove waiters' lines, which exclude nobody.
 * base/lock_line.h defines the format of a table.
 *
 * A lock table is a record with one line for each lock on a file, and a *session* identifies the
 * mount that holds a lock. tickets.c calls lock_change_is_allowed while it authorizes a
 * transaction, and denies the write if the result is false. All inputs are borrowed for the
 * call. */
#ifndef REQUEST_LOCK_CHANGE_H
#define REQUEST_LOCK_CHANGE_H

#include "base/bytes.h"
#include "base/mem.h"

struct lock_change {
    struct span before, after; /* the table; empty if there is none */
    const uint64_t *ended;     /* sessions that are known not to exist */
    size_t ended_count;
    bool (*owns)(const void *owner, uint64_t session);
    const void *owner;
};

/* Also false if a table is malformed or too large, or if there is no memory. `gate` may be NULL. */
bool lock_change_is_allowed(const struct lock_change *change, struct mem_gate *gate);

#endif
