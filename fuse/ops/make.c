/* MKDIR, SYMLINK, and MKNOD of anything but a regular file: one put, if the key is absent.
 *
 * The record's mode has the type. The value of a symbolic link is its target, and that of a device
 * is "MAJOR:MINOR". The put carries the ids of the directories above it, so the nodes refuse it if
 * one of them has been renamed. A removal of the directory is noticed afterwards, as for files
 * (file/commit.c).
 *
 * The directory NAME.lock counts as a lock on NAME, and so brings that file up to date. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/sysmacros.h>

#include "base/check.h"
#include "fuse/file/pages.h"
#include "fuse/file/unlinks.h"
#include "fuse/file/writeback.h"
#include "fuse/inode/known.h"
#include "fuse/inode/meta.h"
#include "fuse/names/name_cache.h"
#include "fuse/names/dir_time.h"
#include "fuse/names/dir_name.h"
#include "fuse/op/errors.h"
#include "fuse/op/own_change.h"
#include "fuse/shm/database.h"
#include "handlers.h"
#include "open_files.h"
#include "reply.h"

struct make {
    struct op op;
    struct name name;
    mode_t mode;
    struct cairn_meta meta;
    struct data *locked; /* a reference, or NULL */
    char value[];
};

static void make_finish(struct op *op)
{
    data_close(OP_STATE(struct make, op)->locked);
}

static void make_reply(struct make *self, const struct cairn_meta *meta)
{
    struct mount *mount = self->op.mount;
    struct inode *inode =
        inode_get(&mount->inodes, self->name.directory, self->name.text, S_ISDIR(self->mode), meta);
    if (meta == NULL) {
        mount_set_virtual(mount, inode, true);
    } else if (inode->is_directory) {
        dir_time_created(mount, inode);
        writeback_note_mkdir(mount, inode);
    } else if (type_is_device(self->mode)) {
        inode->device = meta_device(self->value, meta->size);
    }
    dir_time_touch(mount, self->name.directory, self->op.uid, op_label(&self->op));
    struct knode *knode = reply_new_knode(mount, inode, &self->name);
    knode_prefer(knode);
    own_change_write(mount, inode, meta != NULL ? meta->version : 0);
    reply_entry(&self->op, knode, NULL);
}

static void make_stored(struct make *self)
{
    self->meta.version = name_has_moved(&self->name) ? 0 : self->meta.version;
    make_reply(self, &self->meta);
}

static void taken_back(struct op *op, struct cairn_result *result)
{
    if (result->status == CAIRN_NOT_FOUND || result->status == CAIRN_CONDITION_FAILED) {
        make_stored(OP_STATE(struct make, op));
    } else {
        op_fail(op, result->status == 0 ? ENOENT : data_errno(result->status));
    }
}

static void pages_reloaded(struct op *op, int error)
{
    if (!op_failed(op, error)) {
        make_stored(OP_STATE(struct make, op));
    }
}

/* The readers follow the working copy from now on (file/description.c, O2). */
static void take_readers(struct data *working)
{
    LIST_FOR(knode, &working->inode->knodes)
    {
        pages_rejoin(KNODE(knode), working);
        LIST_FOR(link, &KNODE(knode)->descriptions)
        {
            struct description *at = KNODE_DESCRIPTION(link);
            if (!description_can_write(at)) {
                description_note_lock(at);
                pages_note_lock(at);
            }
        }
    }
}

static void locked_refreshed(struct op *op, int error)
{
    struct data *working = OP_STATE(struct make, op)->locked;
    if (error == ESTALE || !op_failed(op, error)) {
        if (data_is_loaded(working)) {
            take_readers(working);
        }
        op_await_pages(op, working->inode, pages_reloaded);
    }
}

/* A file with unstored changes stays as it is. Storing them finds any conflict. */
static void refresh_locked(struct make *self)
{
    struct inode *inode =
        database_find_dot_locked(self->op.mount, self->name.parent, self->name.text);
    if (!S_ISDIR(self->mode) || inode == NULL) {
        make_stored(self);
        return;
    }
    self->locked = data_open(self->op.mount, inode);
    if (data_rests_on_base(self->locked)) {
        locked_refreshed(&self->op, 0);
    } else {
        op_data(&self->op, self->locked, DATA_REFRESH, locked_refreshed);
    }
}

static void directory_verified(struct op *op, int error)
{
    struct make *self = OP_STATE(struct make, op);
    if (error != ESTALE) {
        refresh_locked(self);
        return;
    }
    struct mapping_target target = self->name.found.target;
    struct cairn_request deletion = {
        .verb = CAIRN_DELETE,
        .key = target.key,
        .key_size = S_ISDIR(self->mode) ? mapping_directory_prefix(&target) : target.key_size,
        .condition = CAIRN_IF_VERSION,
        .version = self->meta.version,
    };
    op_request(op, &deletion, taken_back);
}

static void make_send(struct op *op, int error);

