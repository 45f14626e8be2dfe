/* These calls create and remove names, often as root, and others choose the paths. So they must
 * never reach another file system: not through a symbolic link, a mount inside this one, or a mount
 * point that has been unmounted or covered. The child therefore checks the mount point's device,
 * and resolves paths with `openat2`, which follows no symbolic link and enters no other mount. */
#include "event_call.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/openat2.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <unistd.h>

static int open_beneath(int directory, const char *path, int flags)
{
    struct open_how how = { .flags = (unsigned)(O_PATH | flags),
                            .resolve = RESOLVE_BENEATH | RESOLVE_NO_SYMLINKS | RESOLVE_NO_XDEV };
    return (int)syscall(SYS_openat2, directory, path, &how, sizeof how);
}

/* Sends no request. */
static int describe(int fd, struct statx *out)
{
    return statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_TYPE | STATX_MODE, out);
}

/* Setting the modification time alone gives IN_MODIFY, and setting both times IN_ATTRIB. For a
 * regular file fallocate is better, because its reply does not overwrite the kernel's size.
 *
 * IN_CLOSE_WRITE needs an open for writing. A program could not be started meanwhile, and only a
 * regular file can be opened without effect. For the others, ETXTBSY asks for a stand-in. */
static int touch(int directory, const char *name, enum notifier_event event)
{
    struct statx found;
    int fd = open_beneath(directory, name, O_NOFOLLOW);
    if (fd < 0 || describe(fd, &found) != 0) {
        return -1;
    }
    bool should_open = event == NOTIFIER_WRITE && !S_ISDIR(found.stx_mode);
    bool needs_stand_in = should_open && (!S_ISREG(found.stx_mode) || (found.stx_mode & 0111));
    if (should_open && !needs_stand_in) {
        char again[sizeof "/proc/self/fd/2147483647"];
        snprintf(again, sizeof again, "/proc/self/fd/%d", fd);
        int writer = open(again, O_WRONLY | O_NONBLOCK);
        if (writer >= 0) {
            return fallocate(writer, FALLOC_FL_KEEP_SIZE, 0, 1) == 0 ? close(writer) : -1;
        }
    }
    struct timespec times[2] = { { .tv_nsec = event == NOTIFIER_ATTRIB ? UTIME_NOW : UTIME_OMIT },
                                 { .tv_nsec = UTIME_NOW } };
    int status = utimensat(fd, "", times, AT_EMPTY_PATH);
    if (status == 0 && needs_stand_in) {
        errno = ETXTBSY;
        return -1;
    }
    return status;
}

static int call_in(int directory, const char *name, const struct notifier_call *call)
{
    /* mkdir checks the permission after its lookup, and would leave the dentry detached. */
    if (call->may_detach && faccessat(directory, ".", W_OK, 0) != 0) {
        errno = EEXIST;
        return -1;
    }
    if (call->event == NOTIFIER_CREATE) {
        return call->is_directory ? mkdirat(directory, name, 0700)
                                  : mknodat(directory, name, S_IFREG | 0600, 0);
    }
    /* A call that creates a name ignores the kernel's cache. */
    if (call->needs_lookup && mkdirat(directory, name, 0700) != 0 && errno != EEXIST) {
        return -1;
    }
    return call->event == NOTIFIER_DELETE
               ? unlinkat(directory, name, call->is_directory ? AT_REMOVEDIR : 0)
               : touch(directory, name, call->event);
}

int event_call_make(const char *mountpoint, char *path, const struct notifier_call *call)
{
    struct statx found;
    int directory = open(mountpoint, O_PATH | O_DIRECTORY);
    if (directory < 0 || describe(directory, &found) != 0 ||
        makedev(found.stx_dev_major, found.stx_dev_minor) != call->device) {
        return EXDEV;
    }
    char *slash = strrchr(path, '/');
    if (slash != NULL) {
        *slash = 0;
        directory = open_beneath(directory, path, O_DIRECTORY);
    }
    return directory >= 0 && call_in(directory, slash != NULL ? slash + 1 : path, call) == 0
               ? 0
               : errno;
}
