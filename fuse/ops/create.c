/* CREATE, MKNOD of regular files, and O_TMPFILE.
 *
 * A new file exists on this host at once. It is stored at its close or after five seconds, so that
 * other hosts do not see an empty file where a full one is meant. With O_EXCL it is stored empty
 * before the reply, because exactly one host may win the name. file/writeback.c has the exception.
 *
 * The kernel holds the directory's lock until the reply, so no other request sees the name early. */
#include <errno.h>
#include <fcntl.h>
#include <string.h>

#include "client/file_access.h"
#include "fuse/file/description.h"
#include "fuse/file/pages.h"
#include "fuse/file/unlinks.h"
#include "fuse/file/writeback.h"
#include "fuse/inode/known.h"
#include "fuse/names/dir_name.h"
#include "fuse/names/dir_time.h"
#include "handlers.h"
#include "open_files.h"
#include "reply.h"

struct create {
    struct op op;
    struct name name;
    struct creator creator;
    bool opens;      /* CREATE, not MKNOD or LINK */
    bool is_covered; /* by -o writeback */
    struct fuse_file_info file;
    struct data *data;
    struct knode *knode; /* of a file of O_TMPFILE that gets a name; else NULL */
};

static void create_finish(struct op *op)
{
    data_close(OP_STATE(struct create, op)->data);
}

static void create_reply(struct create *self, bool truncates)
{
    struct op *op = &self->op;
    struct inode *inode = self->data->inode;
    struct knode *knode =
        self->knode != NULL ? self->knode : reply_new_knode(op->mount, inode, &self->name);
    if (!self->opens) {
        reply_entry(op, knode, NULL);
        return;
    }
    struct cairn_meta meta = data_show(self->data);
    struct opener opener = opener_of(op, self->file.flags, inode, &meta);
    struct description *description = description_open(knode, self->data, &self->file, &opener);
    if (truncates) {
        file_truncate_at_open(op, description, false);
    } else if (truncation_is_pending(self->data) && (self->file.flags & O_TRUNC)) {
        description_handle(description, FD_TRUNCATED); /* data_create has done that */
    }
    if (description_can_write(description) && self->data->creation != CREATION_TMPFILE) {
        description_handle(description, FD_CREATED); /* the link of O_TMPFILE is like a close */
    }
    struct fuse_entry_param entry;
    reply_fill_entry(op->mount, knode, NULL, &entry);
    pages_note_open(description);
    if (fuse_reply_create(op->request, &entry, &self->file) != 0) {
        knode_forget(op->mount, knode, 1);
        description_close(description);
    }
    op_free(op);
}

static void create_stored(struct op *op, int error)
{
    struct create *self = OP_STATE(struct create, op);
    struct data *data = self->data;
    if (error != 0) {
        data_refuse_creator(data, 0);
        op_fail(op, error == ESTALE ? ENOENT : error);
        return;
    }
    data_handle(data, ON_XATTRS_LINKED);
    dir_time_touch(op->mount, self->name.directory, op->uid, op_label(op));
    create_reply(self, false);
}

/* Makes the file, without a name. */
static void make_file(struct create *self, struct inode *directory)
{
    struct mount *mount = self->op.mount;
    struct cairn_meta meta = {
        .id = inode_draw_id(),
        .time_us = clock_wall_us(mount),
        .attributes = mount_owner(self->op.request, directory, self->creator.mode),
    };
    self->data = data_open(mount, inode_make_nameless(&mount->inodes, directory, &meta));
    data_create(self->data, &self->creator);
    data_note_label(self->data, op_label(&self->op));
}

/* The kernel has not checked permissions if its lookup came before the other creator's open. */
static void join_unstored(struct create *self, struct inode *inode)
{
    struct cairn_meta meta = data_show(inode->data);
    struct stat file;
    mount_stat(self->op.mount, inode, &meta, &file);
    if (self->creator.flags & O_EXCL) {
        op_fail(&self->op, EEXIST);
    } else if (!creator_may_open(&self->creator, &file)) {
        op_fail(&self->op, EACCES);
    } else {
        self->data = data_ref(inode->data);
        create_reply(self, self->creator.flags & O_TRUNC);
    }
}

