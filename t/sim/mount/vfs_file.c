/* The system calls that take descriptors (fs/fuse/file.c and readdir.c). */
#include "sim/mount/vfs_private.h"

#include <fcntl.h>
#include <string.h>

enum { DIRENTS_MAX = 20 }; /* in one reply, as in a page */

static struct fuse_req request_for(const struct vfs_file *file, enum vfs_opcode opcode)
{
    return (struct fuse_req){ .opcode = opcode,
                              .number = file->inode->number,
                              .has_info = true,
                              .info = { .fh = file->info.fh, .flags = file->flags } };
}

static int end_call(const struct vfs_file *file, const char *name, int result)
{
    vfs_caller()->worker = file->worker;
    return vfs_end_call(vfs_caller(), result, name ? name : file->dentry->name, NULL);
}

/* The owner of a process's fcntl locks is its table of descriptors. */
static uint64_t posix_owner(void)
{
    return (uint64_t)vfs_leader(vfs_caller())->pid;
}

/* --- Opening and closing */

static size_t find_slot(const struct vfs_process *leader, const struct vfs_file *file)
{
    size_t slot = 0;
    while (leader->files[slot] != file) {
        slot++;
        CHECK(slot < VFS_FILES_MAX);
    }
    return slot;
}

struct vfs_file *vfs_file_new(struct vfs_process *process, struct vfs_dentry *dentry, int flags,
                              const struct fuse_file_info *info)
{
    struct vfs *vfs = process->vfs;
    struct vfs_file *file = vfs_alloc(vfs, sizeof *file);
    *file = (struct vfs_file){ .dentry = dentry,
                               .inode = dentry->inode,
                               .info = *info,
                               .flags = flags & ~(O_CREAT | O_EXCL | O_TRUNC),
                               .references = 1,
                               .worker = process->worker,
                               .flock_owner = ++vfs->owners << 32 };
    CHECK(!info->cache_readdir); /* not modelled */
    dentry->refs++;
    struct vfs_process *leader = vfs_leader(process);
    size_t slot = find_slot(leader, NULL);
    leader->files[slot] = file;
    leader->descriptors[slot] = 1;
    bool is_truncated = vfs->truncates_in_open && (flags & O_TRUNC);
    if (is_truncated) { /* fuse_finish_open */
        file->inode->attr.st_size = 0;
        vfs_touch(vfs, file->inode);
    }
    if (is_truncated || !info->keep_cache) {
        vfs_drop_pages(&process->fiber, file->inode);
    }
    return file;
}

/* fput, after a descriptor has left the caller's table. Nobody waits for a RELEASE. */
static void put_file(struct vfs_file *file)
{
    struct vfs_process *process = vfs_leader(vfs_caller());
    for (size_t i = 0; i < VFS_FILES_MAX; i++) {
        process->files[i] =
            process->files[i] == file && process->descriptors[i] == 0 ? NULL : process->files[i];
    }
    if (--file->references > 0) {
        return;
    }
    struct fuse_req request =
        request_for(file, S_ISDIR(file->inode->attr.st_mode) ? VFS_RELEASEDIR : VFS_RELEASE);
    request.info.flock_release = file->has_flock;
    request.info.lock_owner = file->has_flock ? file->flock_owner : 0;
    request.pins = file->dentry;
    vfs_request_later(process->vfs, &request);
}

static void remove_descriptor(const struct vfs_file *file)
{
    struct vfs_process *leader = vfs_leader(vfs_caller());
    size_t slot = find_slot(leader, file);
    CHECK(leader->descriptors[slot] > 0);
    if (--leader->descriptors[slot] == 0 && leader->output == file) {
        leader->output = NULL;
    }
}

void vfs_file_release(struct vfs_file *file)
{
    remove_descriptor(file);
    put_file(file);
}

