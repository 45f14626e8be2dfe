/* The kernel's operations on names: unlink, mkdir, rmdir. */
#include "fuse/op/op.h"

#include "fuse/file/drafts.h"
#include "hard_links.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

enum {
    RMDIR_ATTEMPTS_MAX = 16, /* of a folder whose record keeps changing; then EBUSY */
    UNLINK_ATTEMPTS_MAX = 16,
    CLAIMED_LOOK_US = 2000,
};

/* --- Unlink */

static void unlink_undo(struct op *op, int error)
{
    if (op->made_local) {
        op->data->is_local = false;
    }
    op_fail(op, error);
}

static void unlink_gone(struct op *op)
{
    const struct mapping_path *path = &op->source.path;
    struct inode *inode = inode_find_path(&op->mount->inodes, path->text, path->size, false);
    if (inode != NULL) {
        inode_detach(&op->mount->inodes, inode);
        drafts_drop(op->mount, inode);
    }
    xattr_drop_at_close(op->mount, &op->stored, op->data);
    op_keep_piece(op);
    op_fail(op, 0);
}

static void unlink_delete(struct op *op, int error);
static void unlink_look(struct op *op, int error);

/* Another version stands there now. One that is being moved goes to its mover, if that is alive: of
 * mv and rm only one has the file. */
static void unlink_seen(struct op *op, struct cairn_result *result)
{
    uint64_t now_us = clock_now_us();
    op->seen_us = op->seen_version == result->meta.version ? op->seen_us : now_us;
    op->seen_version = result->meta.version;
    if (result->status == CAIRN_NOT_FOUND) {
        unlink_undo(op, ENOENT);
    } else if (result->status != 0) {
        unlink_undo(op, data_errno(result->status));
    } else if (meta_is_claimed(&result->meta) && now_us < op->seen_us + CLAIM_US) {
        op_sleep(op, CLAIMED_LOOK_US, unlink_look);
    } else {
        /* A file that is written to all the time goes as it is then. */
        op->version = ++op->attempts < UNLINK_ATTEMPTS_MAX ? result->meta.version : 0;
        op->stored = result->meta;
        unlink_delete(op, 0);
    }
}

static void unlink_look(struct op *op, int error)
{
    struct cairn_request ask = {
        .verb = CAIRN_GET_META,
        .key = op->source.target.key,
        .key_size = op->source.target.key_size,
    };
    if (error != 0) {
        unlink_undo(op, error);
        return;
    }
    op_request(op, &ask, unlink_seen);
}

static void unlink_deleted(struct op *op, struct cairn_result *result)
{
    bool is_missing = result->status == 0 && !op->becomes_marker && !result->existed;
    if (result->status == CAIRN_CONDITION_FAILED) {
        unlink_look(op, 0);
        return;
    }
    if (result->status != 0) {
        unlink_undo(op, data_errno(result->status));
        return;
    }
    if (is_missing && !op->made_local) {
        op_fail(op, ENOENT);
        return;
    }
    unlink_gone(op);
}

static void unlink_delete(struct op *op, int error)
{
    if (error != 0) {
        unlink_undo(op, error);
        return;
    }
    op_delete_source(op, op->version != 0 ? CAIRN_IF_VERSION : CAIRN_ALWAYS, op->version,
                     unlink_deleted);
}

/* The open file's bytes are here, or can't be had any more; it goes on without the key. */
static void unlink_loaded(struct op *op, int error)
{
    if (error != 0 && error != ESTALE) {
        op_fail(op, error);
        return;
    }
    if (!op->data->is_local) {
        data_make_local(op->data);
        op->made_local = true;
    }
    if (op->data->is_created) {
        unlink_gone(op);
        return;
    }
    op_keep_parent(op, unlink_delete);
}

