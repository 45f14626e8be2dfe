/* The kernel's operations on open directories.
 *
 * Listings bring attributes along (readdirplus): they come from the records that the scan has read,
 * and answer the lookups that follow for a short time.
 */
#include "fuse/op/op.h"

#include "fuse/file/drafts.h"
#include "hard_links.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

/* --- Listings */

/* Files being created below the directory are shown although the cluster doesn't know them. */
static void add_created(struct mount *mount, struct dir *dir, const struct inode *directory,
                        pid_t caller)
{
    for (const struct data *data = mount->pool.all; data != NULL; data = data->next) {
        const struct inode *inode = data->inode;
        size_t parent_size = mapping_parent_size(inode->path, inode->path_size);
        if (data->is_created && !data->is_local && parent_size == directory->path_size &&
            memcmp(inode->path, directory->path, parent_size) == 0 &&
            !drafts_is_hidden(data, caller)) {
            dir_add_local(dir, inode->path + parent_size + (parent_size > 0 ? 1 : 0));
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
    const struct inode *parent = op->inode->parent;
    entry.attr.st_ino = (name[1] == 0 || parent == NULL ? op->inode : parent)->shown_number;
    size_t size =
        op->is_plus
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
            inode_shown_number(&op->mount->inodes, op->inode, entry->name, entry->is_directory, NULL),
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
        inode_shown_number(&op->mount->inodes, op->inode, entry->name, entry->is_directory, NULL);
    size_t size =
        fuse_add_direntry_plus(op->request, listing->at, listing->left, entry->name, &param, next);
    listing->at += size;
    listing->left -= size;
    return true;
}

/* NULL for a device, for a name, and for a folder whose links are to be counted. */
static struct inode *inode_of_entry(struct mount *mount, const struct mapping_path *path,
                                    const struct dir_entry *entry)
{
    uint32_t type = type_of(entry);
    if (is_name(entry) || (entry->is_directory && mount->counts_links)) {
        return NULL;
    }
    struct inode *inode =
        inode_find_path(&mount->inodes, path->text, path->size, entry->is_directory);
    if (entry->is_directory || (inode != NULL && mount_open_data(inode) != NULL)) {
        return inode_at_path(&mount->inodes, path->text, path->size, entry->is_directory);
    }
    bool is_device = S_ISCHR(type) || S_ISBLK(type);
    return is_device ? NULL : inode_of_type(&mount->inodes, path->text, path->size, type);
}

/* With attributes: counts a lookup for what fits. */
static bool list_plus(struct listing *listing, const struct mapping_path *path,
                      const struct dir_entry *entry, off_t next)
{
    struct op *op = listing->op;
    if (fuse_add_direntry_plus(op->request, NULL, 0, entry->name, NULL, 0) > listing->left) {
        return false;
    }
    struct inode *inode = inode_of_entry(op->mount, path, entry);
    if (inode == NULL) {
        return list_bare(listing, path, entry, next);
    }
    struct data *data = mount_open_data(inode);
    const struct cairn_meta *meta = entry->has_meta ? &entry->meta : NULL;
    struct cairn_meta changed;
    inode->lookups++;
    if (data != NULL) {
        changed = mount_data_meta(data);
        meta = &changed;
    } else {
        mount_note_fresh(inode, meta, 0);
    }
    struct fuse_entry_param param = { .ino = inode->number, .generation = 1 };
    cache_listed(op->mount->cache, dir_listing(op->dir), path, entry);
    mount_stat(op->mount, inode, meta, &param.attr);
    param.entry_timeout = param.attr_timeout = op_told_s(op->mount, inode, meta);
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
    const struct inode *directory = listing->op->inode;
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
    return listing->op->is_plus ? list_plus(listing, &path, entry, next)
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
    struct listing listing = { .op = op, .at = (char *)op->bytes, .left = op->size };
    off_t offset = op->offset;
    bool fits = true;
    for (; fits && offset < 2; offset += fits ? 1 : 0) {
        fits = list_dots(&listing, offset == 0 ? "." : "..", offset + 1);
    }
    uint64_t at = (uint64_t)offset - 2;
    while (fits && dir_peek(op->dir, &at, &entry) == 1) {
        at++;
        fits = list_entry(&listing, entry, (off_t)at + 2);
    }
    fuse_reply_buf(op->request, (char *)op->bytes, op->size - listing.left);
    op_free(op);
}

static struct cairn_listing *begin_keeping(const struct op *op)
{
    struct mapping_path folder = { .size = op->inode->path_size };
    memcpy(folder.text, op->inode->path, op->inode->path_size);
    return cache_list(op->mount->cache, &folder);
}

static void readdir_begin(struct op *op, int error)
{
    dir_set_listing(op->dir, begin_keeping(op));
    op_seek(op, op->dir, 0, readdir_ready);
}

static void readdir_start(fuse_req_t request, fuse_ino_t number, size_t size, off_t offset,
                          struct fuse_file_info *file, bool is_plus)
{
    const struct dir_entry *entry;
    struct inode *inode = mount_inode(request, number);
    if (inode == NULL) {
        return;
    }
    struct op *op = op_new(request);
    op->inode = inode_ref(inode);
    op->size = size;
    op->offset = offset < 0 ? 0 : offset;
    op->is_plus = is_plus;
    op->dir = (struct dir *)(uintptr_t)file->fh;
    op->bytes = malloc(size);
    if (op->bytes == NULL) {
        op_fail(op, ENOMEM);
        return;
    }
    uint64_t sought = op->offset < 2 ? 0 : (uint64_t)op->offset - 2, found = sought;
    if (op->offset == 0) {
        readdir_begin(op, 0);
    } else if (dir_peek(op->dir, &found, &entry) == -EAGAIN) {
        op_seek(op, op->dir, sought, readdir_ready);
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