void vfs_dup(struct vfs_file *file)
{
    struct vfs_process *leader = vfs_leader(vfs_caller());
    leader->descriptors[find_slot(leader, file)]++;
    file->references++;
}

void vfs_redirect(struct vfs_file *file)
{
    struct vfs_process *leader = vfs_leader(vfs_caller());
    CHECK(!leader->output);
    leader->output = file;
    vfs_dup(file);
}

void vfs_map(struct vfs_file *file)
{
    file->references++;
}

void vfs_unmap(struct vfs_file *file)
{
    put_file(file);
}

/* filp_close. Only the FLUSH tells the daemon to end the process's fcntl locks. */
int vfs_close(struct vfs_file *file)
{
    struct vfs_process *process = vfs_caller();
    vfs_begin_call(process, "close", false);
    remove_descriptor(file);
    int error = 0;
    if (S_ISREG(file->inode->attr.st_mode) && !file->info.noflush) {
        struct fuse_req request = request_for(file, VFS_FLUSH);
        request.info.flags = 0;
        request.info.flush = 1;
        request.info.lock_owner = posix_owner();
        error = vfs_request(process, &request);
    }
    put_file(file);
    return end_call(file, NULL, error);
}

bool vfs_file_matches(const struct vfs_file *file, const struct shown_numbers *shown, int flags)
{
    return file && shown_numbers_have(shown, file->inode->attr.st_ino) &&
           (file->flags & (O_ACCMODE | O_APPEND)) == flags;
}

bool vfs_file_is_writable(const struct vfs_file *file, const struct shown_numbers *shown)
{
    return file && shown_numbers_have(shown, file->inode->attr.st_ino) &&
           (file->flags & O_ACCMODE) != O_RDONLY;
}

/* --- Reading */

static int ask_bytes(struct vfs_file *file, void *out, size_t size, off_t offset, bool is_direct)
{
    struct fuse_req request = request_for(file, VFS_READ);
    request.info.lock_owner = is_direct ? posix_owner() : 0;
    request.out = out;
    request.count = size;
    request.offset = offset;
    int error = vfs_request(vfs_caller(), &request);
    return error != 0 ? error : (int)request.done;
}

/* Returns whether new attributes have invalidated the pages while they were locked. */
static bool unlock_pages(struct vfs_inode *inode)
{
    bool is_dropped = inode->drops_read;
    inode->has_locked_pages = inode->drops_read = false;
    fiber_wake_all(&inode->waiters);
    return is_dropped;
}

/* fuse_readahead, from a page to the end of the file, or else fuse_read_folio. A short read reduces
 * the size. */
static int read_pages(struct vfs_file *file, off_t first, bool is_ahead)
{
    struct vfs *vfs = vfs_caller()->vfs;
    struct vfs_inode *inode = file->inode;
    off_t end = first;
    while (end * VFS_PAGE_BYTES < inode->attr.st_size && !(inode->valid_pages >> end & 1) &&
           (is_ahead || end == first)) {
        end++;
    }
    off_t offset = first * VFS_PAGE_BYTES;
    size_t size = (size_t)(end - first) * VFS_PAGE_BYTES;
    CHECK(end * VFS_PAGE_BYTES <= VFS_FILE_BYTES);
    uint8_t *pages = vfs_await_pages(&vfs_caller()->fiber, inode);
    uint64_t version = vfs->attr_version;
    inode->has_locked_pages = true;
    int got = ask_bytes(file, pages + offset, size, offset, false);
    bool is_dropped = unlock_pages(inode);
    if (got < 0 && end > first + 1) {
        return read_pages(file, first, false);
    }
    if (got < 0 || is_dropped) {
        return got < 0 ? got : 0;
    }
    memset(pages + offset + got, 0, size - (size_t)got);
    inode->valid_pages |= (1u << end) - (1u << first);
    if ((size_t)got < size && inode->attr_version <= version && !inode->is_size_unstable &&
        offset + got < inode->attr.st_size) {
        inode->attr_version = ++vfs->attr_version;
        inode->attr.st_size = offset + got;
    }
    return 0;
}

