/* /dev/fuse for a host that mounts with -o recover. The production filter (fuse/recovery/filter.c)
 * reads the kernel's wire format, so each request is encoded as far as the filter looks at it. The
 * handler then gets the model's request, with the handle that the filter has left in the message.
 *
 * Checks:
 *   no handler gets a change twice, a request that has its reply, or an earlier worker's handle
 *   no lookup fails because of one or two crashes
 *   at each reply, the ledger has every file with acknowledged changes that are not stored */
#include "fuse/sys/device.h"

#include <string.h>

#include "fuse/file/unstored.h"
#include "fuse/keeper/requests.h"
#include "fuse/recovery/mount_recovery.h"

/* syslog.h and base/logger.h both define these. */
#undef LOG_INFO
#undef LOG_DEBUG
#include "sim/mount/machine.h"
#include "sim/mount/vfs_private.h"

struct message {
    struct fuse_in_header header;
    union {
        char bytes[REQUEST_KEPT_BYTES];
        struct fuse_getattr_in get;
        struct fuse_setattr_in set;
        struct fuse_open_in open;
        struct fuse_write_in write; /* all other handles and offsets are in the same place */
        struct fuse_lk_in lock;
        struct fuse_rename_in rename;
    };
};

enum { FUSE_FLOCK = FUSE_SETLKW };
#define X(name) FUSE_##name,
static const uint32_t wire_opcodes[] = { VFS_OPCODES(X) };
#undef X

static bool opens(const struct fuse_req *request)
{
    return request->opcode == VFS_OPEN || request->opcode == VFS_CREATE ||
           request->opcode == VFS_OPENDIR;
}

static bool reads(const struct fuse_req *request)
{
    return request->opcode == VFS_READ || request->opcode == VFS_READDIRPLUS;
}

static bool is_change(const struct fuse_req *request)
{
    switch (request->opcode) {
    case VFS_OPEN:
        return request->info.flags & O_TRUNC;
    case VFS_SETATTR:
        return request->flags & ~FUSE_SET_ATTR_CTIME;
    case VFS_LOOKUP:
    case VFS_FORGET:
    case VFS_GETATTR:
    case VFS_READLINK:
    case VFS_OPENDIR:
    case VFS_RELEASEDIR:
    case VFS_FSYNCDIR:
    case VFS_FLUSH:
    case VFS_FSYNC:
    case VFS_RELEASE:
    case VFS_SETLK:
    case VFS_FLOCK:
        return false;
    default:
        return !reads(request);
    }
}

static uint64_t *handle_in(struct message *message, const struct fuse_req *request)
{
    return !request->has_info || opens(request) ? NULL
           : request->opcode == VFS_GETATTR     ? &message->get.fh
           : request->opcode == VFS_SETATTR     ? &message->set.fh
                                                : &message->write.fh;
}

/* Ends the message with the name, at this offset in its arguments. Returns the offset after it. */
static size_t add_name(struct message *message, size_t offset, const char *name)
{
    size_t end = offset + strlen(name) + 1;
    message->header.len = (uint32_t)(sizeof message->header + end);
    CHECK(message->header.len <= REQUEST_KEPT_BYTES);
    memcpy(message->bytes + offset, name, end - offset);
    return end;
}

static struct message encode(const struct fuse_req *request)
{
    struct message message = { .header = { .len = sizeof message.header + sizeof message.set,
                                           .opcode = wire_opcodes[request->opcode],
                                           .unique = request->unique,
                                           .nodeid = request->number,
                                           .pid = (uint32_t)request->ctx.pid } };
    uint64_t *handle = handle_in(&message, request);
    if (handle) {
        *handle = request->kernel_handle;
    }
    if (request->opcode == VFS_CREATE) {
        add_name(&message, sizeof(struct fuse_create_in), request->name);
    } else if (request->opcode == VFS_UNLINK) {
        add_name(&message, 0, request->name);
    } else if (request->opcode == VFS_RENAME) {
        message.rename.newdir = request->other_number;
        add_name(&message, add_name(&message, sizeof message.rename, request->name),
                 request->other_name);
    }
    if (opens(request)) {
        message.open.flags = (uint32_t)request->info.flags;
    } else if (request->opcode == VFS_GETATTR) {
        message.get.getattr_flags = handle ? FUSE_GETATTR_FH : 0;
    } else if (request->opcode == VFS_SETATTR) {
        message.set.valid = (handle ? FATTR_FH : 0) | (is_change(request) ? FATTR_MODE : 0);
    } else if (request->opcode == VFS_WRITE || reads(request)) {
        message.write.offset = (uint64_t)request->offset;
        message.write.size = (uint32_t)request->count;
    } else if (request->opcode == VFS_SETLK) {
        message.lock.lk.type = (uint32_t)request->lock.l_type;
    } else if (request->opcode == VFS_FLOCK) {
        message.lock.lk.type = request->flags & LOCK_UN ? F_UNLCK : F_WRLCK;
    }
    return message;
}

static struct fuse_req *find_unanswered(const struct vfs *vfs, uint64_t unique)
{
    LIST_FOR(link, &vfs->unanswered)
    {
        if (container_of(link, struct fuse_req, link)->unique == unique) {
            return container_of(link, struct fuse_req, link);
        }
    }
    return NULL;
}

