/* Every request and reply passes here, so no handler sees a handle of an earlier worker, a change
 * that one may have begun, or a request that a stop forbids.
 *
 * An error alone does not stop a script. A shell takes a failed read for the end of the file in
 * `while read`, and a failed listing for the end of the directory in `*`. Many programs ignore a
 * failed write, and a pipeline or a loop hides the failure of any call. So a call that a crash
 * makes fail stops the mount, unless it only closes or syncs. A former lock holder is fenced
 * instead, but what it fails to read stops the mount too, because others may be waiting for its
 * output.
 *
 * For the same reason, a stop refuses no read, and a listing fails only after its last entry. It
 * refuses no lookup or page either, because the kernel would drop those for all processes. */
#include "recovery_private.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "fsformat/accept_xattr.h"
#include "fsformat/run_ioctl.h"
#include "fuse/file/pages.h"
#include "fuse/past/past_inode.h"
#include "fuse/sys/caller.h"
#include "fuse/sys/system.h"

enum { REPEATS_MAX = 2 }; /* the request itself may be what crashes the workers */

enum effect {
    EFFECT_NONE,  /* it needs no reply, or must always get the usual one */
    EFFECT_LOOKS, /* at names or attributes */
    EFFECT_OPENS,
    EFFECT_READS,
    EFFECT_SYNCS,
    EFFECT_LOCKS,
    EFFECT_CHANGES,
};

struct held_request {
    struct list link;
    struct fuse_in_header *message;
};

static void *arguments_of(struct fuse_in_header *request)
{
    return request + 1;
}

static bool is_ioctl(struct fuse_in_header *request, unsigned command)
{
    const struct fuse_ioctl_in *ioctl = arguments_of(request);
    return request->opcode == FUSE_IOCTL && ioctl->cmd == command;
}

static bool is_acceptance(struct fuse_in_header *request)
{
    const struct fuse_getxattr_in *get = arguments_of(request);
    return request->opcode == FUSE_GETXATTR && get->size == 0 &&
           strcmp((const char *)(get + 1), ACCEPT_LOSSES_XATTR) == 0;
}

static enum effect effect_of(struct fuse_in_header *request)
{
    const struct fuse_open_in *open = arguments_of(request);
    const struct fuse_lk_in *lock = arguments_of(request);
    const struct fuse_setattr_in *set = arguments_of(request);
    switch (request->opcode) {
    case FUSE_DESTROY:
    case FUSE_INTERRUPT:
    case FUSE_FORGET:
    case FUSE_BATCH_FORGET:
    case FUSE_FLUSH:
    case FUSE_RELEASE:
    case FUSE_RELEASEDIR:
    case FUSE_GETLK:
        return EFFECT_NONE;
    case FUSE_LOOKUP:
    case FUSE_GETATTR:
    case FUSE_READLINK:
    case FUSE_STATFS:
    case FUSE_OPENDIR:
    case FUSE_LISTXATTR:
    case FUSE_POLL:
    case FUSE_LSEEK:
    case OPCODE_STATX:
        return EFFECT_LOOKS;
    case FUSE_GETXATTR: /* a repeated acceptance would cover the next crash too */
        return is_acceptance(request) ? EFFECT_SYNCS : EFFECT_LOOKS;
    case FUSE_IOCTL:
        return is_ioctl(request, RUN_IOCTL_SETTLE) ? EFFECT_SYNCS : EFFECT_LOOKS;
    case FUSE_SETATTR: /* that of the visitor sets nothing (ops/revisit.c) */
        return set->valid & ~(uint32_t)(FATTR_CTIME | FATTR_KILL_SUIDGID) ? EFFECT_CHANGES
                                                                          : EFFECT_LOOKS;
    case FUSE_OPEN:
        return open->flags & O_TRUNC ? EFFECT_CHANGES : EFFECT_OPENS;
    case FUSE_READ:
    case FUSE_READDIR:
    case FUSE_READDIRPLUS:
        return EFFECT_READS;
    case FUSE_FSYNC:
    case FUSE_FSYNCDIR:
        return EFFECT_SYNCS;
    case FUSE_SETLK:
    case FUSE_SETLKW:
        return lock->lk.type == F_UNLCK ? EFFECT_NONE : EFFECT_LOCKS;
    default:
        return EFFECT_CHANGES;
    }
}