/* filemap_read and filemap_splice_read */
static int read_cached(struct vfs_file *file, uint8_t *out, size_t size, off_t offset)
{
    struct vfs_process *process = vfs_caller();
    struct vfs_inode *inode = file->inode;
    off_t at = offset, end = offset + (off_t)size;
    int error = 0;
    while (error == 0 && at < end && at < inode->attr.st_size) {
        off_t page = at / VFS_PAGE_BYTES, stop = (page + 1) * VFS_PAGE_BYTES;
        if (inode->valid_pages >> page & 1) {
            stop = stop < end ? stop : end;
            stop = stop < inode->attr.st_size ? stop : inode->attr.st_size;
            memcpy(out + (at - offset), inode->pages + at, (size_t)(stop - at));
            at = stop;
        } else if (inode->has_locked_pages) {
            fiber_wait_in(&process->fiber, &inode->waiters);
        } else {
            error = read_pages(file, page, true);
            if (error == -EINTR && !process->is_signalled) {
                vfs_fail(process->vfs, "a read of pid %d got EINTR without a signal", process->pid);
            }
        }
    }
    return error != 0 ? error : (int)(at - offset);
}

/* fuse_file_read_iter */
static int read_at(struct vfs_file *file, void *out, size_t size, off_t offset)
{
    if (file->info.direct_io) {
        return ask_bytes(file, out, size, offset, true);
    }
    int error = 0;
    if (vfs_caller()->vfs->checks_mtime || offset + (off_t)size > file->inode->attr.st_size) {
        error = vfs_getattr(vfs_caller(), file->inode, file, NULL);
    }
    return error != 0 ? error : read_cached(file, out, size, offset);
}

int vfs_pread(struct vfs_file *file, void *out, size_t size, off_t offset)
{
    vfs_begin_call(vfs_caller(), "read", false);
    return end_call(file, NULL, read_at(file, out, size, offset));
}

/* Since Linux 6.5 this uses the pages and the size without revalidation, even under direct_io.
 * Before, generic_file_splice_read did what read does. */
int vfs_splice(struct vfs_file *file, void *out, size_t size, off_t offset)
{
    vfs_begin_call(vfs_caller(), "splice", false);
    return end_call(file, NULL,
                    vfs_caller()->vfs->config.is_linux_6_1 ? read_at(file, out, size, offset)
                                                           : read_cached(file, out, size, offset));
}

/* The kernel passes no handle with the GETATTR of an fstat. */
int vfs_fstat(struct vfs_file *file, struct stat *out)
{
    vfs_begin_call(vfs_caller(), "fstat", false);
    return end_call(file, NULL, vfs_getattr(vfs_caller(), file->inode, NULL, out));
}

/* The link in /proc leads straight to the dentry, without a lookup. */
static struct vfs_inode *hold_descriptor(struct vfs_process *process, pid_t holder, int fd)
{
    const struct vfs_process *other = vfs_find_leader(process->vfs, holder);
    const struct vfs_file *file = other ? other->files[fd] : NULL;
    return file ? vfs_hold(process, file->dentry)->inode : NULL;
}

int vfs_stat_descriptor(struct vfs_process *process, pid_t holder, int fd)
{
    vfs_begin_call(process, "stat", true);
    struct vfs_inode *inode = hold_descriptor(process, holder, fd);
    int error = inode ? vfs_getattr(process, inode, NULL, NULL) : -ENOENT;
    return vfs_end_call(process, error, "/proc/PID/fd/N", NULL);
}

