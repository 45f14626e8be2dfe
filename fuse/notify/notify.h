/* `-o notify`: inotify events for changes that this kernel has not made. This header is all that the
 * rest of the mount sees of this directory, apart from the hooks in struct mount.
 *
 * The kernel raises events only for local system calls. So a child process repeats each change as a
 * system call, which the mount answers from memory. docs/internals/notify.md has the rules. */
#ifndef FUSE_NOTIFY_H
#define FUSE_NOTIFY_H

#include "fuse/state.h"

struct fuse_lowlevel_ops;

/* Sets mount->notify, and starts to watch `directory`, a valid path in the mount. The other
 * functions do nothing on a mount without this. */
void notify_init(struct mount *mount, const char *directory);
/* CAIRN_BUSY until the first listing has ended, and then its result. Later changes get events. */
int notify_start_status(const struct mount *mount);
/* Replaces the handlers that the child's requests need. They pass all others to past_operations. */
void notify_route(const struct mount *mount, struct fuse_lowlevel_ops *operations);

/* Call this after each cairn_step and notifier_step, and when the timeout has passed (-1: never). */
void notify_tick(struct mount *mount);
int notify_timeout_ms(const struct mount *mount);
/* Starts no further calls, so that the notifier becomes idle. */
void notify_stop(struct mount *mount);

#endif
