/* What the mount knows about inodes without asking, and how a record is shown as attributes. */
#ifndef FUSE_KNOWN_H
#define FUSE_KNOWN_H

#include "fuse/op/op.h"

/* The inode, or NULL after the request was answered with ESTALE. */
struct inode *mount_inode(fuse_req_t request, fuse_ino_t number);
struct mount *mount_of_pool(struct data_pool *pool);
/* The time of the nodes, as soon as one has told it (clock_is_nodes); what this host's clock shows is of no account to others. */
uint64_t clock_wall_us(const struct mount *mount);
bool clock_is_nodes(const struct mount *mount);
/* A node has just written something, and says when. */
void mount_note_time(struct mount *mount, uint64_t time_us);
/* meta NULL: a record that says nothing. */
void mount_stat(const struct mount *mount, const struct inode *inode, const struct cairn_meta *meta,
                struct stat *out);
/* The file's data when it differs from what the cluster knows; else NULL. */
struct data *mount_changed_data(const struct inode *inode);
/* The same of any data; NULL allowed. */
bool data_is_changed(const struct data *data);
/* The same, or what readers hold: whoever tells the kernel a file's size tells this one's. */
struct data *mount_open_data(const struct inode *inode);
/* What the cluster would say after a commit. */
struct cairn_meta mount_data_meta(const struct data *data);
/* A file that this mount has created and not committed yet. */
struct inode *mount_created(struct mount *mount, const struct mapping_path *path);
enum { VIRTUAL_MAX = 1024 }; /* empty pieces of long names; more: ENOSPC */
void mount_set_virtual(struct mount *mount, struct inode *inode, bool is_virtual);
/* Remembers what was just read of a node. */
void mount_note_fresh(struct inode *inode, const struct cairn_meta *meta, uint64_t for_us);
/* The same of a file, for the attributes that most programs ask for next. Only his thread is answered by it: others may know more by now, and what another one has read may
 * have been on its way for longer. */
void mount_note_asked(const struct op *op, struct inode *inode, const struct cairn_meta *meta);
/* NULL when the record says nothing. */
const struct cairn_meta *mount_fresh_meta(const struct inode *inode);
bool mount_is_fresh(const struct inode *inode);
/* What a new file's record says, or a new folder's with S_IFDIR in mode: the caller's, and in a
 * setgid folder its group. */
struct cairn_attributes mount_owner(fuse_req_t request, const struct inode *directory, mode_t mode);
/* The modification time to show, with changes of a directory that its record lacks. */
uint64_t mount_mtime_us(const struct mount *mount, const struct inode *inode,
                        const struct cairn_meta *meta);
/* Deletes the extended attributes of a file that is gone, without waiting. */
void xattr_drop(struct mount *mount, const struct cairn_meta *meta);

#endif
