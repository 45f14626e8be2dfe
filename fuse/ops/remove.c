/* UNLINK and RMDIR: one conditional delete.
 *
 * The condition names what was last seen under the name. If it fails, the name is looked up again.
 * A removal never follows a file that was renamed, or `mv` and `rm` on two hosts would both succeed.
 * With `-o defer_unlink`, the reply may come before the delete's (file/unlinks.c).
 */
#include <errno.h>

#include "base/name.h"
#include "dentry_change.h"
#include "fsformat/xattr_list.h"
#include "fuse/file/holder.h"
#include "fuse/file/unlinks.h"
#include "fuse/file/writeback.h"
#include "fuse/inode/known.h"
#include "fuse/inode/meta.h"
#include "fuse/lock/owners.h"
#include "fuse/op/errors.h"
#include "handlers.h"
#include "open_files.h"
#include "parent.h"

enum {
    BY_VERSION_MAX = 2, /* attempts; the version also vouches for the extended attributes' number */
    BY_ID_MAX = 16,     /* then a name that keeps being replaced goes with whatever it has */
};

struct removal {
    struct op op;
    struct name name;
    struct parent parent;
    struct file_keep keep;
    struct owner_check owners;
    struct inode *inode; /* a reference, or NULL */
    unsigned attempts;
    bool had_unstored; /* in the directory, before it was read: such a file may be stored by now */
    bool was_saved;    /* the file was new and in doubt, and this unlink has given it up */
};

static void release(struct removal *self)
{
    file_keep_end(&self->keep);
    inode_unref(&self->op.mount->inodes, self->inode);
    self->inode = NULL;
}

static void removal_finish(struct op *op)
{
    struct removal *self = OP_STATE(struct removal, op);
    release(self);
}

static void reply_removed(struct removal *self)
{
    dentry_change_removed(self->op.mount, &self->name);
    parent_left(&self->op, &self->name);
    op_fail(&self->op, 0);
}

static void removal_reply(struct removal *self)
{
    writeback_note_unlink(self->op.mount, self->name.directory, self->name.text);
    reply_removed(self);
}

static bool is_outdated(const struct cairn_result *result)
{
    return result->status == CAIRN_CONDITION_FAILED || result->status == CAIRN_NOT_FOUND;
}

/* --- Unlink */

static void unlink_found(struct op *op, int error);

static void unlink_find(struct op *op, int error)
{
    if (!op_failed(op, error)) {
        op_find_name(op, &OP_STATE(struct removal, op)->name, unlink_found);
    }
}

static void unlink_deleted(struct op *op, struct cairn_result *result)
{
    struct removal *self = OP_STATE(struct removal, op);
    if (is_outdated(result) ||
        (result->status == 0 && !result->existed && !self->parent.needs_marker)) {
        release(self);
        unlink_find(op, 0);
        return;
    }
    if (result->status != 0) {
        op_fail(op, data_errno(result->status));
        return;
    }
    if (self->inode != NULL && self->attempts <= BY_VERSION_MAX && !name_is_link(&self->name)) {
        self->inode->was_unnumbered = xattr_id(name_record(&self->name)) == 0;
    }
    uint32_t links_left = self->parent.needs_marker ? 0 : (uint32_t)result->meta.size;
    if (!name_is_link(&self->name) || links_left == 0) {
        file_removed(op, &self->keep, self->inode, name_record(&self->name));
    } else if (self->inode != NULL) {
        self->inode->names = links_left;
    }
    removal_reply(self);
}

/* A condition on a hard link needs the inode's version with the link's offset (base/name.h). */
static uint64_t version_at_name(const struct name *name)
{
    const struct cairn_attributes *link = &name->found.value_meta.attributes;
    uint64_t offset = name_is_link(name) ? name_offset((uint64_t)link->uid << 32 | link->gid) : 0;
    return name_version_at_link(offset, name_record(name)->version);
}

