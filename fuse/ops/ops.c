/* The kernel's operations: the table, looking up, and what fits nowhere else.
 *
 * Every attribute and every name is asked for afresh, unless it is kept (kept.c): the kernel is given zero timeouts. Three
 * moments are bridged, because otherwise one stat(2) would cost two round trips, and `ls -l` one
 * for each name: what a lookup has read of a file answers the getattr that follows it within 10 ms;
 * what a listing has read of it answers one lookup within 100 ms; what is known of a directory is
 * good for 100 ms, and only of that the kernel is told a timeout (op_told_s): else each step of a path costs two questions to this process. open() always asks, and
 * what it hears counts from then on, for fstat until the file is read.
 *
 * Thread: one. Locks: none.
 */
#include "fuse/op/op.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/file.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>

#include "fuse/file/drafts.h"
#include "hard_links.h"
#include "lock_place.h"

/* --- Looking up */

/* Answers from what is known here: a file being created, or what has just been listed. */
static bool lookup_known(struct op *op)
{
    const struct mapping_path *path = &op->source.path;
    pid_t caller = fuse_req_ctx(op->request)->pid;
    struct inode *inode = inode_find_path(&op->mount->inodes, path->text, path->size, false);
    struct data *draft = inode != NULL ? drafts_find(op->mount, inode, caller) : NULL;
    if (draft == NULL && (draft = drafts_find_apart(op->mount, path, caller)) != NULL) {
        inode = draft->inode;
    }
    if (draft == NULL) {
        inode = mount_created(op->mount, path);
        bool is_seen = inode != NULL && !drafts_is_hidden(inode->data, caller);
        draft = is_seen ? inode->data : NULL;
    }
    if (draft != NULL) {
        struct cairn_meta meta = mount_data_meta(draft);
        op_reply_entry(op, inode, &meta);
        return true;
    }
    return false;
}

/* Its value says which one it is. */
static uint64_t read_device(const struct resolve *found)
{
    char text[32] = "";
    unsigned major = 0, minor = 0;
    if (found->value != NULL && found->value_meta.size < sizeof text) {
        memcpy(text, found->value, found->value_meta.size);
        sscanf(text, "%u:%u", &major, &minor);
    }
    return makedev(major, minor);
}

static void lookup_file(struct op *op)
{
    struct resolve *found = &op->source;
    const struct mapping_path *path = &found->path;
    bool is_apart = repeat_is_due(op->mount, fuse_req_ctx(op->request)->pid);
    struct inode_table *inodes = &op->mount->inodes;
    struct inode *inode = inode_find_path(inodes, path->text, path->size, false);
    bool is_open = inode != NULL && mount_open_data(inode) != NULL;
    uint32_t type = is_open ? 0 : meta_type(&found->value_meta);
    inode = is_apart && type == 0 ? inode_make_apart(inodes, inode_at_path(inodes, path->text, path->size, false))
                                  : inode_of_type(inodes, path->text, path->size, type);
    inode->names = op->names;
    inode->device = S_ISCHR(type) || S_ISBLK(type) ? read_device(found) : 0;
    op->inode = inode_ref(inode);
    struct data *data = mount_open_data(inode);
    struct cairn_meta meta = data != NULL ? mount_data_meta(data) : found->value_meta;
    mount_note_asked(op, inode, &meta);
    if (inode->data != NULL) {
        data_note_version(inode->data, found->value_meta.version);
    }
    op_reply_entry(op, inode, &meta);
}

static void lookup_followed(struct op *op, int error)
{
    if (error != 0 && error != ESTALE) {
        op_fail(op, error);
    } else {
        lookup_file(op);
    }
}

static void lookup_resolved(struct op *op, int error);

/* It has become that of the file that the name stands for. */
static void lookup_named(struct op *op, int error)
{
    if (error != 0 || !lookup_known(op)) {
        lookup_resolved(op, error);
    }
}

