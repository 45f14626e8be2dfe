/* Finds the run to which a caller belongs; see runs.h.
 *
 * `cairn run` is a subreaper, so it stays an ancestor of every process that its command starts, also
 * of one that has daemonized. The mount therefore only follows the caller's parents.
 *
 * A run ends with its process. The mount holds a watch on that process, which a later process with
 * the same id does not revive. It does not rely on a descriptor that `cairn run` keeps open, because
 * that would keep every mount of the host from being unmounted. */
#include "runs.h"

#include <errno.h>
#include <stdlib.h>

#include "base/mem.h"
#include "fuse/keeper/ledger.h"
#include "fuse/sys/host.h"
#include "fuse/sys/process.h"

enum { SWEEP_EVERY_US = 1000 * 1000, STEPS_MAX = 4096 };

struct run {
    struct run *next;
    pid_t pid;
    uid_t uid;
    int watch;
    struct label label;
    bool has_loss;
};

static void remove_run(struct run **link)
{
    struct run *run = *link;
    *link = run->next;
    process_unwatch(run->watch);
    free(run);
}

/* Removes the runs that have ended, and that of the process `also` (0: none). */
static void sweep(struct runs *runs, pid_t also)
{
    runs->swept_us = clock_now_us();
    for (struct run **link = &runs->first; *link != NULL;) {
        if ((*link)->pid == also || !process_is_alive((*link)->watch)) {
            ledger_drop(runs->ledger, LEDGER_RUN, (uint64_t)(*link)->pid);
            remove_run(link);
        } else {
            link = &(*link)->next;
        }
    }
}

int runs_register(struct runs *runs, pid_t thread, uid_t uid, pid_t own_pid,
                  const struct label *label)
{
    struct process process;
    /* If /proc is that of another PID namespace, it shows some other process. */
    if (!process_inspect(thread, &process) || process.own_pid != own_pid) {
        return ESRCH;
    }
    sweep(runs, process.pid);
    unsigned all = 0, own = 0;
    for (const struct run *run = runs->first; run != NULL; run = run->next) {
        all++;
        own += run->uid == uid;
    }
    int watch = all < RUNS_MAX && own < RUNS_PER_USER_MAX ? process_watch(process.pid) : -1;
    if (watch < 0) {
        return EUSERS;
    }
    struct run *run = mem_alloc(sizeof *run);
    *run = (struct run){ runs->first, process.pid, uid, watch, *label, false };
    runs->first = run;
    ledger_put(runs->ledger, LEDGER_RUN, (uint64_t)run->pid, run, sizeof *run);
    return 0;
}

static struct run *find(const struct runs *runs, pid_t pid)
{
    struct run *run = runs->first;
    while (run != NULL && run->pid != pid) {
        run = run->next;
    }
    return run != NULL && process_is_alive(run->watch) ? run : NULL;
}

/* The nearest run among the thread's process and its ancestors, or NULL. */
static struct run *find_nearest(struct runs *runs, pid_t thread)
{
    if (runs->first != NULL && clock_now_us() > runs->swept_us + SWEEP_EVERY_US) {
        sweep(runs, 0);
    }
    pid_t at = thread, lost = 0;
    for (int i = 0; runs->first != NULL && at > 0 && i < STEPS_MAX; i++) {
        struct process process;
        struct run *run = find(runs, at);
        bool is_seen = run == NULL && process_inspect(at, &process);
        run = is_seen && process.pid != at ? find(runs, process.pid) : run;
        if (run != NULL) {
            return run;
        }
        if (is_seen) {
            at = process.parent;
        } else if (at == thread || at == lost) {
            break; /* /proc hides it */
        } else {
            lost = at; /* it has just exited, and its children have another parent now */
            at = thread;
        }
    }
    return NULL;
}

const struct label *runs_label(struct runs *runs, pid_t thread)
{
    const struct run *run = find_nearest(runs, thread);
    return run != NULL ? &run->label : &runs->others;
}

static void note_loss(struct runs *runs, struct run *run)
{
    if (run != NULL && !run->has_loss) {
        run->has_loss = true;
        ledger_put(runs->ledger, LEDGER_RUN, (uint64_t)run->pid, run, sizeof *run);
    }
}

void runs_note_loss(struct runs *runs, pid_t thread)
{
    note_loss(runs, find_nearest(runs, thread));
}

void runs_note_stop(struct runs *runs)
{
    for (struct run *run = runs->first; run != NULL; run = run->next) {
        note_loss(runs, run);
    }
}

bool runs_have_loss(struct runs *runs, pid_t thread)
{
    const struct run *run = find_nearest(runs, thread);
    return run != NULL && run->has_loss;
}

static void restore(void *arg, uint64_t pid, const void *body)
{
    struct runs *runs = arg;
    int watch = process_watch((pid_t)pid);
    if (watch < 0) {
        ledger_drop(runs->ledger, LEDGER_RUN, pid);
        return;
    }
    struct run *run = mem_dup(body, sizeof *run);
    run->watch = watch;
    run->next = runs->first;
    runs->first = run;
}

void runs_restore(struct runs *runs, struct ledger *ledger)
{
    runs->ledger = ledger;
    ledger_visit(ledger, LEDGER_RUN, restore, runs);
}

void runs_sweep(struct runs *runs)
{
    sweep(runs, 0);
}
