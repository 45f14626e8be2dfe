/* OPENDIR, READDIR and READDIRPLUS in the past. Offsets are as in ops/readdir.c.
 *
 * READDIRPLUS makes an inode of each record that the scan has returned. The lookups that follow in a
 * tree walk then send no requests. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "fuse/inode/meta.h"
#include "fuse/names/dir.h"
#include "fuse/names/op_request.h"
#include "fuse/ops/handlers.h"
#include "past_handlers.h"
#include "past_names.h"
#include "past_pin.h"

enum { DOTS = 2 };

/* The file handle. */
struct past_listing {
    struct dir *dir; /* of a PAST_DIRECTORY; NULL for the other kinds, which use `names` */
    struct past_pin pin;
    struct past_names names;
    bool is_loaded;
};

struct past_opendir {
    struct past_op base;
    struct fuse_file_info file;
};

struct past_readdir {
    struct past_loading loading;
    struct past_listing *listing;
    uint64_t offset; /* the kernel's */
    bool is_plus;
    size_t size, used;
    char bytes[];
};

static struct past_listing *listing_of(const struct fuse_file_info *file)
{
    return (struct past_listing *)(uintptr_t)file->fh;
}

static void listing_free(struct past_listing *listing)
{
    dir_close(listing->dir);
    past_pin_close(&listing->pin);
    past_names_clear(&listing->names);
    free(listing);
}

static void opendir_checked(struct op *op, int error)
{
    struct past_opendir *self = PAST_STATE(struct past_opendir, op);
    const struct past_inode *inode = self->base.inode;
    struct mount *mount = op->mount;
    if (error != 0) {
        op_fail(op, error);
        return;
    }
    struct past_listing *listing = calloc(1, sizeof *listing);
    CHECK(listing != NULL);
    if (inode->kind == PAST_DIRECTORY) {
        listing->dir =
            dir_open(mount->cairn, &mount->mapping, inode->path, inode->path_size, inode->snapshot);
        CHECK(listing->dir != NULL);
        past_pin_open(mount->past, &listing->pin, inode);
    }
    self->file.fh = (uintptr_t)listing;
    if (fuse_reply_open(op->request, &self->file) != 0) {
        listing_free(listing);
    }
    op_free(op);
}

static void opendir_confirmed(struct op *op, int error)
{
    if (!op_failed(op, error)) {
        past_op_check_present(OP_STATE(struct past_op, op), S_IROTH, opendir_checked);
    }
}

void past_opendir(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file)
{
    struct past_opendir *self = past_op_start(request, number, sizeof *self, NULL);
    if (self == NULL) {
        return;
    }
    self->file = *file;
    if (self->base.inode->kind == PAST_DIRECTORY) {
        past_op_confirm_point(&self->base, opendir_confirmed);
    } else {
        opendir_checked(&self->base.op, 0);
    }
}

void past_releasedir(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file)
{
    listing_free(listing_of(file));
    fuse_reply_err(request, 0);
}

/* --- Writing the reply */

static struct past_readdir *readdir_of(struct op *op)
{
    return container_of(PAST_STATE(struct past_loading, op), struct past_readdir, loading);
}

/* Returns false, and writes nothing, if there is no room. With `entry` NULL it only tests that. */
static bool add(struct past_readdir *self, const char *name, const struct fuse_entry_param *entry)
{
    static const struct fuse_entry_param none;
    fuse_req_t request = self->loading.base.op.request;
    char *at = self->bytes + self->used;
    size_t room = self->size - self->used, given = entry != NULL ? room : 0;
    const struct fuse_entry_param *shown = entry != NULL ? entry : &none;
    off_t next = (off_t)self->offset + 1;
    size_t size = self->is_plus ? fuse_add_direntry_plus(request, at, given, name, shown, next)
                                : fuse_add_direntry(request, at, given, name, &shown->attr, next);
    self->used += size <= given ? size : 0;
    return size <= room;
}

static void add_dots(struct past_readdir *self)
{
    const struct past_inode *directory = self->loading.base.inode;
    for (; self->offset < DOTS; self->offset++) {
        struct fuse_entry_param dot = { .attr.st_mode = S_IFDIR };
        dot.attr.st_ino = self->offset == 0 ? directory->stat.st_ino : directory->parent_ino;
        add(self, self->offset == 0 ? "." : "..", &dot); /* the kernel asks for a page at least */
    }
}

static void reply(struct op *op)
{
    fuse_reply_buf(op->request, readdir_of(op)->bytes, readdir_of(op)->used);
    op_free(op);
}

/* --- Directories at a commit time */

