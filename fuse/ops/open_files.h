/* What operations on names and attributes need from open files. */
#ifndef FUSE_OPEN_FILES_H
#define FUSE_OPEN_FILES_H

#include "fuse/file/pause.h"
#include "fuse/op/op.h"

/* --- create.c */

/* Handles a link to a file of O_TMPFILE that has no name yet. Returns false for any other inode. */
bool tmpfile_link(fuse_req_t request, struct knode *knode, fuse_ino_t parent, const char *name);

/* --- open_files.c */

/* Whether the file was created on this host and is not in the cluster yet. Accepts NULL. */
bool file_is_unstored(const struct inode *inode);
/* Whether the data is a new, empty file that needs a refresh before it is shown, because another
 * host may have stored its name. Accepts NULL. */
bool file_may_hide_other(const struct data *data);
bool file_has_unstored_below(const struct mount *mount, const struct inode *directory);
/* Whether local programs see the open file instead of the record; *meta describes it then. */
bool file_view(const struct inode *inode, struct cairn_meta *meta);
/* Whether the file has unstored changes, with which these attributes will now be stored. */
bool file_defer_attributes(struct op *op, struct inode *inode,
                           const struct cairn_attributes *attributes);
/* Call it after op_change_inode, so that unstored changes do not take its write for a conflict. */
struct refresh;
void file_note_attributes(const struct refresh *change, const struct cairn_attributes *set,
                          bool was_written);

/* Carries out O_TRUNC by description_truncate. The kernel empties the knode itself. */
struct description;
void file_truncate_at_open(struct op *op, struct description *description, bool is_stored);
/* The caller has changed the file's bytes, which may cost it its set-ID bits. */
void file_drop_privileges(fuse_req_t request, struct data *data);

/* Zeroed: nothing is kept. */
struct file_keep {
    struct op *op;
    struct data *data; /* a reference */
    bool made_local;
};
/* Before a file loses its last name: if it is open, loads its contents. Its commits then wait
 * for file_keep_end or file_removed. `inode` may be NULL. */
void file_keep(struct op *op, struct file_keep *keep, struct inode *inode, op_step step);
/* Whether another client has changed the file since it was kept. The kept bytes cannot be refreshed,
 * so a call by name must wait for the outcome of the removal. */
bool file_is_kept_behind(const struct inode *inode);
/* The file still has a name: its commits go on. Harmless if nothing is kept. */
void file_keep_end(struct file_keep *keep);
/* The file with this record is gone. Detaches its inode, which may be NULL, and deletes its
 * extended attributes, at the last close if it is open. */
void file_removed(struct op *op, struct file_keep *keep, struct inode *inode,
                  const struct cairn_meta *meta);

#endif
