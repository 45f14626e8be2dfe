/* OPEN. The file is loaded, or found to be still the newest version. O_TRUNC arrives afterwards, as
 * a SETATTR (attr_open.c).
 *
 * If everybody who has the file open only reads it and a cache lease covers it, reads go through the
 * kernel's pages. Each open says whether the pages of earlier opens are still valid, so nobody has
 * to drop them when the file changes. */
#include <errno.h>
#include <fcntl.h>

#include "fuse/file/description.h"
#include "fuse/inode/known.h"
#include "fuse/inode/meta.h"
#include "fuse/names/name_cache.h"
#include "fuse/names/refresh.h"
#include "fuse/sys/notifier.h"
#include "handlers.h"
#include "open_files.h"
#include "spare_value.h"

enum {
    /* Until the caller of truncate has run again, the kernel ignores all sizes and would fill its
     * pages with zeros up to the old one. */
    SIZE_UNSTABLE_US = 1000 * 1000,
};

/* --- Opens that the kernel repeats */

static struct repeat *find_repeat(const struct op *op)
{
    struct mount *mount = op->mount;
    for (size_t i = 0; i < REPEATS_MAX && i < mount->repeat_next; i++) {
        struct repeat *repeat = &mount->repeats[i];
        if (repeat->refused_us != 0 && repeat->thread == op->thread &&
            op->started_us < repeat->until_us) {
            return repeat;
        }
    }
    return NULL;
}

void repeat_open(fuse_req_t request)
{
    struct mount *mount = mount_of(request);
    uint64_t now_us = clock_now_us();
    mount->repeats[mount->repeat_next++ % REPEATS_MAX] =
        (struct repeat){ fuse_req_ctx(request)->pid, now_us, now_us + RETRY_US };
    fuse_reply_err(request, ESTALE);
}

bool repeat_is_due(const struct op *op)
{
    return find_repeat(op) != NULL;
}

/* --- Open */

struct open {
    struct op op;
    struct fuse_file_info file;
    struct data *data;
    struct cairn_meta checked; /* the record by which the kernel has checked permissions */
    bool is_repeated, has_abandoned, has_spare;
    struct cairn_result spare;
    uint64_t pages_version; /* to be kept by the kernel; 0: none */
};

static void open_finish(struct op *op)
{
    op_end_retry(op);
    data_close(OP_STATE(struct open, op)->data);
    cairn_result_free(&OP_STATE(struct open, op)->spare);
}

/* The version of the pages that this open can use, or 0. */
static uint64_t usable_pages(const struct open *self)
{
    struct data *data = self->data;
    const struct inode *inode = data->inode;
    bool is_only_read = (self->file.flags & O_ACCMODE) == O_RDONLY && data->writers == 0 &&
                        inode->drafts == NULL && !data_is_changed(data);
    bool is_resized = inode->resizes > 0 || (inode->resized_us != 0 &&
                                             clock_now_us() < inode->resized_us + SIZE_UNSTABLE_US);
    return is_only_read && !is_resized && !inode->is_detached && data->buffer.content == NULL &&
                   !inode_is_newly_linked(&data->mount->inodes, inode) && data_is_current(data)
               ? description_pages_version(data)
               : 0;
}

static void open_reply(struct op *op, int error)
{
    struct open *self = OP_STATE(struct open, op);
    bool has_pages = self->pages_version != 0 && self->pages_version == usable_pages(self);
    struct opener opener = opener_of(op, self->file.flags, self->data->inode, &self->checked);
    struct description *description = description_open(self->data, &self->file, &opener, has_pages);
    if (fuse_reply_open(op->request, &self->file) != 0) {
        description_close(description);
    }
    op_free(op);
}

/* Whether the name that the kernel used may lead to another file by now, or to none. */
static bool is_stale(struct op *op, const struct inode *inode, const struct data *data)
{
    return (data != NULL && data->is_local) ||
           (clock_now_us() < inode->stale_until_us && !op_is_retry(op, 0)) ||
           (!inode->is_apart && (inode->is_detached || inode->is_displaced));
}

