/* Revocation of the kernel's cached attributes and names.
 *
 * R1  Attributes are revoked once the kernel has confirmed it or has forgotten the inode. ENOENT is
 *     no confirmation: a process may be about to create the inode from an earlier reply. The kernel
 *     does not report that moment, so the invalidation is repeated.
 * R2  Expiring a name takes the directory's lock. Its holder may be waiting for a write that waits
 *     for another mount in the same position. So no wait for a name outlasts the name's timeout.
 * R3  A waiter is called only when everything before it in the queue is complete.
 * R4  The kernel stores a lookup's timeout when the caller runs again, without a lock, which undoes
 *     an expiry in between. So an expiry counts only if it is sent SETTLE_US after that reply.
 * R5  Whether a name is awaited (knode.c, N3) is decided at each check, because its file may be
 *     opened or closed meanwhile.
 * R6  Before Linux 6.13, an evicted inode takes its invalidation along, and an earlier reply can
 *     create it again with the old attributes. Such a reply shows as a lookup that FORGET leaves,
 *     so the invalidation is then repeated as in R1. Nothing waits for that, because the recall is
 *     already acknowledged: the old attributes can show until the next repetition.
 *
 * A recall can wait about 0.7 s by R2, or 100 ms by R4. N5 in knode.c keeps both waits from
 * recurring while a directory stays busy. */
#include "revoke.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "fuse/op/op.h"
#include "fuse/sys/host.h"
#include "fuse/sys/notifier.h"

enum { REPEAT_US = 500, RECHECK_US = 2000, SETTLE_US = 100 * 1000, DEFER_US = 20 * 1000 };

struct revocation {
    struct list link;
    struct mount *mount;
    enum { REVOKE_ATTRIBUTES, REVOKE_EVICTED, REVOKE_NAME, REVOKE_WAITER } kind;
    uint64_t until_us; /* it is complete then at the latest */
    uint64_t number;   /* the knode; 0 for a name without one */

    void (*done)(void *arg, uint64_t ticket);
    void *arg;
    uint64_t ticket;

    uint64_t due_us;           /* when the expiry is sent; 0: the notifier has it */
    uint64_t serial, timed_us; /* of the dentry, at the start */
    uint64_t parent;
    char name[];
};

#define REVOCATION(link_) container_of(link_, struct revocation, link)

static struct revocation *enqueue(struct mount *mount, const struct revocation *contents,
                                  const char *name)
{
    struct revocation *revocation = mem_alloc(sizeof *revocation + strlen(name) + 1);
    *revocation = *contents;
    revocation->mount = mount;
    memcpy(revocation->name, name, strlen(name) + 1);
    list_append(&mount->revocations, &revocation->link);
    return revocation;
}

/* --- Attributes */

static bool try_attributes(struct mount *mount, uint64_t number)
{
    return knode_find(mount, number) == NULL ||
           notifier_drop_attributes(mount->notifier, number) != -ENOENT;
}

void revoke_attributes(struct mount *mount, const struct inode *inode)
{
    LIST_FOR(link, &inode->knodes)
    {
        struct knode *knode = KNODE(link);
        struct revocation repeated = { .kind = REVOKE_ATTRIBUTES,
                                       .number = knode->number,
                                       .until_us = knode->attributes_until_us };
        if (knode->attributes_until_us != 0 && !try_attributes(mount, knode->number)) {
            enqueue(mount, &repeated, "");
            mount_tick_at(mount, clock_now_us() + REPEAT_US);
        }
        knode->attributes_until_us = 0;
    }
}

void revoke_after_forget(struct mount *mount, uint64_t number)
{
    const struct knode *knode = knode_find(mount, number);
    if (knode != NULL && list_is_empty(&knode->descriptions) && !try_attributes(mount, number)) {
        struct revocation repeated = { .kind = REVOKE_EVICTED,
                                       .number = number,
                                       .until_us = clock_now_us() + REVOKE_LATE_US };
        enqueue(mount, &repeated, "");
        mount_tick_at(mount, clock_now_us() + REPEAT_US);
    }
}

bool revoke_has_attributes(const struct mount *mount)
{
    LIST_FOR(link, &mount->revocations)
    {
        if (REVOCATION(link)->kind == REVOKE_ATTRIBUTES) {
            return true;
        }
    }
    return false;
}

/* --- Names */

static struct dentry *find_dentry(const struct revocation *revocation)
{
    return dentry_find(revocation->mount, revocation->parent, revocation->name, revocation->number);
}

static void name_expired(void *arg, int error)
{
    struct revocation *revocation = arg;
    struct dentry *dentry = find_dentry(revocation);
    if (dentry != NULL && dentry->serial == revocation->serial) {
        dentry_remove(revocation->mount, dentry);
    } else if (dentry != NULL && dentry->timed_us == revocation->timed_us) {
        dentry->timed_until_us = 0;
        dentry->is_revoked = false;
    }
    mount_tick_at(revocation->mount, 0);
    list_remove(&revocation->link);
    free(revocation);
}

static void send_expiry(struct revocation *revocation)
{
    revocation->due_us = 0;
    notifier_expire_name(revocation->mount->notifier, revocation->parent, revocation->name,
                         strlen(revocation->name), name_expired, revocation);
}