/* The kernel has looked the name up, so without a node of that path it is one of several of its file, as a rule. */
static void unlink_named(struct op *op, struct cairn_result *result)
{
    if (result->status != 0) {
        op_fail(op, data_errno(result->status));
    } else if (meta_is_name(&result->meta)) {
        unlink_name(op, &result->meta);
    } else {
        op->version = result->meta.version;
        op->stored = result->meta;
        op_keep_parent(op, unlink_delete);
    }
}

void ops_unlink(fuse_req_t request, fuse_ino_t parent, const char *name)
{
    struct op *op = op_new(request);
    op->changes_source = true;
    if (!op_path(op, &op->source, parent, name, false)) {
        return;
    }
    if (op->source.target.kind == MAPPING_PIECE || op->source.target.key_size == 0) {
        op_fail(op, EISDIR);
        return;
    }
    const struct mapping_path *path = &op->source.path;
    struct inode *inode = inode_find_path(&op->mount->inodes, path->text, path->size, false);
    op->source.kind = RESOLVE_FILE;
    if (inode != NULL) {
        /* What the kernel has just looked up; if it has changed since, the deletion says so. */
        op->version = inode->has_meta && !meta_is_claimed(&inode->meta)
                          ? inode->meta.version
                          : DATA_NO_VERSION;
        inode->fresh_until_us = 0;
        op->stored = inode->meta;
    }
    if (inode != NULL && inode->data != NULL) {
        op->data = data_ref(inode->data);
        op_load(op, op->data, unlink_loaded);
    } else if (inode == NULL) {
        struct cairn_request ask = { .verb = CAIRN_GET_META,
                                     .key = op->source.target.key,
                                     .key_size = op->source.target.key_size,
                                     .attributes.form = CAIRN_NAME };
        op_request(op, &ask, unlink_named);
    } else {
        op_keep_parent(op, unlink_delete);
    }
}

/* --- Directories */

static void mkdir_reply(struct op *op, const struct cairn_meta *meta)
{
    const struct mapping_path *path = &op->source.path;
    struct inode *inode = inode_at_path(&op->mount->inodes, path->text, path->size, true);
    op->inode = inode_ref(inode);
    inode->fresh_until_us = 0;
    if (meta != NULL) {
        mount_note_fresh(inode, meta, FRESH_LONG_US);
    }
    if (op->source.target.kind == MAPPING_PIECE) {
        mount_set_virtual(op->mount, inode, true);
    }
    op_reply_entry(op, inode, meta);
}

static void mkdir_landed(struct op *op, int error)
{
    struct cairn_meta meta = op->stored;
    if (error != 0) {
        op_fail(op, error);
        return;
    }
    meta.attributes = op->attributes;
    mkdir_reply(op, &meta);
}

static void mkdir_made(struct op *op, struct cairn_result *result)
{
    struct mapping_target *target = &op->source.target;
    if (result->status != 0) {
        op_fail(op, data_errno(result->status));
        return;
    }
    op->stored = result->meta;
    op_landed(op, mapping_directory_prefix(target), result->meta.version, mkdir_landed);
}

static void mkdir_resolved(struct op *op, int error)
{
    struct mapping_target target = op->source.target;
    if (error != 0 || op->source.kind != RESOLVE_NONE) {
        op_fail(op, error != 0 ? error : EEXIST);
        return;
    }
    size_t key_size = mapping_directory_prefix(&target);
    if (target.kind == MAPPING_PIECE) {
        if (op->mount->virtual_count >= VIRTUAL_MAX) {
            op_fail(op, ENOSPC);
        } else {
            mkdir_reply(op, NULL);
        }
        return;
    }
    if (key_size > CAIRN_KEY_BYTES_MAX) {
        op_fail(op, ENAMETOOLONG);
        return;
    }
    struct cairn_request put = {
        .verb = CAIRN_PUT,
        .key = target.key,
        .key_size = key_size,
        .condition = CAIRN_IF_ABSENT,
        .attributes = op->attributes,
    };
    op_request(op, &put, mkdir_made);
}

