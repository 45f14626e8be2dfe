/* The system calls that make the kernel raise an inotify event for a path on the mount. */
#ifndef FUSE_EVENT_CALL_H
#define FUSE_EVENT_CALL_H

#include "notifier.h"

/* Only for the notifier's child: it shares the mount's memory, so this allocates nothing, and it
 * leaves its descriptors to the child's exit. Changes `path`. Returns 0 or an errno, which is EXDEV
 * if the path leads to another file system. */
int event_call_make(const char *mountpoint, char *path, const struct notifier_call *call);

#endif
