/* Turns one queued name at a time into calls of the child. A name is queued at most once, which
 * merges its changes.
 *
 *   verify   ask the cluster whether a name is really gone, back, of another kind, or replaced
 *   plan     choose the calls, from the difference between the name's state and what was told
 *   raise    make each call; notify_route.c answers its requests
 *
 * Changes to different keys arrive in any order, so a directory can seem empty for a moment, and a
 * local call can be ahead of the watch. A name that fails the verification is left alone, because the
 * change that explains it is still to come. One that came and went unreported still gets IN_DELETE,
 * because a watcher may have listed it meanwhile.
 *
 * A watch is on an inode, so it stays with a directory that is replaced. A directory with another
 * id therefore gets IN_DELETE and IN_CREATE, after which a recursive watcher watches the new one.
 * Changes come without ids, so the mount reads a marker after it was put or deleted.
 *
 * A false ENOENT or a stand-in detaches the dentry, with whatever is mounted on it. So IN_CREATE is
 * raised only if the kernel has no entry, and IN_DELETE only after a lookup in the cluster has
 * found the name absent. The exceptions are a replaced directory and a new one, whose IN_CREATE a
 * recursive watcher needs. If the kernel has the new one already, and nothing is mounted inside,
 * the child's lookup detaches the dentry. The reply to `mkdir` has the real knode, which attaches
 * it again. */
#include "notify_private.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "fuse/file/data.h"
#include "fuse/keeper/ledger.h"
#include "fuse/ops/open_files.h"
#include "fuse/ops/replay.h"

enum {
    OWN_WAIT_US = 20 * 1000, /* for the reply to a write that the watch may have overtaken */
    POLL_US = 1000,
    RETRY_US = 100 * 1000,
    ATTEMPTS_MAX = 4,
};

/* Above all knodes, and below the node ids of past/. */
static const uint64_t stand_in_bit = (uint64_t)1 << 62;

/* A lookup may have noticed already that a directory is gone, while its watchers are still there. */
static struct inode *find_displaced(const struct inode *directory, const char *text)
{
    struct inode *found = NULL;
    LIST_FOR(link, &directory->children)
    {
        struct inode *child = container_of(link, struct inode, sibling);
        found = child->is_directory && !child->is_detached && strcmp(child->name, text) == 0
                    ? child
                    : found;
    }
    return found;
}

/* Returns NULL if this host knows the name's parent only as the file that it once was. */
static struct inode *find_parent(const struct notify *notify, const struct tree_name *name)
{
    struct inode *parent = deliver_inode(notify, name->parent);
    return parent != NULL && parent->is_directory ? parent : NULL;
}

struct inode *deliver_inode(const struct notify *notify, const struct tree_name *name)
{
    struct inode_table *table = &notify->mount->inodes;
    if (name->parent == NULL) {
        return table->root;
    }
    struct inode *directory = find_parent(notify, name), *inode = NULL;
    if (directory == NULL) {
        return NULL;
    }
    if (name->link != 0 && tree_kind(name) == RESOLVE_FILE) {
        char number[sizeof "0123456789abcdef"];
        snprintf(number, sizeof number, "%016" PRIx64, name->link);
        inode = inode_child(table, table->linked, number);
    }
    inode = inode != NULL ? inode : inode_child(table, directory, name->text);
    bool is_gone = name->was_directory && tree_kind(name) == RESOLVE_NONE;
    return inode == NULL && is_gone ? find_displaced(directory, name->text) : inode;
}

struct knode *deliver_latest_knode(const struct inode *inode)
{
    struct knode *latest = NULL;
    if (inode != NULL) {
        LIST_FOR(link, &inode->knodes)
        {
            struct knode *knode = KNODE(link);
            bool is_later = latest == NULL || knode->returned_us > latest->returned_us;
            latest = is_later && !knode->is_dead ? knode : latest;
        }
    }
    return latest;
}

static void finish(struct notify *notify)
{
    tree_release(&notify->tree, notify->delivery.name);
    notify->delivery.name = NULL;
}

