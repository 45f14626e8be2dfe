/* Has a path looked up on the mount's behalf, to correct what no notification can (revisit.c). */
#ifndef FUSE_REVISIT_H
#define FUSE_REVISIT_H

#include "fuse/file/pages.h"
#include "fuse/op/op.h"

/* Whether a directory that is in use needs a visit, so that `..` and getcwd show its place. */
bool revisit_is_due(const struct mount *mount, const struct knode *directory);
void revisit_start(struct mount *mount, struct knode *knode);
/* Visits a description's knode through the thread's descriptor, if /proc shows that. It needs no path. */
void revisit_description(struct mount *mount, const struct description *description, pid_t thread);
/* Has the visitor send a SETATTR, to lower a size that appends pin (file/pages.c, P10). */
void revisit_unpin(struct mount *mount, const struct description *description);
/* Starts the visits that a read needs next, for a size that does not fit. Poll until it does. Returns
 * false if no descriptor and no path leads to the knode. */
bool revisit_fit_size(const struct op *op, const struct description *description,
                      enum pages_size size);
/* Whether the kernel must ignore the attributes that this caller's lookup gets. */
bool revisit_spares_size(const struct op *op, const struct knode *knode);
/* Whether a GETATTR should poll for a visit before it lowers the size (pages_await_peek). It starts
 * one unless `has_peeked` is set. */
bool revisit_awaits_peek(const struct op *op, struct knode *knode, bool *has_peeked);
/* A truncation lowers only its own knode's size. A lock holder that appends through another one relies
 * on its position, so the visitor lowers that size. Returns whether the truncation should poll for
 * these visits. It starts them unless `has_visited` is set. */
bool revisit_awaits_appenders(const struct op *op, const struct knode *knode, bool *has_visited);
/* Call it for each GETATTR. Returns whether that must be answered at once, to lower the size. */
bool revisit_note_getattr(const struct op *op, struct knode *knode);
bool revisit_is_visitor(const struct mount *mount, pid_t thread);
/* Whether the operation should poll for the knode's visit. The visitor may need a lock that the
 * caller holds, so this ends after a while. */
bool revisit_is_pending(const struct op *op, const struct knode *knode);
/* If the caller is the visitor, the knode that it must get for this inode; else NULL. */
struct knode *revisit_knode(const struct op *op, const struct inode *inode);

#endif
