/* Revocation of the kernel's cached attributes and names.
 *
 * R1  Attributes are revoked once the kernel has confirmed it or has forgotten the inode. ENOENT is
 *     no confirmation: a process may be about to create the inode from an earlier reply. The kernel
 *     does not report that moment, so the invalidation is repeated.
 * R2  Expiring a name takes the directory's lock. Its holder may be waiting for a write that waits
 *     for another mount in the same position. So no wait for a name outlasts the name's timeout.
 * R3  A waiter is called only when everything before it in the queue is complete.
 * R4  rename(2) holds that lock from its first lookup on. So once a name has expired, no rename in
 *     progress has taken it from the kernel's cache, however long its caller was stopped.
 * R5  After a rename by this mount, the dentry keeps its old name until the caller runs again, and
 *     then takes its timeout along. The new name's expiry comes after that, and so ends both.
 * R6  A directory has one dentry, which a lookup of its new name moves. Moving it to another parent
 *     takes the lock that rename(2) between two directories holds during its last lookups, so these
 *     fail with ESTALE in the kernel. They succeed with a stand-in (ops/stand_in.c), or once the
 *     old dentry is freed. */
#include "revoke.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "fuse/op/op.h"
#include "fuse/sys/host.h"
#include "fuse/sys/notifier.h"

enum { REPEAT_US = 500 };

struct revocation {
    struct list link;
    struct mount *mount;
    uint64_t until_us; /* 0: complete */
    uint64_t number;   /* R1: the inode; otherwise 0 */
    bool is_expiring;  /* R2: the notifier refers to it */
    uint64_t named, sent_us; /* R4: the inode that has the name, or 0; and its expiring_us */
    void (*done)(void *arg, uint64_t ticket);
    void *arg;
    uint64_t ticket;
};

static struct revocation *enqueue(struct mount *mount, struct revocation contents)
{
    struct revocation *revocation = mem_alloc(sizeof *revocation);
    *revocation = contents;
    revocation->mount = mount;
    list_append(&mount->revocations, &revocation->link);
    return revocation;
}

static bool try_attributes(struct mount *mount, uint64_t number)
{
    const struct inode *inode = inode_find(&mount->inodes, number);
    return inode == NULL || notifier_drop_attributes(mount->notifier, number) != -ENOENT ||
           inode->lookups == 0;
}

void revoke_attributes(struct mount *mount, uint64_t number, uint64_t until_us)
{
    if (!try_attributes(mount, number)) {
        enqueue(mount, (struct revocation){ .number = number, .until_us = until_us });
        mount_tick_at(mount, clock_now_us() + REPEAT_US);
    }
}

static void name_expired(void *arg, int error)
{
    struct revocation *revocation = arg;
    struct inode *inode = inode_find(&revocation->mount->inodes, revocation->named);
    if (inode != NULL && inode->expiring_us == revocation->sent_us) {
        inode->expired_us = clock_now_us();
        if (!inode->has_former_name && inode->stale_until_us > inode->expired_us) {
            inode->stale_until_us = inode->expired_us; /* R5 */
        }
        inode->has_former_name = false; /* R4 */
    }
    if (!list_is_linked(&revocation->link)) {
        free(revocation); /* nothing waits for it, or its timeout passed first */
        return;
    }
    revocation->is_expiring = false;
    revocation->until_us = 0;
    mount_tick_at(revocation->mount, 0);
}

/* `inode` has the name, or is NULL. */
static void expire(struct mount *mount, uint64_t parent, const char *name, struct inode *inode,
                   uint64_t until_us)
{
    struct revocation *revocation =
        enqueue(mount, (struct revocation){ .until_us = until_us, .is_expiring = true });
    if (inode != NULL && inode->expiring_us == 0) {
        revocation->named = inode->number;
        revocation->sent_us = inode->expiring_us = clock_now_us();
    }
    if (until_us != 0) {
        mount_tick_at(mount, until_us);
    } else {
        list_remove(&revocation->link);
    }
    notifier_expire_name(mount->notifier, parent, name, strlen(name), name_expired, revocation);
}

void revoke_name(struct mount *mount, uint64_t parent, const char *name, uint64_t until_us)
{
    const struct inode *directory = inode_find(&mount->inodes, parent);
    struct inode *inode = directory != NULL ? inode_child(&mount->inodes, directory, name) : NULL;
    expire(mount, parent, name, inode, until_us);
}

