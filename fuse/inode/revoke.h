/* Takes back what the kernel was allowed to cache, and reports when that is complete. */
#ifndef FUSE_REVOKE_H
#define FUSE_REVOKE_H

#include <stdbool.h>
#include <stdint.h>

struct inode;
struct knode;
struct mount;

/* The kernel starts a timeout when the caller gets the processor again, which may be this late. */
enum { REVOKE_LATE_US = 2000 * 1000 };

void revoke_attributes(struct mount *mount, const struct inode *inode);
/* Call it when a FORGET for this knode has been counted (R6). */
void revoke_after_forget(struct mount *mount, uint64_t number);
/* Expires the names that the kernel has for the inode (N6). `is_own`: a write of this mount is the
 * cause. It may remove the name anyway, so the expiry is deferred. */
void revoke_names(struct mount *mount, const struct inode *inode, bool is_own);
/* Expires the knode's names except this one, so that any lookup may return it there (N1). */
void revoke_other_names(struct mount *mount, const struct knode *knode, uint64_t parent,
                        const char *name);
/* Expires a name that has no dentry. `until_us` is the monotonic time at which its timeout has
 * passed. If that is 0, nothing waits for the name. */
void revoke_name(struct mount *mount, uint64_t parent, const char *name, uint64_t until_us);

/* Returns true if all revocations so far are complete. Otherwise calls `done` once they are. */
bool revoke_await(struct mount *mount, void (*done)(void *arg, uint64_t ticket), void *arg,
                  uint64_t ticket);
/* Whether some inode's attributes are not revoked yet. */
bool revoke_has_attributes(const struct mount *mount);
void revoke_tick(struct mount *mount, uint64_t now_us);

#endif
