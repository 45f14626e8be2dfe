/* The kernel's operations on open directories.
 *
 * Listings bring attributes along (readdirplus): they come from the records that the scan has read,
 * and answer the lookups that follow for a short time.
 */
#include "fuse/op/op.h"

#include "fsformat/xattr_list.h"
#include "fuse/inode/known.h"
#include "fuse/inode/record.h"
#include "fuse/lock/locks.h"
#include "fuse/names/cache.h"
#include "handlers.h"
#include "open_files.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

struct readdir {
    struct op op;
    struct inode *inode;
    struct dir *dir;
    size_t size;
    off_t offset;
    bool is_plus;
    char *bytes;
};

#define READDIR(op_) OP_STATE(struct readdir, op_)

/* --- Listings */

/* Files being created below the directory are shown although the cluster doesn't know them. */
static void add_created(struct mount *mount, struct dir *dir, const struct inode *directory,
                        pid_t caller)
{
    LIST_FOR(link, &directory->children)
    {
        const struct inode *inode = container_of(link, struct inode, sibling);
        if (file_is_unstored(inode) && !inode->is_displaced) {
            dir_add_local(dir, inode->name);
        }
    }
}

void ops_opendir(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file)
{
    struct mount *mount = mount_of(request);
    struct mapping_target target;
    struct inode *inode = mount_inode(request, number);
    if (inode == NULL) {
        return;
    }
    int status = mapping_path_to_key(&mount->mapping, inode->path, inode->path_size, &target);
    if (status != 0 || inode->is_detached) {
        fuse_reply_err(request, inode->is_detached ? ENOENT : -status);
        return;
    }
    struct dir *dir =
        dir_open(mount->cairn, &mount->mapping, inode->path, inode->path_size, &target);
    add_created(mount, dir, inode, fuse_req_ctx(request)->pid);
    file->fh = (uintptr_t)dir;
    file->cache_readdir = 0;
    if (fuse_reply_open(request, file) != 0) {
        dir_close(dir);
    }
}

void ops_releasedir(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file)
{
    dir_close((struct dir *)(uintptr_t)file->fh);
    fuse_reply_err(request, 0);
}

void ops_fsyncdir(fuse_req_t request, fuse_ino_t number, int only_data, struct fuse_file_info *file)
{
    fuse_reply_err(request, 0);
}

/* Where a listing is written. */
struct listing {
    struct op *op;
    char *at;
    size_t left;
};

/* "." and ".." carry a type and a number, no attributes and no lookup. */
static bool list_dots(struct listing *listing, const char *name, off_t next)
{
    struct op *op = listing->op;
    struct fuse_entry_param entry = { .attr = { .st_mode = S_IFDIR } };
    const struct inode *parent = READDIR(op)->inode->parent;
    entry.attr.st_ino = (name[1] == 0 || parent == NULL ? READDIR(op)->inode : parent)->shown_number;
    size_t size =
        READDIR(op)->is_plus
            ? fuse_add_direntry_plus(op->request, listing->at, listing->left, name, &entry, next)
            : fuse_add_direntry(op->request, listing->at, listing->left, name, &entry.attr, next);
    if (size > listing->left) {
        return false;
    }
    listing->at += size;
    listing->left -= size;
    return true;
}

static bool is_name(const struct dir_entry *entry)
{
    return entry->has_meta && !entry->is_directory && meta_is_name(&entry->meta);
}

/* Of what is neither a folder nor a regular file; else 0. */
static uint32_t type_of(const struct dir_entry *entry)
{
    return !entry->has_meta || entry->is_directory ? 0
           : is_name(entry)                        ? name_type(&entry->meta)
                                                   : meta_type(&entry->meta);
}

static bool list_plain(struct listing *listing, const struct mapping_path *path,
                       const struct dir_entry *entry, off_t next)
{
    struct op *op = listing->op;
    uint32_t type = type_of(entry);
    struct stat stat = {
        .st_ino =
            inode_shown_number(&op->mount->inodes, READDIR(op)->inode, entry->name, entry->is_directory, entry->has_meta ? &entry->meta : NULL),
        .st_mode = entry->is_directory ? S_IFDIR
                   : type != 0         ? type
                                       : S_IFREG,
    };
    size_t size =
        fuse_add_direntry(op->request, listing->at, listing->left, entry->name, &stat, next);
    if (size > listing->left) {
        return false;
    }
    listing->at += size;
    listing->left -= size;
    return true;
}

/* The listing doesn't know which device it is, what the name's file is like, or how many links a folder has: without attributes, so that the kernel looks
 * it up. */
static bool list_bare(struct listing *listing, const struct mapping_path *path,
                      const struct dir_entry *entry, off_t next)
{
    struct op *op = listing->op;
    struct fuse_entry_param param = { .attr.st_mode = entry->is_directory   ? S_IFDIR
                                                      : type_of(entry) != 0 ? type_of(entry)
                                                                            : S_IFREG };
    param.attr.st_ino =
        inode_shown_number(&op->mount->inodes, READDIR(op)->inode, entry->name, entry->is_directory, entry->has_meta ? &entry->meta : NULL);
    size_t size =
        fuse_add_direntry_plus(op->request, listing->at, listing->left, entry->name, &param, next);
    listing->at += size;
    listing->left -= size;
    return true;
}

/* NULL for a device, for a name, and for a folder whose links are to be counted. */
static struct inode *inode_of_entry(struct op *op, const struct dir_entry *entry)
{
    uint32_t type = type_of(entry);
    if (is_name(entry) || (entry->is_directory ? op->mount->counts_links : !entry->has_meta) ||
        S_ISCHR(type) || S_ISBLK(type)) {
        return NULL;
    }
    struct inode *inode = inode_get_listed(&op->mount->inodes, READDIR(op)->inode, entry->name,
                                           entry->is_directory, entry->has_meta ? &entry->meta : NULL);
    return inode != NULL && !file_is_open(inode) ? inode : NULL;
}