int vfs_visit_inode(struct vfs_process *process, struct vfs_inode *inode,
                    const struct notifier_visit *visit)
{
    if (inode == NULL || (visit->kind != VISIT_CHOWN && inode->number != visit->number)) {
        return -ENOENT;
    }
    if (visit->kind == VISIT_PEEK) {
        process->vfs->peeks++;
        *visit->size = (uint64_t)inode->attr.st_size;
        return 0;
    }
    if (visit->kind == VISIT_CHOWN) {
        return vfs_setattr(process, inode, NULL, 0, &(struct stat){ 0 });
    }
    inode->attr_until_us = 0;
    return vfs_getattr(process, inode, NULL, NULL);
}

int vfs_visit_descriptor(struct vfs_process *process, pid_t holder, int fd,
                         const struct notifier_visit *visit)
{
    vfs_begin_call(process, "visit", true);
    int error = vfs_visit_inode(process, hold_descriptor(process, holder, fd), visit);
    return vfs_end_call(process, error, "/proc/PID/fd/N", NULL);
}

/* One READDIRPLUS. Returns the number of entries. */
static int read_entries(struct vfs_file *file, void (*each)(void *ctx, const char *name), void *ctx)
{
    struct vfs_process *process = vfs_caller();
    struct vfs_dirent entries[DIRENTS_MAX];
    struct fuse_req request = request_for(file, VFS_READDIRPLUS);
    request.out = entries;
    request.count =
        sizeof entries[0] * random_between(&process->vfs->config.random, 3, DIRENTS_MAX);
    request.offset = file->position;
    uint64_t version = process->vfs->attr_version;
    int error = file->inode->is_dead ? -ENOENT : vfs_request(process, &request);
    if (error != 0) {
        return error;
    }
    size_t count = request.done / sizeof entries[0];
    for (size_t i = 0; i < count; i++) {
        const struct vfs_dirent *dirent = &entries[i];
        file->position = dirent->next;
        if (strcmp(dirent->name, ".") == 0 || strcmp(dirent->name, "..") == 0) {
            continue;
        }
        if (dirent->entry.ino != 0) { /* fuse_direntplus_link */
            vfs_enter(process, file->dentry, dirent->name, &dirent->entry, version);
            vfs_release_held(process);
        }
        each(ctx, dirent->name);
    }
    return (int)count;
}

int vfs_readdir(struct vfs_file *file, void (*each)(void *ctx, const char *name), void *ctx)
{
    struct vfs_process *process = vfs_caller();
    vfs_begin_call(process, "readdir", false);
    file->position = 0;
    int count;
    do {
        vfs_lock_shared(&process->fiber, file->inode);
        count = read_entries(file, each, ctx);
        vfs_unlock(file->inode);
    } while (count > 0);
    return end_call(file, NULL, count);
}

/* --- Writing. There is no write-back cache. */

static int send_bytes(struct vfs_file *file, const void *bytes, size_t size, off_t offset)
{
    struct fuse_req request = request_for(file, VFS_WRITE);
    request.bytes = bytes;
    request.count = size;
    request.offset = offset;
    int error = vfs_request(vfs_caller(), &request);
    return error != 0 ? error : (int)request.done;
}

/* A bit for each page that the range touches. */
static uint32_t pages_of(size_t size, off_t offset)
{
    off_t end = offset + (off_t)size;
    CHECK(end <= VFS_FILE_BYTES);
    return (1u << (end + VFS_PAGE_BYTES - 1) / VFS_PAGE_BYTES) - (1u << offset / VFS_PAGE_BYTES);
}

/* fuse_direct_io drops the range's pages before the request. Linux 6.1 leaves them valid. */
static int write_direct(struct vfs_file *file, const void *bytes, size_t size, off_t offset)
{
    if (!vfs_caller()->vfs->config.is_linux_6_1 && file->inode->pages) {
        vfs_await_pages(&vfs_caller()->fiber, file->inode);
        /* An append begins at the kernel's size, which can be that of a longer version. */
        bool fits = offset + (off_t)size <= VFS_FILE_BYTES;
        file->inode->valid_pages &= fits ? ~pages_of(size, offset) : 0;
    }
    if (vfs_caller()->write_delay_us > 0) {
        fiber_sleep(&vfs_caller()->fiber, vfs_caller()->write_delay_us);
    }
    return send_bytes(file, bytes, size, offset);
}

