/* What the mount asks about its machine before it gives up waiting for the cluster. */
#ifndef FUSE_SYSTEM_H
#define FUSE_SYSTEM_H

#include <stdbool.h>
#include <sys/types.h>

enum system_state {
    SYSTEM_UNKNOWN, /* systemd has not answered yet: call again */
    SYSTEM_RUNNING, /* also without systemd, or if asking it has failed */
    SYSTEM_STOPPING,
};

bool system_has_systemd(void);

/* Whether the machine is shutting down. The answer can be five seconds old. It never blocks, but
 * starts a process up to once a second, so call it only while something waits for the answer. */
enum system_state system_state(void);

/* Whether this user could also end the mount by a signal. */
bool system_is_owner(uid_t user);

#endif
