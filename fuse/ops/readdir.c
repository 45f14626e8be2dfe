/* OPENDIR, READDIR and READDIRPLUS. The file handle is a struct dir (names/dir.h).
 *
 * D1  A name is listed only if the directory was located after the name was read, and its marker is
 *     unchanged. Otherwise a rename could end the listing early, or fill it with the names of
 *     another directory at the same path.
 * D2  Attributes come from the cache at the time of the reply, never from the listing, which may be
 *     old. A name that is not cached goes without, and the kernel looks it up if it needs to.
 *
 * The kernel's offset of an entry is that of its successor: 1 for ".", 2 for "..", and the
 * directory's own entries follow. */
#include <errno.h>
#include <string.h>
#include <sys/stat.h>

#include "base/check.h"
#include "fsformat/xattr_list.h"
#include "fuse/file/unlinks.h"
#include "fuse/file/writeback.h"
#include "fuse/inode/known.h"
#include "fuse/inode/meta.h"
#include "fuse/lock/locks.h"
#include "fuse/names/locate.h"
#include "fuse/names/name_cache.h"
#include "handlers.h"
#include "open_files.h"
#include "refusal.h"
#include "reply.h"

struct readdir {
    struct op op;
    struct inode *directory;
    uint64_t number; /* of its knode */
    struct dir *dir;
    struct locate locate;
    uint64_t offset; /* the kernel's */
    uint64_t marker_version;
    unsigned rereads;
    bool is_plus;
    size_t size, used;
    char bytes[];
};

static struct dir *dir_of(const struct fuse_file_info *file)
{
    return (struct dir *)(uintptr_t)file->fh;
}

void ops_opendir(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file)
{
    struct mount *mount = mount_of(request);
    const struct knode *knode = mount_knode(request, number);
    if (knode == NULL) {
        return;
    }
    const struct inode *inode = knode->inode;
    struct dir *dir = dir_open_path(mount->cache, inode->path, inode->path_size, true);
    file->fh = (uintptr_t)dir;
    if (dir == NULL) {
        fuse_reply_err(request, ENAMETOOLONG);
    } else if (fuse_reply_open(request, file) != 0) {
        dir_close(dir);
    }
}

void ops_releasedir(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file)
{
    dir_close(dir_of(file));
    fuse_reply_err(request, 0);
}

struct fsyncdir {
    struct op op;
    const struct inode *directory;
    struct inode *anchor; /* of a lost file, while it is located; a reference */
    uint64_t cursor;
    struct locate locate;
};

static void fsyncdir_reply(struct op *op, int error);

static void holder_located(struct op *op, int error)
{
    struct fsyncdir *self = OP_STATE(struct fsyncdir, op);
    if (error == ESTALE) {
        writeback_note_removal(op->mount, self->anchor);
    } else if (error != 0) {
        self->cursor = UINT64_MAX; /* in an outage, all losses stand */
    }
    inode_unref(&op->mount->inodes, self->anchor);
    fsyncdir_reply(op, error == EINTR ? error : 0);
}

/* Another host may have moved a lost file's directory, or ended the loss by removing it. */
static void fsyncdir_reply(struct op *op, int error)
{
    struct fsyncdir *self = OP_STATE(struct fsyncdir, op);
    if (op_failed(op, error)) {
        return;
    }
    self->anchor = writeback_next_anchor(op->mount, self->directory, &self->cursor);
    if (self->anchor != NULL) {
        op_locate(op, &self->locate, inode_ref(self->anchor), holder_located);
    } else {
        op_fail(op, writeback_report(op->mount, self->directory));
    }
}

static void fsyncdir_await_unlinks(struct op *op, int error)
{
    const struct inode *directory = OP_STATE(struct fsyncdir, op)->directory;
    if (!op_failed(op, error) && !op_await_unlinks_within(op, directory->path, directory->path_size,
                                                          fsyncdir_await_unlinks)) {
        fsyncdir_reply(op, 0);
    }
}

/* Changes to a directory are durable when they return, except new files under -o writeback and
 * removals under -o defer_unlink. */
void ops_fsyncdir(fuse_req_t request, fuse_ino_t number, int only_data, struct fuse_file_info *file)
{
    const struct knode *knode = mount_knode(request, number);
    if (knode != NULL) {
        struct fsyncdir *self = OP_START(struct fsyncdir, request, NULL);
        self->directory = knode->inode;
        op_await_writeback(&self->op, fsyncdir_await_unlinks);
    }
}