/* The handle that the request's handler would use, or NULL. */
static uint64_t *handle_of(struct fuse_in_header *request)
{
    struct fuse_getattr_in *get = arguments_of(request);
    struct fuse_setattr_in *set = arguments_of(request);
    switch (request->opcode) {
    case FUSE_GETATTR:
        return get->getattr_flags & FUSE_GETATTR_FH ? &get->fh : NULL;
    case FUSE_SETATTR:
        return set->valid & FATTR_FH ? &set->fh : NULL;
    case FUSE_READ:
    case FUSE_WRITE:
    case FUSE_FALLOCATE:
    case FUSE_FLUSH:
    case FUSE_FSYNC:
    case FUSE_RELEASE:
    case FUSE_READDIR:
    case FUSE_READDIRPLUS:
    case FUSE_FSYNCDIR:
    case FUSE_RELEASEDIR:
    case FUSE_GETLK:
    case FUSE_SETLK:
    case FUSE_SETLKW:
        return arguments_of(request);
    default:
        return NULL;
    }
}

static bool writes_page(struct fuse_in_header *request)
{
    const struct fuse_write_in *write = arguments_of(request);
    return request->opcode == FUSE_WRITE && (write->write_flags & FUSE_WRITE_CACHE);
}

static bool lists(const struct fuse_in_header *request)
{
    return request->opcode == FUSE_READDIR || request->opcode == FUSE_READDIRPLUS;
}

static bool is_past(const struct mount *mount, const struct fuse_in_header *request)
{
    return mount->past != NULL && past_owns(mount, request->nodeid);
}

/* The children of notify/ only pretend to change files. */
static bool is_of_event_child(const struct mount *mount, const struct fuse_in_header *request)
{
    return request->pid != 0 && *ledger_event_child(mount->ledger) == (pid_t)request->pid;
}

/* No handler knows which event an earlier worker's child means. */
static bool is_of_orphan(const struct mount *mount, const struct fuse_in_header *request)
{
    const struct ledger_totals *totals = ledger_totals(mount->ledger);
    for (int i = 0; totals->recoveries > 0 && request->pid != 0 && i < LEDGER_EVENT_CHILDREN; i++) {
        if (totals->event_children[i] == (pid_t)request->pid) {
            return !is_of_event_child(mount, request);
        }
    }
    return false;
}

/* --- Calls that a crash makes fail */

static ssize_t end(struct mount *mount, const struct fuse_in_header *request, int error)
{
    requests_end(mount->ledger, mount->recovery->fd, request->unique, error);
    return -EAGAIN;
}

/* The caller may ignore the error, but `cairn lock` and `cairn run` above it must not. */
static void note_refusal(struct mount *mount, const struct fuse_in_header *request)
{
    fence_note_refusal(mount, (pid_t)request->pid);
    runs_note_loss(&mount->runs, (pid_t)request->pid);
    stop_remind(mount);
}

/* Ends a request that the crash has made impossible, or whose outcome is unknown. */
static ssize_t fail(struct mount *mount, struct fuse_in_header *request)
{
    const uint64_t *handle = handle_of(request);
    enum effect effect = effect_of(request);
    pid_t thread = (pid_t)request->pid;
    if (effect == EFFECT_NONE || effect == EFFECT_SYNCS) {
        return end(mount, request, EIO);
    }
    bool is_recorded = handle != NULL && handles_find(mount, *handle) != NULL;
    if (is_recorded && effect == EFFECT_CHANGES) {
        handles_lose_write(mount, *handle, thread);
    } else if (is_recorded && effect == EFFECT_LOCKS) {
        handles_lose_lock(mount, *handle, thread);
    } else if (is_recorded && effect == EFFECT_READS) {
        handles_lose_read(mount, *handle, thread);
    } else {
        host_log(LOG_ERR, "a call has failed, and may have taken effect reason=crash");
        stop_begin(mount, thread);
    }
    note_refusal(mount, request);
    return end(mount, request, EIO);
}

/* The end of a file that is gone is still known, and `tail -f` reads nothing else. */
static ssize_t fail_read(struct mount *mount, struct fuse_in_header *request)
{
    const struct fuse_read_in *read = arguments_of(request);
    const struct description *description = reopen_find(mount, read->fh);
    return read->offset >= description->data->meta.size ? end(mount, request, 0)
                                                        : fail(mount, request);
}

/* --- Calls that a stop or a lost lock forbids */