static void unlink_send(struct op *op, int error)
{
    struct removal *self = OP_STATE(struct removal, op);
    const struct mapping_target *target = &self->name.found.target;
    const struct cairn_meta *meta = name_record(&self->name);
    if (op_failed(op, error)) {
        return;
    }
    struct cairn_request deletion = {
        .verb = CAIRN_DELETE,
        .key = target->key,
        .key_size = target->key_size,
        .attributes.form = name_is_link(&self->name) ? CAIRN_NAME : 0,
    };
    if (++self->attempts <= BY_VERSION_MAX) {
        deletion.condition = CAIRN_IF_VERSION;
        deletion.version = version_at_name(&self->name);
    } else if (self->attempts <= BY_ID_MAX && meta->id != 0) {
        deletion.condition = CAIRN_IF_ID;
        deletion.id = meta->id;
    }
    parent_adjust(&self->parent, op->mount, &deletion);
    if (unlinks_defer(op, &self->name, self->inode, &deletion)) {
        reply_removed(self);
    } else {
        op_request(op, &deletion, unlink_deleted);
    }
}

static void unlink_kept(struct op *op, int error)
{
    struct removal *self = OP_STATE(struct removal, op);
    if (!op_failed(op, error)) {
        op_keep_parent(op, &self->parent, &self->name, unlink_send);
    }
}

static void unlink_unowned(struct op *op, int error)
{
    struct removal *self = OP_STATE(struct removal, op);
    bool is_last = !name_is_link(&self->name) || self->name.locate.linked.count <= 1;
    if (!op_failed(op, error)) {
        file_keep(op, &self->keep, is_last ? self->inode : NULL, unlink_kept);
    }
}

static void unlink_found(struct op *op, int error)
{
    struct removal *self = OP_STATE(struct removal, op);
    struct name *name = &self->name;
    if (error == 0 && name->found.kind == RESOLVE_NONE && self->was_saved) {
        removal_reply(self);
        return;
    }
    if (error != 0 || name->found.kind != RESOLVE_FILE) {
        op_fail(op, error != 0 ? error : name->found.kind == RESOLVE_NONE ? ENOENT : EISDIR);
        return;
    }
    if (op_yield(op, &name->found.value_meta, unlink_find)) {
        return;
    }
    struct inode *inode = name_match(name, op->mount);
    self->inode = inode != NULL ? inode_ref(inode) : NULL;
    owner_check_add_name(&self->owners, op->mount, name);
    op_await_unowned(op, &self->owners, holder_locks(op->mount), unlink_unowned);
}

static void unlink_begin(struct op *op, int error)
{
    struct removal *self = OP_STATE(struct removal, op);
    if (error == 0 && name_guess(&self->name, op->mount) && self->name.found.kind == RESOLVE_FILE) {
        unlink_found(op, 0);
    } else {
        unlink_find(op, error);
    }
}

static void unlink_enter(struct op *op, int error);

static void unlink_settled(struct op *op, int error)
{
    OP_STATE(struct removal, op)->was_saved |= error == ESTALE;
    unlink_enter(op, error == ESTALE ? 0 : error);
}

/* A commit that was in flight has ended by now, and may have stored the file. If a put is in doubt, only
 * another commit finds that out. */
static void unlink_unstored(struct op *op, int error)
{
    struct removal *self = OP_STATE(struct removal, op);
    bool is_unstored = error == 0 && file_is_unstored(self->inode);
    if (is_unstored && self->keep.made_local && self->keep.data->is_in_doubt) {
        struct data *data = data_ref(self->keep.data);
        release(self);
        op_data(op, data, DATA_COMMIT, unlink_settled);
        data_close(data);
    } else if (is_unstored) {
        file_removed(op, &self->keep, self->inode, &self->inode->meta);
        removal_reply(self);
    } else {
        release(self);
        unlink_begin(op, error);
    }
}

static void unlink_enter(struct op *op, int error)
{
    struct removal *self = OP_STATE(struct removal, op);
    struct name *name = &self->name;
    if (error == 0 && (op_await_rename(op, name->directory, unlink_enter) ||
                       op_await_unlink_of(op, name, unlink_enter))) {
        return;
    }
    struct inode *inode =
        error == 0 ? inode_child(&op->mount->inodes, name->directory, name->text) : NULL;
    if (file_is_unstored(inode)) {
        self->inode = inode_ref(inode);
        file_keep(op, &self->keep, inode, unlink_unstored);
    } else {
        unlink_begin(op, error);
    }
}

static void unlink_written_back(struct op *op, int error)
{
    const struct name *name = &OP_STATE(struct removal, op)->name;
    if (error == 0 && holder_has_name(op->mount, name->parent, name->text)) {
        op_await_closed(op, unlink_enter);
    } else {
        unlink_enter(op, error);
    }
}

