/* `-o recover` in a worker: takes over from the ledger, and stands between the kernel and the
 * dispatcher. keeper/README.md has the rules. */
#ifndef FUSE_MOUNT_RECOVERY_H
#define FUSE_MOUNT_RECOVERY_H

#include <sys/uio.h>

#include "fuse/keeper/ledger.h"
#include "fuse/state.h"

/* Makes a new mount keep the ledger, and restores what that has. `fd` is /dev/fuse. It never waits.
 * `mountpoint` is borrowed for the log. Returns NULL, or why the mount must end instead. */
const char *recovery_start(struct mount *mount, struct ledger *ledger, int fd,
                           const char *mountpoint);
/* Whether recovery_read has requests that /dev/fuse does not announce. Ask after recovery_start,
 * recovery_finish and each notifier_step. */
bool recovery_has_requests(const struct mount *mount);
/* Call it once the first of those are handled. */
void recovery_finish(struct mount *mount);
/* The cluster has accepted this worker, so the files that were open can be loaded. */
void recovery_use_cluster(struct mount *mount);
/* Call it after mount_tick, before the loop sleeps. */
void recovery_tick(struct mount *mount, uint64_t now_us);
/* Accepts all crashes so far, and ends the stop. The log names the thread. */
void recovery_accept(struct mount *mount, pid_t thread);

/* These replace the reads from /dev/fuse and the writes of replies, and return a size or a negative
 * errno. -EAGAIN also stands for a request that needs no handler. */
ssize_t recovery_read(struct mount *mount, void *bytes, size_t capacity);
ssize_t recovery_reply(struct mount *mount, const struct iovec *parts, int count);

/* For a keeper that has given up: logs the files that have lost changes. `mount` is zeroed. */
void recovery_log_losses(struct mount *mount, struct ledger *ledger);

#endif
