/* LINK.
 *
 * In the cluster, the record of each hard link points to a linked inode (cairn.h, "Hard links").
 * In the mount all links lead to one inode, whose path stands for the linked inode's key. So only
 * operations on names deal with links. The first link keeps the file's id, and the inode of an open
 * file moves to the new path as after a rename. */
#include <errno.h>

#include "fuse/file/damage.h"
#include "fuse/file/holder.h"
#include "fuse/file/pages.h"
#include "fuse/file/unlinks.h"
#include "fuse/file/writeback.h"
#include "fuse/inode/known.h"
#include "fuse/lock/owners.h"
#include "fuse/names/dir_time.h"
#include "fuse/names/refresh.h"
#include "fuse/op/errors.h"
#include "fuse/op/own_change.h"
#include "handlers.h"
#include "open_files.h"
#include "refusal.h"
#include "reply.h"

enum { ATTEMPTS_MAX = 16 }; /* while the file or the directory keeps moving */

struct link {
    struct op op;
    struct knode *knode; /* of the file */
    unsigned attempts;
    struct refresh file;
    struct file_pause pause;
    struct name name;
    struct owner_check owners;
};

static void link_finish(struct op *op)
{
    struct link *self = OP_STATE(struct link, op);
    file_resume(op->mount, &self->pause);
}

static void link_read(struct op *op, int error)
{
    struct link *self = OP_STATE(struct link, op);
    /* The link was made, even if other hosts have removed all names of the file since. */
    if (!error_is_missing(error) && op_failed(op, error)) {
        return;
    }
    struct inode *inode = error == 0 ? name_get(&self->name, op->mount) : self->knode->inode;
    struct knode *knode =
        inode == self->knode->inode ? self->knode : reply_new_knode(op->mount, inode, &self->name);
    own_change_name(op->mount, self->name.directory, self->name.text, inode);
    writeback_note_name(op->mount, self->name.directory, self->name.text);
    reply_entry(op, knode, NULL);
}

static int link_errno(int status)
{
    switch (status) {
    case CAIRN_LINKED:
        return EPERM;
    case CAIRN_LIMIT:
        return EMLINK;
    case CAIRN_CONDITION_FAILED:
        return EBUSY;
    default:
        return data_errno(status);
    }
}

static void link_paused(struct op *op, int error);

/* The name that exists may be in another directory that has taken this one's path. */
static void existence_checked(struct op *op, int error)
{
    bool exists = error == 0 && OP_STATE(struct link, op)->name.found.kind != RESOLVE_NONE;
    link_paused(op, exists ? EEXIST : error);
}

static void link_answered(void *arg, struct cairn_result *result)
{
    struct link *self = arg;
    op_end_wait(&self->op);
    bool is_outdated = result->status == CAIRN_EXISTS || result->status == CAIRN_CONDITION_FAILED;
    if (is_outdated && ++self->attempts < ATTEMPTS_MAX) {
        op_find_name(&self->op, &self->name, existence_checked);
        return;
    }
    if (result->status != 0) {
        op_fail(&self->op, link_errno(result->status));
        return;
    }
    dir_time_touch(self->op.mount, self->name.directory, self->op.uid, op_label(&self->op));
    self->name.found.kind = RESOLVE_FILE;
    self->name.found.value_meta = result->meta;
    self->name.found.value_meta.attributes.form = CAIRN_NAME;
    self->op.must_finish = true;
    op_locate_linked(&self->op, &self->name.locate, &result->meta, link_read);
}

static void link_send(struct op *op, int error)
{
    struct link *self = OP_STATE(struct link, op);
    const struct mapping_target *name = &self->name.found.target;
    struct mapping_target file, marker;
    struct cairn_check checks[2];
    if (refusal_is_due_for_change(op->mount, self->knode, error_is_missing(error))) {
        op_refuse(op, self->knode);
        return;
    }
    error = error == ESTALE ? ENOENT : error;
    error = error != 0 ? error : damage_check(op->mount, self->file.inode);
    error = error != 0 ? error : name_check_new(&self->name, op->mount, false);
    error = error != 0 ? error : inode_key(&op->mount->inodes, self->file.inode, &file);
    if (error == 0 && name->key[name->key_size - 1] == '/') {
        error = EPERM; /* a directory may need this key for its marker */
    } else if (error == 0 && file_is_unstored(inode_child(&op->mount->inodes, self->name.directory,
                                                          self->name.text))) {
        error = EEXIST;
    }
    if (error != 0) {
        op_fail(op, error);
        return;
    }
    const struct inode *inode = self->file.inode;
    size_t count = name_check_directory(&self->name, op->mount, checks, &marker);
    /* The caller may not have named this key, so its next file must not be linked instead. */
    if ((file_is_open(inode) || inode->is_renamed) && inode->meta.id != 0) {
        checks[count++] = (struct cairn_check){
            .key = file.key, .key_size = file.key_size, .condition = CAIRN_IF_ID, .id = inode->id
        };
    }
    struct claim claim;
    struct cairn_linking linking = {
        .claim = claim_make(&claim, op->mount, op->uid, op_label(op)),
        .key = file.key,
        .key_size = file.key_size,
        .name = name->key,
        .name_size = name->key_size,
        .checks = checks,
        .check_count = count,
        .timeout_ms = op_left_ms(op),
    };
    op_wait(op, NULL, OP_UNTIL_KILLED, NULL, NULL);
    write_guard_use(op->mount->cairn, &op->guard);
    int status = cairn_submit_link(op->mount->cairn, &linking, link_answered, self);
    write_guard_use(op->mount->cairn, NULL);
    if (status != 0) {
        link_answered(self, &(struct cairn_result){ .status = status });
    }
}

static void link_paused(struct op *op, int error)
{
    if (!op_failed(op, error)) {
        op_refresh_inode(op, &OP_STATE(struct link, op)->file, link_send);
    }
}

static void link_enter(struct op *op, int error)
{
    struct link *self = OP_STATE(struct link, op);
    if (!op_failed(op, error) && !op_await_rename(op, self->name.directory, link_enter) &&
        !op_await_unlink_of(op, &self->name, link_enter)) {
        file_pause(op, &self->pause, self->file.inode, link_paused);
    }
}

static void link_unowned(struct op *op, int error)
{
    if (!op_failed(op, error)) {
        op_check_writeback(op, link_enter);
    }
}

void ops_link(fuse_req_t request, fuse_ino_t number, fuse_ino_t parent, const char *name)
{
    struct knode *knode = mount_knode(request, number);
    if (knode == NULL || tmpfile_link(request, knode, parent, name)) {
        return;
    }
    struct link *self = OP_START(struct link, request, link_finish);
    self->op.knode = self->knode = knode;
    self->file.inode = knode->inode;
    int error = name_init_locked(&self->name, &self->op, parent, name);
    if (!op_failed(&self->op, error == ENOENT ? EINVAL : error)) {
        owner_check_add_link(&self->owners, self->op.mount, knode->inode);
        op_await_unowned(&self->op, &self->owners, holder_locks(self->op.mount), link_unowned);
    }
}
