/* A local process can find a new directory before its IN_CREATE is raised. The child must then detach
 * the directory's dentry for a moment, during which getcwd fails inside it.
 *
 * So the process waits outside. The kernel may not cache the directory's attributes, and needs them
 * for the permission to enter. That GETATTR is answered after the event, which skips the queue. The
 * lookup itself cannot wait, because it holds the parent's lock, which the child needs. */
#include "notify_private.h"

#include <string.h>

#include "fuse/past/past.h"
#include "fuse/sys/caller.h"

enum { ARRIVAL_US = 250 * 1000 }; /* the longest wait, from the directory's first lookup */

struct arrival {
    struct op op;
    const struct knode *knode; /* the request keeps it in the kernel */
};

/* Whether the directory's event is still to come. `name` is NULL until the watch has reported it. */
static bool is_unreported(struct notify *notify, const struct inode *directory,
                          struct tree_name **name)
{
    struct mapping_path path = { .size = directory->path_size };
    *name = NULL;
    if (inode_path_error(directory) != 0 || path.size == 0 || notify->is_stopped ||
        notify->mount->outage.began_us != 0) {
        return false;
    }
    CHECK(path.size < sizeof path.text);
    memcpy(path.text, directory->path, path.size);
    if (!feed_covers(notify, &path)) {
        return false;
    }
    *name = tree_find(&notify->tree, &path);
    if (*name == NULL) {
        return notify->names.status == 0 && notify->tree.queued_count < NOTIFY_QUEUED_MAX &&
               notify->tree.by_name.count < TREE_NAMES_MAX;
    }
    return (*name)->told != RESOLVE_DIRECTORY ||
           (*name == notify->delivery.name && notify->delivery.is_calling);
}

bool arrival_is_pending(struct mount *mount, const struct knode *knode)
{
    struct tree_name *name;
    return knode->inode->is_directory && clock_now_us() < knode->made_us + ARRIVAL_US &&
           is_unreported(mount->notify, knode->inode, &name);
}

static void arrival_poll(struct op *op, int error)
{
    const struct knode *knode = OP_STATE(struct arrival, op)->knode;
    struct notify *notify = op->mount->notify;
    struct tree_name *name;
    if (op_failed(op, error)) {
        return;
    }
    /* A rename holds the parent's lock too. */
    if (clock_now_us() < knode->made_us + ARRIVAL_US &&
        is_unreported(notify, knode->inode, &name) && caller_gave(op->thread) != CALLER_RENAMES) {
        if (name != NULL) {
            tree_hurry(&notify->tree, name);
        }
        op_poll(op, arrival_poll);
        return;
    }
    fuse_req_t request = op->request;
    fuse_req_interrupt_func(request, NULL, NULL);
    op_free(op);
    past_operations.getattr(request, knode->number, NULL);
}

void arrival_await(fuse_req_t request, const struct knode *knode)
{
    struct arrival *self = OP_START(struct arrival, request, NULL);
    self->knode = knode;
    arrival_poll(&self->op, 0);
}