static void make_answered(struct op *op, struct cairn_result *result)
{
    struct make *self = OP_STATE(struct make, op);
    if (result->status == CAIRN_MOVED) {
        op_follow_directory(op, &self->name, make_send);
    } else if (result->status != 0) {
        op_fail(op, data_errno(result->status));
    } else {
        self->meta.version = result->meta.version;
        self->meta.time_us = result->meta.time_us;
        op_locate(op, &self->name.locate, self->name.directory, directory_verified);
    }
}

/* A piece of a long name has no key, so it exists only in this mount until it has entries. */
static void piece_found(struct op *op, int error)
{
    struct make *self = OP_STATE(struct make, op);
    if (error != 0 || name_match(&self->name, op->mount) != NULL ||
        self->name.found.kind != RESOLVE_NONE) {
        op_fail(op, error != 0 ? error : EEXIST);
    } else if (op->mount->virtual_count >= VIRTUAL_MAX) {
        op_fail(op, ENOSPC);
    } else {
        make_reply(self, NULL);
    }
}

static void make_send(struct op *op, int error)
{
    struct make *self = OP_STATE(struct make, op);
    struct name *name = &self->name;
    bool is_directory = S_ISDIR(self->mode);
    if (error == 0 && (op_await_rename(op, name->directory, make_send) ||
                       op_await_unlink_of(op, name, make_send))) {
        return;
    }
    error = error != 0 ? error : name_check_new(name, op->mount, is_directory);
    if (error == 0 &&
        file_is_unstored(inode_child(&op->mount->inodes, name->directory, name->text))) {
        error = EEXIST;
    }
    if (op_failed(op, error)) {
        return;
    }
    struct mapping_target target = name->found.target;
    if (target.kind == MAPPING_PIECE) {
        op_find_name(op, name, piece_found);
        return;
    }
    self->meta = (struct cairn_meta){
        .id = inode_draw_id(),
        .size = strlen(self->value),
        .attributes = mount_owner(op->request, name->directory, self->mode),
    };
    if (is_directory) {
        target.key_size = mapping_directory_prefix(&target);
        self->meta.attributes.mask |= CAIRN_ATTR_FLAGS;
        self->meta.attributes.flags = CAIRN_FLAG_DIRECTORY;
    } else {
        self->meta.attributes.mode |= self->mode & S_IFMT;
    }
    uint64_t ancestors[INODE_DEPTH_MAX];
    struct cairn_request put = {
        .verb = CAIRN_PUT,
        .key = target.key,
        .key_size = target.key_size,
        .value = self->value,
        .value_size = self->meta.size,
        .condition = CAIRN_IF_ABSENT,
        .attributes = self->meta.attributes,
        .id = self->meta.id,
        .ancestors = ancestors,
        .ancestor_count = name_ancestors(name, op->mount, ancestors),
    };
    op_request(op, &put, make_answered);
}

static void cancel_lease(struct op *op)
{
    cache_wait_cancel(op->awaited);
}

/* A directory that is created under a lease on its tree is known to be empty, so filling it takes no
 * lookups. */
static bool await_tree_lease(struct make *self)
{
    struct mapping_target target = self->name.found.target;
    size_t size = mapping_directory_prefix(&target);
    struct cache_wait *wait = target.kind == MAPPING_PLAIN && size <= CAIRN_KEY_BYTES_MAX
                                  ? cache_lease(self->op.mount->cache, span_of(target.key, size),
                                                CAIRN_KEEP_TREE, op_wake, &self->op)
                                  : NULL;
    if (wait != NULL) {
        op_wait(&self->op, make_send, OP_UNTIL_KILLED, cancel_lease, wait);
    }
    return wait != NULL;
}

static void make(fuse_req_t request, fuse_ino_t parent, const char *text, mode_t mode,
                 const char *value)
{
    size_t size = strlen(value) + 1;
    struct op *op = op_start(request, sizeof(struct make) + size, make_finish);
    struct make *self = OP_STATE(struct make, op);
    self->mode = mode;
    memcpy(self->value, value, size);
    int error = name_init_locked(&self->name, op, parent, text);
    if (error == 0 && S_ISLNK(mode)) {
        op_check_writeback(op, make_send);
    } else if (error != 0 || !S_ISDIR(mode) || !await_tree_lease(self)) {
        make_send(op, error == ENOENT ? EINVAL : error);
    }
}

void ops_mkdir(fuse_req_t request, fuse_ino_t parent, const char *name, mode_t mode)
{
    make(request, parent, name, S_IFDIR | (mode & 07777), "");
}

void ops_symlink(fuse_req_t request, const char *target, fuse_ino_t parent, const char *name)
{
    make(request, parent, name, S_IFLNK | 0777, target);
}

void make_special(fuse_req_t request, fuse_ino_t parent, const char *name, mode_t mode,
                  dev_t device)
{
    char value[24] = "";
    CHECK(!S_ISREG(mode));
    if (type_is_device(mode)) {
        snprintf(value, sizeof value, "%u:%u", major(device), minor(device));
    }
    make(request, parent, name, mode, value);
}
