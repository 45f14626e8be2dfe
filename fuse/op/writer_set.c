/* A writer may have exited by the time its lock is lost, as `echo >>log` has. So while any process
 * holds an exclusive lock, a writer's ancestors are recorded when it writes. Otherwise /proc is not
 * read. */
#include "writer_set.h"

#include <stdlib.h>

#include "base/mem.h"
#include "fuse/sys/process.h"
#include "op.h"

/* With so many, those that have exited are forgotten. Their living ancestors stay. */
enum { PRUNE_EVERY = 256 };

bool writers_check(struct writers *writers)
{
    uint64_t deadline_us;
    writers->is_expelled |=
        writers->count > 0 &&
        fence_judge(writers->mount, writers->pids, writers->count, &deadline_us) == WRITE_REFUSE;
    return writers->is_expelled;
}

static enum write_verdict ask(struct write_guard *guard, uint64_t *deadline_us)
{
    struct writers *writers = container_of(guard, struct writers, guard);
    if (writers->count == 0) {
        return WRITE_GO;
    }
    if (!writers_check(writers)) {
        return fence_judge(writers->mount, writers->pids, writers->count, deadline_us);
    }
    writers->mount->fence.needs_sweep = true;
    mount_tick_at(writers->mount, 0);
    return WRITE_REFUSE;
}

void writers_init(struct writers *writers)
{
    *writers = (struct writers){ .guard.ask = ask };
}

void writers_clear(struct writers *writers)
{
    free(writers->pids);
    writers_init(writers);
}

static void prune(struct writers *writers)
{
    struct process process;
    for (uint32_t i = writers->count; i-- > 0;) {
        if (writers->pids[i] > 0 && !process_inspect(writers->pids[i], &process)) {
            writers->pids[i] = writers->pids[--writers->count];
        }
    }
}

static void add(struct writers *writers, pid_t pid)
{
    for (uint32_t i = 0; i < writers->count; i++) {
        if (writers->pids[i] == pid) {
            return;
        }
    }
    if (writers->count % PRUNE_EVERY == PRUNE_EVERY - 1) {
        prune(writers);
    }
    writers->pids = mem_realloc(writers->pids, (writers->count + 1) * sizeof pid);
    writers->pids[writers->count++] = pid;
}

void writers_note(struct writers *writers, struct mount *mount, pid_t thread)
{
    bool must_trace = !fence_is_open(&mount->fence);
    if (writers->count > 0 && writers->last == thread && (writers->is_traced || !must_trace)) {
        return;
    }
    writers->mount = mount;
    writers->last = thread;
    writers->is_traced = must_trace;
    if (!must_trace) {
        add(writers, thread);
        return;
    }
    const struct ancestry *ancestry = ancestry_of(&mount->fence.ancestries, thread);
    for (size_t i = 0; i < ancestry->count; i++) {
        add(writers, ancestry->pids[i]);
    }
}