void revoke_lost_name(struct inode_table *table, struct inode *inode)
{
    if (inode->is_directory && inode->dentry_parent == 0 && inode->parent != NULL) {
        free(inode->dentry_name);
        inode->dentry_name = strdup(inode->name);
        inode->dentry_parent = inode->dentry_name != NULL ? inode->parent->number : 0;
    }
    inode->stale_until_us = inode->told_until_us;
    if (inode->told_until_us != 0 && inode->expired_us == 0 && inode->parent != NULL) {
        inode->has_former_name = true;
        if (inode->expiring_us == 0) {
            expire(container_of(table, struct mount, inodes), inode->parent->number, inode->name,
                   inode, 0);
        }
    } else if (inode->is_directory && inode->parent != NULL &&
               clock_now_us() < inode->told_until_us) {
        /* A reply that was on its way may have renewed the expired name. Refusals cover that, except
         * for a thread that has been refused in its working directory (names/refresh.c). */
        expire(container_of(table, struct mount, inodes), inode->parent->number, inode->name, NULL,
               0);
    }
}

bool revoke_has_far_dentry(const struct inode *inode)
{
    return inode->dentry_parent != 0 && inode->dentry_parent != inode->parent->number &&
           inode->lookups > 0;
}

static void dentry_dropped(void *arg, int error)
{
    struct revocation *revocation = arg;
    struct inode *inode = inode_find(&revocation->mount->inodes, revocation->named);
    if (inode != NULL) {
        inode->is_dropping_dentry = false;
    }
    free(revocation);
}

void revoke_dentry(struct mount *mount, struct inode *inode)
{
    const struct inode *parent = inode_find(&mount->inodes, inode->dentry_parent);
    inode->dentry_parent = 0;
    /* If another file has the name, its lookup has dropped the dentry already. */
    if (parent != NULL && inode_child(&mount->inodes, parent, inode->dentry_name) == NULL) {
        struct revocation *revocation = mem_alloc(sizeof *revocation);
        *revocation = (struct revocation){ .mount = mount, .named = inode->number };
        inode->is_dropping_dentry = true;
        notifier_drop_name(mount->notifier, parent->number, inode->dentry_name,
                           strlen(inode->dentry_name), dentry_dropped, revocation);
    }
}

void revoke_moved_name(struct mount *mount, struct inode *inode, const struct inode *parent,
                       const char *name)
{
    inode->stale_until_us = inode->told_until_us;
    inode->expiring_us = inode->expired_us = 0;
    inode->dentry_parent = 0;
    if (clock_now_us() < inode->told_until_us) {
        revoke_attributes(mount, inode->number, inode->told_until_us);
        expire(mount, parent->number, name, inode, 0);
    } else {
        inode->expiring_us = inode->expired_us = clock_now_us();
    }
}

bool revoke_await(struct mount *mount, void (*done)(void *arg, uint64_t ticket), void *arg,
                  uint64_t ticket)
{
    if (list_is_empty(&mount->revocations)) {
        return true;
    }
    enqueue(mount, (struct revocation){ .done = done, .arg = arg, .ticket = ticket });
    return false;
}

bool revoke_has_attributes(const struct mount *mount)
{
    LIST_FOR(link, &mount->revocations)
    {
        if (container_of(link, struct revocation, link)->number != 0) {
            return true;
        }
    }
    return false;
}

void revoke_tick(struct mount *mount, uint64_t now_us)
{
    LIST_FOR_SAFE(link, &mount->revocations)
    {
        struct revocation *revocation = container_of(link, struct revocation, link);
        bool is_complete = now_us >= revocation->until_us ||
                           (revocation->number != 0 && try_attributes(mount, revocation->number));
        if (!is_complete) {
            mount_tick_at(mount,
                          revocation->number != 0 ? now_us + REPEAT_US : revocation->until_us);
        } else if (revocation->done == NULL || mount->revocations.next == link) { /* R3 */
            list_remove(link);
            if (revocation->done != NULL) {
                revocation->done(revocation->arg, revocation->ticket);
            }
            if (!revocation->is_expiring) {
                free(revocation);
            }
        }
    }
}