static void create_name(struct op *op, int error)
{
    struct create *self = OP_STATE(struct create, op);
    struct name *name = &self->name;
    struct inode_table *table = &op->mount->inodes;
    if (error == 0 && (op_await_rename(op, name->directory, create_name) ||
                       op_await_unlink_of(op, name, create_name))) {
        return;
    }
    error = error != 0 ? error : name_check_new(name, op->mount, false);
    if (op_failed(op, error)) {
        return;
    }
    struct inode *occupant = inode_child(table, name->directory, name->text);
    if (file_is_unstored(occupant)) {
        join_unstored(self, occupant);
        return;
    }
    /* The nodes would refuse the file at its close, whose result a shell does not check. */
    const struct mapping_target *target = &name->found.target;
    if (file_access_exceeded_quotas(op->mount->cairn, target->key, target->key_size) != 0) {
        op_fail(op, EDQUOT);
        return;
    }
    if (self->data == NULL) {
        make_file(self, name->directory);
    }
    struct data *data = self->data;
    inode_move(table, data->inode, name->directory, name->text);
    data_take_name(data);
    if (self->is_covered) {
        data_handle(data, ON_COVERED);
    }
    if (data_is_exclusive(data)) {
        op_data(op, data, DATA_COMMIT, create_stored);
    } else {
        create_stored(op, 0);
    }
}

static struct create *create_start(fuse_req_t request, int flags, mode_t mode)
{
    const struct fuse_ctx *caller = fuse_req_ctx(request);
    struct create *self = OP_START(struct create, request, create_finish);
    self->creator = (struct creator){ caller->pid, caller->uid, caller->gid, flags, mode };
    return self;
}

static void create_at(struct create *self, fuse_ino_t parent, const char *name)
{
    int error = name_init_locked(&self->name, &self->op, parent, name);
    self->is_covered = error == 0 && self->opens &&
                       writeback_covers(self->op.mount, self->name.directory, &self->creator);
    if (error != 0 || self->is_covered || !(self->creator.flags & O_EXCL)) {
        create_name(&self->op, error == ENOENT ? EINVAL : error);
    } else {
        (self->knode != NULL ? op_check_writeback : op_await_writeback)(&self->op, create_name);
    }
}

void ops_create(fuse_req_t request, fuse_ino_t parent, const char *name, mode_t mode,
                struct fuse_file_info *file)
{
    struct create *self = create_start(request, file->flags, mode);
    self->opens = true;
    self->file = *file;
    if (strcmp(name, "/") != 0) {
        create_at(self, parent, name);
        return;
    }
    /* FUSE_TMPFILE, which dispatch/decode.c passes on as a CREATE. */
    const struct knode *directory = knode_find(self->op.mount, parent);
    if (directory == NULL) {
        op_fail(&self->op, ESTALE);
        return;
    }
    self->creator.flags |= O_EXCL;
    make_file(self, directory->inode);
    data_handle(self->data, ON_CREATED_NAMELESS);
    create_reply(self, false);
}

void ops_mknod(fuse_req_t request, fuse_ino_t parent, const char *name, mode_t mode, dev_t device)
{
    if (S_ISREG(mode)) {
        create_at(create_start(request, O_EXCL, mode), parent, name);
    } else {
        make_special(request, parent, name, mode, device);
    }
}

bool tmpfile_link(fuse_req_t request, struct knode *knode, fuse_ino_t parent, const char *name)
{
    const struct inode *inode = knode->inode;
    if (inode->data == NULL || inode->data->creation != CREATION_TMPFILE) {
        return false;
    }
    struct create *self = create_start(request, O_EXCL, 0);
    self->knode = knode;
    self->data = data_ref(inode->data);
    create_at(self, parent, name);
    return true;
}