static void lookup_resolved(struct op *op, int error)
{
    struct resolve *found = &op->source;
    const struct mapping_path *path = &found->path;
    bool is_directory = found->kind == RESOLVE_DIRECTORY;
    struct inode *virtual = inode_find_path(&op->mount->inodes, path->text, path->size, true);
    if (error == 0 && found->kind == RESOLVE_NONE && virtual != NULL && virtual->is_virtual) {
        op_reply_entry(op, virtual, NULL);
        return;
    }
    if (error != 0 || found->kind == RESOLVE_NONE) {
        op_fail(op, error != 0 ? error : ENOENT);
        return;
    }
    if (is_directory) {
        struct inode *inode = inode_at_path(&op->mount->inodes, path->text, path->size, true);
        op->inode = inode_ref(inode);
        const struct cairn_meta *marker = found->has_marker ? &found->marker_meta : NULL;
        mount_set_virtual(op->mount, inode, false);
        mount_note_fresh(inode, marker, FRESH_LONG_US);
        inode->fresh_for = fuse_req_ctx(op->request)->pid;
        op_reply_entry(op, inode, marker);
        return;
    }
    if (meta_is_name(&found->value_meta)) {
        op_follow_name(op, lookup_named);
        return;
    }
    struct inode *known = inode_find_path(&op->mount->inodes, path->text, path->size, false);
    if (known != NULL && lock_place_part(op->mount, known, &found->value_meta)) {
        known = NULL;
    }
    if (known != NULL) {
        drafts_set_apart(known, fuse_req_ctx(op->request)->pid);
    }
    if (known != NULL && data_must_follow(known->data, found->value_meta.version)) {
        /* Readers keep what they opened: is this their file, grown, or another one in its place? */
        op->data = data_ref(known->data);
        op_refresh(op, op->data, lookup_followed);
        return;
    }
    lookup_file(op);
}

static void look_up(struct op *op, int error)
{
    const struct mapping_path *path = &op->source.path;
    struct inode_table *inodes = &op->mount->inodes;
    if (error != 0) {
        op_fail(op, error);
        return;
    }
    if (lookup_known(op)) {
        return;
    }
    op->source.expects_directory = inode_find_path(inodes, path->text, path->size, true) != NULL;
    op_resolve(op, &op->source, lookup_resolved);
}

static void ops_lookup(fuse_req_t request, fuse_ino_t parent, const char *name)
{
    struct op *op = op_new(request);
    op->is_question = true;
    if (op_path(op, &op->source, parent, name, false)) {
        look_up(op, 0);
    }
}

static void forget(struct mount *mount, uint64_t number, uint64_t lookups)
{
    struct inode *inode = inode_find(&mount->inodes, number);
    if (inode != NULL) {
        inode_forget(&mount->inodes, inode, lookups);
    }
}

static void ops_forget(fuse_req_t request, fuse_ino_t number, uint64_t lookups)
{
    forget(mount_of(request), number, lookups);
    fuse_reply_none(request);
}

static void ops_forget_multi(fuse_req_t request, size_t count, struct fuse_forget_data *forgets)
{
    for (size_t i = 0; i < count; i++) {
        forget(mount_of(request), forgets[i].ino, forgets[i].nlookup);
    }
    fuse_reply_none(request);
}

/* --- The rest */

/* Before 6.6 a write past the page cache (to a file opened for appending) left the pages that others
 * had read as they were: `tail -f` showed zeros behind its place. */
static bool leaves_stale_pages(void)
{
    return host_kernel_is_before(6, 6);
}

static void ops_init(void *arg, struct fuse_conn_info *connection)
{
    /* Kernel write-back shows values that others changed cut at their old size. Pages are dropped
     * at open, so the kernel needn't ask for attributes at every read either, unless it is an old
     * one. Its guess when a listing had better bring attributes along overlooks names that it knows
     * already. Set-user-id bits are for the kernel to clear. Truncation within open
     * would show readers an empty file: it comes behind. */
    connection->want &=
        ~(unsigned)(FUSE_CAP_WRITEBACK_CACHE | FUSE_CAP_AUTO_INVAL_DATA |
                    FUSE_CAP_READDIRPLUS_AUTO | FUSE_CAP_ATOMIC_O_TRUNC | FUSE_CAP_SPLICE_READ |
                    FUSE_CAP_SPLICE_WRITE | FUSE_CAP_SPLICE_MOVE | FUSE_CAP_HANDLE_KILLPRIV);
    if (leaves_stale_pages()) {
        connection->want |= connection->capable & FUSE_CAP_AUTO_INVAL_DATA;
    }
    connection->want |= connection->capable &
                        (FUSE_CAP_READDIRPLUS | FUSE_CAP_ASYNC_READ | FUSE_CAP_PARALLEL_DIROPS |
                         FUSE_CAP_POSIX_LOCKS | FUSE_CAP_FLOCK_LOCKS);
    connection->max_write = 1 << 20;
    connection->time_gran = 1000;
}

