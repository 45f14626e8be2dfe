/* GETATTR and SETATTR of open files, and every change of a file's size.
 *
 * A file with unstored changes is described from memory, and attributes that are set go with its
 * commit. So tar's fchmod, fchown and futimens cost no request. */
#include <errno.h>
#include <fcntl.h>

#include "fuse/file/description.h"
#include "fuse/inode/meta.h"
#include "fuse/op/clock.h"
#include "fuse/names/name_cache.h"
#include "fuse/names/locate.h"
#include "fuse/names/refresh.h"
#include "fuse/sys/caller.h"
#include "open_files.h"
#include "reply.h"

enum {
    JUST_OPENED_US = 1000 * 1000,
    JUST_TRUNCATED_US = 10 * 1000,
    CALLER_BUSY_US = 300, /* until /proc is read again; no event says that a thread has blocked */
};

struct attr {
    struct op op;
    struct inode *inode;
    struct data *data;               /* a reference */
    struct description *description; /* NULL: the request names none */
    struct locate locate;
    /* SETATTR */
    struct cairn_attributes set;
    bool sets_size;
    uint64_t size;
};

static void attr_finish(struct op *op)
{
    struct attr *self = OP_STATE(struct attr, op);
    if (self->sets_size) {
        self->inode->resizes--;
        self->inode->resized_us = clock_now_us();
    }
    data_close(self->data);
}

static struct attr *attr_start(fuse_req_t request, struct inode *inode, struct fuse_file_info *file)
{
    struct attr *self = OP_START(struct attr, request, attr_finish);
    struct data *data = drafts_or_data(inode, self->op.thread);
    self->inode = inode;
    self->description = file != NULL && file->fh != 0 ? description_of(file) : NULL;
    self->data = self->description != NULL ? data_ref(self->description->data)
                 : data != NULL            ? data_ref(data)
                                           : data_open(self->op.mount, inode);
    return self;
}

/* A draft that was just begun shows the stored size: the kernel has one size for the inode, and 0
 * would cut off the pages of its readers. Most programs do not need the size at this point. One that
 * seeks to the end does, and so does one that reads its own output, as `cat a b >a`. */
static void reply(struct attr *self, bool may_hide_truncation)
{
    struct data *data = self->data;
    const struct inode *inode = self->inode;
    bool is_own =
        data_is_changed(data) || (data->is_loaded && (!data->is_outdated || data_is_held(data)));
    struct cairn_meta meta = is_own ? data_show(data) : inode->meta;
    if (may_hide_truncation && data != inode->data && data_size(data) == 0 && data->readers == 0 &&
        data->changed_us + JUST_TRUNCATED_US > clock_wall_us(data->mount)) {
        meta.size = inode->data != NULL && inode->data->is_loaded ? data_size(inode->data)
                                                                  : inode->meta.size;
    }
    reply_attr(&self->op, self->inode, &meta);
}

/* --- GETATTR */

/* The kernel may have come by a cached name that the file has lost. It must then look the name up
 * again, whereas fstat must succeed. Only /proc shows which of the two it is. */
static void getattr_reply(struct op *op, int error)
{
    struct attr *self = OP_STATE(struct attr, op);
    const struct inode *inode = self->inode;
    bool is_nameless = !inode->is_apart && (inode->is_detached || inode->is_displaced);
    bool may_be_stale = (is_nameless && op->started_us < inode->told_until_us) ||
                        clock_now_us() < inode->stale_until_us;
    if (error != 0 && error != ESTALE) {
        op_fail(op, error);
        return;
    }
    bool must_check = may_be_stale && self->description == NULL && !op_is_retry(op, inode->turn) &&
                      !repeat_is_due(op) && !op_has_used_retry(op, inode);
    enum caller_gave gave = must_check ? caller_gave(op->thread) : CALLER_GAVE_DESCRIPTOR;
    if (gave == CALLER_IS_BUSY) {
        op_sleep(op, CALLER_BUSY_US, getattr_reply);
    } else if (gave == CALLER_OPENS_NAME) {
        repeat_open(op->request);
        op_free(op);
    } else if (gave == CALLER_GAVE_NAME ||
               (self->set.mask != 0 && gave != CALLER_GAVE_DESCRIPTOR)) {
        op_expect_retry(op, inode->turn);
        op_fail(op, ESTALE);
    } else {
        reply(self, self->description == NULL && inode->data != NULL && inode->data->readers > 0);
    }
}

static void getattr_located(struct op *op, int error)
{
    struct attr *self = OP_STATE(struct attr, op);
    struct data *data = self->data;
    if (error == ESTALE) {
        data_lose_name(data);
    } else if (error == 0) {
        data_note_version(data);
    }
    if (error == 0 && data->is_outdated && data_is_held(data)) {
        op_data(op, data, DATA_REFRESH, getattr_reply); /* a reader's OPEN has ended meanwhile */
    } else {
        getattr_reply(op, error);
    }
}

void file_getattr(fuse_req_t request, struct inode *inode, struct fuse_file_info *file)
{
    struct attr *self = attr_start(request, inode, file);
    struct data *data = self->data;
    bool is_known = data_is_changed(data)
                        ? data->is_local || data->is_created || !cache_is_granted(inode)
                        : data_is_current(data);
    /* The link count is in another key, which only locating reads. */
    bool needs_count = inode->parent == self->op.mount->inodes.linked && !data_is_changed(data) &&
                       !inode_is_nameless(inode);
    if (is_known && !needs_count) {
        getattr_reply(&self->op, 0);
    } else if (!needs_count &&
               (data_is_held(data) || (inode->is_detached && !data_is_changed(data)))) {
        op_data(&self->op, data, DATA_REFRESH, getattr_reply);
    } else {
        op_locate(&self->op, &self->locate, inode, getattr_located);
    }
}