void revoke_name(struct mount *mount, uint64_t parent, const char *name, uint64_t until_us)
{
    struct revocation expiry = { .kind = REVOKE_NAME, .until_us = until_us, .parent = parent };
    send_expiry(enqueue(mount, &expiry, name));
}

/* Afterwards the dentry is removed, unless it was returned again. */
static void revoke_dentry(struct mount *mount, struct dentry *dentry, bool is_own)
{
    if (dentry->is_revoked) {
        return;
    }
    uint64_t now_us = clock_now_us(), soonest_us = now_us + (is_own ? DEFER_US : 0);
    uint64_t settled_us = dentry->timed_until_us != 0 ? dentry->timed_us + SETTLE_US : 0; /* R4 */
    struct revocation expiry = {
        .kind = REVOKE_NAME,
        .until_us = dentry->timed_until_us,
        .number = dentry->knode->number,
        .due_us = settled_us > soonest_us ? settled_us : soonest_us,
        .serial = dentry->serial,
        .timed_us = dentry->timed_us,
        .parent = dentry->parent,
    };
    dentry->is_revoked = true;
    enqueue(mount, &expiry, dentry->name);
    mount_tick_at(mount, expiry.due_us);
    if (!is_own && expiry.due_us > now_us) {
        revoke_name(mount, dentry->parent, dentry->name, 0); /* this one nearly always suffices */
    }
}

/* A directory's untimed name is expired too, so that its knode can follow a rename (N1). */
void revoke_names(struct mount *mount, const struct inode *inode, bool is_own)
{
    LIST_FOR(knode, &inode->knodes)
    {
        LIST_FOR(link, &KNODE(knode)->dentries)
        {
            uint64_t until_us = DENTRY(link)->timed_until_us;
            if ((until_us != 0 && clock_now_us() < until_us + REVOKE_LATE_US) ||
                (inode->is_directory && !is_own)) {
                revoke_dentry(mount, DENTRY(link), is_own);
            }
        }
    }
}

void revoke_other_names(struct mount *mount, const struct knode *knode, uint64_t parent,
                        const char *name)
{
    LIST_FOR(link, &knode->dentries)
    {
        if (!dentry_has_name(DENTRY(link), parent, name)) {
            revoke_dentry(mount, DENTRY(link), false);
        }
    }
}

/* --- Waiting */

static bool holds_up_waiters(const struct revocation *revocation, uint64_t now_us)
{
    if (now_us >= revocation->until_us || revocation->kind == REVOKE_EVICTED) { /* R2, R6 */
        return false;
    }
    if (revocation->kind == REVOKE_ATTRIBUTES || revocation->number == 0) {
        return true;
    }
    const struct dentry *dentry = find_dentry(revocation);
    return dentry != NULL && dentry->timed_until_us != 0 &&
           knode_is_awaited(dentry->knode); /* R5 */
}

/* N5 */
static void note_wait(const struct revocation *revocation, uint64_t now_us)
{
    const struct knode *file = knode_find(revocation->mount, revocation->number);
    const struct knode *directory = knode_find(revocation->mount, revocation->parent);
    if (file != NULL && directory != NULL && !file->inode->is_directory && file->inode->type == 0) {
        directory->inode->awaited_us = now_us;
    }
}

bool revoke_await(struct mount *mount, void (*done)(void *arg, uint64_t ticket), void *arg,
                  uint64_t ticket)
{
    struct revocation waiter = {
        .kind = REVOKE_WAITER, .done = done, .arg = arg, .ticket = ticket
    };
    uint64_t now_us = clock_now_us();
    LIST_FOR(link, &mount->revocations)
    {
        if (REVOCATION(link)->kind == REVOKE_WAITER || holds_up_waiters(REVOCATION(link), now_us)) {
            enqueue(mount, &waiter, "");
            mount_tick_at(mount, 0);
            return false;
        }
    }
    return true;
}

/* Does what is due, and returns true if the revocation can be freed. */
static bool advance(struct revocation *revocation, uint64_t now_us)
{
    struct mount *mount = revocation->mount;
    if (revocation->kind == REVOKE_ATTRIBUTES || revocation->kind == REVOKE_EVICTED) {
        mount_tick_at(mount, now_us + REPEAT_US);
        return now_us >= revocation->until_us || try_attributes(mount, revocation->number);
    }
    if (revocation->due_us > now_us) {
        mount_tick_at(mount, revocation->due_us);
    } else if (revocation->due_us != 0 && find_dentry(revocation) == NULL) {
        return true;
    } else if (revocation->due_us != 0) {
        send_expiry(revocation);
    }
    return false;
}

void revoke_tick(struct mount *mount, uint64_t now_us)
{
    const struct revocation *obstacle = NULL; /* R3 */
    LIST_FOR_SAFE(link, &mount->revocations)
    {
        struct revocation *revocation = REVOCATION(link);
        if (revocation->kind == REVOKE_WAITER && obstacle != NULL) {
            note_wait(obstacle, now_us);
        } else if (revocation->kind == REVOKE_WAITER || advance(revocation, now_us)) {
            list_remove(link);
            if (revocation->kind == REVOKE_WAITER) {
                revocation->done(revocation->arg, revocation->ticket);
            }
            free(revocation);
        } else if (obstacle == NULL && holds_up_waiters(revocation, now_us)) {
            obstacle = revocation;
            mount_tick_at(mount, now_us + RECHECK_US); /* R5 */
        }
    }
}