static void finish_and_requeue(struct notify *notify)
{
    struct delivery *delivery = &notify->delivery;
    struct tree_name *name = delivery->name;
    name->written = own_merge(notify, name->written, delivery->written);
    name->changed = own_merge(notify, name->changed, delivery->changed);
    name->has_new_marker |= delivery->has_id;
    tree_queue(&notify->tree, name);
    finish(notify);
}

/* --- Verify */

/* An inotify watch keeps its inode in the kernel, so a directory without a knode has no watcher. */
static bool may_be_watched(const struct notify *notify, const struct tree_name *name,
                           const struct inode *inode, size_t path_size)
{
    return path_size >= notify->directory.size &&
           (deliver_latest_knode(inode) != NULL ||
            deliver_latest_knode(find_parent(notify, name)) != NULL);
}

static void verified(void *arg, int error)
{
    struct notify *notify = arg;
    struct delivery *delivery = &notify->delivery;
    enum resolve_kind kind = error == 0 ? delivery->resolve.kind : RESOLVE_NONE;
    delivery->has_id = kind == RESOLVE_DIRECTORY;
    delivery->id = delivery->resolve.has_marker ? delivery->resolve.marker_meta.id : 0;
    delivery->is_waiting = false;
    if (error != 0 && error != ENOENT && error != ENAMETOOLONG && error != EACCES) {
        delivery->due_us = clock_now_us() + RETRY_US;
    } else if (kind == tree_kind(delivery->name)) {
        delivery->phase = DELIVERY_VERIFIED;
    } else {
        finish(notify);
    }
}

static void verify(struct notify *notify)
{
    struct delivery *delivery = &notify->delivery;
    struct tree_name *name = delivery->name;
    const struct inode *inode = deliver_inode(notify, name);
    enum resolve_kind kind = tree_kind(name);
    struct resolve *resolve = &delivery->resolve;
    *resolve = (struct resolve){ .is_kind_enough = true };
    tree_path(name, &resolve->path);
    bool is_storing = inode != NULL && inode->data != NULL && inode->data->task != NULL;
    bool is_local = inode != NULL && (inode->is_virtual || file_is_unstored(inode));
    bool was_removed_here = name->told == RESOLVE_NONE && own_was_removed(notify, &resolve->path);
    bool has_other_kind = inode != NULL && inode->is_directory != (kind == RESOLVE_DIRECTORY);
    bool needs_id = kind == RESOLVE_DIRECTORY && name->has_new_marker;
    if (!may_be_watched(notify, name, inode, resolve->path.size)) {
        tree_skip(name);
        finish(notify);
    } else if (is_storing && name->written != NOTIFY_FOREIGN &&
               own_is_news(notify, name->written) &&
               clock_now_us() < delivery->taken_us + OWN_WAIT_US) {
        delivery->due_us = clock_now_us() + POLL_US;
    } else if (kind == RESOLVE_NONE && (is_local || was_removed_here)) {
        finish(notify);
    } else if (kind == RESOLVE_NONE || was_removed_here || has_other_kind || needs_id) {
        delivery->is_waiting = true;
        resolve_start(resolve, notify->mount->cache, verified, notify);
    } else {
        delivery->phase = DELIVERY_VERIFIED;
    }
}

/* --- Plan */

static void add_step(struct delivery *delivery, struct step step)
{
    CHECK(delivery->step_count < sizeof delivery->steps / sizeof *delivery->steps);
    delivery->steps[delivery->step_count++] = step;
}

/* A watch on a file is a watch on one of its knodes. The latest comes last, and keeps the name. */
static void add_for_each_knode(struct delivery *delivery, const struct inode *inode,
                               enum notifier_event event)
{
    const struct knode *latest = deliver_latest_knode(inode);
    if (latest != NULL && !inode->is_directory) {
        LIST_FOR(link, &inode->knodes)
        {
            if (KNODE(link) != latest && delivery->step_count < NOTIFY_KNODES_MAX) {
                add_step(delivery, (struct step){ .event = event, .knode = KNODE(link)->number });
            }
        }
    }
    add_step(delivery, (struct step){ .event = event });
}

/* Whether the inode has got its path by the move of a directory above it. */
static bool has_come_along(const struct inode *inode)
{
    const struct inode *above = inode->parent;
    while (above != NULL && above->name_serial < inode->name_serial) {
        above = above->parent;
    }
    return above != NULL;
}

