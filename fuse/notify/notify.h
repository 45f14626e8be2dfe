/* `-o notify`: inotify events for changes that this kernel has not made. This header is all that the
 * rest of the mount sees of this directory, apart from the hooks in struct mount.
 *
 * The kernel raises events only for local system calls, and FUSE has no message for them. So a
 * child process repeats each change as a system call, which the mount answers from memory.
 *
 *   event                       call                                      on
 *   IN_CREATE                   mknod or mkdir, after a lookup's ENOENT   a stand-in
 *   IN_MODIFY, IN_CLOSE_WRITE   open, fallocate, close                    each knode of the file
 *   IN_MODIFY alone             utimensat of the modification time        each knode
 *   IN_ATTRIB                   utimensat of both times                   each knode
 *   IN_DELETE                   unlink or rmdir                           a stand-in
 *
 * notify_route.c explains stand-ins. The child is a process without /dev/fuse, and makes one call.
 * A thread that waits for a reply would keep a killed mount alive. If the child is killed, another
 * repeats its call. The mount runs the child from a thread of its own, so that no recall queues
 * behind it.
 *
 * The child can outlive its worker. The next worker must not take its unlink for a real one, so the
 * child's pid is in the ledger (recovery/filter.c).
 *
 * The simulator has no inotify, and leaves this directory out. */
#ifndef FUSE_NOTIFY_H
#define FUSE_NOTIFY_H

#include "fuse/state.h"

struct fuse_lowlevel_ops;
struct ledger;

/* Waits for the cluster, and returns why `directory`, a valid path in the mount, cannot be watched;
 * or 0. */
int notify_check(struct cairn *cairn, const struct mapping *mapping, const char *directory);
/* Sets mount->notify, and starts to watch that directory, where an earlier worker has left off.
 * `ledger` may be NULL. The functions below do nothing on a mount without this. */
void notify_init(struct mount *mount, const char *directory, struct ledger *ledger);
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
