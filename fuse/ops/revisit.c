/* The kernel resolves `..` and getcwd from its dentries. It moves a directory's dentry only when a
 * lookup of the new name returns that knode. Likewise, only a reply can lower a file's size, at
 * which the next append's position begins. So a child process, the *visitor*, calls lstat on the
 * path, and its lookups get the knode and the directories that the kernel has above it. A file
 * that was removed or has hard links has no such path, and is reached through /proc/PID/fd.
 *
 * Three more kinds of visit serve a read that waits for the kernel's size (file/pages.c, P10):
 *
 *   chown    changes nothing, but its SETATTR comes between two appends, so it unpins the size. It
 *            cannot get the inode's lock while an append waits for the read's page.
 *   refresh  lowers the size without that lock, by a GETATTR.
 *   peek     tells which size the kernel has. The end of the other two cannot tell that: when they
 *            have lowered the size, they wait for the read's page themselves.
 *
 * A thread could not safely be the visitor: it would keep `/dev/fuse` open while it waits, and a
 * killed mount would hang for ever. */
#include "revisit.h"

#include <errno.h>
#include <stdlib.h>

#include "base/mem.h"
#include "fuse/sys/sharers.h"
#include "fuse/sys/host.h"
#include "fuse/sys/notifier.h"

enum { PATIENCE_US = 500 * 1000, GAP_US = 1000 * 1000 };