void ops_unlink(fuse_req_t request, fuse_ino_t parent, const char *name)
{
    struct removal *self = OP_START(struct removal, request, removal_finish);
    int error = name_init_locked(&self->name, &self->op, parent, name);
    if (!op_failed(&self->op, error) &&
        !op_refuse_timed_names(&self->op, &self->name, NULL, false)) {
        op_check_writeback(&self->op, unlink_written_back);
    }
}

/* --- Rmdir */

static void rmdir_gone(struct removal *self)
{
    struct mount *mount = self->op.mount;
    if (self->inode != NULL) {
        mount_set_virtual(mount, self->inode, false);
        inode_detach(&mount->inodes, self->inode);
    }
    removal_reply(self);
}

static void rmdir_found(struct op *op, int error);

static void rmdir_deleted(struct op *op, struct cairn_result *result)
{
    struct removal *self = OP_STATE(struct removal, op);
    if (is_outdated(result) && ++self->attempts < BY_ID_MAX) {
        release(self);
        op_find_name(op, &self->name, rmdir_found);
    } else if (result->status != 0) {
        op_fail(op, is_outdated(result) ? EBUSY : data_errno(result->status));
    } else {
        xattr_drop(op->mount, &self->name.found.marker_meta, op->uid, op_label(op));
        rmdir_gone(self);
    }
}

/* By id, because the directory's time may be written at this moment. */
static void rmdir_send(struct op *op, int error)
{
    const struct resolve *found = &OP_STATE(struct removal, op)->name.found;
    struct mapping_target marker = found->target;
    size_t size = mapping_directory_prefix(&marker);
    if (op_failed(op, error)) {
        return;
    }
    struct cairn_request deletion = {
        .verb = CAIRN_DELETE,
        .key = marker.key,
        .key_size = size,
        .condition = CAIRN_IF_ID,
        .id = cairn_file_id(marker.key, size, &found->marker_meta),
    };
    op_request(op, &deletion, rmdir_deleted);
}

static void rmdir_check(struct op *op, int error)
{
    struct removal *self = OP_STATE(struct removal, op);
    if (!op_failed(op, error) && !op_check_victim(op, &self->name, self->inode, rmdir_check)) {
        op_keep_parent(op, &self->parent, &self->name, rmdir_send);
    }
}

static void rmdir_found(struct op *op, int error)
{
    struct removal *self = OP_STATE(struct removal, op);
    const struct resolve *found = &self->name.found;
    if (error != 0 || found->kind == RESOLVE_FILE) {
        op_fail(op, error != 0 ? error : ENOTDIR);
        return;
    }
    struct inode *inode = name_match(&self->name, op->mount);
    self->inode = inode != NULL ? inode_ref(inode) : NULL;
    if ((self->had_unstored && inode != NULL && inode->number == self->name.known) ||
        found->has_more || (found->has_value && found->has_below) ||
        (inode != NULL && file_has_unstored_below(op->mount, inode))) {
        op_fail(op, ENOTEMPTY);
    } else if (found->has_marker) {
        rmdir_check(op, 0);
    } else if (inode != NULL) {
        rmdir_gone(self); /* an empty piece of a long name */
    } else {
        op_fail(op, ENOENT);
    }
}

static void rmdir_enter(struct op *op, int error)
{
    struct removal *self = OP_STATE(struct removal, op);
    if (!op_failed(op, error)) {
        const struct inode *known = inode_find(&op->mount->inodes, self->name.known);
        self->had_unstored = known != NULL && file_has_unstored_below(op->mount, known);
        op_find_name(op, &self->name, rmdir_found);
    }
}

static void rmdir_await_unlinks(struct op *op, int error)
{
    const struct mapping_path *path = &OP_STATE(struct removal, op)->name.found.path;
    if (!op_failed(op, error) &&
        !op_await_unlinks_within(op, path->text, path->size, rmdir_await_unlinks)) {
        op_check_writeback(op, rmdir_enter);
    }
}

void ops_rmdir(fuse_req_t request, fuse_ino_t parent, const char *name)
{
    struct removal *self = OP_START(struct removal, request, removal_finish);
    int error = name_init_locked(&self->name, &self->op, parent, name);
    if (!op_failed(&self->op, error) &&
        !op_refuse_timed_names(&self->op, &self->name, NULL, false)) {
        rmdir_await_unlinks(&self->op, 0);
    }
}
