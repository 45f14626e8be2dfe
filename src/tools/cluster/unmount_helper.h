/* The step of `cairn umount` that unmounts. */
#ifndef TOOLS_UNMOUNT_HELPER_H
#define TOOLS_UNMOUNT_HELPER_H

/* Replaces this process by umount.fuse.cairn, which waits for the mount's pending changes and then
 * runs fusermount3. Returns only if that program is neither beside this one nor in /sbin. */
void unmount_helper_exec(const char *mountpoint);

#endif
