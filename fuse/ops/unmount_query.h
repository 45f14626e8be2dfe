/* What umount.fuse.cairn asks a mount before it unmounts. The two can be of different releases, so
 * neither the names nor the struct may change.
 *
 * A query is a getxattr of any file of the mount, which answers at once. An ioctl would need an open
 * directory, and opening one waits during an outage if it is a bind mount of a subdirectory. The
 * kernel needs no attributes for the namespace "system.".
 *
 * Each name is followed by a decimal serial, which leaves out later closes and unlinks. 0 stands for
 * now. No query gives up a change.
 *
 *   EOPNOTSUPP   the mount shows the past
 *   EPERM        the caller is neither root nor the user who mounted */
#ifndef FUSE_UNMOUNT_QUERY_H
#define FUSE_UNMOUNT_QUERY_H

#include <stdint.h>

#define UNMOUNT_STORE_XATTR "system.cairn.unmount.store." /* starts storing the pending changes */
#define UNMOUNT_COPY_XATTR "system.cairn.unmount.copy."   /* also makes safety copies of them */

enum unmount_flag {
    UNMOUNT_IS_SENDING = 1,   /* bulk data is moving */
    UNMOUNT_IS_TIDYING = 2,   /* directories' times are being stored */
    UNMOUNT_IS_SAVING = 4,    /* the rescue directory is being written */
    UNMOUNT_CANNOT_SAVE = 8,  /* a file has found no room there */
    UNMOUNT_HAS_FAILURE = 16, /* of a deferred close or unlink, which no process has received */
};

struct unmount_status {
    uint64_t serial;  /* for the next query */
    uint64_t pending; /* files and unlinks */
    uint64_t dropped; /* files whose changes the mount has given up since it started */
    uint64_t flags;
    char rescue_directory[1024]; /* ends with NUL */
};

#endif
