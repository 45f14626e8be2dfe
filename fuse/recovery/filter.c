/* Every request and reply passes here, so no handler sees a handle of an earlier worker, a change
 * that one may have begun, or a request that a ban or a stop forbids.
 *
 * An error alone does not stop a script. A shell takes a failed read for the end of the file in
 * `while read`, and a failed listing for the end of the directory in `*`. Many programs ignore a
 * failed write, and a pipeline or a loop hides the failure of any call. So whoever gets an error from
 * a crash or a stop is banned as well, unless the call only closes or syncs.
 *
 * For the same reason, no read is refused, and a listing fails only after its last entry. No lookup
 * or page is refused either, because the kernel would drop that name or page for all processes. */
#include "recovery_private.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "fsformat/accept_xattr.h"
#include "fsformat/run_ioctl.h"
#include "fuse/file/unstored.h"
#include "fuse/past/past_inode.h"
#include "fuse/sys/process.h"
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

/* --- Requests */

static ssize_t end(struct mount *mount, const struct fuse_in_header *request, int error)
{
    requests_end(mount->ledger, mount->recovery->fd, request->unique, error);
    return -EAGAIN;
}

static void ban_caller(struct mount *mount, const struct fuse_in_header *request, enum ban ban)
{
    pid_t thread = (pid_t)request->pid, session = process_session(thread);
    if (session == SESSION_HIDDEN && thread != 0) {
        return; /* the caller of a read-ahead or of asynchronous I/O may be gone */
    }
    fence_note_refusal(mount, thread);
    bans_add(mount, session, thread, ban);
    handles_ban_openers(mount, request->nodeid, thread);
}

/* Ends a request that the crash has made impossible. */
static ssize_t fail(struct mount *mount, struct fuse_in_header *request)
{
    const uint64_t *handle = handle_of(request);
    enum effect effect = effect_of(request);
    if (handle != NULL && request->opcode == FUSE_WRITE) {
        handles_lose_write(mount, *handle, (pid_t)request->pid, writes_page(request));
        if (!writes_page(request)) {
            ban_caller(mount, request, BAN_USE);
        }
    } else if (handle != NULL && effect == EFFECT_LOCKS) {
        handles_lose_lock(mount, *handle, (pid_t)request->pid);
    } else if (effect != EFFECT_NONE && effect != EFFECT_SYNCS) {
        ban_caller(mount, request, BAN_CHANGES);
    }
    bool releases = request->opcode == FUSE_RELEASE || request->opcode == FUSE_RELEASEDIR;
    return end(mount, request, releases ? 0 : EIO);
}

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

/* A lock's former holder is banned by its first refusal, because its script outlasts the tenure. */
static bool is_forbidden(struct mount *mount, struct fuse_in_header *request)
{
    enum effect effect = effect_of(request);
    if ((effect == EFFECT_OPENS || effect == EFFECT_CHANGES) &&
        fence_has_crashed(mount, (pid_t)request->pid)) {
        ban_caller(mount, request, BAN_CHANGES);
        return true;
    }
    enum ban ban = bans_judge(mount, (pid_t)request->pid);
    if (effect == EFFECT_CHANGES || effect == EFFECT_SYNCS || opens_for_writing(request)) {
        return ban != BAN_NONE || stop_is_on(mount);
    }
    return (ban == BAN_USE && effect != EFFECT_READS) ||
           (effect == EFFECT_OPENS && is_hidden(mount, request));
}

/* The caller may ignore the error, and must not go on when the losses are accepted. */
static void note_refusal(struct mount *mount, struct fuse_in_header *request)
{
    pid_t thread = (pid_t)request->pid, session = process_session(thread);
    enum ban ban = request->opcode == FUSE_WRITE ? BAN_USE : BAN_CHANGES;
    bool is_gone = session == SESSION_HIDDEN && thread != 0;
    fence_note_refusal(mount, thread);
    stop_remind(mount);
    if (stop_is_on(mount) && effect_of(request) != EFFECT_SYNCS && !is_gone &&
        bans_judge(mount, thread) < ban) {
        bans_add_refused(mount, session, thread, ban);
    }
}

/* A replacement that lacks these bytes must not be stored by its close. The writer may ignore the
 * error, so the file counts as lost. Its script may be in the session of the file's opener. */
static void lose_write(struct mount *mount, const struct fuse_write_in *write, pid_t thread)
{
    struct description *description = description_of(&(struct fuse_file_info){ .fh = write->fh });
    struct data *data = description->data;
    stop_note_loss(mount, stop_last_crash(mount), thread);
    if (stop_is_on(mount)) {
        bans_add_refused(mount, description->opener.session, description->opener.process.thread,
                         BAN_USE);
    }
    if (!data->inode->is_detached) {
        stop_add_file(mount, stop_identify(data->inode, true), data->inode->path);
    }
    data_note_failed_write(data, write->offset, write->size, EIO);
}

