/* Inspects the thread that waits for a reply.
 *
 * The kernel reports every signal that reaches a waiting caller, also those that it handles or
 * ignores. Programs do not expect EINTR from a disk, so only a caller that is being killed may be let
 * go. For most fatal signals the kernel queues SIGKILL. Those that dump core stay pending, so they are
 * judged here: pending, not blocked, ignored or caught, and fatal by default (signal(7)).
 */
#include "caller.h"

#include <fcntl.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>

#include "proc.h"

static uint64_t bit(int signal)
{
    return (uint64_t)1 << (signal - 1);
}

bool caller_status_says_dying(const char *status)
{
    uint64_t harmless = bit(SIGCHLD) | bit(SIGCONT) | bit(SIGURG) | bit(SIGWINCH) | bit(SIGSTOP) |
                        bit(SIGTSTP) | bit(SIGTTIN) | bit(SIGTTOU);
    uint64_t pending = proc_number(status, "\nSigPnd:", 16) | proc_number(status, "\nShdPnd:", 16);
    uint64_t survived = harmless | proc_number(status, "\nSigBlk:", 16) |
                        proc_number(status, "\nSigIgn:", 16) | proc_number(status, "\nSigCgt:", 16);
    return (pending & ~survived) != 0;
}

bool caller_is_dying(pid_t thread)
{
    char text[4096];
    return caller_status_says_dying(proc_read(thread, "status", text, sizeof text));
}

bool caller_has_group(pid_t thread, gid_t group)
{
    static const char label[] = "\nGroups:";
    char text[16384];
    const char *at = strstr(proc_read(thread, "status", text, sizeof text), label);
    at = at != NULL ? at + strlen(label) : "";
    for (;;) {
        char *end;
        unsigned long found = strtoul(at, &end, 10);
        if (end == at || *end == 0) { /* the next line begins, or the text was cut off */
            return false;
        }
        if (found == group) {
            return true;
        }
        at = end;
    }
}

/* --- The system call */

/* Calls that accept a descriptor with an empty name have a flag for that. */
static enum caller_gave judge(long call, const unsigned long given[])
{
    unsigned long flags = 0;
    switch (call) {
#ifdef SYS_open
    case SYS_open:
#endif
    case SYS_openat:
    case SYS_openat2:
    case SYS_execve:
        return CALLER_OPENS_NAME;
#ifdef SYS_stat
    case SYS_stat:
    case SYS_lstat:
    case SYS_access:
#endif
    case SYS_faccessat:
        break;
    case SYS_newfstatat:
    case SYS_faccessat2:
        flags = given[3];
        break;
    case SYS_statx:
        flags = given[2];
        break;
#ifdef SYS_rename
    case SYS_rename:
#endif
#ifdef SYS_renameat
    case SYS_renameat:
#endif
    case SYS_renameat2:
        return CALLER_RENAMES;
    case SYS_truncate:
        return CALLER_TRUNCATES;
    case SYS_utimensat:
        return given[1] == 0 ? CALLER_GAVE_DESCRIPTOR : CALLER_DOES_OTHER;
    case SYS_fstat:
    case SYS_fchdir:
    case SYS_fchmod:
    case SYS_fchown:
    case SYS_fgetxattr:
    case SYS_flistxattr:
    case SYS_fsetxattr:
    case SYS_fremovexattr:
        return CALLER_GAVE_DESCRIPTOR;
    default:
        return CALLER_DOES_OTHER;
    }
    return flags & AT_EMPTY_PATH ? CALLER_GAVE_DESCRIPTOR : CALLER_GAVE_NAME;
}

enum caller_gave caller_call_gave(const char *call)
{
    unsigned long given[4] = { 0 };
    long number;
    if (strncmp(call, "running", 7) == 0) {
        return CALLER_IS_BUSY;
    }
    bool is_call = sscanf(call, "%ld %lx %lx %lx %lx", &number, &given[0], &given[1], &given[2],
                          &given[3]) == 5;
    return is_call ? judge(number, given) : CALLER_IS_HIDDEN;
}

enum caller_gave caller_gave(pid_t thread)
{
    char text[256];
    return caller_call_gave(proc_read(thread, "syscall", text, sizeof text));
}

bool caller_call_only_looks(const char *call)
{
    unsigned long given[3];
    long number;
    if (sscanf(call, "%ld %lx %lx %lx", &number, &given[0], &given[1], &given[2]) != 4) {
        return false;
    }
    switch (number) {
#ifdef SYS_open
    case SYS_open:
        return !(given[1] & O_EXCL);
    case SYS_readlink:
#endif
    case SYS_readlinkat:
    case SYS_execve:
    case SYS_chdir:
        return true;
    case SYS_openat:
        return !(given[2] & O_EXCL); /* other new files are stored later */
    default:
        return caller_call_gave(call) == CALLER_GAVE_NAME;
    }
}

bool caller_only_looks(pid_t thread)
{
    char text[256];
    return caller_call_only_looks(proc_read(thread, "syscall", text, sizeof text));
}
