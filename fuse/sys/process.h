/* The host's tree of processes. */
#ifndef FUSE_PROCESS_H
#define FUSE_PROCESS_H

#include <stdbool.h>
#include <sys/types.h>

struct process {
    pid_t pid, parent; /* in the mount's PID namespace; the parent is 0 if it is outside */
    pid_t group;       /* its process group; 0 if the leader is outside */
    pid_t own_pid;     /* in the process's own namespace */
};

/* Describes the thread's process. Returns false if /proc does not show it, or it is being reaped. */
bool process_inspect(pid_t thread, struct process *out);
/* Lists up to `capacity` children of the process's main thread, and returns their number. */
size_t process_list_children(pid_t pid, pid_t *children, size_t capacity);

enum { PROCESS_TEXT_BYTES = 64 };

/* Writes "program=NAME uid=N" for the log, with question marks if the process is gone. */
void process_describe(pid_t pid, char text[PROCESS_TEXT_BYTES]);

/* Returns a watch on the process that has this id now, or -1. */
int process_watch(pid_t pid);
/* False once the process has exited, even if its id is used again. */
bool process_is_alive(int watch);
void process_unwatch(int watch);

/* False also for a zombie, whose children have a new parent already. */
static inline bool process_exists(pid_t pid)
{
    int watch = process_watch(pid);
    if (watch < 0) {
        return false;
    }
    bool is_running = process_is_alive(watch);
    process_unwatch(watch);
    return is_running;
}

#endif
