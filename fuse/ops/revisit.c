/* The kernel resolves `..` and getcwd from its dentries. It moves a directory's dentry only when a
 * lookup of the new name returns that knode. Likewise, only a reply can lower a file's size, at
 * which the next append's position begins. So a child process, the *visitor*, calls lstat on the
 * path, and its lookups get the knode and the directories that the kernel has above it. A file
 * that was removed or has hard links has no such path, and is reached through /proc/PID/fd.
 *
 * The kernel ignores those replies beside appends. To lower the size then, the visitor calls chown
 * without an owner or a group, which changes nothing.
 *
 * A thread could not safely be the visitor: it would keep `/dev/fuse` open while it waits, and a
 * killed mount would hang for ever. */
#include "revisit.h"

#include <stdlib.h>

#include "base/mem.h"
#include "fuse/file/pages.h"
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
static struct visit *visit_new(struct mount *mount, struct knode *knode)
{
    struct visit *visit = mem_alloc(sizeof *visit);
    *visit = (struct visit){ .mount = mount, .knode = knode, .calls = 1 };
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
    if (visit->knode->is_unpinning) {
        pages_end_unpin(visit->knode);
    }
    visit->knode->revisited_name_serial = visit->mount->inodes.name_serial;
    knode_forget(visit->mount, visit->knode, 1);
    free(visit);
}

static bool has_path(const struct mount *mount, const struct inode *inode)
{
    return inode_path_error(inode) == 0 && inode->parent != mount->inodes.linked;
}

static void visit_path(struct visit *visit)
{
    struct notifier_visit call = { .path = visit->knode->inode->path,
                                   .is_chown = visit->knode->is_unpinning,
                                   .device = visit->mount->device };
    notifier_visit(visit->mount->notifier, &call, visited, visit);
}

void revisit_start(struct mount *mount, struct knode *knode)
{
    if (!knode->is_revisiting && has_path(mount, knode->inode)) {
        visit_path(visit_new(mount, knode));
    }
}

static void visit_descriptor(void *arg, int fd)
{
    struct visit *visit = arg;
    struct notifier_visit call = { .thread = visit->thread,
                                   .fd = fd,
                                   .is_chown = visit->knode->is_unpinning,
                                   .device = visit->mount->device };
    visit->calls++;
    notifier_visit(visit->mount->notifier, &call, visited, visit);
}

/* /proc does not tell a file's knodes apart, so the visitor tries each descriptor that fits. */
static void visit_descriptors(struct visit *visit, const struct description *description,
                              pid_t thread)
{
    struct held_file file = { .device = visit->mount->device,
                              .shown = visit->knode->shown,
                              .is_append = description->is_append,
                              .can_read = description_can_read(description),
                              .is_read_only = !description_can_write(description) };
    visit->thread = thread;
    holders_list(thread, &file, visit_descriptor, visit);
}

void revisit_description(struct mount *mount, const struct description *description, pid_t thread)
{
    if (!description->knode->is_revisiting) {
        struct visit *visit = visit_new(mount, description->knode);
        visit_descriptors(visit, description, thread);
        visited(visit, 0);
    }
}

/* A descriptor comes first, because the kernel may have cached the path for another knode. */
void revisit_unpin(struct mount *mount, const struct description *description, pid_t thread)
{
    struct knode *knode = description->knode;
    if (knode->is_revisiting) {
        return;
    }
    struct visit *visit = visit_new(mount, knode);
    pages_begin_unpin(knode);
    visit_descriptors(visit, description, thread);
    if (visit->calls == 1 && has_path(mount, knode->inode)) {
        visit_path(visit);
    } else {
        visited(visit, 0);
    }
}

bool revisit_is_visitor(const struct mount *mount, pid_t thread)
{
    return mount->notifier != NULL && notifier_visit_of(mount->notifier, thread) != NULL;
}

bool revisit_is_pending(const struct op *op, const struct knode *knode)
{
    return knode->is_revisiting && clock_now_us() < knode->revisited_us + PATIENCE_US &&
           !revisit_is_visitor(op->mount, op->thread);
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