/* fuse_fill_write_pages and fuse_send_write_pages: one WRITE. It ends with the first page that is
 * neither valid nor wholly written, and that page stays locked until the reply. */
static int write_pages(struct vfs_file *file, const uint8_t *bytes, size_t size, off_t offset)
{
    struct vfs_inode *inode = file->inode;
    uint8_t *pages = vfs_await_pages(&vfs_caller()->fiber, inode);
    size_t count = 0;
    bool keeps_lock = false;
    while (count < size && !keeps_lock) {
        size_t at = (size_t)offset + count, room = VFS_PAGE_BYTES - at % VFS_PAGE_BYTES;
        size_t part = size - count < room ? size - count : room;
        uint32_t page = pages_of(part, (off_t)at);
        memcpy(pages + at, bytes + count, part);
        inode->valid_pages |= part == VFS_PAGE_BYTES ? page : 0;
        keeps_lock = !(inode->valid_pages & page);
        count += part;
    }
    inode->has_locked_pages = keeps_lock;
    int done = send_bytes(file, bytes, count, offset);
    if (keeps_lock) {
        unlock_pages(inode);
    }
    if (done != (int)count) {
        inode->valid_pages &= ~pages_of(count, offset);
    }
    return done;
}

/* fuse_perform_write */
static int write_cached(struct vfs_file *file, const uint8_t *bytes, size_t size, off_t offset)
{
    int total = 0, done = 1;
    file->inode->is_size_unstable = offset + (off_t)size > file->inode->attr.st_size;
    while (done > 0 && (size_t)total < size) {
        done = write_pages(file, bytes + total, size - (size_t)total, offset + total);
        total += done > 0 ? done : 0;
    }
    file->inode->is_size_unstable = false;
    return total > 0 || done > 0 ? total : done;
}

static int send_fsync(struct vfs_file *file)
{
    struct fuse_req request =
        request_for(file, S_ISDIR(file->inode->attr.st_mode) ? VFS_FSYNCDIR : VFS_FSYNC);
    vfs_lock(&vfs_caller()->fiber, file->inode);
    int error = vfs_request(vfs_caller(), &request);
    vfs_unlock(file->inode);
    return error;
}

/* An append begins at the kernel's size, even if the attributes have been invalidated. */
static int write_at(struct vfs_file *file, const void *bytes, size_t size, off_t *offset)
{
    struct vfs_process *process = vfs_caller();
    struct vfs_inode *inode = file->inode;
    vfs_begin_call(process, "write", false);
    vfs_lock(&process->fiber, inode);
    off_t start = file->flags & O_APPEND ? inode->attr.st_size : *offset;
    int done = file->info.direct_io ? write_direct(file, bytes, size, start)
                                    : write_cached(file, bytes, size, start);
    *offset = done > 0 ? start + done : *offset;
    vfs_extend(process->vfs, inode, done > 0 ? *offset : 0);
    vfs_unlock(inode);
    bool syncs = done > 0 && !file->info.direct_io && (file->flags & O_DSYNC);
    int error = syncs ? send_fsync(file) : 0;
    return end_call(file, NULL, error != 0 ? error : done);
}

off_t vfs_position(const struct vfs_file *file)
{
    return file->position;
}

int vfs_pwrite(struct vfs_file *file, const void *bytes, size_t size, off_t offset)
{
    return write_at(file, bytes, size, &offset);
}

int vfs_write(struct vfs_file *file, const void *bytes, size_t size)
{
    return write_at(file, bytes, size, &file->position);
}

