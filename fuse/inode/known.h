/* What the mount knows about inodes without asking, and how a record is shown as attributes. */
#ifndef FUSE_KNOWN_H
#define FUSE_KNOWN_H

#include "fuse/op/op.h"

/* The inode, or NULL after the request was answered with ESTALE. */
struct inode *mount_inode(fuse_req_t request, fuse_ino_t number);
/* The time of the nodes, as soon as one has told it (clock_is_nodes); what this host's clock shows is of no account to others. */
uint64_t clock_wall_us(const struct mount *mount);
bool clock_is_nodes(const struct mount *mount);
/* A node has just written something, and says when. */
void mount_note_time(struct mount *mount, uint64_t time_us);
/* meta NULL: a record that says nothing. */
void mount_stat(const struct mount *mount, const struct inode *inode, const struct cairn_meta *meta,
                struct stat *out);
enum { VIRTUAL_MAX = 1024 }; /* empty pieces of long names; more: ENOSPC */
void mount_set_virtual(struct mount *mount, struct inode *inode, bool is_virtual);
/* What a new file's record says, or a new folder's with S_IFDIR in mode: the caller's, and in a
 * setgid folder its group. */
struct cairn_attributes mount_owner(fuse_req_t request, const struct inode *directory, mode_t mode);
/* The modification time to show, with changes of a directory that its record lacks. */
uint64_t mount_mtime_us(const struct mount *mount, const struct inode *inode,
                        const struct cairn_meta *meta);
/* Deletes the extended attributes of a file that is gone, without waiting. */
void xattr_drop(struct mount *mount, const struct cairn_meta *meta);

#endif
