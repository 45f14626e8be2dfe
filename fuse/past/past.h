/* The past as read-only files: `.cairn-snap` and `.cairn-history` in every directory, and mounts
 * with `-o at`. This header is all that the rest of the mount sees of this directory.
 *
 * The inodes of the past have their own table, and bit 63 of the node id tells them from those of
 * the present. Names are resolved and directories listed by names/resolve.c and names/dir.c, with a
 * snapshot. A listing brings the attributes along. Without one, a lookup takes a get and a scan. A
 * process whose working directory is below `.cairn-snap/WHEN` stays at one time.
 *
 * History follows paths, not file ids: a renamed directory's past is under its old name.
 *
 * `access(W_OK)` and `test -w` go by the old mode, although writes fail with EROFS. With
 * default_permissions the kernel sends no ACCESS. Only `-o at`, a read-only mount, gives EROFS. */
#ifndef FUSE_PAST_H
#define FUSE_PAST_H

#include "fuse/state.h"

/* Handlers for fuse_session_new. They pass requests about the present on to mount_operations. */
extern const struct fuse_lowlevel_ops past_operations;

struct past_settings {
    const char *endpoints; /* borrowed; NULL for the default */
    bool is_shared;        /* more than one local user can access the mount */
    bool is_hidden;        /* `.cairn-snap` and `.cairn-history` do not exist */
    uid_t owner;           /* the user who mounts */
};

/* Call this after mount_init. */
void past_init(struct mount *mount, struct past_settings settings);

/* Blocking. Makes the whole mount show a point in the past (cairn.h, "History"). Returns 0 or an
 * error of the client library. */
int past_mount_at(struct mount *mount, const char *point);

#endif