/* An implicit directory that gets a marker stays the same (inode/inode.c, rule 1). One that has come
 * along with another has brought its watches, and its dentry must stay. */
static bool is_replaced(const struct tree_name *name, const struct inode *inode, uint64_t id)
{
    return name->told_id != 0 && name->told_id != id &&
           (inode == NULL || inode->id != id || !has_come_along(inode));
}

static void plan(struct notify *notify)
{
    struct delivery *delivery = &notify->delivery;
    struct tree_name *name = delivery->name;
    const struct inode *inode = deliver_inode(notify, name);
    enum resolve_kind kind = tree_kind(name);
    delivery->phase = DELIVERY_PLANNED;
    delivery->is_directory = kind == RESOLVE_NONE ? name->was_directory : kind == RESOLVE_DIRECTORY;
    delivery->is_replaced = delivery->has_id && is_replaced(name, inode, delivery->id);
    name->has_new_marker &= !delivery->has_id;
    if (delivery->has_id && !delivery->is_replaced) {
        tree_tell(name, name->told, delivery->id);
    }
    delivery->written = name->written;
    delivery->changed = name->changed;
    name->written = name->changed = 0;
    if (kind == RESOLVE_NONE) {
        if (deliver_latest_knode(inode) != NULL) {
            add_for_each_knode(delivery, inode, NOTIFIER_ATTRIB); /* as for a lower link count */
        }
        add_step(delivery, (struct step){ .event = NOTIFIER_DELETE, .needs_stand_in = true });
        return;
    }
    if (delivery->is_replaced) {
        add_step(delivery, (struct step){ .event = NOTIFIER_DELETE, .needs_stand_in = true });
    }
    bool is_new = kind != name->told || delivery->is_replaced;
    if (is_new) {
        add_step(delivery, (struct step){ .event = NOTIFIER_CREATE });
    }
    if (kind == RESOLVE_FILE && (is_new || own_is_news(notify, delivery->written))) {
        add_for_each_knode(delivery, inode, NOTIFIER_WRITE);
    } else if (own_is_news(notify, delivery->written)) {
        add_for_each_knode(delivery, inode, NOTIFIER_MODIFY); /* its file "%V" has changed */
    } else if (!is_new && own_is_news(notify, delivery->changed)) {
        add_for_each_knode(delivery, inode, NOTIFIER_ATTRIB);
    }
}

/* --- Raise */

/* The kernel has checked the child's rights, or the path no longer leads to this mount. */
static bool is_final(int error)
{
    return error == EACCES || error == EPERM || error == EXDEV || error == EROFS || error == EBUSY;
}

/* The name's directory has been moved or removed, so nobody watches it under this path. */
static bool has_left(const struct notify *notify)
{
    const struct tree_name *name = notify->delivery.name;
    return name->parent != NULL && find_parent(notify, name) == NULL;
}

/* A recursive watcher adds a watch only on IN_CREATE, so a directory needs that event even if a
 * local process has found it first. One that has come along with another is found through that. */
static bool needs_create(const struct notify *notify)
{
    const struct inode *inode = deliver_inode(notify, notify->delivery.name);
    return notify->delivery.is_directory && (inode == NULL || !has_come_along(inode));
}

void deliver_note_told(struct notify *notify, enum notifier_event event)
{
    const struct delivery *delivery = &notify->delivery;
    enum resolve_kind kind = delivery->is_directory ? RESOLVE_DIRECTORY : RESOLVE_FILE;
    tree_tell(delivery->name, event == NOTIFIER_CREATE ? kind : RESOLVE_NONE,
              delivery->has_id ? delivery->id : 0);
}

