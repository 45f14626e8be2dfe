/* Finds the file systems that are mounted inside this one. */
#ifndef FUSE_SUBMOUNTS_H
#define FUSE_SUBMOUNTS_H

#include <stdbool.h>
#include <sys/types.h>

/* Whether anything is mounted on or below `path`, which is relative to the root of the file system
 * `device`. Searches every mount namespace that /proc shows, which is too slow for the event loop.
 * It never touches the file system. */
bool submounts_exist(dev_t device, const char *path);

#endif