/* --- fuse/sys/device.h */

ssize_t device_read(int fd, const struct iovec *parts, int count)
{
    struct machine *machine = machine_current();
    struct fuse_req *request = vfs_read_request(machine->vfs);
    if (!request) {
        return -EAGAIN;
    }
    request->unique = machine->vfs->request_count;
    request->kernel_handle = request->info.fh;
    request->first_worker = machine->vfs->worker;
    struct message message = encode(request);
    memcpy(parts[0].iov_base, &message, message.header.len);
    machine_may_crash(machine);
    return message.header.len;
}

static void check_unstored(struct vfs *vfs)
{
    const struct mount *mount = vfs->mount;
    if (ledger_count(mount->ledger, LEDGER_UNLINK) != mount->pool.unlinks.count) {
        vfs_fail(vfs, "crash: the ledger lacks a deferred unlink");
    }
    LIST_FOR(link, &mount->pool.all)
    {
        const struct data *data = container_of(link, struct data, link);
        const struct unstored_record *record =
            ledger_find(mount->ledger, LEDGER_UNSTORED, data->inode->number);
        if (data_needs_commit(data) && !data_is_exclusive(data) &&
            (!record || (record->is_blank && data_size(data) > 0))) {
            vfs_fail(vfs, "crash: the ledger lacks the changes of %s", data->inode->path);
        }
    }
}

ssize_t device_write(int fd, const struct iovec *parts, int count)
{
    struct machine *machine = machine_current();
    const struct fuse_out_header *reply = parts[0].iov_base;
    struct fuse_req *request = find_unanswered(machine->vfs, reply->unique);
    machine_may_crash(machine);
    if (!request) {
        return -ENOENT;
    }
    if (count > 1) {
        const char *end = (const char *)parts[1].iov_base + parts[1].iov_len;
        request->info.fh = ((const struct fuse_open_out *)end)[-1].fh;
        hashtab_put(&machine->vfs->handles, request->info.fh, machine->vfs->mount);
    }
    if (request->handler == machine->vfs->mount) {
        check_unstored(machine->vfs);
        machine_note_unstored(machine, machine->vfs->mount);
    } else if (machine->vfs->worker > request->first_worker + 2) {
        machine->has_lost = true; /* it may be what crashes the workers */
    } else if (request->opcode == VFS_LOOKUP) {
        vfs_fail(machine->vfs, "crash: a lookup fails, which would detach a nested mount");
    }
    if (reply->error != 0 && request->has_info && !opens(request)) {
        machine_note_failed_call(machine, request->kernel_handle, reads(request));
    }
    machine_note_stop(machine, machine->vfs->mount);
    vfs_answer(request, -reply->error);
    machine_may_crash(machine);
    return reply->len;
}

bool device_awaits_reply(int fd, uint64_t unique)
{
    struct fuse_req *request = find_unanswered(machine_current()->vfs, unique);
    if (request) {
        request->is_interrupted = false;
    }
    return request != NULL;
}

/* --- The dispatcher */

struct fuse_req *vfs_filter_request(struct vfs *vfs)
{
    struct message message;
    if (recovery_read(vfs->mount, &message, sizeof message) < 0) {
        return NULL;
    }
    struct fuse_req *request = find_unanswered(vfs, message.header.unique);
    const uint64_t *handle = request ? handle_in(&message, request) : NULL;
    bool is_old = handle && hashtab_find(&vfs->handles, request->kernel_handle) != vfs->mount &&
                  *handle << 16 == request->kernel_handle << 16; /* no address is used twice */
    if (!request || is_old || (request->handler && is_change(request))) {
        vfs_fail(vfs, "crash: a handler gets %s",
                 !request ? "a request that has its reply"
                 : is_old ? "an earlier worker's handle"
                          : "a change for the second time");
        return NULL;
    }
    request->handler = vfs->mount;
    if (handle) {
        request->info.fh = *handle;
    } else if (opens(request)) {
        request->info = (struct fuse_file_info){ .flags = request->info.flags };
    }
    return request;
}

void vfs_filter_reply(struct fuse_req *request, int error)
{
    struct fuse_out_header header = { sizeof header, -error, request->unique };
    struct {
        struct fuse_entry_out entry;
        struct fuse_open_out open;
    } body = { .entry.nodeid = request->entry.ino, .open.fh = request->info.fh };
    struct iovec parts[] = { { &header, sizeof header }, { &body.open, sizeof body.open } };
    if (request->opcode == VFS_CREATE) {
        parts[1] = (struct iovec){ &body, sizeof body };
    }
    CHECK(recovery_reply(request->vfs->mount, parts, error == 0 && opens(request) ? 2 : 1) > 0);
}

void vfs_lose_worker(struct vfs *vfs)
{
    struct machine *machine = vfs->config.ctx;
    vfs->worker++;
    LIST_FOR_SAFE(link, &vfs->unanswered)
    {
        struct fuse_req *request = container_of(link, struct fuse_req, link);
        machine->has_lost |= is_change(request);
        request->on_interrupt = NULL;
        request->entry = (struct fuse_entry_param){ 0 };
        if (request->opcode == VFS_FORGET) {
            vfs_answer(request, 0);
        }
    }
}
