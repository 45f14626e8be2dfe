/* Files that are being written anew, and who sees what of them. */
#ifndef FUSE_DRAFTS_H
#define FUSE_DRAFTS_H

#include "fuse/op/op.h"

/* The draft of this file that the caller sees; NULL: what others see. */
struct data *drafts_find(const struct mount *mount, const struct inode *inode, pid_t caller);
/* One that has a node of its own, because others read the file through the kernel's pages. */
struct data *drafts_find_apart(const struct mount *mount, const struct mapping_path *path,
                               pid_t caller);
/* Somebody is writing the file anew. */
bool drafts_are_of(const struct mount *mount, const struct inode *inode);
/* The first, or what the inode has open, or NULL. */
struct data *drafts_or_data(const struct op *op);

/* A new file that nothing was written to, and that somebody else is making: it isn't there yet.
 * data may be NULL. */
bool drafts_is_hidden(const struct data *data, pid_t caller);
/* The caller is to see what is stored under the name, and not such a file. */
void drafts_set_apart(const struct inode *inode, pid_t caller);

/* The name was deleted, or given to another file: what is being written has none any more. */
void drafts_drop(struct mount *mount, const struct inode *inode);
/* The file has another key from now on. */
void drafts_move(struct mount *mount, const struct inode *inode, const struct mapping_target *to);

/* --- Opens that the kernel repeats */

/* Answers an open with ESTALE: the kernel then looks the name up again and opens what it finds. */
void repeat_open(fuse_req_t request);
/* True while a thread's open is to be repeated: its lookup gets a node of its own. */
bool repeat_is_due(const struct mount *mount, pid_t thread);
void repeat_is_done(struct mount *mount, pid_t thread);

#endif
