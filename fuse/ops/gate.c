/* Holds back the changes of processes whose lock is suspended, and refuses those of former holders
 * (op/fence.c). It also refuses to open for writing or to truncate a file that another mount owns
 * (lock/owners.c). A store would be refused too, but few programs notice an error from close.
 * A change of a database that this mount only reads must first make it the owner (shm/database.c).
 *
 * The handlers here can change an open file in memory, and reply without asking the cluster. So a
 * request that must wait is copied and parked, and its handler sees it only afterwards. */
#include "gate.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "fuse/file/description.h"
#include "fuse/file/former.h"
#include "fuse/file/holder.h"
#include "fuse/file/pages.h"
#include "fuse/lock/owners.h"
#include "fuse/shm/database.h"
#include "handlers.h"
#include "revisit.h"

enum change_kind { CHANGE_SETATTR, CHANGE_OPEN, CHANGE_CREATE, CHANGE_WRITE, CHANGE_FALLOCATE };

/* The arguments of a handler. */
struct change {
    enum change_kind kind;
    fuse_ino_t number;
    struct fuse_file_info *file; /* SETATTR may have none */
    struct stat *stat;
    const char *bytes; /* to write, or the new name */
    size_t size;
    off_t offset, length;
    int flags; /* to_set, or the mode */
};

struct change_copy {
    struct change change; /* it points to the other members */
    struct fuse_file_info file;
    struct stat stat;
    char bytes[];
};

struct parked {
    struct op op;
    struct change *change; /* a copy */
    struct owner_check owners;
};

/* The caller frees the result. */
static struct change *copy_change(const struct change *change)
{
    struct change_copy *copy = mem_alloc(sizeof *copy + change->size);
    copy->change = *change;
    if (change->file != NULL) {
        copy->file = *change->file;
        copy->change.file = &copy->file;
    }
    if (change->stat != NULL) {
        copy->stat = *change->stat;
        copy->change.stat = &copy->stat;
    }
    if (change->size > 0) {
        copy->change.bytes = memcpy(copy->bytes, change->bytes, change->size);
    }
    return &copy->change;
}

static enum write_verdict judge(struct mount *mount, pid_t thread)
{
    uint64_t deadline_us;
    return fence_judge_thread(mount, thread, &deadline_us);
}

static enum write_verdict judge_change(struct mount *mount, pid_t thread,
                                       const struct change *change)
{
    bool only_opens = change->kind == CHANGE_OPEN && !(change->file->flags & O_TRUNC);
    return only_opens ? WRITE_GO : judge(mount, thread);
}

bool gate_refuses(fuse_req_t request)
{
    bool is_refused = judge(mount_of(request), fuse_req_ctx(request)->pid) == WRITE_REFUSE;
    if (is_refused) {
        fuse_reply_err(request, EIO);
    }
    return is_refused;
}

/* The inode whose data it may change. For an open, opener_of records the writer. */
static struct inode *inode_of(struct mount *mount, const struct change *change)
{
    bool is_setattr = change->kind == CHANGE_SETATTR;
    if (change->kind == CHANGE_OPEN || change->kind == CHANGE_CREATE) {
        return NULL;
    }
    if (change->file != NULL && (!is_setattr || (change->flags & FUSE_SET_ATTR_SIZE))) {
        return description_of(change->file)->data->inode;
    }
    const struct knode *knode = knode_find(mount, change->number);
    return knode != NULL ? knode->inode : NULL;
}

static void handle(fuse_req_t request, pid_t thread, const struct change *change)
{
    struct mount *mount = mount_of(request);
    struct inode *inode = inode_of(mount, change);
    if (inode != NULL && !inode->is_directory) {
        former_note_writer(mount, inode, thread);
    }
    switch (change->kind) {
    case CHANGE_SETATTR:
        ops_setattr(request, change->number, change->stat, change->flags, change->file);
        break;
    case CHANGE_OPEN:
        ops_open(request, change->number, change->file);
        break;
    case CHANGE_CREATE:
        ops_create(request, change->number, change->bytes, (mode_t)change->flags, change->file);
        break;
    case CHANGE_WRITE:
        ops_write(request, change->number, change->bytes, change->size, change->offset,
                  change->file);
        break;
    case CHANGE_FALLOCATE:
        ops_fallocate(request, change->number, change->flags, change->offset, change->length,
                      change->file);
        break;
    }
    /* If the handler has not replied, its operation is the newest. */
    if (inode != NULL && mount->ops != NULL && mount->ops->request == request) {
        mount->ops->changing = inode;
    }
}

/* A replacement that lacks these bytes must not be stored by its close. */
static void note_failure(const struct change *change)
{
    if (change->kind == CHANGE_WRITE) {
        data_note_failed_write(description_of(change->file)->data, (uint64_t)change->offset,
                               change->size, EIO);
    }
}

static void admit(fuse_req_t request, const struct change *change);

static void ownership_granted(fuse_req_t request, struct shm_call *call)
{
    admit(request, call->change); /* the caller may have lost a lock meanwhile */
    free(call->change);
}

static void ownership_refused(void *arg)
{
    struct change *change = arg;
    note_failure(change);
    if (change->kind == CHANGE_WRITE && change->file->writepage) {
        const struct description *description = description_of(change->file);
        pages_drop(description->data->mount, description->knode); /* the page has refused bytes */
    }
    free(change);
}

/* The working copy of the file whose bytes or size it changes; or NULL. */
static const struct data *find_changed(struct mount *mount, const struct change *change)
{
    if (change->kind == CHANGE_OPEN && (change->file->flags & O_TRUNC)) {
        const struct knode *knode = knode_find(mount, change->number);
        return knode != NULL ? knode->inode->data : NULL;
    }
    bool keeps_bytes = change->kind == CHANGE_SETATTR && !(change->flags & FUSE_SET_ATTR_SIZE);
    const struct inode *inode = keeps_bytes ? NULL : inode_of(mount, change);
    return inode != NULL ? inode->data : NULL;
}