/* --- Writing the reply */

static size_t write_entry(struct readdir *self, const char *name,
                          const struct fuse_entry_param *entry, size_t room)
{
    char *at = self->bytes + self->used;
    off_t next = (off_t)self->offset + 1;
    return self->is_plus ? fuse_add_direntry_plus(self->op.request, at, room, name, entry, next)
                         : fuse_add_direntry(self->op.request, at, room, name, &entry->attr, next);
}

static bool has_room(struct readdir *self, const char *name)
{
    return write_entry(self, name, &(struct fuse_entry_param){ 0 }, 0) <= self->size - self->used;
}

static void add(struct readdir *self, const char *name, const struct fuse_entry_param *entry)
{
    self->used += write_entry(self, name, entry, self->size - self->used);
    CHECK(self->used <= self->size);
}

/* D2. Counts a lookup if it returns true. */
static bool describe_cached(struct readdir *self, const char *name, struct fuse_entry_param *out)
{
    struct mount *mount = self->op.mount;
    const struct inode *directory = self->directory;
    struct mapping_path path;
    struct mapping_target target;
    if (mapping_join(directory->path, directory->path_size, name, &path) != 0 ||
        mapping_path_to_key(&mount->mapping, path.text, path.size, &target) != 0) {
        return false;
    }
    const struct cache_name *state = cache_find(mount->cache, &target);
    const struct inode *known = inode_child(&mount->inodes, directory, name);
    if (state == NULL || (known != NULL && file_is_open(known)) ||
        refusal_retry_of(mount, name) != REFUSAL_NO_RETRY) {
        return false;
    }
    /* These need more than their record. */
    if (state->has_below ? mount->counts_links
                         : !state->has_value || meta_is_name(&state->value) ||
                               type_is_device(meta_type(&state->value))) {
        return false;
    }
    const struct cairn_meta *meta = !state->has_below   ? &state->value
                                    : state->has_marker ? &state->marker
                                                        : NULL;
    struct inode *inode =
        inode_get_listed(&mount->inodes, self->directory, name, state->has_below, meta);
    if (inode == NULL) {
        return false;
    }
    struct knode *knode =
        list_is_empty(&inode->knodes) ? knode_new(mount, inode) : KNODE(inode->knodes.next);
    if (knode->lookups > 0 && (knode->is_dead || knode->name_serial != inode->name_serial ||
                               !knode_may_have_name(knode, self->number, name))) {
        return false;
    }
    knode_place(knode, self->number, name);
    reply_fill_entry(mount, knode, dentry_add(mount, knode, self->number, name), out);
    return true;
}

static void add_entry(struct readdir *self, const struct dir_entry *listed)
{
    struct fuse_entry_param entry = { 0 };
    if (!self->is_plus || !describe_cached(self, listed->name, &entry)) {
        const struct cairn_meta *meta = listed->has_meta ? &listed->meta : NULL;
        uint32_t type = listed->is_directory ? S_IFDIR
                        : meta == NULL       ? 0
                        : meta_is_name(meta) ? name_type(meta)
                                             : meta_type(meta);
        entry.attr.st_mode = type != 0 ? type : S_IFREG;
        entry.attr.st_ino = inode_shown_number(&self->op.mount->inodes, self->directory,
                                               listed->name, listed->is_directory, meta);
    }
    add(self, listed->name, &entry);
}

bool mount_hides(const struct mount *mount, const struct inode *directory, const char *name)
{
    struct span links = span_of(CAIRN_NAMES_FOLDER, strlen(CAIRN_NAMES_FOLDER) - 1); /* no slash */
    return mount_is_top(mount, directory) &&
           (strcmp(name, LOCKS_FOLDER) == 0 || strcmp(name, XATTRS_FOLDER) == 0 ||
            span_equal(span_of_string(name), links));
}

static void readdir_read(struct readdir *self);

