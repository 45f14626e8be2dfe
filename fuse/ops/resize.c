/* SETATTR with a size: ftruncate(2), which names its description, and truncate(2). The latter has no
 * close that would store it, so it is stored before the reply. To size 0, it is an empty draft like
 * that of `: >file`, so readers keep their version. */
#include <errno.h>
#include <fcntl.h>

#include "fuse/file/carry.h"
#include "fuse/file/pages.h"
#include "fuse/file/twins.h"
#include "fuse/op/errors.h"
#include "fuse/sys/host.h"
#include "handlers.h"
#include "open_files.h"
#include "refusal.h"
#include "reply.h"
#include "revisit.h"

enum { PAGES_WAIT_US = 200 * 1000 };

struct truncation {
    struct op op;
    struct knode *knode;
    struct description *description; /* NULL: truncate(2) */
    struct data *data;               /* a reference */
    struct cairn_attributes set;
    uint64_t size;
    uint64_t changed_us;
    struct carry carry;
    int carry_error;
    bool has_visited;
};

static void truncation_finish(struct op *op)
{
    struct truncation *self = OP_STATE(struct truncation, op);
    self->knode->inode->resizes--;
    self->knode->inode->resized_us = clock_now_us();
    carry_end(&self->carry);
    data_close(self->data);
}

/* The kernel holds back this knode's dirty pages until the reply, and an invalidation may be waiting
 * for them. So the wait for the pages of other knodes has a limit. */
static void truncation_reply(struct op *op, int error)
{
    struct truncation *self = OP_STATE(struct truncation, op);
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

/* The put of a failed truncate(2) may have landed. Storing it again could undo a later write. */
static void truncation_stored(struct op *op, int error)
{
    struct truncation *self = OP_STATE(struct truncation, op);
    struct data *data = self->data;
    if (error != 0 && data->writers == 0 && !data_is_unstored(data) && data->closes == 0) {
        data_cancel(data);
    }
    if (error == ESTALE) {
        op_refuse(op, self->knode);
    } else {
        truncation_reply(op, error != 0 ? error : self->carry_error);
    }
}

static void find_data(struct truncation *self)
{
    struct inode *inode = self->knode->inode;
    struct data *data = self->description != NULL
                            ? self->description->data
                            : drafts_or_data_to_change(inode, self->op.thread);
    data = data != NULL ? data_ref(data) : data_open(self->op.mount, inode);
    data_close(self->data);
    self->data = data;
}

static bool needs_draft(const struct truncation *self)
{
    const struct data *data = self->data;
    return self->description == NULL && self->size == 0 && data->role == DATA_WORKING_COPY &&
           !data_is_local(data) && !data_is_new(data) &&
           description_needs_draft(data, O_WRONLY | O_TRUNC, self->op.thread);
}

static int change_size(struct truncation *self)
{
    struct description *description = self->description;
    struct data *data = self->data;
    if (description == NULL) {
        struct opener caller = opener_of(&self->op, O_WRONLY, data->inode, &data->inode->meta);
        openers_note_absent(data, &caller);
    }
    if (self->size > 0) {
        return data_resize(data, self->size,
                           description != NULL ? description_change_kind(description)
                                               : DATA_EDITED);
    }
    if (description != NULL) {
        description_truncate(description, false);
        find_data(self);
    } else {
        if (needs_draft(self)) {
            self->data = data_open_copy(data, DATA_DRAFT);
            data_close(data);
        }
        data_replace(self->data);
    }
    return 0;
}

/* A truncation to nothing begins another replacement, and so does not reach the drafts. Neither do
 * later changes through its description. */
static bool reaches_drafts(const struct truncation *self)
{
    return self->size > 0 &&
           (self->description == NULL || !description_has_truncated(self->description));
}

static int resize_draft(struct op *op, struct data *draft, bool is_again)
{
    int error = data_resize(draft, OP_STATE(struct truncation, op)->size, DATA_EDITED);
    if (error != EAGAIN) {
        file_drop_privileges(op->request, draft);
        pages_note_change(draft, NULL, false);
    }
    return error;
}

static void resize_drafts(struct op *op, int error)
{
    struct truncation *self = OP_STATE(struct truncation, op);
    const struct description *description = self->description;
    const struct label *label = description != NULL ? &description->opener.label : op_label(op);
    error = error != 0 ? error : carry_finish(&self->carry, op, label, resize_draft, resize_drafts);
    if (error == EAGAIN) {
        return;
    }
    /* A draft is left to its writer, unless that has closed it already. */
    const struct data *data = self->data;
    if (description == NULL &&
        (data->role != DATA_DRAFT || data->writers == 0 || data->closes > 0)) {
        self->carry_error = error;
        op_data(op, self->data, DATA_COMMIT, truncation_stored);
    } else {
        truncation_reply(op, error);
    }
}

/* cp sets the size last if its source ends in a hole. */
static bool has_failed(struct truncation *self, int error)
{
    if (self->description != NULL && (error == EFBIG || error_lacks_room(error))) {
        data_note_failed_resize(self->description->data, self->size, error);
    }
    return op_failed(&self->op, error);
}

static void resize(struct op *op, int error)
{
    struct truncation *self = OP_STATE(struct truncation, op);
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
    find_data(self);
    if (needs_draft(self) && pages_rival(self->knode, NULL, false) != NULL &&
        op_refuse_once(op, self->knode)) {
        return; /* the reply would empty the readers' pages (ops/open.c) */
    }
    if (self->size > 0 && !data_is_ready(self->data)) {
        op_data(op, self->data, DATA_LOAD, resize);
        return;
    }
    if (reaches_drafts(self) && carry_begin(&self->carry, op, self->data, resize) == EAGAIN) {
        return;
    }
    self->data->writer = op->uid;
    error = change_size(self);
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
    if (pages_would_show_padding(self->knode, self->data)) {
        pages_drop(op->mount, self->knode); /* or a lookup shows the old size (file/pages.c, P6) */
    }
    if (description != NULL) {
        description_note_change(description, DATA_EDITED);
    } else {
        if (self->size == 0 || self->data->role == DATA_DRAFT) {
            self->data->draft.has_own_bytes = self->size > 0;
        }
        data_note_label(self->data, op_label(op));
    }
    resize_drafts(op, 0);
}

void truncate_file(fuse_req_t request, struct knode *knode, uint64_t size,
                   const struct cairn_attributes *set, const struct fuse_file_info *file)
{
    struct truncation *self = OP_START(struct truncation, request, truncation_finish);
    self->op.knode = self->knode = knode;
    self->description = file != NULL ? description_of(file) : NULL;
    self->set = *set;
    self->size = size;
    knode->inode->resizes++;
    knode->is_cut = size < knode->size || size < knode->larger_size;
    if (self->description != NULL && size > 0) {
        description_begin_change(self->description);
    } else if (self->description != NULL) {
        description_handle(self->description, FD_RESTARTED);
    }
    resize(&self->op, size > data_bytes_max(self->op.mount) ? EFBIG : 0);
}