static void handle_as_owner(fuse_req_t request, pid_t thread, const struct change *change)
{
    struct ownership *ownership = database_find_unowned(find_changed(mount_of(request), change));
    if (ownership == NULL) {
        handle(request, thread, change);
        return;
    }
    bool is_direct = change->kind == CHANGE_WRITE && !change->file->writepage &&
                     description_of(change->file)->caching == CACHING_DIRECT;
    struct shm_call call = { .handle = ownership_granted,
                             .change = copy_change(change),
                             .on_refused = ownership_refused,
                             .holds_pages = !is_direct };
    database_admit_change(request, &call, ownership);
}

static void parked_finish(struct op *op)
{
    free(OP_STATE(struct parked, op)->change);
}

static void parked_woken(struct op *op, int error)
{
    struct parked *self = OP_STATE(struct parked, op);
    enum write_verdict verdict = judge_change(op->mount, op->thread, self->change);
    if (error != 0 || verdict == WRITE_REFUSE) {
        note_failure(self->change);
        op_fail(op, error != 0 ? error : EIO);
    } else if (verdict == WRITE_WAIT) {
        op_queue_wait(op, &op->mount->fence.waiters, OP_UNTIL_DEADLINE, parked_woken);
    } else {
        struct parked copy = *self;
        self->change = NULL;
        fuse_req_interrupt_func(op->request, NULL, NULL);
        op_free(op);
        handle_as_owner(copy.op.request, copy.op.thread, copy.change);
        free(copy.change);
    }
}

static struct parked *park(fuse_req_t request, const struct change *change)
{
    struct parked *self = OP_START(struct parked, request, parked_finish);
    self->change = copy_change(change);
    self->op.locked[0] = change->kind == CHANGE_CREATE ? change->number : 0;
    return self;
}

/* The kernel writes mapped pages back in nobody's name, so they count as their opener's. It drops a
 * page whose write fails, so they never wait for a suspended lock; the guard of their store does. */
static void admit(fuse_req_t request, const struct change *change)
{
    bool is_page = change->kind == CHANGE_WRITE && change->file->writepage;
    pid_t thread =
        is_page ? description_of(change->file)->opener.process.thread : fuse_req_ctx(request)->pid;
    enum write_verdict verdict = judge_change(mount_of(request), thread, change);
    if (verdict == WRITE_REFUSE) {
        note_failure(change);
        fuse_reply_err(request, EIO);
    } else if (verdict == WRITE_WAIT && !is_page) {
        parked_woken(&park(request, change)->op, 0);
    } else {
        handle_as_owner(request, thread, change);
    }
}

/* If the check has no answer, the first fault or the store decides. */
static void owners_checked(struct op *op, int error)
{
    parked_woken(op, error == ETXTBSY || error == EINTR ? error : 0);
}

static void admit_unowned(fuse_req_t request, const struct change *change, enum owner_scope scope)
{
    struct mount *mount = mount_of(request);
    const struct knode *knode = knode_find(mount, change->number);
    const struct data *data = knode != NULL ? knode->inode->data : NULL;
    struct owner_check owners = { 0 };
    bool is_known = data != NULL &&
                    (data_is_unstored(data) || (data->ownerships > 0 && scope == OWNER_FOR_O_RDWR));
    if (knode != NULL && !is_known) {
        owner_check_add_inode(&owners, mount, knode->inode, scope);
    }
    if (owners.count == 0) {
        admit(request, change);
        return;
    }
    struct parked *self = park(request, change);
    self->owners = owners;
    op_await_unowned(&self->op, &self->owners, holder_locks(mount), owners_checked);
}

void gate_setattr(fuse_req_t request, fuse_ino_t number, struct stat *stat, int to_set,
                  struct fuse_file_info *file)
{
    struct change change = { CHANGE_SETATTR, number, file, stat, .flags = to_set };
    if (revisit_is_visitor(mount_of(request), fuse_req_ctx(request)->pid)) {
        ops_setattr_of_visitor(request, number);
    } else if ((to_set & FUSE_SET_ATTR_SIZE) && file == NULL) {
        admit_unowned(request, &change, OWNER_FOR_CHANGE);
    } else {
        admit(request, &change);
    }
}

void gate_open(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file)
{
    int flags = file->flags & (O_ACCMODE | O_TRUNC);
    if (flags == O_RDONLY) {
        ops_open(request, number, file);
    } else {
        admit_unowned(request, &(struct change){ CHANGE_OPEN, number, .file = file },
                      flags == O_RDWR ? OWNER_FOR_O_RDWR : OWNER_FOR_CHANGE);
    }
}

void gate_create(fuse_req_t request, fuse_ino_t parent, const char *name, mode_t mode,
                 struct fuse_file_info *file)
{
    admit(request, &(struct change){ CHANGE_CREATE, parent, file, .bytes = name,
                                     .size = strlen(name) + 1, .flags = (int)mode });
}

void gate_write(fuse_req_t request, fuse_ino_t number, const char *bytes, size_t size, off_t offset,
                struct fuse_file_info *file)
{
    admit(request, &(struct change){ CHANGE_WRITE, number, file, .bytes = bytes, .size = size,
                                     .offset = offset });
}

void gate_fallocate(fuse_req_t request, fuse_ino_t number, int mode, off_t offset, off_t length,
                    struct fuse_file_info *file)
{
    admit(request, &(struct change){ CHANGE_FALLOCATE, number, file, .offset = offset,
                                     .length = length, .flags = mode });
}