static ssize_t refuse(struct mount *mount, struct fuse_in_header *request)
{
    if (is_ioctl(request, RUN_IOCTL_SETTLE)) {
        return end(mount, request, ENOTRECOVERABLE);
    }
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
    if (bans_judge(mount, (pid_t)request->pid) != BAN_NONE) {
        reply.result.size = ACCEPT_STILL_BANNED;
    }
    requests_reply(mount->ledger, mount->recovery->fd, &(struct iovec){ &reply, sizeof reply }, 1);
    return -EAGAIN;
}

/* For a request that has no earlier worker's handle. One for a retired knode gets ESTALE from its
 * handler. It must not be held, because a truncation keeps the kernel from writing that file's pages. */
static ssize_t apply_bans(struct mount *mount, struct fuse_in_header *request)
{
    struct recovery *self = mount->recovery;
    enum effect effect = effect_of(request);
    pid_t thread = (pid_t)request->pid;
    if (effect != EFFECT_NONE && handles_is_user(mount, request->nodeid, thread) &&
        !(effect == EFFECT_LOOKS && handles_has_read_all(mount, request->nodeid, thread))) {
        ban_caller(mount, request, BAN_CHANGES); /* cat gives up at its fstat */
    }
    if (effect == EFFECT_NONE || effect == EFFECT_LOOKS || request->opcode == FUSE_READ ||
        writes_page(request)) {
        return request->len;
    }
    if (self->drops > 0 && effect != EFFECT_READS && knode_find(mount, request->nodeid) != NULL) {
        struct held_request *held = MEM_NEW(struct held_request);
        held->message = mem_dup(request, request->len);
        list_append(&self->held, &held->link);
        return -EAGAIN;
    }
    if (is_acceptance(request)) {
        return accept_losses(mount, request);
    }
    if (effect == EFFECT_READS && is_hidden(mount, request)) {
        note_refusal(mount, request); /* see ends_hidden_listing */
    }
    return is_forbidden(mount, request) ? refuse(mount, request) : (ssize_t)request->len;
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

static ssize_t admit(struct mount *mount, struct fuse_in_header *request)
{
    if (is_of_orphan(mount, request) && effect_of(request) != EFFECT_NONE) {
        return end(mount, request, ENOMEM); /* after other errors, the kernel drops the dentry */
    }
    uint64_t first = ledger_first_number(mount->ledger);
    uint64_t *handle = handle_of(request);
    if (handle != NULL) {
        if (request->opcode == FUSE_RELEASE) {
            handles_release(mount, *handle);
        }
        if (*handle < first) {
            return fail(mount, request);
        }
        if (effect_of(request) == EFFECT_LOCKS) {
            handles_note_lock(mount, *handle);
        }
        *handle -= first;
    }
    return first > 0 && !is_of_event_child(mount, request) ? apply_bans(mount, request)
                                                           : (ssize_t)request->len;
}

/* As after a timeout, a change that fails here may have happened. */
static ssize_t repeat(struct mount *mount, uint64_t unique, struct fuse_in_header *request)
{
    struct kept_request *kept = ledger_find(mount->ledger, LEDGER_REQUEST, unique);
    memcpy(request, kept->bytes, sizeof kept->bytes);
    enum effect effect = effect_of(request);
    bool may_repeat = (effect == EFFECT_LOOKS || effect == EFFECT_OPENS) &&
                      request->len <= sizeof kept->bytes && kept->repeats++ < REPEATS_MAX;
    return may_repeat || effect == EFFECT_NONE || is_of_orphan(mount, request)
               ? admit(mount, request)
               : fail(mount, request);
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
        return apply_bans(mount, bytes);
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
    if (request->opcode != FUSE_OPENDIR && !is_of_event_child(mount, request) &&
        (mount->past == NULL || !past_owns(mount, request->nodeid))) {
        handles_add(mount, opened->fh, request->unique);
    }
    return opened->fh;
}

/* An error at the start would make the directory look empty to a glob, or to a server that reloads
 * its configuration. At the end, it still reaches the callers that check, such as tar and rsync. */
static bool ends_hidden_listing(struct mount *mount, const struct fuse_in_header *request,
                                const struct fuse_out_header *reply)
{
    return (request->opcode == FUSE_READDIR || request->opcode == FUSE_READDIRPLUS) &&
           reply->error == 0 && reply->len == sizeof *reply && is_hidden(mount, request);
}

ssize_t recovery_reply(struct mount *mount, const struct iovec *parts, int count)
{
    const struct fuse_out_header *reply = parts[0].iov_base;
    const struct kept_request *kept = ledger_find(mount->ledger, LEDGER_REQUEST, reply->unique);
    bool has_body = kept != NULL && reply->error == 0 && count > 1;
    uint64_t handle = has_body ? stamp_handle(mount, &kept->header, &parts[1]) : 0;
    unstored_settle(mount);
    if (kept != NULL && ends_hidden_listing(mount, &kept->header, reply)) {
        requests_end(mount->ledger, mount->recovery->fd, reply->unique, EIO);
        return sizeof *reply;
    }
    ssize_t size = requests_reply(mount->ledger, mount->recovery->fd, parts, count);
    if (size < 0 && handle != 0) {
        handles_release(mount, handle);
    }
    return size;
}
