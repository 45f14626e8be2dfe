/* Has a path looked up on the mount's behalf, to correct what no notification can (revisit.c). */
#ifndef FUSE_REVISIT_H
#define FUSE_REVISIT_H

#include "fuse/op/op.h"

struct description;

/* Whether a directory that is in use needs a visit, so that `..` and getcwd show its place. */
bool revisit_is_due(const struct mount *mount, const struct knode *directory);
void revisit_start(struct mount *mount, struct knode *knode);
/* Visits a description's knode through the thread's descriptor, if /proc shows that. It needs no path. */
void revisit_description(struct mount *mount, const struct description *description, pid_t thread);
/* Has the visitor send a SETATTR, to lower a size that appends pin (file/pages.c, P10). `thread`
 * may have a descriptor of the description, or is 0. */
void revisit_unpin(struct mount *mount, const struct description *description, pid_t thread);
bool revisit_is_visitor(const struct mount *mount, pid_t thread);
/* Whether the operation should poll for the knode's visit. The visitor may need a lock that the
 * caller holds, so this ends after a while. */
bool revisit_is_pending(const struct op *op, const struct knode *knode);
/* If the caller is the visitor, the knode that it must get for this inode; else NULL. */
struct knode *revisit_knode(const struct op *op, const struct inode *inode);

#endif
