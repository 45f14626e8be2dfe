/* Is a caller being ended?
 *
 * The kernel tells of every signal that reaches a waiting caller, also of those that it handles or
 * ignores: a child that ended, a timer, a resized terminal. On a disk none of them ends an
 * operation, and programs don't expect EINTR there. Only a caller that will never take the answer
 * may be let go. For most fatal signals the kernel puts SIGKILL to each thread; those that write a
 * core dump wait as they are until the thread looks, so they are judged here: pending, not blocked,
 * neither ignored nor caught, and deadly by default (signal(7)).
 */
#include "caller.h"

#include <fcntl.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static uint64_t bit(int signal)
{
    return (uint64_t)1 << (signal - 1);
}

/* The mask on the line "NAME:\t0123…"; 0 without such a line. */
static uint64_t mask_of(const char *status, const char *name)
{
    const char *line = strstr(status, name);
    return line != NULL ? strtoull(line + strlen(name), NULL, 16) : 0;
}

bool caller_status_says_dying(const char *status)
{
    uint64_t harmless = bit(SIGCHLD) | bit(SIGCONT) | bit(SIGURG) | bit(SIGWINCH) | bit(SIGSTOP) |
                        bit(SIGTSTP) | bit(SIGTTIN) | bit(SIGTTOU);
    uint64_t pending = mask_of(status, "\nSigPnd:") | mask_of(status, "\nShdPnd:");
    uint64_t survived = harmless | mask_of(status, "\nSigBlk:") | mask_of(status, "\nSigIgn:") |
                        mask_of(status, "\nSigCgt:");
    return (pending & ~survived) != 0;
}

/* What the thread's file of that name in /proc says; "": it can't be read. */
static const char *read_about(pid_t thread, const char *name, char *text, size_t capacity)
{
    char path[64];
    text[0] = 0;
    if (thread <= 0) {
        return text;
    }
    snprintf(path, sizeof path, "/proc/%ld/%s", (long)thread, name);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    ssize_t size = fd >= 0 ? read(fd, text, capacity - 1) : -1;
    if (fd >= 0) {
        close(fd);
    }
    text[size > 0 ? size : 0] = 0;
    return text;
}

bool caller_is_dying(pid_t thread)
{
    char text[4096];
    return caller_status_says_dying(read_about(thread, "status", text, sizeof text));
}

bool caller_has_group(pid_t thread, gid_t group)
{
    static const char label[] = "\nGroups:";
    char text[16384];
    const char *at = strstr(read_about(thread, "status", text, sizeof text), label);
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

/* --- What it asked by */

/* Calls that may be given an empty name behind a descriptor say so in a flag. */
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
    default:
        return CALLER_GAVE_DESCRIPTOR;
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
    return is_call ? judge(number, given) : CALLER_GAVE_DESCRIPTOR;
}

enum caller_gave caller_gave(pid_t thread)
{
    char text[256];
    return caller_call_gave(read_about(thread, "syscall", text, sizeof text));
}
