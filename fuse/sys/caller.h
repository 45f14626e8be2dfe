/* The process that waits for an answer: is it being ended, and what did it ask by? */
#ifndef FUSE_CALLER_H
#define FUSE_CALLER_H

#include <stdbool.h>
#include <sys/types.h>

/* True when a signal that ends the process is under way to this thread. Where that can't be seen
 * (another pid namespace: thread 0) it is false. Reads /proc; not for every operation. */
bool caller_is_dying(pid_t thread);

/* The same from the text of /proc/TID/status. */
bool caller_status_says_dying(const char *status);

/* Whether the thread has this supplementary group. False if the thread is gone or not visible. */
bool caller_has_group(pid_t thread, gid_t group);

/* By what a system call was given its file. */
enum caller_gave {
    CALLER_GAVE_DESCRIPTOR, /* also where that can't be seen */
    CALLER_GAVE_NAME,
    CALLER_OPENS_NAME,
    CALLER_IS_BUSY, /* the thread hasn't come to wait yet: look again */
};
enum caller_gave caller_gave(pid_t thread);
/* The same from the text of /proc/TID/syscall. */
enum caller_gave caller_call_gave(const char *call);

#endif