/* --- SETATTR */

static void setattr_reply(struct op *op, int error)
{
    struct attr *self = OP_STATE(struct attr, op);
    if (!op_failed(op, error)) {
        reply(self, true);
    }
}

/* If the file turned out to be gone, a call that came by its cached name must be repeated. */
static void setattr_stored(struct op *op, int error)
{
    (error == 0 && OP_STATE(struct attr, op)->inode->is_detached ? getattr_reply
                                                                 : setattr_reply)(op, error);
}

/* The put of a failed truncate(2) may have landed. Storing it again could undo a later write. */
static void truncation_stored(struct op *op, int error)
{
    struct data *data = OP_STATE(struct attr, op)->data;
    if (error != 0 && data->writers == 0 && !data->is_created && data->unknown_count > 0) {
        data_abandon(data);
    }
    setattr_reply(op, error);
}

static void resize(struct op *op, int error)
{
    struct attr *self = OP_STATE(struct attr, op);
    struct description *description = self->description;
    if (error == 0 && self->size > 0) {
        error =
            data_resize(self->data, self->size,
                        description != NULL ? description_change_kind(description) : DATA_EDITED);
    }
    if (error == EAGAIN) {
        op_data_progress(op, self->data, resize);
        return;
    }
    if (error == 0 && self->set.mask != 0) {
        data_set_attributes(self->data, &self->set);
    }
    if (error == 0 && description == NULL) {
        op_data(op, self->data, DATA_COMMIT, truncation_stored); /* no close will follow */
    } else {
        setattr_reply(op, error);
    }
}

/* Waiting for /proc to show the call would slow down every `>`. So an open that can only overwrite,
 * and has just returned, is assumed to have had O_TRUNC. */
static bool is_surely_opening(const struct description *description)
{
    return !description->can_read && !description->is_append &&
           clock_now_us() < description->opened_us + JUST_TRUNCATED_US;
}

static void set_size(struct op *op, int error)
{
    struct attr *self = OP_STATE(struct attr, op);
    if (op_failed(op, error)) {
        return;
    }
    struct description *description = self->description;
    bool is_opening = description == NULL && self->size == 0;
    if (is_opening) {
        /* truncate(2) looks the same, but has no close that would store it. */
        description = description_find_opened(self->inode, op->thread);
    }
    if (is_opening && description != NULL) {
        enum caller_gave gave = caller_gave(op->thread);
        if (gave == CALLER_IS_BUSY && !is_surely_opening(description)) {
            op_sleep(op, CALLER_BUSY_US, set_size);
            return;
        }
        if (gave == CALLER_TRUNCATES ||
            (description->can_read && clock_now_us() > description->opened_us + JUST_OPENED_US)) {
            description = NULL;
        }
    }
    error = self->size > data_bytes_max(op->mount) ? EFBIG
            : description != NULL && !is_opening   ? description_write_error(description)
                                                   : 0;
    if (op_failed(op, error)) {
        return;
    }
    if (is_opening && description != NULL && !description->can_read && !self->inode->is_apart &&
        description_has_page_readers(self->inode)) {
        repeat_open(op->request); /* the kernel would cut their pages to the size of the draft */
        op_free(op);
        return;
    }
    if (description != NULL) {
        if (self->size == 0) {
            description_truncate(description, is_opening);
        }
        description_begin_change(description);
        struct data *before = self->data;
        self->data = data_ref(description->data);
        self->description = description;
        data_close(before);
    } else if (self->size == 0) {
        struct opener caller = opener_of(op, O_WRONLY, self->inode, &self->inode->meta);
        openers_note_absent(self->data, &caller);
        data_replace(self->data);
    }
    self->data->writer = op->uid;
    op_data(op, self->data, DATA_LOAD, resize);
}

void file_setattr(fuse_req_t request, struct inode *inode, const struct cairn_attributes *set,
                  const off_t *size, struct fuse_file_info *file)
{
    struct attr *self = attr_start(request, inode, file);
    struct data *data = self->data;
    self->set = *set;
    if (size != NULL) {
        self->sets_size = true;
        inode->resizes++;
        self->size = (uint64_t)*size;
        set_size(&self->op, 0);
        return;
    }
    /* The creator of a file that O_EXCL has stored empty is about to write and close it. */
    bool is_deferred =
        data_is_changed(data) || (data->is_new && data_size(data) == 0 &&
                                  description_find_opened(inode, self->op.thread) != NULL);
    /* Appends may be stored at any time. Deferred rights would undo other hosts' later changes. */
    if (data->changes.kind == DATA_APPENDED && !data->is_new && (set->mask & META_RIGHTS)) {
        is_deferred = false;
    }
    if (!data_is_dirty(data)) {
        data->writer = self->op.uid;
    }
    data_set_attributes(data, set);
    if (is_deferred && !data->is_local) {
        reply(self, false);
    } else {
        op_data(&self->op, data, DATA_COMMIT, setattr_stored);
    }
}