/* Such an open counts as a change, because the changes of a mapping cannot be refused. */
static bool opens_for_writing(struct fuse_in_header *request)
{
    const struct fuse_open_in *open = arguments_of(request);
    return request->opcode == FUSE_OPEN && (open->flags & O_ACCMODE) != O_RDONLY;
}

static bool is_hidden(struct mount *mount, const struct fuse_in_header *request)
{
    const struct knode *knode = stop_is_on(mount) ? knode_find(mount, request->nodeid) : NULL;
    return knode != NULL && stop_hides(mount, knode->inode);
}

static bool is_forbidden(struct mount *mount, struct fuse_in_header *request)
{
    enum effect effect = effect_of(request);
    bool changes = effect == EFFECT_CHANGES || opens_for_writing(request);
    enum fence_refusal refusal = effect == EFFECT_OPENS || effect == EFFECT_CHANGES
                                     ? fence_refuse_crashed(mount, (pid_t)request->pid, !changes)
                                     : FENCE_ADMITS;
    if (refusal == FENCE_REFUSES_FIRST_READ) {
        host_log(LOG_ERR, "a former lock holder was refused a file to read reason=crash");
        stop_begin(mount, (pid_t)request->pid);
    }
    if (refusal != FENCE_ADMITS) {
        return true;
    }
    if (changes || effect == EFFECT_SYNCS) {
        return stop_is_on(mount);
    }
    return effect == EFFECT_OPENS && is_hidden(mount, request);
}

/* A replacement that lacks these bytes must not be stored by its close. The writer may ignore the
 * error, so the file counts as lost. */
static void lose_write(struct mount *mount, const struct fuse_write_in *write, pid_t thread)
{
    struct data *data = description_of(&(struct fuse_file_info){ .fh = write->fh })->data;
    stop_note_loss(mount, stop_last_crash(mount), thread);
    if (!data->inode->is_detached) {
        stop_add_file(mount, data->inode, true);
    }
    data_note_failed_write(data, write->offset, write->size, EIO);
}

static ssize_t refuse(struct mount *mount, struct fuse_in_header *request)
{
    if (request->opcode == FUSE_WRITE) {
        lose_write(mount, arguments_of(request), (pid_t)request->pid);
    }
    note_refusal(mount, request);
    return end(mount, request, EIO);
}

static ssize_t accept_losses(struct mount *mount, const struct fuse_in_header *request)
{
    struct {
        struct fuse_out_header header;
        struct fuse_getxattr_out result;
    } reply = { .header = { sizeof reply, 0, request->unique } };
    if (system_is_owner(request->uid)) {
        recovery_accept(mount, (pid_t)request->pid);
    } else if (stop_is_on(mount)) {
        return end(mount, request, EPERM);
    }
    requests_reply(mount->ledger, mount->recovery->fd, &(struct iovec){ &reply, sizeof reply }, 1);
    return -EAGAIN;
}

static void find_past_reader(void *arg, uint64_t handle, const void *body)
{
    uint64_t *knode_and_handle = arg;
    if (((const struct handle_record *)body)->knode == knode_and_handle[0]) {
        knode_and_handle[1] = handle;
    }
}

/* The inodes of the past do not return, so this fstat gets ESTALE, and cat gives up before it
 * reads. */
static void note_past_fstat(struct mount *mount, const struct fuse_in_header *request)
{
    uint64_t knode_and_handle[] = { request->nodeid, UINT64_MAX };
    ledger_visit(mount->ledger, LEDGER_HANDLE, find_past_reader, knode_and_handle);
    if (knode_and_handle[1] < ledger_first_number(mount->ledger) &&
        caller_gave((pid_t)request->pid) != CALLER_GAVE_NAME) {
        handles_lose_read(mount, knode_and_handle[1], (pid_t)request->pid);
    }
}

static bool is_retired(struct mount *mount, const struct fuse_in_header *request)
{
    const struct knode *knode = knode_find(mount, request->nodeid);
    return knode != NULL && !list_is_empty(&knode->descriptions) &&
           pages_data(knode)->role == DATA_OLD_VERSION;
}

/* Until the drops have shown whether the mount must stop. A truncation keeps the kernel from
 * writing its file's pages, so it is sent to another knode instead. */
static ssize_t hold(struct mount *mount, struct fuse_in_header *request)
{
    if (effect_of(request) == EFFECT_CHANGES && is_retired(mount, request)) {
        return end(mount, request, ESTALE);
    }
    struct held_request *held = MEM_NEW(struct held_request);
    held->message = mem_dup(request, request->len);
    list_append(&mount->recovery->held, &held->link);
    return -EAGAIN;
}

