/* What UNLINK, RMDIR and RENAME do to the kernel's dentries. The caller holds the directory's lock. */
#ifndef FUSE_DENTRY_CHANGE_H
#define FUSE_DENTRY_CHANGE_H

#include "fuse/names/dir_name.h"

/* Refuses the operation and returns true if one of the names must lose its timeout first. `moved`
 * is the source of a rename, or NULL. With `is_exchange`, `removed` moves too. */
bool op_refuse_timed_names(struct op *op, const struct name *removed, const struct name *moved,
                           bool is_exchange);

/* If the kernel may hold another directory than `found` for the name, finds out what became of that
 * one and returns true. `again` then gets 0 if it is gone, and otherwise the error for the caller. */
bool op_check_victim(struct op *op, struct name *name, const struct inode *found, op_step again);

/* The kernel is about to delete the name's dentry. */
void dentry_change_removed(struct mount *mount, const struct name *name);
/* It is about to move the dentry of `from`. `inode` is what has really moved, or NULL. */
void dentry_change_moved(struct mount *mount, const struct name *from, const struct name *to,
                         const struct inode *inode);

#endif
