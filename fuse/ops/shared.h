/* Steps that keep their state in the shared fields of struct op. */
#ifndef FUSE_SHARED_H
#define FUSE_SHARED_H

#include "fuse/op/op.h"

typedef void (*op_description)(struct op *op, struct inode *inode, const struct cairn_meta *meta);

/* Starts an operation that uses the shared fields, and releases them when it ends. */
struct op *op_new(fuse_req_t request);
/* The finish hook of op_new. */
void op_release_shared(struct op *op);
/* Both answer and free. */
void op_reply_attr(struct op *op, struct inode *inode, const struct cairn_meta *meta);
/* How long the kernel may go by a node and its attributes; 0: it asks each time. */
double op_told_s(const struct mount *mount, struct inode *inode, const struct cairn_meta *meta);
/* Counts a lookup. */
void op_reply_entry(struct op *op, struct inode *inode, const struct cairn_meta *meta);


void op_load(struct op *op, struct data *data, op_step step);
void op_refresh(struct op *op, struct data *data, op_step step);
void op_commit(struct op *op, struct data *data, op_step step);
void op_seek(struct op *op, struct dir *dir, uint64_t offset, op_step step);
/* The kernel drops its pages of the node, and its attributes; then the step. */
void op_drop_pages(struct op *op, const struct inode *inode, op_step step);

/* The path of a name in a directory, and what it means; else the operation has failed and false
 * comes back. is_new: a name that is no key's is EINVAL rather than ENOENT, and so is one that
 * can't be made. */
bool op_path(struct op *op, struct resolve *resolve, fuse_ino_t parent, const char *name,
             bool is_new);

/* --- enter.c: a folder that gets another name while names are made in it */

/* op_path for a name that is to be made, then the step. The path is right until the operation is
 * answered, whatever this mount renames meanwhile; so are paths in op->leaves, if that is set before. */
void op_enter(struct op *op, struct resolve *resolve, fuse_ino_t folder, const char *name,
              op_step after);

/* What the path of op->inode means, in op->source; false after the operation failed. */
bool op_inode_target(struct op *op);

/* Commits a file that nobody has open any more, or that is to be left behind; a failure is logged.
 */
void mount_commit_in_background(struct mount *mount, struct data *data);

/* landed.c: the folder that a name comes into */
/* After a name was stored under so much of the key of op->source: whether the folder still is there. The step gets ENOENT if it isn't;
 * then the name is gone again. */
void op_landed(struct op *op, size_t key_size, uint64_t version, op_step after);
/* The same for a file that will be stored later. */
void op_note_folder(const struct op *op, struct data *data);
/* The same, after op_note_folder, for an open file that was just stored: nobody waits for it but those who close the file. */
void data_look_behind(struct data *data, const struct cairn_meta *stored);
/* What was found may be no folder, but names that came too late into one that stood there. */
bool folder_is_in_doubt(struct mount *mount, const struct resolve *found);
/* In the place of the step behind a resolve that found such a one: resolves again, until it is known. */
void op_settle_doubt(struct op *op, const struct resolve *found);
void folder_note_lost(struct mount *mount, const char *path, size_t path_size);

#endif
