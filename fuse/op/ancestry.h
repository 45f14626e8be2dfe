/* A thread's process and its ancestors, read from /proc and cached for a second. */
#ifndef FUSE_ANCESTRY_H
#define FUSE_ANCESTRY_H

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

enum {
    ANCESTRY_UNKNOWN = 0, /* in place of a process that /proc does not show */
    ANCESTRY_DEPTH_MAX = 64,
    ANCESTRY_SLOTS = 32,
};

struct ancestry {
    pid_t thread;
    uint64_t read_us; /* monotonic */
    size_t count;     /* at least 1 */
    /* The process, then its parent, and so on. The last is ANCESTRY_UNKNOWN if /proc does not show
     * the thread, or if there are too many. */
    pid_t pids[ANCESTRY_DEPTH_MAX];
};

/* Zeroed, it is empty. */
struct ancestry_cache {
    struct ancestry slots[ANCESTRY_SLOTS];
};

/* The result is borrowed until the next call. */
const struct ancestry *ancestry_of(struct ancestry_cache *cache, pid_t thread);

#endif