/* For a request after a crash, whose handle is translated. */
static ssize_t apply_stop(struct mount *mount, struct fuse_in_header *request)
{
    enum effect effect = effect_of(request);
    if (request->opcode == FUSE_GETATTR && is_past(mount, request)) {
        note_past_fstat(mount, request);
    }
    if (lists(request) && is_hidden(mount, request)) {
        note_refusal(mount, request); /* see ends_hidden_listing */
    }
    if (effect == EFFECT_NONE || effect == EFFECT_LOOKS || effect == EFFECT_READS ||
        writes_page(request) || is_of_event_child(mount, request)) {
        return request->len;
    }
    if (mount->recovery->drops > 0) {
        return hold(mount, request);
    }
    if (is_acceptance(request)) {
        return accept_losses(mount, request);
    }
    if (is_ioctl(request, RUN_IOCTL_SETTLE) &&
        (stop_is_on(mount) || runs_have_loss(&mount->runs, (pid_t)request->pid))) {
        return end(mount, request, ENOTRECOVERABLE);
    }
    return is_forbidden(mount, request) ? refuse(mount, request) : (ssize_t)request->len;
}

/* --- Handles of earlier workers */

static ssize_t admit_old_directory(struct mount *mount, struct fuse_in_header *request,
                                   uint64_t *handle)
{
    const struct fuse_read_in *read = arguments_of(request);
    struct dir *dir =
        listings_reopen(mount, *handle, request->nodeid, lists(request) ? &read->offset : NULL);
    if (dir == NULL) {
        return fail(mount, request);
    }
    *handle = (uintptr_t)dir;
    return apply_stop(mount, request);
}

static ssize_t admit_old_file(struct mount *mount, struct fuse_in_header *request, uint64_t *handle)
{
    const struct description *description = reopen_find(mount, *handle);
    if (description == NULL) {
        return fail(mount, request);
    }
    enum handle_loss loss = handles_find(mount, *handle)->loss;
    enum effect effect = effect_of(request);
    if (loss == LOSS_FILE && (effect == EFFECT_NONE || effect == EFFECT_SYNCS) &&
        request->opcode != FUSE_GETLK) {
        return end(mount, request, 0); /* it has nothing to store or to unlock */
    }
    if (loss <= LOSS_FILE && effect == EFFECT_READS && reopen_lacks_bytes(description)) {
        return fail_read(mount, request);
    }
    if (loss != LOSS_NONE && effect != EFFECT_LOOKS &&
        (loss != LOSS_FILE || effect != EFFECT_READS)) {
        return fail(mount, request);
    }
    *handle = (uintptr_t)description;
    return apply_stop(mount, request);
}

static ssize_t admit_release(struct mount *mount, struct fuse_in_header *request, uint64_t *handle)
{
    uint64_t first = ledger_first_number(mount->ledger);
    uintptr_t open = *handle >= first ? *handle - first : (uintptr_t)reopen_find(mount, *handle);
    handles_release(mount, *handle);
    if (request->opcode == FUSE_RELEASEDIR) {
        listings_release(mount, *handle);
    }
    *handle = open;
    return open != 0 ? (ssize_t)request->len : end(mount, request, 0);
}

static ssize_t admit(struct mount *mount, struct fuse_in_header *request)
{
    uint64_t first = ledger_first_number(mount->ledger);
    uint64_t *handle = handle_of(request);
    if (request->opcode == FUSE_RELEASE || request->opcode == FUSE_RELEASEDIR) {
        return admit_release(mount, request, handle);
    }
    if (is_of_orphan(mount, request) && effect_of(request) != EFFECT_NONE) {
        return end(mount, request, ENOMEM); /* after other errors, the kernel drops the dentry */
    }
    if (handle != NULL && *handle < first) {
        bool is_directory = lists(request) || request->opcode == FUSE_FSYNCDIR;
        return (is_directory ? admit_old_directory : admit_old_file)(mount, request, handle);
    }
    if (handle != NULL) {
        *handle -= first;
    }
    return first > 0 ? apply_stop(mount, request) : (ssize_t)request->len;
}