static void open_refreshed(struct op *op, int error)
{
    struct open *self = OP_STATE(struct open, op);
    struct data *data = self->data;
    if (error == 0 && data->is_conflicted && !self->has_abandoned) {
        self->has_abandoned = true; /* a commit that was ahead in the queue has been refused */
        data_abandon(data);
        op_data(op, data, DATA_REFRESH, open_refreshed);
        return;
    }
    bool has_other_rights = data->is_late && !meta_has_same_rights(&self->checked, &data->meta);
    bool is_lost = data->is_local && !data->is_loaded; /* removed on this host during the load */
    if (error == 0 &&
        (has_other_rights || is_lost || (!self->is_repeated && is_stale(op, data->inode, data)))) {
        error = ESTALE;
    }
    if (error == ESTALE && !self->is_repeated) {
        repeat_open(op->request);
        op_free(op);
        return;
    }
    if (error == ESTALE && self->has_spare && !data->is_loaded && !has_other_rights &&
        meta_has_same_rights(&self->checked, &self->spare.meta)) {
        error = data_load_lost(data, &self->spare);
    }
    if (error != 0 && !(error == ESTALE && data->is_loaded && !has_other_rights)) {
        op_fail(op, error == ESTALE ? ENOENT : error);
        return;
    }
    /* The kernel drops pages itself if an open does not keep them, but perhaps only after the next
     * open has kept them. It must also forget the size of the other version. */
    const struct inode *inode = data->inode;
    self->pages_version = usable_pages(self);
    bool has_other_pages = inode->pages_version != 0 || self->checked.size != data_size(data);
    if (self->pages_version != 0 && self->pages_version != inode->pages_version &&
        has_other_pages) {
        op_wait(op, open_reply, OP_UNTIL_KILLED, NULL, NULL);
        notifier_drop_pages(op->mount->notifier, inode->number, op_wake, op);
    } else {
        open_reply(op, 0);
    }
}

void ops_open(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file)
{
    struct mount *mount = mount_of(request);
    struct inode *inode = mount_inode(request, number);
    if (inode == NULL) {
        return;
    }
    pid_t caller = fuse_req_ctx(request)->pid;
    struct open *self = OP_START(struct open, request, open_finish);
    struct repeat *repeat = find_repeat(&self->op);
    self->has_spare = spare_value_take(&self->op, inode, &self->spare);
    self->is_repeated = repeat != NULL || self->has_spare || op_has_used_retry(&self->op, inode);
    if (!self->is_repeated && is_stale(&self->op, inode, inode->data)) {
        repeat_open(request); /* an open through /proc has no name, and comes back the same */
        op_free(&self->op);
        return;
    }
    self->file = *file;
    if (repeat != NULL) {
        repeat->refused_us = 0;
    }
    /* Callers in another PID namespace cannot be told apart, so none of them reads an open draft. */
    struct data *draft = drafts_find(inode, caller);
    bool sees_draft = draft != NULL && (caller > 0 || draft->writers == 0);
    struct data *data = self->data = sees_draft ? data_ref(draft) : data_open(mount, inode);
    self->checked = data->is_created ? data->meta : inode->meta;

    int access = file->flags & O_ACCMODE;
    /* Without a cache, the lookup just before has refreshed a file that has readers. */
    bool is_fresh = !cache_is_enabled(mount->cache) && data_is_held(data) && data_is_ready(data);
    if (access != O_RDONLY && !cairn_may_write(mount->cairn, data->key, data->key_size)) {
        op_fail(&self->op, EACCES); /* few programs would notice an error from close */
    } else if (sees_draft || is_fresh || (access == O_WRONLY && !(file->flags & O_APPEND))) {
        open_reply(&self->op, 0); /* most writers truncate next; else the first write loads */
    } else {
        if (data->is_conflicted) {
            data_abandon(data);
        }
        op_data(&self->op, data, DATA_REFRESH, open_refreshed);
    }
}
