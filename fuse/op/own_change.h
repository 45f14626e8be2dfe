/* Tells notify/ of this mount's changes that local watchers know of, because the kernel has reported
 * the system call. A change that is not noted here is reported to them a second time. */
#ifndef FUSE_OWN_CHANGE_H
#define FUSE_OWN_CHANGE_H

#include "fuse/state.h"

struct own_change {
    const struct inode *directory; /* NULL: a write */
    const char *name;
    const struct inode *inode;
    uint64_t version;
};

/* The name leads to the inode now, or to nothing if that is NULL. */
static inline void own_change_name(struct mount *mount, const struct inode *directory,
                                   const char *name, const struct inode *inode)
{
    if (mount->note_own != NULL) {
        mount->note_own(mount, &(struct own_change){ directory, name, inode, 0 });
    }
}

/* This mount has written that version of the inode's key. */
static inline void own_change_write(struct mount *mount, const struct inode *inode,
                                    uint64_t version)
{
    if (mount->note_own != NULL) {
        mount->note_own(mount, &(struct own_change){ .inode = inode, .version = version });
    }
}

#endif
