/* The ioctl by which `cairn run` registers itself with a mount. It works on any directory of the
 * mount. From then on, until the calling process exits, the mount labels the writes of that process
 * and of its descendants. A process can register only itself; doing so again changes its label.
 *
 *   ESRCH             the mount cannot see the caller in its /proc
 *   EUSERS            the mount has too many runs, in all or of this user
 *   EINVAL            the label is malformed */
#ifndef FSFORMAT_RUN_IOCTL_H
#define FSFORMAT_RUN_IOCTL_H

#include <stdint.h>
#include <sys/ioctl.h>

#include "client/cairn.h"

struct run_registration {
    int32_t pid;                           /* the caller's, in its own PID namespace */
    char label[CAIRN_LABEL_BYTES_MAX + 4]; /* ends with NUL */
};

#define RUN_IOCTL_REGISTER _IOW(0xCB, 0xA1, struct run_registration)

/* Waits for the changes that `-o writeback` and `-o defer_unlink` have left pending, for up to the
 * mount's timeout. Unlike fsync of a directory, it does not receive a loss, which may be another
 * program's. ENOTRECOVERABLE means that the mount is stopped after a crash, or was during the
 * caller's run, or that a crash has failed a call of that run. */
#define RUN_IOCTL_SETTLE _IO(0xCB, 0xA3)

#endif
