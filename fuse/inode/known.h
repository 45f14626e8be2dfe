/* What the mount knows about inodes without asking, and how a record is shown as attributes. */
#ifndef FUSE_KNOWN_H
#define FUSE_KNOWN_H

#include "fuse/op/clock.h"
#include "fuse/op/op.h"

/* Returns NULL after replying with ESTALE. */
struct knode *mount_knode(fuse_req_t request, fuse_ino_t number);
/* Whether this is the root of the whole keyspace. It has no key, and its attributes last as long as
 * the mount. */
bool mount_is_top(const struct mount *mount, const struct inode *inode);
/* `meta` is NULL if there is no record. */
void mount_stat(const struct mount *mount, const struct inode *inode, const struct cairn_meta *meta,
                struct stat *out);
enum { VIRTUAL_MAX = 1024 }; /* empty pieces of long names; more: ENOSPC */
void mount_set_virtual(struct mount *mount, struct inode *inode, bool is_virtual);
/* The owner and permissions of a new entry. A setgid directory passes on its group. */
struct cairn_attributes mount_owner(fuse_req_t request, const struct inode *directory, mode_t mode);
/* The modification time to show, with changes of a directory that its record lacks. */
uint64_t mount_mtime_us(const struct mount *mount, const struct inode *inode,
                        const struct cairn_meta *meta);
/* Deletes the extended attributes of a file that is gone, without waiting. */
void xattr_drop(struct mount *mount, const struct cairn_meta *meta, uid_t writer,
                const struct label *label);

#endif
