/* When a lookup returns a directory under another parent, the kernel moves its dentry. If the old
 * parent is locked at that moment, it does not wait, and the lookup fails with ESTALE. The child locks
 * that very directory to raise IN_DELETE, and the mount does not learn when.
 *
 * M1  Such a lookup waits while the child makes a call in the old parent (ops/lookup.c).
 * M2  No such call starts until the lookup's thread has used the directory, or for SETTLE_US. The
 *     lookup may only have revalidated another dentry, and then a second one makes the move.
 * M3  The child's own lookups move no dentry to another parent. If that failed, the mount would take
 *     the directory as moved, and would no longer protect other lookups. The visitor does it instead
 *     (ops/revisit.c), as an ordinary caller. */
#include "notify_private.h"

#include "fuse/ops/revisit.h"

enum {
    SETTLE_US = 100 * 1000, /* for the kernel to act on a reply, as in inode/revoke.c */
    VISIT_US = 500 * 1000,
};

static bool is_delivery_in(const struct notify *notify, uint64_t directory)
{
    const struct knode *knode = knode_find(notify->mount, directory);
    const struct tree_name *parent = notify->delivery.name->parent;
    return knode != NULL && parent != NULL && knode->inode == deliver_inode(notify, parent);
}

bool move_begin(struct mount *mount, const struct knode *directory, pid_t thread)
{
    struct notify *notify = mount->notify;
    struct move *slot = notify->moves;
    for (struct move *at = notify->moves; at < notify->moves + NOTIFY_MOVES_MAX; at++) {
        if (at->thread == thread && at->knode == directory->number) {
            slot = at;
            break;
        }
        slot = at->until_us < slot->until_us ? at : slot;
    }
    *slot =
        (struct move){ directory->number, directory->parent, clock_now_us() + SETTLE_US, thread };
    return !notify->delivery.is_calling || !is_delivery_in(notify, directory->parent); /* M1 */
}

void move_end(struct notify *notify, uint64_t knode, pid_t thread)
{
    for (struct move *at = notify->moves; at < notify->moves + NOTIFY_MOVES_MAX; at++) {
        at->until_us = at->knode == knode && at->thread == thread ? 0 : at->until_us;
    }
}

bool move_holds_call(struct notify *notify)
{
    struct delivery *delivery = &notify->delivery;
    const struct knode *visited = knode_find(notify->mount, delivery->visited);
    uint64_t now_us = clock_now_us();
    if (visited != NULL && visited->is_revisiting && now_us < visited->revisited_us + VISIT_US) {
        return true;
    }
    bool is_moving = false; /* M2 */
    for (const struct move *at = notify->moves; at < notify->moves + NOTIFY_MOVES_MAX; at++) {
        is_moving |= now_us < at->until_us && is_delivery_in(notify, at->from);
    }
    /* A stream of moves must not stop all events. */
    uint64_t held_us = delivery->held_us != 0 ? delivery->held_us : now_us;
    delivery->held_us = is_moving && now_us < held_us + SETTLE_US ? held_us : 0;
    return delivery->held_us != 0;
}

/* M3. A dentry keeps its parent in the kernel, so below a forgotten parent there is none to move. */
struct knode *move_choose_knode(struct notify *notify, struct knode *latest, uint64_t parent,
                                const char *text)
{
    struct mount *mount = notify->mount;
    struct delivery *delivery = &notify->delivery;
    if (latest->parent == parent || knode_find(mount, latest->parent) == NULL) {
        return latest;
    }
    if (delivery->visited == 0) {
        delivery->visited = latest->number;
        revisit_start(mount, latest);
        return NULL;
    }
    /* The visit has not helped. A separate knode is always safe. */
    for (struct dentry *at = dentry_first(mount, parent, text); at != NULL; at = at->next) {
        if (at->knode->inode == latest->inode && at->knode->parent == parent &&
            !at->knode->is_dead) {
            return at->knode;
        }
    }
    return knode_new(mount, latest->inode);
}