static void add_record(struct past_readdir *self, const struct dir_entry *listed)
{
    struct mount *mount = self->loading.base.op.mount;
    const struct past_inode *directory = self->loading.base.inode;
    const struct cairn_meta *meta = listed->has_meta ? &listed->meta : NULL;
    struct fuse_entry_param entry = { 0 };
    struct mapping_path path;
    if (mapping_join(directory->path, directory->path_size, listed->name, &path) != 0) {
        return; /* no key has such a path */
    }
    bool is_link = meta != NULL && meta_is_name(meta);
    uint32_t type = listed->is_directory ? S_IFDIR : is_link ? name_type(meta) : meta_type(meta);
    /* Links and devices need more than their record. "%V" may be a link that was followed. */
    if (self->is_plus && !is_link && !S_ISCHR(type) && !S_ISBLK(type) &&
        strcmp(listed->name, "%V") != 0) {
        enum past_kind kind = listed->is_directory ? PAST_DIRECTORY : PAST_FILE;
        struct past_inode *inode =
            past_inode_new(mount, directory, listed->name, kind, directory->time, &path);
        past_inode_describe(mount, inode, meta);
        inode = past_inode_keep(mount, inode);
        entry = (struct fuse_entry_param){ .ino = inode->number,
                                           .generation = 1,
                                           .attr = inode->stat,
                                           .attr_timeout = PAST_ATTR_TIMEOUT_S,
                                           .entry_timeout = mount->past->entry_timeout_s };
    } else {
        entry.attr.st_mode = type != 0 ? type : S_IFREG;
        entry.attr.st_ino = past_shown_number(directory->salt, path.text, path.size, meta);
    }
    add(self, listed->name, &entry);
}

static void seek(struct op *op);

static void reply_records(struct op *op, int error)
{
    struct past_readdir *self = readdir_of(op);
    struct mount *mount = op->mount;
    bool is_top = self->loading.base.inode->path_size == 0;
    const struct dir_entry *listed;
    if (error != 0) {
        dir_discard(self->listing->dir, self->offset < DOTS ? 0 : self->offset - DOTS);
        op_fail(op, error);
        return;
    }
    add_dots(self);
    uint64_t at = self->offset - DOTS;
    int found;
    for (;
         (found = dir_peek(self->listing->dir, &at, &listed)) == 1 && add(self, listed->name, NULL);
         at++) {
        self->offset = at + DOTS;
        /* If a file had the directory's name then, the listing has it as "%V". */
        if (!self->loading.base.inode->was_absent &&
            (!is_top || !mount_hides(mount, mount->inodes.root, listed->name))) {
            add_record(self, listed);
        }
    }
    if (self->used == 0 && found < 0) { /* an empty reply would end the listing */
        self->offset = at + DOTS;
        seek(op);
    } else {
        past_pin_note_page(&self->listing->pin, fuse_req_ctx(op->request)->pid);
        reply(op);
    }
}

static void seek(struct op *op)
{
    struct past_readdir *self = readdir_of(op);
    op_seek(op, self->listing->dir, self->offset < DOTS ? 0 : self->offset - DOTS, reply_records);
}

/* --- Snapshots, files and versions */

static void reply_names(struct op *op)
{
    struct past_readdir *self = readdir_of(op);
    const struct past_inode *directory = self->loading.base.inode;
    const struct past_names *names = &self->listing->names;
    add_dots(self);
    for (; self->offset - DOTS < names->count; self->offset++) {
        const char *name = names->items[self->offset - DOTS];
        struct fuse_entry_param entry = { 0 };
        struct mapping_path path;
        bool is_joined = directory->kind == PAST_FILES &&
                         mapping_join(directory->path, directory->path_size, name, &path) == 0;
        entry.attr.st_mode = directory->kind == PAST_VERSIONS ? 0 : S_IFDIR; /* 0: unknown type */
        entry.attr.st_ino =
            past_shown_number(past_salt(directory, name), is_joined ? path.text : directory->path,
                              is_joined ? path.size : directory->path_size, NULL);
        if (!add(self, name, &entry)) {
            break;
        }
    }
    reply(op);
}

static void names_loaded(struct op *op, int error)
{
    struct past_readdir *self = readdir_of(op);
    if (error != 0) {
        op_fail(op, error);
        return;
    }
    past_names_clear(&self->listing->names);
    self->listing->names = self->loading.names;
    self->listing->is_loaded = true;
    self->loading.names = (struct past_names){ 0 };
    reply_names(op);
}

static void readdir_finish(struct op *op)
{
    past_loading_fini(&readdir_of(op)->loading);
}

void past_readdir(fuse_req_t request, fuse_ino_t number, size_t size, off_t offset,
                  struct fuse_file_info *file, bool is_plus)
{
    struct past_readdir *self = past_op_start(request, number, sizeof *self + size, readdir_finish);
    if (self == NULL) {
        return;
    }
    struct op *op = &self->loading.base.op;
    self->listing = listing_of(file);
    self->offset = offset < 0 ? 0 : (uint64_t)offset;
    self->is_plus = is_plus;
    self->size = size;
    if (self->listing->dir != NULL) {
        const struct dir_entry *listed;
        uint64_t at = self->offset < DOTS ? 0 : self->offset - DOTS;
        if (dir_peek(self->listing->dir, &at, &listed) == -EAGAIN) {
            seek(op);
        } else {
            reply_records(op, 0);
        }
    } else if (self->offset == 0 || !self->listing->is_loaded) {
        past_names_load(&self->loading, self->loading.base.inode, false, names_loaded);
    } else {
        reply_names(op);
    }
}
