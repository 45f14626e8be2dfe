/* Follows a thread's parents; see ancestry.h. */
#include "ancestry.h"

#include "fuse/sys/host.h"
#include "fuse/sys/process.h"

/* An id is not used again this soon, and an orphan's former ancestors are as good as its new ones. */
enum { CACHED_US = 1000 * 1000 };

/* Returns false if the walk ended at an ancestor that /proc does not show. */
static bool walk(struct ancestry *out)
{
    struct process process;
    pid_t at = out->thread;
    out->count = 0;
    while (at > 0 && out->count < ANCESTRY_DEPTH_MAX - 1 && process_inspect(at, &process)) {
        out->pids[out->count++] = process.pid;
        at = process.parent;
    }
    if (out->count == 0 || out->count == ANCESTRY_DEPTH_MAX - 1) {
        out->pids[out->count++] = ANCESTRY_UNKNOWN;
        return true;
    }
    return at <= 0;
}

const struct ancestry *ancestry_of(struct ancestry_cache *cache, pid_t thread)
{
    struct ancestry *slot = &cache->slots[(unsigned)thread % ANCESTRY_SLOTS];
    uint64_t now_us = clock_now_us();
    if (slot->count == 0 || slot->thread != thread || now_us > slot->read_us + CACHED_US) {
        slot->thread = thread;
        slot->read_us = now_us;
        if (!walk(slot)) {
            walk(slot); /* the ancestor may have just exited; its children have a new parent now */
        }
    }
    return slot;
}