struct visit {
    struct mount *mount;
    struct knode *knode; /* with a lookup */
    enum visit_kind kind;
    pid_t thread;   /* whose descriptors are visited; or 0 */
    unsigned calls; /* that have not ended */
    bool may_try_path, has_succeeded;
    bool is_answered; /* VISIT_REFRESH: it has given up its flag */
    uint64_t began_us, size;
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

/* The flag that is set while such a visit is under way. */
static bool *flag_of(struct knode *knode, enum visit_kind kind)
{
    if (kind == VISIT_PEEK) {
        return &knode->is_peeking;
    }
    return kind == VISIT_REFRESH ? &knode->is_refreshing : &knode->is_revisiting;
}

/* The new visit counts one call, which `visited` ends. */
static struct visit *visit_new(struct mount *mount, struct knode *knode, enum visit_kind kind)
{
    struct visit *visit = mem_alloc(sizeof *visit);
    *visit = (struct visit){
        .mount = mount, .knode = knode, .kind = kind, .calls = 1, .began_us = clock_now_us()
    };
    knode->lookups++;
    *flag_of(knode, kind) = true;
    if (kind == VISIT_STAT || kind == VISIT_CHOWN) {
        knode->revisited_us = visit->began_us;
    }
    if (kind == VISIT_CHOWN) {
        pages_begin_unpin(knode);
    }
    return visit;
}

static bool has_path(const struct mount *mount, const struct inode *inode)
{
    return inode_path_error(inode) == 0 && inode->parent != mount->inodes.linked;
}

static void visited(void *arg, int error);

/* Without a path, it visits the descriptor. */
static void call(struct visit *visit, const char *path, int fd)
{
    struct notifier_visit place = { .kind = visit->kind,
                                    .path = path,
                                    .thread = visit->thread,
                                    .fd = fd,
                                    .device = visit->mount->device,
                                    .number = visit->knode->number,
                                    .size = &visit->size };
    visit->calls++;
    notifier_visit(visit->mount->notifier, &place, visited, visit);
}

static void visited(void *arg, int error)
{
    struct visit *visit = arg;
    struct knode *knode = visit->knode;
    visit->has_succeeded |= error == 0;
    if (--visit->calls > 0) {
        return;
    }
    if (!visit->has_succeeded && visit->may_try_path && has_path(visit->mount, knode->inode)) {
        visit->may_try_path = false;
        call(visit, knode->inode->path, -1);
        return;
    }
    if (!visit->is_answered) {
        *flag_of(knode, visit->kind) = false;
    }
    if (visit->kind == VISIT_CHOWN) {
        pages_end_unpin(knode);
    } else if (visit->kind == VISIT_PEEK && visit->has_succeeded) {
        pages_note_peek(knode, visit->size, visit->began_us);
    }
    knode->revisited_name_serial = visit->mount->inodes.name_serial;
    knode_forget(visit->mount, knode, 1);
    free(visit);
}

void revisit_start(struct mount *mount, struct knode *knode)
{
    if (!knode->is_revisiting && has_path(mount, knode->inode)) {
        struct visit *visit = visit_new(mount, knode, VISIT_STAT);
        call(visit, knode->inode->path, -1);
        visited(visit, ENOENT);
    }
}

static void visit_descriptor(void *arg, int fd)
{
    call(arg, NULL, fd);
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
    sharers_list(thread, &file, visit_descriptor, visit);
}

void revisit_description(struct mount *mount, const struct description *description, pid_t thread)
{
    if (!description->knode->is_revisiting) {
        struct visit *visit = visit_new(mount, description->knode, VISIT_STAT);
        visit_descriptors(visit, description, thread);
        visited(visit, ENOENT);
    }
}

/* A descriptor comes first, because the kernel may have cached the path for another knode. But it
 * may belong to a read-only bind mount, which refuses chown. */
static void visit_for_size(struct mount *mount, const struct description *description, pid_t thread,
                           enum visit_kind kind)
{
    if (!*flag_of(description->knode, kind)) {
        struct visit *visit = visit_new(mount, description->knode, kind);
        visit->may_try_path = true;
        visit_descriptors(visit, description, thread);
        visited(visit, ENOENT);
    }
}

void revisit_unpin(struct mount *mount, const struct description *description)
{
    visit_for_size(mount, description, 0, VISIT_CHOWN);
}

bool revisit_fit_size(const struct op *op, const struct description *description,
                      enum pages_size size)
{
    if (size != SIZE_DOUBTED) {
        visit_for_size(op->mount, description, op->thread, VISIT_CHOWN);
    }
    if (size == SIZE_TOO_LARGE) {
        visit_for_size(op->mount, description, op->thread, VISIT_REFRESH);
    }
    visit_for_size(op->mount, description, op->thread, VISIT_PEEK);
    return description->knode->is_peeking;
}

/* The visit for this knode's size that the caller is making, or NULL. */
static struct visit *size_visit_of(const struct op *op, const struct knode *knode)
{
    const struct notifier *notifier = op->mount->notifier;
    struct visit *visit = notifier != NULL ? notifier_visit_of(notifier, op->thread) : NULL;
    return visit != NULL && visit->knode == knode && visit->kind != VISIT_STAT ? visit : NULL;
}

/* A visitor that lowered the size on its way would wait for the read's page before its own call. */
bool revisit_spares_size(const struct op *op, const struct knode *knode)
{
    return size_visit_of(op, knode) != NULL || pages_await_peek(knode, clock_now_us());
}

bool revisit_awaits_peek(const struct op *op, struct knode *knode, bool *has_peeked)
{
    if (!pages_await_peek(knode, op->started_us) || knode->peeked_us >= op->started_us ||
        clock_now_us() >= op->started_us + PATIENCE_US ||
        revisit_is_visitor(op->mount, op->thread)) {
        return false;
    }
    if (!*has_peeked && !knode->is_peeking) {
        *has_peeked = true;
        visit_for_size(op->mount, pages_owner(knode), op->thread, VISIT_PEEK);
    }
    return knode->is_peeking;
}

bool revisit_awaits_appenders(const struct op *op, const struct knode *knode, bool *has_visited)
{
    const struct data *data = knode->inode->data;
    bool is_pending = false;
    if (data == NULL) {
        return false;
    }
    LIST_FOR(link, &data->descriptions)
    {
        const struct description *at = DESCRIPTION(link);
        if (!at->is_append || !at->has_locked || at->knode == knode) {
            continue;
        }
        if (!*has_visited && pages_may_exceed(at->knode, data)) {
            revisit_start(data->mount, at->knode);
            revisit_description(data->mount, at, at->opener.process.thread); /* if it has no path */
        }
        is_pending |= revisit_is_pending(op, at->knode);
    }
    *has_visited = true;
    return is_pending;
}

/* chown asks for the mode first, with the inode's lock. A refresh may go on waiting for the pages of
 * later reads, so it must not keep those from starting another. */
bool revisit_note_getattr(const struct op *op, struct knode *knode)
{
    struct visit *visit = size_visit_of(op, knode);
    if (visit != NULL && visit->kind == VISIT_CHOWN) {
        pages_note_inode_lock(knode);
    }
    if (visit == NULL || visit->kind != VISIT_REFRESH) {
        return false;
    }
    if (!visit->is_answered) {
        visit->is_answered = true;
        knode->is_refreshing = false;
        knode->peeked_us = 0;
    }
    return true;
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