/* With attributes: counts a lookup for what fits. */
static bool list_plus(struct listing *listing, const struct mapping_path *path,
                      const struct dir_entry *entry, off_t next)
{
    struct op *op = listing->op;
    if (fuse_add_direntry_plus(op->request, NULL, 0, entry->name, NULL, 0) > listing->left) {
        return false;
    }
    struct inode *inode = inode_of_entry(op, entry);
    if (inode == NULL) {
        return list_bare(listing, path, entry, next);
    }
    const struct cairn_meta *meta = entry->has_meta ? &entry->meta : NULL;
    inode->lookups++;
    struct fuse_entry_param param = { .ino = inode->number, .generation = 1 };
    cache_listed(op->mount->cache, dir_listing(READDIR(op)->dir), path, entry);
    mount_stat(op->mount, inode, meta, &param.attr);
    param.entry_timeout = param.attr_timeout = cache_grant(op->mount->cache, inode, meta);
    size_t size =
        fuse_add_direntry_plus(op->request, listing->at, listing->left, entry->name, &param, next);
    listing->at += size;
    listing->left -= size;
    return true;
}

bool mount_hides(const struct mount *mount, const struct inode *directory, const char *name)
{
    bool is_top = directory->path_size == 0 && mount->mapping.prefix_size == 0;
    return is_top && (strcmp(name, LOCKS_FOLDER) == 0 || strcmp(name, XATTRS_FOLDER) == 0 ||
                      strncmp(name, CAIRN_NAMES_FOLDER, strlen(CAIRN_NAMES_FOLDER) - 1) == 0);
}

static bool list_entry(struct listing *listing, const struct dir_entry *entry, off_t next)
{
    const struct inode *directory = READDIR(listing->op)->inode;
    struct mapping_path path;
    if (mount_hides(listing->op->mount, directory, entry->name)) {
        return true;
    }
    if (mapping_join(directory->path, directory->path_size, entry->name, &path) != 0) {
        return true;
    }
    if (is_name(entry)) {
        name_path(&entry->meta, &path);
    }
    return READDIR(listing->op)->is_plus ? list_plus(listing, &path, entry, next)
                                : list_plain(listing, &path, entry, next);
}

/* The kernel's offset of an entry is that of its successor: "." is 1, ".." 2, the directory's own
 * entries follow. */
static void readdir_ready(struct op *op, int error)
{
    if (error != 0) {
        op_fail(op, error);
        return;
    }
    const struct dir_entry *entry;
    struct listing listing = { .op = op, .at = (char *)READDIR(op)->bytes, .left = READDIR(op)->size };
    off_t offset = READDIR(op)->offset;
    bool fits = true;
    for (; fits && offset < 2; offset += fits ? 1 : 0) {
        fits = list_dots(&listing, offset == 0 ? "." : "..", offset + 1);
    }
    uint64_t at = (uint64_t)offset - 2;
    while (fits && dir_peek(READDIR(op)->dir, &at, &entry) == 1) {
        at++;
        fits = list_entry(&listing, entry, (off_t)at + 2);
    }
    fuse_reply_buf(op->request, (char *)READDIR(op)->bytes, READDIR(op)->size - listing.left);
    op_free(op);
}

static struct cairn_listing *begin_keeping(const struct op *op)
{
    struct mapping_path folder = { .size = READDIR(op)->inode->path_size };
    memcpy(folder.text, READDIR(op)->inode->path, READDIR(op)->inode->path_size);
    return cache_list(op->mount->cache, &folder);
}

static void readdir_finish(struct op *op)
{
    free(READDIR(op)->bytes);
}

static void cancel_seek(struct op *op)
{
    dir_cancel(op->awaited);
}

static void op_seek(struct op *op, struct dir *dir, uint64_t offset, op_step step)
{
    op_wait(op, step, OP_UNTIL_KILLED, cancel_seek, dir);
    dir_seek(dir, offset, op_wake, op);
}

static void readdir_begin(struct op *op, int error)
{
    dir_set_listing(READDIR(op)->dir, begin_keeping(op));
    op_seek(op, READDIR(op)->dir, 0, readdir_ready);
}

static void readdir_start(fuse_req_t request, fuse_ino_t number, size_t size, off_t offset,
                          struct fuse_file_info *file, bool is_plus)
{
    const struct dir_entry *entry;
    struct inode *inode = mount_inode(request, number);
    if (inode == NULL) {
        return;
    }
    struct op *op = &OP_START(struct readdir, request, readdir_finish)->op;
    READDIR(op)->inode = inode;
    READDIR(op)->size = size;
    READDIR(op)->offset = offset < 0 ? 0 : offset;
    READDIR(op)->is_plus = is_plus;
    READDIR(op)->dir = (struct dir *)(uintptr_t)file->fh;
    READDIR(op)->bytes = malloc(size);
    if (READDIR(op)->bytes == NULL) {
        op_fail(op, ENOMEM);
        return;
    }
    uint64_t sought = READDIR(op)->offset < 2 ? 0 : (uint64_t)READDIR(op)->offset - 2, found = sought;
    if (READDIR(op)->offset == 0) {
        readdir_begin(op, 0);
    } else if (dir_peek(READDIR(op)->dir, &found, &entry) == -EAGAIN) {
        op_seek(op, READDIR(op)->dir, sought, readdir_ready);
    } else {
        readdir_ready(op, 0);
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
