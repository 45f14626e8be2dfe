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

/* A thread gives up its memory before its files. /proc/TID/stat has the flag PF_EXITING, but reading
 * it waits for a process in execve, which may be waiting for this mount. */
bool caller_is_exiting(pid_t thread)
{
    char text[16384];
    proc_read(thread, "status", text, sizeof text);
    return strstr(text, "\nThreads:") != NULL && strstr(text, "\nVmSize:") == NULL;
}

bool caller_is_umount(pid_t thread)
{
    char name[32];
    return strcmp(proc_read(thread, "comm", name, sizeof name), "umount\n") == 0;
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

/* --- The system call
 *
 * /proc shows the call's number in the caller's own ABI, and does not say which that is. A worker
 * thread of io_uring shows the registers of the thread that started it. So a call is identified
 * only if its number is listed here, and only for a 64-bit program. Every other caller counts as
 * hidden, which makes the mount allow for any call. */

struct call {
    long number;
    unsigned long given[4];
};

/* A 32-bit program's stack is below 4 GiB, and io_uring's workers show none. */
static bool parse_call(const char *text, struct call *call)
{
    unsigned long long stack;
    return sscanf(text, "%ld %lx %lx %lx %lx %*x %*x %llx", &call->number, &call->given[0],
                  &call->given[1], &call->given[2], &call->given[3], &stack) == 6 &&
           stack > UINT32_MAX;
}

/* Calls that accept a descriptor with an empty name have a flag for that. */
static enum caller_gave judge_flags(unsigned long flags)
{
    return flags & AT_EMPTY_PATH ? CALLER_GAVE_DESCRIPTOR : CALLER_GAVE_NAME;
}

static enum caller_gave judge(const struct call *call)
{
    switch (call->number) {
#ifdef SYS_open /* the calls that newer architectures have only in their *at form */
    case SYS_stat:
    case SYS_lstat:
    case SYS_access:
        return CALLER_GAVE_NAME;
    case SYS_rename:
        return CALLER_RENAMES;
    case SYS_mkdir:
        return CALLER_MAKES_DIRECTORY;
    case SYS_open:
    case SYS_creat:
    case SYS_mknod:
    case SYS_link:
    case SYS_symlink:
    case SYS_readlink:
    case SYS_unlink:
    case SYS_rmdir:
    case SYS_chmod:
    case SYS_chown:
    case SYS_lchown:
    case SYS_utime:
    case SYS_utimes:
        return CALLER_DOES_OTHER;
#endif
    case SYS_faccessat:
        return CALLER_GAVE_NAME;
    case SYS_newfstatat:
    case SYS_faccessat2:
        return judge_flags(call->given[3]);
    case SYS_statx:
        return judge_flags(call->given[2]);
#ifdef SYS_renameat
    case SYS_renameat:
#endif
    case SYS_renameat2:
        return CALLER_RENAMES;
    case SYS_mkdirat:
        return CALLER_MAKES_DIRECTORY;
    case SYS_fstat:
        return CALLER_GAVE_DESCRIPTOR;
    case SYS_openat:
    case SYS_openat2:
    case SYS_execve:
    case SYS_truncate:
    case SYS_utimensat:
    case SYS_mknodat:
    case SYS_linkat:
    case SYS_symlinkat:
    case SYS_readlinkat:
    case SYS_unlinkat:
    case SYS_fchmodat:
    case SYS_fchownat:
    case SYS_chdir:
    case SYS_chroot:
    case SYS_statfs:
    case SYS_getxattr:
    case SYS_lgetxattr:
    case SYS_listxattr:
    case SYS_llistxattr:
    case SYS_setxattr:
    case SYS_lsetxattr:
    case SYS_removexattr:
    case SYS_lremovexattr:
    case SYS_inotify_add_watch:
    case SYS_bind:
    case SYS_connect:
    case SYS_mount:
    case SYS_umount2:
        return CALLER_DOES_OTHER;
    default:
        return CALLER_IS_HIDDEN;
    }
}

enum caller_gave caller_call_gave(const char *text)
{
    struct call call;
    if (strncmp(text, "running", 7) == 0) {
        return CALLER_IS_BUSY;
    }
    return parse_call(text, &call) ? judge(&call) : CALLER_IS_HIDDEN;
}

enum caller_gave caller_gave(pid_t thread)
{
    char text[256];
    return caller_call_gave(proc_read(thread, "syscall", text, sizeof text));
}

/* /proc/PID/maps would say more, but reading it can wait for the fault that is being served. */
enum caller_reads caller_reads(pid_t thread)
{
    char text[256];
    char first = proc_read(thread, "syscall", text, sizeof text)[0];
    return first == '-'                   ? CALLER_READS_MAPPING
           : first >= '0' && first <= '9' ? CALLER_READS_IN_CALL
                                          : CALLER_READS_UNSEEN;
}

bool caller_call_only_looks(const char *text)
{
    struct call call;
    if (!parse_call(text, &call)) {
        return false;
    }
    switch (call.number) {
#ifdef SYS_open
    case SYS_open:
        return !(call.given[1] & O_EXCL);
    case SYS_readlink:
#endif
    case SYS_readlinkat:
    case SYS_execve:
    case SYS_chdir:
        return true;
    case SYS_openat:
        return !(call.given[2] & O_EXCL); /* other new files are stored later */
    default:
        return judge(&call) == CALLER_GAVE_NAME;
    }
}

bool caller_only_looks(pid_t thread)
{
    char text[256];
    return caller_call_only_looks(proc_read(thread, "syscall", text, sizeof text));
}
