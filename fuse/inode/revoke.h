/* Takes back what the kernel was allowed to cache, and reports when that is complete. */
#ifndef FUSE_REVOKE_H
#define FUSE_REVOKE_H

#include <stdbool.h>
#include <stdint.h>

struct inode;
struct inode_table;
struct mount;

/* In the next two, `until_us` is the monotonic time at which the kernel's timeout has certainly
 * passed. The revocation is complete then at the latest. */
void revoke_attributes(struct mount *mount, uint64_t number, uint64_t until_us);
/* With `until_us` 0, nothing waits for the name. */
void revoke_name(struct mount *mount, uint64_t parent, const char *name, uint64_t until_us);
/* Notes that the inode's name no longer leads to it, and expires the name if that is still due. */
void revoke_lost_name(struct inode_table *table, struct inode *inode);
/* Whether the kernel may have this directory's dentry under a former parent (R6). */
bool revoke_has_far_dentry(const struct inode *inode);
/* Makes the kernel free that dentry, unless it is in use. Sets is_dropping_dentry meanwhile. */
void revoke_dentry(struct mount *mount, struct inode *inode);
/* Before the reply to a rename that gives the inode's dentry this name (R5). */
void revoke_moved_name(struct mount *mount, struct inode *inode, const struct inode *parent,
                       const char *name);

/* Returns true if all revocations so far are complete. Otherwise calls `done` once they are. */
bool revoke_await(struct mount *mount, void (*done)(void *arg, uint64_t ticket), void *arg,
                  uint64_t ticket);
/* Whether some inode's attributes are not revoked yet. */
bool revoke_has_attributes(const struct mount *mount);
void revoke_tick(struct mount *mount, uint64_t now_us);

#endif