/* As after a timeout, a change that fails here may have happened. */
static ssize_t repeat(struct mount *mount, uint64_t unique, struct fuse_in_header *request)
{
    struct kept_request *kept = ledger_find(mount->ledger, LEDGER_REQUEST, unique);
    memcpy(request, kept->bytes, sizeof kept->bytes);
    enum effect effect = effect_of(request);
    if (effect == EFFECT_NONE || is_of_orphan(mount, request)) {
        return admit(mount, request);
    }
    bool may_repeat = effect != EFFECT_CHANGES && !is_acceptance(request) &&
                      request->len <= sizeof kept->bytes && kept->repeats++ < REPEATS_MAX;
    return may_repeat ? admit(mount, request) : fail(mount, request);
}

bool recovery_has_requests(const struct mount *mount)
{
    const struct recovery *self = mount->recovery;
    return self->inherited_next < self->inherited_count ||
           (self->drops == 0 && !list_is_empty(&self->held));
}

ssize_t recovery_read(struct mount *mount, void *bytes, size_t capacity)
{
    struct recovery *self = mount->recovery;
    if (self->inherited_next < self->inherited_count) {
        return repeat(mount, self->inherited[self->inherited_next++], bytes);
    }
    if (recovery_has_requests(mount)) {
        struct held_request *held =
            container_of(list_take_first(&self->held), struct held_request, link);
        memcpy(bytes, held->message, held->message->len);
        mem_free(held->message);
        mem_free(held);
        return apply_stop(mount, bytes);
    }
    ssize_t size = requests_read(mount->ledger, self->fd, bytes, capacity);
    return size > 0 ? admit(mount, bytes) : size;
}

/* --- Replies */

/* Puts the worker's number into the handle that the reply gives out, and returns it; or 0. */
static uint64_t stamp_handle(struct mount *mount, const struct fuse_in_header *request,
                             const struct iovec *body)
{
    bool creates = request->opcode == FUSE_CREATE || request->opcode == OPCODE_TMPFILE;
    if (!creates && request->opcode != FUSE_OPEN && request->opcode != FUSE_OPENDIR) {
        return 0;
    }
    struct fuse_open_out *opened = (void *)((struct fuse_entry_out *)body->iov_base + creates);
    CHECK(opened->fh >> LEDGER_WORKER_SHIFT == 0);
    opened->fh += ledger_first_number(mount->ledger);
    if ((request->opcode != FUSE_OPENDIR || is_past(mount, request)) &&
        !is_of_event_child(mount, request)) {
        handles_add(mount, opened->fh, request);
    }
    return opened->fh;
}

/* An error at the start would make the directory look empty to a glob, or to a server that reloads
 * its configuration. At the end, it still reaches the callers that check, such as tar and rsync. */
static bool ends_hidden_listing(struct mount *mount, const struct fuse_in_header *request,
                                const struct fuse_out_header *reply)
{
    return lists(request) && reply->error == 0 && reply->len == sizeof *reply &&
           is_hidden(mount, request);
}

/* The read's own load has found that the bytes of a reopened description are gone. */
static bool is_lost_read(const struct mount *mount, struct fuse_in_header *request,
                         const struct fuse_out_header *reply)
{
    const struct description *description = request->opcode == FUSE_READ && reply->error != 0
                                                ? reopen_find(mount, *handle_of(request))
                                                : NULL;
    return description != NULL && reopen_lacks_bytes(description);
}

ssize_t recovery_reply(struct mount *mount, const struct iovec *parts, int count)
{
    const struct fuse_out_header *reply = parts[0].iov_base;
    struct kept_request *kept = ledger_find(mount->ledger, LEDGER_REQUEST, reply->unique);
    struct fuse_in_header *request = kept != NULL ? &kept->header : NULL;
    handles_settle(mount);
    if (request == NULL) {
        return requests_reply(mount->ledger, mount->recovery->fd, parts, count);
    }
    if (lists(request) && reply->error == 0 && !is_past(mount, request)) {
        listings_note(mount, *handle_of(request));
    }
    if (ends_hidden_listing(mount, request, reply)) {
        end(mount, request, EIO);
        return sizeof *reply;
    }
    if (is_lost_read(mount, request, reply)) {
        fail_read(mount, request);
        return sizeof *reply;
    }
    uint64_t handle = reply->error == 0 && count > 1 ? stamp_handle(mount, request, &parts[1]) : 0;
    ssize_t size = requests_reply(mount->ledger, mount->recovery->fd, parts, count);
    if (size < 0 && handle != 0) {
        handles_release(mount, handle);
    }
    return size;
}
