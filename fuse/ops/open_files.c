/* What operations on names and attributes need from open files. */
#include "open_files.h"

#include <errno.h>

#include "fsformat/xattr_list.h"
#include "fuse/file/description.h"
#include "fuse/file/writeback.h"
#include "fuse/inode/known.h"
#include "fuse/inode/meta.h"

bool file_is_unstored(const struct inode *inode)
{
    return inode != NULL && inode->data != NULL && inode->data->is_created && !inode->is_detached;
}

bool file_has_unstored_below(const struct mount *mount, const struct inode *directory)
{
    LIST_FOR(link, &mount->pool.all)
    {
        const struct inode *inode = container_of(link, struct data, link)->inode;
        if (file_is_unstored(inode) && inode_is_within(inode, directory)) {
            return true;
        }
    }
    return false;
}

bool file_view(const struct inode *inode, pid_t caller, struct cairn_meta *meta)
{
    struct data *data = drafts_or_data(inode, caller);
    bool is_seen = data_is_changed(data) || (data_is_held(data) && data->is_loaded &&
                                             data->base_version != inode->meta.version);
    if (is_seen) {
        *meta = data_show(data);
    }
    return is_seen;
}

bool file_defer_attributes(struct inode *inode, pid_t caller,
                           const struct cairn_attributes *attributes)
{
    struct data *data = drafts_or_data(inode, caller);
    if (data_is_changed(data)) {
        data_set_attributes(data, attributes);
    }
    return data_is_changed(data);
}

struct inode *file_find_local(struct mount *mount, struct inode *directory, const char *name,
                              pid_t caller)
{
    struct inode *inode = drafts_find_apart(directory, name, caller, mount);
    if (inode != NULL) {
        return inode;
    }
    inode = inode_child(&mount->inodes, directory, name);
    return inode != NULL && (file_is_unstored(inode) || drafts_find(inode, caller) != NULL) ? inode
                                                                                            : NULL;
}

static void refreshed(void *op, int error)
{
    op_wake(op, error == ESTALE ? 0 : error);
}

void file_looked_up(struct op *op, struct inode *inode, op_step step)
{
    struct data *data = inode->data;
    if (data != NULL) {
        data_note_version(data);
    }
    /* Data without any description may belong to an OPEN that is about to add a reader. */
    if (data != NULL && data->writers == 0 && !data_is_changed(data) && data->is_outdated) {
        op_wait(op, step, OP_UNTIL_KILLED, NULL, NULL);
        data_request(data, DATA_REFRESH, refreshed, op);
    } else {
        step(op, 0);
    }
}

static void kept(void *arg, int error)
{
    struct file_keep *keep = arg;
    struct data *data = keep->data;
    if (error == 0 || error == ESTALE) {
        keep->made_local = !data->is_local;
        data->is_local = true;
    }
    op_wake(keep->op, error == ESTALE ? 0 : error);
}

void file_keep(struct op *op, struct file_keep *keep, struct inode *inode, op_step step)
{
    if (inode != NULL && keep->data != NULL && keep->data == inode->data) {
        step(op, 0);
        return;
    }
    file_keep_end(keep);
    if (inode == NULL || inode->data == NULL) {
        step(op, 0);
        return;
    }
    *keep = (struct file_keep){ .op = op, .data = data_ref(inode->data) };
    op_wait(op, step, OP_UNTIL_KILLED, NULL, NULL);
    data_request(keep->data, DATA_LOAD, kept, keep);
}

void file_keep_end(struct file_keep *keep)
{
    struct data *data = keep->data;
    if (data != NULL && keep->made_local) {
        data->is_local = false;
        if (data->writers == 0 && data_is_dirty(data)) {
            writeback_start(data); /* it was closed meanwhile */
        }
    }
    data_close(data);
    *keep = (struct file_keep){ 0 };
}

void file_removed(struct op *op, struct file_keep *keep, struct inode *inode,
                  const struct cairn_meta *meta)
{
    struct mount *mount = op->mount;
    struct cairn_attributes number = { .mask = CAIRN_ATTR_FLAGS, .flags = xattr_id(meta) };
    if (inode != NULL) {
        inode_detach(&mount->inodes, inode);
        /* The kernel drops the name itself, but only when the caller runs again. */
        inode->told_until_us = file_is_open(inode) ? 0 : inode->told_until_us;
        for (struct data *data = NULL; (data = data_next(inode, data)) != NULL;) {
            data->is_local = true;
        }
    }
    if (number.flags != 0 && inode != NULL && inode->data != NULL) {
        data_merge_attributes(&inode->data->meta.attributes, &number);
        inode->data->owns_xattrs = true;
        inode->data->writer = op->uid;
    } else {
        xattr_drop(mount, meta, op->uid);
    }
    keep->made_local = false;
    file_keep_end(keep);
}