static void raised(void *arg, int error)
{
    struct notify *notify = arg;
    struct delivery *delivery = &notify->delivery;
    struct step *step = &delivery->steps[delivery->next_step];
    struct knode *touched = knode_find(notify->mount, delivery->touched);
    if (touched != NULL) {
        replay_end_setattr(touched);
    }
    delivery->touched = 0;
    delivery->is_waiting = delivery->is_calling = false;
    if (delivery->is_outdated) {
        return;
    }
    if (error == ECHILD) {
        delivery->due_us = clock_now_us() + RETRY_US;
        return;
    }
    if (error == ETXTBSY && step->knode == 0 && !step->needs_stand_in) {
        step->needs_stand_in = true; /* for IN_CLOSE_WRITE */
        return;
    }
    error = error == ETXTBSY ? 0 : error;
    bool is_known = step->event == NOTIFIER_CREATE && error == EEXIST;
    if (is_known && !step->may_detach && needs_create(notify)) {
        step->may_detach = true;
        return;
    }
    if (error != 0 && !is_known && !is_final(error) && ++delivery->attempts < ATTEMPTS_MAX) {
        delivery->due_us = delivery->attempts > 1 ? clock_now_us() + POLL_US : 0;
        return;
    }
    if (error != 0 && !is_known && !has_left(notify)) {
        host_log_once(LOG_WARNING,
                      "notify: an event could not be raised advice=\"mount as root, and do not "
                      "move or cover the mount point\"");
    }
    if (step->event == NOTIFIER_CREATE || step->event == NOTIFIER_DELETE) {
        deliver_note_told(notify, step->event);
        delivery->stand_in += step->event == NOTIFIER_DELETE; /* the kernel has removed that one */
        if (delivery->name->told != tree_kind(delivery->name)) {
            tree_queue(&notify->tree, delivery->name);
        }
    }
    delivery->attempts = 0;
    if (step->event == NOTIFIER_CREATE && error != 0 && delivery->is_directory) {
        *step = (struct step){ .event = NOTIFIER_MODIFY };
    } else {
        delivery->next_step++;
    }
}

static void raise_next(struct notify *notify)
{
    struct delivery *delivery = &notify->delivery;
    const struct step *step = &delivery->steps[delivery->next_step];
    bool follows_other = delivery->next_step > 0 && step[-1].knode != 0;
    struct notifier_call call = {
        .event = step->event,
        .is_directory = delivery->is_directory,
        .needs_lookup =
            step->needs_stand_in || step->knode != 0 || follows_other || delivery->attempts > 0,
        .may_detach = step->may_detach,
        .device = notify->mount->device,
        .child = ledger_event_child(notify->ledger),
    };
    if (move_holds_call(notify)) {
        delivery->due_us = clock_now_us() + POLL_US;
        return;
    }
    delivery->is_waiting = delivery->is_calling = true;
    notifier_raise(notify->mount->notifier, delivery->resolve.path.text, &call, raised, notify);
}

static bool take_next(struct notify *notify)
{
    struct delivery *delivery = &notify->delivery;
    delivery->name = tree_take(&notify->tree);
    delivery->phase = DELIVERY_TAKEN;
    delivery->is_outdated = delivery->has_id = false;
    delivery->taken_us = clock_now_us();
    delivery->written = delivery->changed = 0;
    delivery->visited = delivery->held_us = 0;
    delivery->stand_in = stand_in_bit | (delivery->stand_in + 1);
    delivery->step_count = delivery->next_step = delivery->attempts = 0;
    return delivery->name != NULL;
}

void deliver_tick(struct notify *notify)
{
    struct delivery *delivery = &notify->delivery;
    for (int i = 0; i < NOTIFY_PER_TICK && !delivery->is_waiting; i++) {
        if ((delivery->name == NULL && !take_next(notify)) || clock_now_us() < delivery->due_us) {
            return;
        }
        /* Queued again, it has changed since it was verified. */
        bool has_changed =
            delivery->phase == DELIVERY_VERIFIED && list_is_linked(&delivery->name->queued);
        if (notify->mount->outage.began_us != 0) {
            delivery->due_us = clock_now_us() + RETRY_US; /* a read may not see the change yet */
        } else if (delivery->is_outdated || has_changed) {
            finish_and_requeue(notify);
        } else if (delivery->phase == DELIVERY_TAKEN) {
            verify(notify);
        } else if (delivery->phase == DELIVERY_VERIFIED) {
            plan(notify);
        } else if (delivery->next_step < delivery->step_count) {
            raise_next(notify);
        } else {
            finish(notify);
        }
    }
}
