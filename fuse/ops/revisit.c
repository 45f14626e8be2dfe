/* The kernel resolves `..` and getcwd from its dentries. It moves a directory's dentry only when a
 * lookup of the new name returns that knode. Likewise, only a reply can lower a file's size, at
 * which the next append's position begins. So a child process, the *visitor*, calls lstat on the
 * path, and its lookups get the knode and the directories that the kernel has above it. A file
 * that was removed or has hard links has no such path, and is reached through /proc/PID/fd.
 *
 * A thread could not safely be the visitor: it would keep `/dev/fuse` open while it waits, and a
 * killed mount would hang for ever. */
#include "revisit.h"

#include <stdlib.h>

#include "base/mem.h"
#include "fuse/file/description.h"
#include "fuse/sys/holders.h"
#include "fuse/sys/host.h"
#include "fuse/sys/notifier.h"

enum { PATIENCE_US = 500 * 1000, GAP_US = 1000 * 1000 };

struct visit {
    struct mount *mount;
    struct knode *knode; /* with a lookup */
    pid_t thread;        /* whose descriptors are visited; or 0 */
    unsigned calls;      /* that have not ended */
};

/* Another knode may have taken the place of one that was not returned for long. */
bool revisit_is_due(const struct mount *mount, const struct knode *directory)
{
    uint64_t now_us = clock_now_us();
    bool is_displaced = directory->inode->knodes.next != &directory->sibling &&
                        now_us > directory->returned_us + GAP_US;
    bool has_failed = directory->revisited_name_serial == mount->inodes.name_serial &&
                      now_us < directory->revisited_us + GAP_US;
    return !directory->is_revisiting && !has_failed &&
           (is_displaced || !knode_is_in_place(mount, directory));
}

/* The new visit counts one call. */
static struct visit *visit_new(struct mount *mount, struct knode *knode, pid_t thread)
{
    struct visit *visit = mem_alloc(sizeof *visit);
    *visit = (struct visit){ .mount = mount, .knode = knode, .thread = thread, .calls = 1 };
    knode->lookups++;
    knode->is_revisiting = true;
    knode->revisited_us = clock_now_us();
    return visit;
}

static void visited(void *arg, int error)
{
    struct visit *visit = arg;
    if (--visit->calls > 0) {
        return;
    }
    visit->knode->is_revisiting = false;
    visit->knode->revisited_name_serial = visit->mount->inodes.name_serial;
    knode_forget(visit->mount, visit->knode, 1);
    free(visit);
}

void revisit_start(struct mount *mount, struct knode *knode)
{
    const struct inode *inode = knode->inode;
    if (knode->is_revisiting || inode_path_error(inode) != 0 ||
        inode->parent == mount->inodes.linked) {
        return;
    }
    notifier_visit(mount->notifier, inode->path, visited, visit_new(mount, knode, 0));
}

static void visit_descriptor(void *arg, int fd)
{
    struct visit *visit = arg;
    visit->calls++;
    notifier_visit_descriptor(visit->mount->notifier, visit->thread, fd, visited, visit);
}

/* /proc does not tell a file's knodes apart, so the visitor tries each descriptor that fits. */
void revisit_description(struct mount *mount, const struct description *description, pid_t thread)
{
    struct knode *knode = description->knode;
    if (knode->is_revisiting) {
        return;
    }
    struct held_file file = { .device = mount->device,
                              .shown = knode->shown,
                              .is_append = description->is_append,
                              .can_read = description_can_read(description) };
    struct visit *visit = visit_new(mount, knode, thread);
    holders_list(thread, &file, visit_descriptor, visit);
    visited(visit, 0);
}

bool revisit_is_pending(const struct op *op, const struct knode *knode)
{
    return knode->is_revisiting && clock_now_us() < knode->revisited_us + PATIENCE_US &&
           notifier_visit_of(op->mount->notifier, op->thread) == NULL;
}

struct knode *revisit_knode(const struct op *op, const struct inode *inode)
{
    const struct notifier *notifier = op->mount->notifier;
    const struct visit *visit = notifier != NULL ? notifier_visit_of(notifier, op->thread) : NULL;
    struct knode *knode = visit != NULL ? visit->knode : NULL;
    for (int depth = 0; knode != NULL && depth < INODE_DEPTH_MAX; depth++) {
        if (knode->inode == inode) {
            return knode->is_dead ? NULL : knode;
        }
        knode = knode_find(op->mount, knode->parent);
    }
    return NULL;
}
