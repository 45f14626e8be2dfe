/* What operations on names and attributes need from open files. */
#include "open_files.h"

#include <errno.h>

#include "fsformat/xattr_list.h"
#include "fuse/file/damage.h"
#include "fuse/file/description.h"
#include "fuse/file/pages.h"
#include "fuse/file/background.h"
#include "fuse/inode/known.h"
#include "fuse/inode/meta.h"
#include "fuse/names/name_cache.h"
#include "fuse/names/refresh.h"
#include "fuse/sys/caller.h"
#include "fuse/sys/host.h"

bool file_is_unstored(const struct inode *inode)
{
    return inode != NULL && inode->data != NULL && data_is_unstored(inode->data) &&
           !inode->is_detached;
}

bool file_may_hide_other(const struct data *data)
{
    struct mapping_target target;
    if (data == NULL || data->role != DATA_WORKING_COPY || !file_is_unstored(data->inode) ||
        data_is_local(data) || data_size(data) > 0 || data_is_exclusive(data) ||
        data_is_promised(data) || data->store_health != STORE_HEALTHY ||
        inode_key(&data->mount->inodes, data->inode, &target) != 0) {
        return false;
    }
    const struct cache_name *name = cache_find(data->mount->cache, &target);
    return name == NULL || name->has_value;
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

bool file_view(const struct inode *inode, struct cairn_meta *meta)
{
    struct data *data = inode->data;
    bool is_seen = data_is_changed(data);
    if (is_seen) {
        *meta = data_show(data);
    }
    return is_seen;
}

bool file_defer_attributes(struct op *op, struct inode *inode,
                           const struct cairn_attributes *attributes)
{
    struct data *data = inode->data;
    if (data_is_changed(data)) {
        data_set_attributes(data, attributes);
        data_note_label(data, op_label(op));
    }
    return data_is_changed(data);
}

void file_note_attributes(const struct refresh *change, const struct cairn_attributes *set,
                          bool was_written)
{
    const struct inode *inode = change->inode;
    /* Another reply may have brought a later record, which stands for other bytes. */
    bool is_result = was_written && inode->meta.version == change->written_version;
    for (struct data *data = NULL; (data = data_next(inode, data)) != NULL;) {
        data_note_attributes(data, set, is_result ? change->changed_version : 0);
    }
}

/* A change by anybody but root clears the set-user-ID bit. It clears the set-group-ID bit too, if
 * the group may execute the file or the caller is not in the group. The kernel omits the last rule,
 * and all of them for O_TRUNC and for writes that bypass its pages. */
void file_drop_privileges(fuse_req_t request, struct data *data)
{
    const struct fuse_ctx *caller = fuse_req_ctx(request);
    struct cairn_attributes now =
        (data_is_unstored(data) ? &data->meta : &data->inode->meta)->attributes;
    data_merge_attributes(&now, &data->changes.attributes);
    if (caller->uid == 0 || !(now.mask & CAIRN_ATTR_MODE) || !(now.mode & (S_ISUID | S_ISGID))) {
        return;
    }
    gid_t group = now.mask & CAIRN_ATTR_GID ? now.gid : data->mount->gid;
    bool keeps_group =
        !(now.mode & S_IXGRP) && (caller->gid == group || caller_has_group(caller->pid, group));
    uint32_t lost = now.mode & (S_ISUID | (keeps_group ? 0 : S_ISGID));
    if (lost != 0) {
        now = (struct cairn_attributes){ .mask = CAIRN_ATTR_MODE, .mode = now.mode & ~lost };
        data_set_attributes(data, &now);
    }
}

void file_truncate_at_open(struct op *op, struct description *description, bool is_stored)
{
    struct data *data = description->data;
    struct knode *knode = description->knode;
    data->writer = op->uid;
    description_truncate(description, is_stored);
    file_drop_privileges(op->request, data);
    data->inode->resized_us = clock_now_us();
    knode->size = 0;
    knode->has_other_size = false;
    pages_note_change(data, knode, true);
    pages_note_open(description);
}

static void kept(void *arg, int error)
{
    struct file_keep *keep = arg;
    struct data *data = keep->data;
    if (error == 0 || error == ESTALE) {
        keep->made_local = !data_is_local(data);
        data_handle(data, keep->made_local ? ON_UNLINK_SENT : ON_MADE_LOCAL);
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
    op_data_then(op, keep->data, DATA_LOAD, kept, keep, step);
}

bool file_is_kept_behind(const struct inode *inode)
{
    const struct data *data = inode->data;
    return data != NULL && data->naming == NAMING_UNLINKING &&
           data->base_version < inode->meta.version;
}

void file_keep_end(struct file_keep *keep)
{
    struct data *data = keep->data;
    if (data != NULL && keep->made_local && data->naming == NAMING_UNLINKING) {
        data_handle(data, ON_UNLINK_FAILED);
        if (data_is_dirty(data)) {
            background_note_change(data); /* its time may have come meanwhile */
        }
    }
    if (data != NULL) {
        op_queue_wake(&data->progress);
        data_dispatch(data);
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
        damage_forget(mount, inode);
        inode_detach(&mount->inodes, inode);
        for (struct data *data = NULL; (data = data_next(inode, data)) != NULL;) {
            data_handle(data, ON_UNLINKED);
            background_review(data);
        }
    }
    struct data *open = inode != NULL ? data_next(inode, NULL) : NULL;
    if (number.flags != 0 && open != NULL) {
        data_merge_attributes(&open->meta.attributes, &number);
        data_handle(open, ON_XATTRS_ORPHANED);
        open->writer = op->uid;
        open->label = *op_label(op);
    } else {
        xattr_drop(mount, meta, op->uid, op_label(op));
    }
    file_keep_end(keep);
}
