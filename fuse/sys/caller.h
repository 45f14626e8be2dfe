/* Inspects the thread that waits for a reply: its signals, its groups and its system call. */
#ifndef FUSE_CALLER_H
#define FUSE_CALLER_H

#include <stdbool.h>
#include <sys/types.h>

/* Whether a fatal signal is pending. False if /proc does not show the thread. */
bool caller_is_dying(pid_t thread);

/* The same from the text of /proc/TID/status. */
bool caller_status_says_dying(const char *status);

/* Whether the thread is closing its files because it exits. False if /proc does not show it. */
bool caller_is_exiting(pid_t thread);

/* Whether the thread's program is named umount. */
bool caller_is_umount(pid_t thread);

/* Whether the thread has this supplementary group. False if the thread is gone or not visible. */
bool caller_has_group(pid_t thread, gid_t group);

/* How the system call names its file. */
enum caller_gave {
    CALLER_GAVE_DESCRIPTOR,
    CALLER_GAVE_NAME, /* to read attributes */
    CALLER_RENAMES,
    CALLER_MAKES_DIRECTORY,
    CALLER_DOES_OTHER, /* by name, and certainly none of the above */
    CALLER_IS_HIDDEN, /* /proc does not show the call, or it is not recognized: it may be any */
    CALLER_IS_BUSY, /* the thread has not blocked yet: ask again */
};
enum caller_gave caller_gave(pid_t thread);
/* The same from the text of /proc/TID/syscall. */
enum caller_gave caller_call_gave(const char *text);

/* Why a thread reads a page. */
enum caller_reads {
    CALLER_READS_IN_CALL, /* as for read or sendfile */
    CALLER_READS_MAPPING, /* it is in a page fault */
    CALLER_READS_UNSEEN,  /* it has not blocked yet, or /proc does not show it */
};
enum caller_reads caller_reads(pid_t thread);

/* Whether the system call certainly stores no new name before it returns. False if /proc does not
 * show the call, or not yet. */
bool caller_only_looks(pid_t thread);
/* The same from the text of /proc/TID/syscall. */
bool caller_call_only_looks(const char *text);

#endif
