/* The ioctl by which `cairn lock` tells a mount for how long it holds its exclusive lock. It works on
 * any directory of the mount, and concerns the calling process and its descendants. The mount sends
 * and acknowledges their changes only until that time (fuse/op/fence.c).
 *
 *   EXDEV             the mount shows another cluster
 *   ESRCH             the mount cannot see the caller in its /proc
 *   EUSERS            the mount knows too many such processes, in all or of this user
 *   ESTALE            the report is so late that the mount has treated the lock as lost
 *   EAGAIN            LOCK_IOCTL_ENDS: closed files are still being stored; the time is taken */
#ifndef FSFORMAT_LOCK_IOCTL_H
#define FSFORMAT_LOCK_IOCTL_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/ioctl.h>

enum lock_ioctl_state {
    LOCK_IOCTL_HELD = 1,
    LOCK_IOCTL_ENDS, /* it is held, and will be released when the mount returns 0 */
    LOCK_IOCTL_LOST,
};

struct lock_report {
    int32_t pid;             /* the caller's, in its own PID namespace */
    uint32_t state;          /* enum lock_ioctl_state */
    uint64_t until_boot_us;  /* by CLOCK_BOOTTIME */
    uint64_t until_nodes_us; /* by the nodes' clocks */
    char cluster[40];        /* its id in hexadecimal; ends with NUL */
};

#define LOCK_IOCTL_REPORT _IOW(0xCB, 0xA2, struct lock_report)

/* An ioctl needs an open directory, and so the right to read it. A caller without that right gets
 * an extended attribute instead, whose name holds the report. The kernel checks no permission for
 * the namespace "system.", and unlike setxattr, getxattr does not wait for the directory's lock.
 * The errors are the same. */
#define LOCK_XATTR_PREFIX "system.cairn.lock."
enum { LOCK_XATTR_BYTES = sizeof LOCK_XATTR_PREFIX + 2 * sizeof(struct lock_report) };

void lock_xattr_pack(const struct lock_report *report, char name[LOCK_XATTR_BYTES]);
/* Returns false if the name is not that of a report. */
bool lock_xattr_unpack(const char *name, struct lock_report *out);

/* The value of this attribute is the caller's lock_standing. */
#define LOCK_STANDING_XATTR "system.cairn.standing"
struct lock_standing {
    uint64_t instance;    /* random and not 0; a later mount can get the same device number */
    uint64_t has_written; /* 1 if the caller's command has tried to change anything there */
    uint64_t may_have_sent; /* 1 unless the mount has refused all those changes */
};

#endif