/* fuse_do_setattr */
int vfs_setattr(struct vfs_process *process, struct vfs_inode *inode, struct vfs_file *file,
                int to_set, const struct stat *change)
{
    struct fuse_req request = { .opcode = VFS_SETATTR, .number = inode->number };
    if (file) {
        request = request_for(file, VFS_SETATTR);
    }
    request.flags = to_set;
    request.change = *change;
    vfs_lock(&process->fiber, inode);
    inode->is_size_unstable = to_set & FUSE_SET_ATTR_SIZE;
    int error = vfs_request(process, &request);
    inode->is_size_unstable = false;
    if (error == 0) {
        bool is_resized = inode->attr.st_size != request.entry.attr.st_size;
        vfs_take_attributes(process->vfs, inode, &request.entry, 0);
        if (is_resized) {
            vfs_drop_pages(&process->fiber, inode);
        }
    }
    vfs_unlock(inode);
    return error;
}

int vfs_ftruncate(struct vfs_file *file, off_t size)
{
    vfs_begin_call(vfs_caller(), "ftruncate", false);
    return end_call(file, NULL,
                    vfs_setattr(vfs_caller(), file->inode, file, FUSE_SET_ATTR_SIZE,
                                &(struct stat){ .st_size = size }));
}

/* The kernel passes no handle with a change of the mode. */
int vfs_fchmod(struct vfs_file *file, mode_t mode)
{
    vfs_begin_call(vfs_caller(), "fchmod", false);
    return end_call(file, NULL,
                    vfs_setattr(vfs_caller(), file->inode, NULL, FUSE_SET_ATTR_MODE,
                                &(struct stat){ .st_mode = S_IFREG | mode }));
}

int vfs_fsync(struct vfs_file *file)
{
    vfs_begin_call(vfs_caller(), "fsync", false);
    return end_call(file, NULL, send_fsync(file));
}

/* --- Locks */

int vfs_flock(struct vfs_file *file, int verb)
{
    struct fuse_req request = request_for(file, VFS_FLOCK);
    request.info.flags = 0;
    request.info.lock_owner = file->flock_owner;
    request.flags = verb;
    vfs_begin_call(vfs_caller(), "lock", false);
    file->has_flock = true;
    return end_call(file,
                    verb == LOCK_UN  ? "LOCK_UN"
                    : verb & LOCK_SH ? "LOCK_SH"
                                     : "LOCK_EX",
                    vfs_request(vfs_caller(), &request));
}

static struct fuse_req request_range(const struct vfs_file *file, enum vfs_opcode opcode,
                                     struct flock lock)
{
    struct fuse_req request = request_for(file, opcode);
    request.info.flags = 0;
    request.info.lock_owner = posix_owner();
    request.lock = lock;
    request.lock.l_pid = vfs_leader(vfs_caller())->pid;
    return request;
}

/* The daemon cannot tell an F_OFD_ lock from others, except that no FLUSH names its owner. */
int vfs_lock_range(struct vfs_file *file, int command, short type, off_t start, off_t length)
{
    struct fuse_req request = request_range(
        file, VFS_SETLK, (struct flock){ .l_type = type, .l_start = start, .l_len = length });
    request.flags = command == F_SETLKW || command == F_OFD_SETLKW ? F_SETLKW : F_SETLK;
    if (command == F_OFD_SETLK || command == F_OFD_SETLKW) {
        request.info.lock_owner = file->flock_owner;
    }
    vfs_begin_call(vfs_caller(), "lock", false);
    return end_call(file,
                    type == F_UNLCK   ? "F_UNLCK"
                    : type == F_RDLCK ? "F_RDLCK"
                                      : "F_WRLCK",
                    vfs_request(vfs_caller(), &request));
}

int vfs_test_range(struct vfs_file *file, struct flock *lock)
{
    struct fuse_req request = request_range(file, VFS_GETLK, *lock);
    vfs_begin_call(vfs_caller(), "lock", false);
    int error = vfs_request(vfs_caller(), &request);
    *lock = request.lock;
    return end_call(file, "F_GETLK", error);
}
