/* SETATTR with a size: ftruncate(2), which names its description, and truncate(2). The latter has no
 * close that would store it, so it is stored before the reply. So is the ftruncate that empties a
 * log: nobody needs that whole, and its followers would repeat the lines that a late truncation
 * keeps (file/truncation.c). */
#include <errno.h>
#include <fcntl.h>

#include "fuse/file/pages.h"
#include "fuse/file/twins.h"
#include "fuse/inode/meta.h"
#include "fuse/names/refresh.h"
#include "fuse/op/errors.h"
#include "fuse/sys/host.h"
#include "handlers.h"
#include "open_files.h"
#include "refusal.h"
#include "reply.h"
#include "revisit.h"

enum { PAGES_WAIT_US = 200 * 1000 };

struct resize {
    struct op op;
    struct knode *knode;
    struct description *description; /* NULL: truncate(2) */
    struct data *data;               /* a reference */
    struct cairn_attributes set;
    uint64_t size;
    uint64_t changed_us;
    struct refresh refresh;
    bool has_visited;
};

static void truncation_finish(struct op *op)
{
    struct resize *self = OP_STATE(struct resize, op);
    self->knode->inode->resizes--;
    self->knode->inode->resized_us = clock_now_us();
    data_close(self->data);
}

/* The kernel holds back this knode's dirty pages until the reply, and an invalidation may be waiting
 * for them. So the wait for the pages of other knodes has a limit. */
static void truncation_reply(struct op *op, int error)
{
    struct resize *self = OP_STATE(struct resize, op);
    if (op_failed(op, error)) {
        return;
    }
    bool awaits_pages =
        self->knode->inode->page_drops > 0 && clock_now_us() < self->changed_us + PAGES_WAIT_US;
    if (awaits_pages || revisit_awaits_appenders(op, self->knode, &self->has_visited)) {
        op_poll(op, truncation_reply);
    } else {
        reply_setattr(op, self->knode);
    }
}

/* The put of a failed truncation may have landed. Storing it again could undo a later write. */
static void truncation_stored(struct op *op, int error)
{
    struct resize *self = OP_STATE(struct resize, op);
    struct data *data = self->data;
    if (error != 0 && data->writers == 0 && !data_is_unstored(data) && data->closes == 0) {
        data_cancel(data);
    } else if (error != 0 && data->changes.kind == DATA_REPLACED) {
        data_set_overdue(data, clock_now_us());
    }
    if (error == ESTALE && self->description == NULL) {
        op_refuse(op, self->knode);
    } else {
        truncation_reply(op, error);
    }
}

/* Whether the file's last write was an append. */
static bool is_log(const struct data *data)
{
    const struct cairn_meta *record = &data->inode->meta;
    if (data->changes.kind == DATA_CLEAN) {
        return meta_is_log(record) && record->size > 0;
    }
    return data->changes.kind == DATA_APPENDED;
}

static int change_size(struct resize *self, bool is_stored)
{
    struct description *description = self->description;
    struct data *data = self->data;
    if (description == NULL && data_is_unstored(data)) {
        struct opener caller = opener_of(&self->op, O_WRONLY, data->inode, &data->inode->meta);
        openers_note_absent(data, &caller);
    }
    if (self->size > 0) {
        return data_resize(data, self->size,
                           description != NULL ? description_change_kind(description)
                                               : DATA_EDITED);
    }
    if (description != NULL) {
        description_truncate(description, is_stored);
    } else {
        data_replace(data);
    }
    return 0;
}

/* cp sets the size last if its source ends in a hole. */
static bool has_failed(struct resize *self, int error)
{
    if (self->description != NULL && (error == EFBIG || error_lacks_room(error))) {
        data_note_failed_resize(self->description->data, self->size, error);
    }
    return op_failed(&self->op, error);
}

static void resize(struct op *op, int error)
{
    struct resize *self = OP_STATE(struct resize, op);
    struct description *description = self->description;
    if (description == NULL &&
        refusal_is_due_for_change(op->mount, self->knode, self->knode->inode->is_detached)) {
        op_refuse(op, self->knode);
        return;
    }
    error = error == 0 && description != NULL ? description_write_error(description) : error;
    if (has_failed(self, error)) {
        return;
    }
    bool is_retired = pages_are_retired(self->knode);
    if (is_retired && op_refuse_once(op, self->knode)) {
        return; /* the reply would cut the readers' pages */
    }
    if ((self->size > 0 || is_retired) && !data_is_ready(self->data)) {
        op_data(op, self->data, DATA_LOAD, resize);
        return;
    }
    pages_rejoin(self->knode, self->data);
    self->data->writer = op->uid;
    bool is_stored = description == NULL || (self->size == 0 && is_log(self->data));
    error = change_size(self, is_stored);
    if (error == EAGAIN) {
        op_data_progress(op, self->data, resize);
        return;
    }
    if (has_failed(self, error)) {
        return;
    }
    self->changed_us = clock_now_us();
    data_set_attributes(self->data, &self->set);
    twins_note_zeros(self->knode->twins, data_size(self->data), UINT64_MAX);
    pages_note_change(self->data, self->knode, true);
    /* With padding, a lookup would show the old size (file/pages.c, P6). */
    if (pages_would_show_padding(self->knode, self->data) || pages_outlast_cut(self->knode)) {
        pages_drop(op->mount, self->knode);
    }
    if (description != NULL) {
        description_note_change(description, DATA_EDITED);
    } else {
        data_note_label(self->data, op_label(op));
    }
    if (is_stored) {
        op_data(op, self->data, DATA_COMMIT, truncation_stored);
    } else {
        truncation_reply(op, 0);
    }
}

static void record_refreshed(struct op *op, int error)
{
    resize(op, error_is_missing(error) ? 0 : error);
}

void truncate_file(fuse_req_t request, struct knode *knode, uint64_t size,
                   const struct cairn_attributes *set, const struct fuse_file_info *file)
{
    struct resize *self = OP_START(struct resize, request, truncation_finish);
    self->op.knode = self->knode = knode;
    self->description = file != NULL ? description_of(file) : NULL;
    self->data = data_open(self->op.mount, knode->inode);
    self->set = *set;
    self->size = size;
    knode->inode->resizes++;
    knode->is_cut = size < knode->size || size < knode->larger_size;
    if (self->description != NULL && size > 0) {
        description_begin_change(self->description);
    } else if (self->description != NULL) {
        description_handle(self->description, FD_RESTARTED);
    }
    /* What others have written before a late truncation must go with it. */
    if (self->description != NULL && size == 0 && !data_is_unstored(self->data) &&
        !data_is_local(self->data)) {
        self->refresh.inode = knode->inode;
        op_refresh_inode(&self->op, &self->refresh, record_refreshed);
    } else {
        resize(&self->op, size > data_bytes_max(self->op.mount) ? EFBIG : 0);
    }
}
