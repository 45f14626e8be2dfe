/* What operations on names and attributes need from open files. */
#ifndef FUSE_OPEN_FILES_H
#define FUSE_OPEN_FILES_H

#include "fuse/file/pause.h"
#include "fuse/op/op.h"

/* --- attr_open.c. Both handle the whole request, for an open regular file or a change of size. */

void file_getattr(fuse_req_t request, struct inode *inode, struct fuse_file_info *file);
void file_setattr(fuse_req_t request, struct inode *inode, const struct cairn_attributes *set,
                  const off_t *size, struct fuse_file_info *file);

/* --- create.c */

/* Handles a link to a file of O_TMPFILE that has no name yet. Returns false for any other inode. */
bool tmpfile_link(fuse_req_t request, struct inode *inode, fuse_ino_t parent, const char *name);

/* --- open.c */

/* Answers ESTALE, so that the kernel looks the name up again and repeats the open. */
void repeat_open(fuse_req_t request);
/* Whether the caller is repeating an open. Its lookup then gets an apart inode, which nobody else
 * has, so that the open cannot fail twice. */
bool repeat_is_due(const struct op *op);

/* --- open_files.c */

/* Whether the file was created on this host and is not in the cluster yet. Accepts NULL. */
bool file_is_unstored(const struct inode *inode);
bool file_has_unstored_below(const struct mount *mount, const struct inode *directory);
/* Whether the caller sees the open file instead of the record; *meta describes it then. */
bool file_view(const struct inode *inode, pid_t caller, struct cairn_meta *meta);
/* Whether the file has unstored changes, with which these attributes will now be stored. */
bool file_defer_attributes(struct inode *inode, pid_t caller,
                           const struct cairn_attributes *attributes);

/* For a lookup: the inode of a new file or a draft that the caller sees under the name, or NULL. */
struct inode *file_find_local(struct mount *mount, struct inode *directory, const char *name,
                              pid_t caller);
/* A lookup has found inode->meta for an open file. Detaches the inode if its readers keep an older
 * version. An OPEN in progress gets the newer version, or counts as such a reader. */
void file_looked_up(struct op *op, struct inode *inode, op_step step);

/* Zeroed: nothing is kept. */
struct file_keep {
    struct op *op;
    struct data *data; /* a reference */
    bool made_local;
};
/* Before a file loses its last name: if it is open, loads its contents and stops its commits.
 * `inode` may be NULL. */
void file_keep(struct op *op, struct file_keep *keep, struct inode *inode, op_step step);
/* The file still has a name: its commits go on. Harmless if nothing is kept. */
void file_keep_end(struct file_keep *keep);
/* The file with this record is gone. Detaches its inode, which may be NULL, and deletes its
 * extended attributes, at the last close if it is open. */
void file_removed(struct op *op, struct file_keep *keep, struct inode *inode,
                  const struct cairn_meta *meta);

#endif
