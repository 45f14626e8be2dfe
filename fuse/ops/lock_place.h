/* Which file a lock is on, so that all hosts mean the same whatever its names are. */
#ifndef FUSE_LOCK_PLACE_H
#define FUSE_LOCK_PLACE_H

#include "fuse/op/op.h"

/* Whether programs have locks on the node. Then all its locks stand in inode->lock_place. */
bool lock_place_is_held(const struct mount *mount, const struct inode *inode);
/* The place of those locks; one where nobody has any, if there are none. */
struct lock_id lock_place_held(const struct mount *mount, const struct inode *inode);

/* Finds out where the locks of op->data stand, into op->lock.file; then the step. */
void op_find_lock_place(struct op *op, op_step after);
/* After a lock was taken there. The step gets EAGAIN if it is no longer the file's place; with any error the lock is to be given back. */
void op_confirm_lock_place(struct op *op, op_step after);

/* This record stands under the node's name now. True: the node is locked, and the record another file's. Then the node is detached, so that who opens
 * the new file doesn't meet the old one's locks. */
bool lock_place_part(struct mount *mount, struct inode *inode, const struct cairn_meta *meta);

#endif