static void mkdir_entered(struct op *op, int error)
{
    const struct mapping_path *path = &op->source.path;
    const struct inode *virtual = inode_find_path(&op->mount->inodes, path->text, path->size, true);
    if (op->source.target.kind == MAPPING_VALUE) {
        op_fail(op, EINVAL);
        return;
    }
    if (mount_created(op->mount, path) != NULL || (virtual != NULL && virtual->is_virtual)) {
        op_fail(op, EEXIST);
        return;
    }
    op->attributes = mount_owner(op->request, S_IFDIR | op->mode);
    op->attributes.mask |= CAIRN_ATTR_FLAGS;
    op->attributes.flags = CAIRN_FLAG_DIRECTORY;
    if (op->source.target.kind == MAPPING_PLAIN) {
        mkdir_resolved(op, 0); /* the kernel has looked it up within the same call */
    } else {
        op_resolve(op, &op->source, mkdir_resolved);
    }
}

void ops_mkdir(fuse_req_t request, fuse_ino_t parent, const char *name, mode_t mode)
{
    struct op *op = op_new(request);
    op->mode = mode;
    op_enter(op, &op->source, parent, name, mkdir_entered);
}

static void rmdir_gone(struct op *op)
{
    const struct mapping_path *path = &op->source.path;
    struct inode *inode = inode_find_path(&op->mount->inodes, path->text, path->size, true);
    folder_time_forget(op->mount, path->text, path->size);
    if (inode != NULL) {
        inode_ref(inode);
        mount_set_virtual(op->mount, inode, false);
        inode_detach(&op->mount->inodes, inode);
        inode_unref(&op->mount->inodes, inode);
    }
    op_fail(op, 0);
}

static void rmdir_resolved(struct op *op, int error);

static void rmdir_deleted(struct op *op, struct cairn_result *result)
{
    if (result->status == CAIRN_CONDITION_FAILED && ++op->attempts <= RMDIR_ATTEMPTS_MAX) {
        /* Its record has changed, or it is gone. */
        op_resolve(op, &op->source, rmdir_resolved);
        return;
    }
    if (result->status != 0) {
        op_fail(op, result->status == CAIRN_CONDITION_FAILED ? EBUSY : data_errno(result->status));
        return;
    }
    xattr_drop(op->mount, &op->source.marker_meta);
    op_keep_piece(op);
    rmdir_gone(op);
}

static void rmdir_delete(struct op *op, int error)
{
    struct mapping_target target = op->source.target;
    if (error != 0) {
        op_fail(op, error);
        return;
    }
    struct cairn_request go = {
        .verb = CAIRN_DELETE,
        .key = target.key,
        .key_size = mapping_directory_prefix(&target),
        .condition = CAIRN_IF_VERSION,
        .version = op->source.marker_meta.version,
    };
    op_request(op, &go, rmdir_deleted);
}

static void rmdir_resolved(struct op *op, int error)
{
    const struct resolve *found = &op->source;
    const struct mapping_path *path = &found->path;
    const struct inode *inode = inode_find_path(&op->mount->inodes, path->text, path->size, true);
    bool is_virtual = inode != NULL && inode->is_virtual;
    if (error != 0) {
        op_fail(op, error);
    } else if (mount_has_created_below(op->mount, path) || found->has_more ||
               (found->has_value && found->has_below)) {
        op_fail(op, ENOTEMPTY);
    } else if (found->kind == RESOLVE_FILE) {
        op_fail(op, ENOTDIR);
    } else if (found->kind == RESOLVE_NONE && !is_virtual) {
        op_fail(op, ENOENT);
    } else if (!found->has_marker) {
        rmdir_gone(op);
    } else {
        op_keep_parent(op, rmdir_delete);
    }
}

void ops_rmdir(fuse_req_t request, fuse_ino_t parent, const char *name)
{
    struct op *op = op_new(request);
    op->changes_source = true;
    if (op_path(op, &op->source, parent, name, false)) {
        op_resolve(op, &op->source, rmdir_resolved);
    }
}
