/* See unmount_helper.h. */
#include "tools/cluster/unmount_helper.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define HELPER "umount.fuse.cairn"

static void try_exec(const char *path, const char *mountpoint)
{
    execl(path, HELPER, "--fusermount", "--", mountpoint, NULL);
}

void unmount_helper_exec(const char *mountpoint)
{
    char path[PATH_MAX + sizeof HELPER];
    ssize_t size = readlink("/proc/self/exe", path, PATH_MAX);
    char *slash = size > 0 ? memrchr(path, '/', (size_t)size) : NULL;
    fflush(stdout);
    if (slash != NULL) {
        memcpy(slash + 1, HELPER, sizeof HELPER);
        try_exec(path, mountpoint);
    }
    try_exec("/sbin/" HELPER, mountpoint);
}
