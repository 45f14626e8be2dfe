/* Reads a file's lock table (internal_key.h), in which mounts store one line for each lock:
 *
 *     flock|fcntl read|write FIRST LAST PID SESSION OWNER
 *
 * The last two fields are hexadecimal. A line of the session LOCK_WAITER_SESSION is no lock. It
 * announces a blocked request, and its OWNER is the session of the mount that waits. */
#ifndef BASE_LOCK_LINE_H
#define BASE_LOCK_LINE_H

#include "base/bytes.h"

/* The session of a waiter's lines. No real session has this number. */
#define LOCK_WAITER_SESSION UINT64_MAX

/* A session whose last heartbeat is this old is dead, and others may end it. Its own mount stops
 * relying on that heartbeat earlier (fuse/lock/lock_session.c). All releases must agree on this. */
enum { LOCK_SESSION_DEAD_US = 12 * 1000 * 1000 };

struct lock_line {
    struct span text;     /* borrowed from the table, without the newline */
    uint64_t session;     /* of the mount that has the lock */
    uint64_t owner;       /* of the lock, within that mount */
    uint64_t first, last; /* bytes, both included */
    int32_t pid;          /* on the mount's host; 0 if it is unknown */
    bool is_flock, is_write;
    bool needs_write; /* it is an fcntl(2) write lock */
};

/* Parses the first line and advances *table. Returns false if it is missing or malformed. */
bool lock_line_take(struct span *table, struct lock_line *line);

#endif
