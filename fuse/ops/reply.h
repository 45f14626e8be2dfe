/* Replies that describe a file, as its knode has it (pages_data). */
#ifndef FUSE_REPLY_H
#define FUSE_REPLY_H

#include "fuse/names/dir_name.h"

/* Whether a reply describes the data, and not the inode's record. */
bool reply_shows_data(const struct data *data);
/* Whether the mode or owner differs from the last report. The kernel checks permissions with the
 * attributes that it has kept, so it must not be made to ignore such a reply. */
bool reply_has_new_rights(struct mount *mount, const struct knode *knode);
/* If they come with a size that would cut the pages, it begins to drop those (file/pages.c, P8). */
bool reply_must_await_drop(struct mount *mount, struct knode *knode);

/* Fills in the entry for a reply that is sent at once, and counts a lookup. `dentry` is NULL if the
 * kernel may not cache the reply. */
void reply_fill_entry(struct mount *mount, struct knode *knode, struct dentry *dentry,
                      struct fuse_entry_param *out);

/* Each of these ends the operation. */

void reply_entry(struct op *op, struct knode *knode, struct dentry *dentry);
void reply_attr(struct op *op, struct knode *knode, bool may_cache);
/* The kernel takes the reply to a SETATTR in any case. */
void reply_setattr(struct op *op, struct knode *knode);
/* For a GETATTR whose reply the kernel must take even during an invalidation. */
void reply_size(struct op *op, struct knode *knode);

/* A new knode for a name that has just been created. */
struct knode *reply_new_knode(struct mount *mount, struct inode *inode, const struct name *name);

#endif
