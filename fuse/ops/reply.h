/* Replies that describe an inode. Each ends the operation. `meta` is NULL if there is no record. */
#ifndef FUSE_REPLY_H
#define FUSE_REPLY_H

#include "fuse/op/op.h"

/* After a change. The kernel may not cache these. An entry counts as a lookup. */
void reply_entry(struct op *op, struct inode *inode, const struct cairn_meta *meta);
void reply_attr(struct op *op, struct inode *inode, const struct cairn_meta *meta);
/* To LOOKUP and GETATTR. The kernel may cache these while there is a lease. */
void reply_lookup(struct op *op, struct inode *inode, const struct cairn_meta *meta);
void reply_getattr(struct op *op, struct inode *inode, const struct cairn_meta *meta);
/* For how many seconds the kernel may cache such a reply, or an entry of READDIRPLUS. */
double reply_timeout(struct mount *mount, struct inode *inode, const struct cairn_meta *meta);

#endif