static void readdir_reply(struct readdir *self)
{
    const struct inode *directory = self->directory;
    const struct dir_entry *listed;
    for (; self->offset < DIR_DOTS; self->offset++) {
        bool is_self = self->offset == 0 || directory->parent == NULL;
        struct fuse_entry_param dot = { .attr.st_mode = S_IFDIR };
        dot.attr.st_ino = (is_self ? directory : directory->parent)->shown_number;
        add(self, self->offset == 0 ? "." : "..", &dot); /* the kernel asks for a page at least */
    }
    uint64_t at = self->offset - DIR_DOTS;
    int found;
    for (; (found = dir_peek(self->dir, &at, &listed)) == 1 && has_room(self, listed->name); at++) {
        self->offset = at + DIR_DOTS;
        if (!mount_hides(self->op.mount, directory, listed->name)) {
            add_entry(self, listed);
        }
    }
    if (self->used == 0 && found < 0) { /* an empty reply would end the listing */
        self->offset = at + DIR_DOTS;
        readdir_read(self);
        return;
    }
    fuse_reply_buf(self->op.request, self->bytes, self->used);
    op_free(&self->op);
}

/* --- Reading */

static uint64_t sought(const struct readdir *self)
{
    return self->offset < DIR_DOTS ? 0 : self->offset - DIR_DOTS;
}

/* Returns whether the directory has a new path. */
static bool follow_rename(struct readdir *self)
{
    return dir_move(self->dir, self->directory->path, self->directory->path_size, sought(self));
}

static void readdir_located(struct op *op, int error)
{
    struct readdir *self = OP_STATE(struct readdir, op);
    if (error != 0) {
        dir_discard(self->dir, sought(self)); /* D1 */
        op_fail(op, error == ESTALE ? ENOENT : error);
    } else if (follow_rename(self)) {
        readdir_read(self);
    } else if (self->marker_version != inode_marker_version(self->directory) &&
               self->rereads++ < LOCATE_REREADS_MAX) {
        dir_discard(self->dir, sought(self));
        readdir_read(self);
    } else {
        readdir_reply(self);
    }
}

static void readdir_sought(struct op *op, int error)
{
    struct readdir *self = OP_STATE(struct readdir, op);
    if (error != 0) {
        readdir_located(op, error);
    } else {
        op_locate(op, &self->locate, self->directory, readdir_located);
    }
}

static void readdir_unlinked(struct op *op, int error)
{
    if (!op_failed(op, error)) {
        readdir_read(OP_STATE(struct readdir, op));
    }
}

static void readdir_read(struct readdir *self)
{
    if (op_await_unlinks_in(&self->op, self->directory, readdir_unlinked)) {
        return;
    }
    follow_rename(self);
    self->marker_version = inode_marker_version(self->directory);
    op_seek(&self->op, self->dir, sought(self), readdir_sought);
}

/* Files that were created on this host are listed before they are stored. */
static void add_unstored(struct readdir *self)
{
    dir_clear_locals(self->dir);
    LIST_FOR(link, &self->directory->children)
    {
        const struct inode *inode = container_of(link, struct inode, sibling);
        if (file_is_unstored(inode) && !inode->is_displaced) {
            dir_add_local(self->dir, inode->name);
        }
    }
}

static void readdir_start(fuse_req_t request, fuse_ino_t number, size_t size, off_t offset,
                          struct fuse_file_info *file, bool is_plus)
{
    const struct knode *directory = mount_knode(request, number);
    if (directory == NULL) {
        return;
    }
    struct op *op = op_start(request, sizeof(struct readdir) + size, NULL);
    struct readdir *self = OP_STATE(struct readdir, op);
    self->directory = directory->inode;
    self->number = number;
    self->dir = dir_of(file);
    self->offset = offset < 0 ? 0 : (uint64_t)offset;
    self->is_plus = is_plus;
    self->size = size;
    const struct dir_entry *listed;
    uint64_t at = sought(self);
    if (self->offset == 0) {
        add_unstored(self);
    }
    if (self->offset == 0 || dir_peek(self->dir, &at, &listed) == -EAGAIN) {
        readdir_read(self);
    } else {
        readdir_reply(self);
    }
}

void ops_readdir(fuse_req_t request, fuse_ino_t number, size_t size, off_t offset,
                 struct fuse_file_info *file)
{
    readdir_start(request, number, size, offset, file, false);
}

void ops_readdirplus(fuse_req_t request, fuse_ino_t number, size_t size, off_t offset,
                     struct fuse_file_info *file)
{
    readdir_start(request, number, size, offset, file, true);
}