/* During an outage (names/outage.h) the mount refuses whatever would begin a change. */
#define UNLESS_OUTAGE(name, error, is_change, parameters, ...)                                     \
    static void guarded_##name parameters                                                          \
    {                                                                                              \
        if (mount_of(request)->outage.began_us != 0 && (is_change)) {                              \
            fuse_reply_err(request, error);                                                        \
        } else {                                                                                   \
            ops_##name(request, __VA_ARGS__);                                                      \
        }                                                                                          \
    }
/* clang-format off */
UNLESS_OUTAGE(setattr, EROFS, true, (fuse_req_t request, fuse_ino_t number, struct stat *stat,
              int to_set, struct fuse_file_info *file), number, stat, to_set, file)
UNLESS_OUTAGE(setxattr, EROFS, true, (fuse_req_t request, fuse_ino_t number, const char *name,
              const char *value, size_t size, int flags), number, name, value, size, flags)
UNLESS_OUTAGE(removexattr, EROFS, true, (fuse_req_t request, fuse_ino_t number, const char *name),
              number, name)
UNLESS_OUTAGE(symlink, EROFS, true, (fuse_req_t request, const char *target, fuse_ino_t parent,
              const char *name), target, parent, name)
UNLESS_OUTAGE(link, EROFS, true, (fuse_req_t request, fuse_ino_t number, fuse_ino_t parent,
              const char *name), number, parent, name)
UNLESS_OUTAGE(open, EROFS, (file->flags & (O_ACCMODE | O_TRUNC)) != O_RDONLY,
              (fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file), number, file)
UNLESS_OUTAGE(create, EROFS, true, (fuse_req_t request, fuse_ino_t parent, const char *name,
              mode_t mode, struct fuse_file_info *file), parent, name, mode, file)
UNLESS_OUTAGE(mknod, EROFS, true, (fuse_req_t request, fuse_ino_t parent, const char *name,
              mode_t mode, dev_t device), parent, name, mode, device)
UNLESS_OUTAGE(mkdir, EROFS, true, (fuse_req_t request, fuse_ino_t parent, const char *name,
              mode_t mode), parent, name, mode)
UNLESS_OUTAGE(unlink, EROFS, true, (fuse_req_t request, fuse_ino_t parent, const char *name),
              parent, name)
UNLESS_OUTAGE(rmdir, EROFS, true, (fuse_req_t request, fuse_ino_t parent, const char *name),
              parent, name)
UNLESS_OUTAGE(rename, EROFS, true, (fuse_req_t request, fuse_ino_t parent, const char *name,
              fuse_ino_t to, const char *to_name, unsigned flags), parent, name, to, to_name, flags)
UNLESS_OUTAGE(setlk, ENOLCK, lock->l_type != F_UNLCK, (fuse_req_t request, fuse_ino_t number,
              struct fuse_file_info *file, struct flock *lock, int waits), number, file, lock, waits)
UNLESS_OUTAGE(flock, ENOLCK, !(verb & LOCK_UN), (fuse_req_t request, fuse_ino_t number,
              struct fuse_file_info *file, int verb), number, file, verb)
/* clang-format on */

const struct fuse_lowlevel_ops mount_operations = {
    .init = ops_init,
    .lookup = ops_lookup,
    .forget = ops_forget,
    .forget_multi = ops_forget_multi,
    .getattr = ops_getattr,
    .setattr = guarded_setattr,
    .getxattr = ops_getxattr,
    .listxattr = ops_listxattr,
    .setxattr = guarded_setxattr,
    .removexattr = guarded_removexattr,
    .opendir = ops_opendir,
    .readdir = ops_readdir,
    .readdirplus = ops_readdirplus,
    .releasedir = ops_releasedir,
    .fsyncdir = ops_fsyncdir,
    .statfs = ops_statfs,
    .symlink = guarded_symlink,
    .readlink = ops_readlink,
    .link = guarded_link,
    .open = guarded_open,
    .create = guarded_create,
    .mknod = guarded_mknod,
    .read = ops_read,
    .write = ops_write,
    .flush = ops_flush,
    .fsync = ops_fsync,
    .fallocate = ops_fallocate,
    .release = ops_release,
    .setlk = guarded_setlk,
    .getlk = ops_getlk,
    .flock = guarded_flock,
    .unlink = guarded_unlink,
    .mkdir = guarded_mkdir,
    .rmdir = guarded_rmdir,
    .rename = guarded_rename,
};
