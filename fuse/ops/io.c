/* READ, WRITE and FALLOCATE. Reads and writes of loaded data are answered at once, without an
 * operation. They wait only for a load, for chunks of a large file, or for a commit that they ask
 * for. */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/mem.h"
#include "client/large/content_local.h"
#include "fuse/file/custody.h"
#include "fuse/file/description.h"
#include "fuse/file/pages.h"
#include "fuse/file/twins.h"
#include "fuse/op/clock.h"
#include "fuse/op/errors.h"
#include "fuse/shm/region.h"
#include "handlers.h"
#include "open_files.h"
#include "revisit.h"
#include "shutdown.h"

enum {
    OPEN_COVERS_US = 10 * 1000, /* for this long after open, only reads at EOF check the size */
    RESIZE_SETTLES_US = 100 * 1000,
    VISIT_POLLS_MAX = 10000, /* of a read whose visitors are stuck, or do not find the knode */
    ZEROS_BYTES = 64 << 10,
    PAGE_RANGES_MAX = 1 << 16, /* more are stored at once, because each page can add thousands */
};

/* The kernel keeps a description open until it has the replies to all requests for it. */
struct io {
    struct op op;
    struct description *description;
    struct data *data; /* a reference */
    uint64_t offset;
    size_t size, done;
    uint8_t *bytes;
    uint64_t content_serial; /* READ: where the first `done` bytes come from */
    bool is_page;            /* it is for the kernel's pages, or comes from them */
    bool has_refreshed;      /* see may_find_newer_chunks */
    bool holds_appends;      /* READ */
    unsigned visit_polls;    /* READ: see finish_read */
    /* WRITE and FALLOCATE */
    struct data_write write;
    bool must_store;
    uint64_t zeros_start, zeros_end, grows_to;
};

/* Makes the operation continue on other data, which may be NULL. */
static void use_data(struct io *self, struct data *data)
{
    struct data *old = self->data;
    if (data == old) {
        return;
    }
    self->data = data != NULL ? data_ref(data) : NULL;
    if (self->holds_appends && --old->append_holds == 0) {
        op_queue_wake(&old->progress);
    }
    self->holds_appends = false;
    data_end_write(old, &self->write);
    data_close(old);
}

static void io_finish(struct op *op)
{
    struct io *self = OP_STATE(struct io, op);
    use_data(self, NULL);
    if (self->write.kind != DATA_CLEAN && !self->is_page) {
        pages_end_write(self->description);
    }
    free(self->bytes);
}

static struct io *io_start(fuse_req_t request, struct description *description)
{
    struct io *self = OP_START(struct io, request, io_finish);
    self->description = description;
    self->data = data_ref(description->data);
    return self;
}

/* A lock on a range keeps its bytes, but not their chunks: another host may write beside it, or
 * rechunk the file. Once the nodes have freed the old chunks, the holder needs the newer version. */
static bool may_find_newer_chunks(const struct io *self, int error)
{
    return error == ESTALE && !self->has_refreshed && self->data->buffer.content != NULL &&
           description_has_range_lock(self->description);
}

/* --- Read */

static struct span peek_small(const struct buffer *buffer, uint64_t offset, size_t size)
{
    uint64_t available = offset < buffer->size ? buffer->size - offset : 0;
    return span_of(available > 0 ? (const char *)buffer->bytes + offset : "",
                   size < available ? size : (size_t)available);
}

/* The request is for `size` bytes. */
static void reply_read(fuse_req_t request, const struct description *description, uint64_t start,
                       size_t size, bool is_page, struct span bytes)
{
    uint64_t end = start + size;
    if (is_page) {
        pages_note_bytes(description, start, end, bytes);
        pages_note_filled(description->knode, description->data, start, end);
    }
    if (is_page && end > data_size(description->data)) {
        pages_note_padding(description->knode, data_size(description->data));
        if (pages_await_long_write(description->knode) ||
            pages_await_peek(description->knode, clock_now_us())) {
            pages_drop(description->data->mount, description->knode); /* file/pages.c, P10 */
        }
    }
    fuse_reply_buf(request, (const char *)bytes.data, bytes.size);
}

/* From the request of a truncation until its caller runs again, the kernel keeps the old size. It
 * would show a short read into its pages as zeros up to there. No event says when that is over. */
static bool meets_resize(const struct description *description, uint64_t end)
{
    const struct inode *inode = description->data->inode;
    return description->caching != CACHING_DIRECT && !description_can_write(description) &&
           end > data_size(description->data) &&
           (inode->resizes > 0 ||
            (inode->resized_us != 0 && clock_now_us() < inode->resized_us + RESIZE_SETTLES_US));
}

/* Appended bytes move if another host's are stored before them, and tail -f would then repeat some
 * and skip others. So a reader has them stored first. Further appends wait until it has read.
 * A writer's read may fill a reader's pages, and then counts as that reader's. */
static bool meets_appends(const struct description *description, uint64_t end)
{
    uint64_t settled = data_settled_size(description->data);
    return settled < data_size(description->data) && end > settled &&
           pages_have_reader(description->knode);
}

static void read_loaded(struct op *op, int error);

/* A short read waits until the kernel's size fits (file/pages.c, P10). The kernel repeats only a
 * read-ahead, so if no visitor can reach the knode, the only choice is between zeros and an error. */
static void finish_read(struct io *self, struct span bytes)
{
    struct op *op = &self->op;
    uint64_t end = self->offset + self->size;
    enum pages_size size = SIZE_FITS;
    if (self->is_page) {
        size = pages_judge_size(self->description, self->offset, end, op->started_us);
    }
    if (size == SIZE_RETRIED) {
        op_fail(op, EINTR);
    } else if (size != SIZE_FITS && self->visit_polls++ < VISIT_POLLS_MAX &&
               revisit_fit_size(op, self->description, size)) {
        op_poll(op, read_loaded);
    } else if (size != SIZE_FITS && pages_would_get_zeros(self->description, end, op->started_us)) {
        op_fail(op, EINTR);
    } else {
        reply_read(op->request, self->description, self->offset, self->size, self->is_page, bytes);
        op_free(op);
    }
}

/* Points *bytes at the `done` bytes of the reply. A read begins again if the file was replaced or
 * cut while it waited for a chunk. */
static int read_large(struct io *self, struct buffer *buffer, const void **bytes)
{
    *bytes = content_local_peek(buffer->content, self->offset, self->size);
    if (*bytes != NULL) {
        self->done = self->size;
        return 0;
    }
    if (self->content_serial != buffer->content_serial ||
        self->offset + self->done > buffer->size) {
        self->content_serial = buffer->content_serial;
        self->done = 0;
    }
    self->bytes = self->bytes != NULL ? self->bytes : mem_alloc(self->size);
    *bytes = self->bytes;
    return buffer_read(buffer, self->offset, self->bytes, self->size, &self->done);
}

/* If an outage has begun meanwhile, the appends count as they are (data_settled_size). So they do
 * if there is no room for them, which can last for as long as their writer has the file open. */
static void read_committed(struct op *op, int error)
{
    bool is_outage = error == EIO && op->mount->outage.began_us != 0;
    read_loaded(op, is_outage || error_lacks_room(error) ? 0 : error);
}

static void read_loaded(struct op *op, int error)
{
    struct io *self = OP_STATE(struct io, op);
    use_data(self, self->description->data);
    struct data *data = self->data;
    if (error == ESTALE && data_is_loaded(data)) {
        error = 0; /* the file is gone, and its readers go on with what they have */
    }
    if (error == 0 && !data_is_loaded(data)) {
        op_data(op, data, DATA_LOAD, read_loaded);
        return;
    }
    if (error == 0 && !self->holds_appends &&
        meets_appends(self->description, self->offset + self->size)) {
        self->holds_appends = true;
        data->append_holds++;
        op_data(op, data, DATA_COMMIT, read_committed);
        return;
    }
    if (error == 0 && meets_resize(self->description, self->offset + self->size)) {
        op_sleep(op, RESIZE_SETTLES_US, read_loaded);
        return;
    }
    if (error == 0 && data->buffer.content == NULL) {
        finish_read(self, peek_small(&data->buffer, self->offset, self->size));
        return;
    }
    const void *bytes = NULL;
    if (error == 0) {
        error = read_large(self, &data->buffer, &bytes);
    }
    if (error == EAGAIN) {
        op_data_progress(op, data, read_loaded);
    } else if (may_find_newer_chunks(self, error)) {
        self->has_refreshed = true;
        self->done = 0;
        op_data(op, data, DATA_REFRESH, read_loaded);
    } else if (error != 0) {
        op_fail(op, error);
    } else {
        finish_read(self, span_of(bytes, self->done));
    }
}

/* A program that reads to the end wants to know whether another host has appended. */
static bool may_have_grown(const struct description *description, uint64_t offset, uint64_t end)
{
    struct data *data = description->data;
    return end > data_size(data) && description->caching != CACHING_KEPT &&
           !data_has_own_bytes(data) && !data_is_current(data) &&
           (offset >= data_size(data) || clock_now_us() >= description->opened_us + OPEN_COVERS_US);
}

static void read_admitted(fuse_req_t request, struct shm_call *call)
{
    struct description *description = description_of(&call->file);
    struct data *data = description->data;
    size_t size = call->size;
    off_t offset = call->offset;
    /* Local memory has nothing of other hosts', and an error would raise SIGBUS. */
    if (description_lock_is_lost(description) && description->memory_use != MEMORY_LOCAL) {
        fuse_reply_err(request, EIO);
        return;
    }
    uint64_t end = (uint64_t)offset + size;
    bool is_page = call->file.lock_owner == 0;
    bool must_ask = may_have_grown(description, (uint64_t)offset, end) || !data_is_ready(data) ||
                    file_may_hide_other(data);
    if (!must_ask && data->buffer.content == NULL && !meets_resize(description, end) &&
        !meets_appends(description, end) &&
        (!is_page ||
         pages_judge_size(description, (uint64_t)offset, end, clock_now_us()) == SIZE_FITS)) {
        reply_read(request, description, (uint64_t)offset, size, is_page,
                   peek_small(&data->buffer, (uint64_t)offset, size));
        return;
    }
    struct io *self = io_start(request, description);
    self->offset = (uint64_t)offset;
    self->size = size;
    self->is_page = is_page;
    if (must_ask) {
        op_data(&self->op, data, DATA_REFRESH, read_loaded);
    } else {
        read_loaded(&self->op, 0);
    }
}

void ops_read(fuse_req_t request, fuse_ino_t number, size_t size, off_t offset,
              struct fuse_file_info *file)
{
    struct shm_call call = {
        .handle = read_admitted, .file = *file, .size = size, .offset = offset
    };
    bool is_page = file->lock_owner == 0; /* only a read that bypasses the pages names its owner */
    (is_page ? region_admit_page : region_admit_data)(request, &call);
}

/* --- Write */

static int write_bytes(fuse_req_t request, struct description *description, struct data *data,
                       struct data_write *write, bool is_page)
{
    uint64_t start = write->offset, end = start + write->size;
    size_t done_before = write->done;
    bool is_applied = is_page || description->caching != CACHING_DIRECT;
    int error = description_write_error(description);
    if (error == 0) {
        error =
            is_page ? pages_write_back(description->knode, data, write) : data_write(data, write);
    }
    if (write->done > 0 && data->changes.kind != DATA_CLEAN) { /* a page may have no changes */
        description_note_change(description, write->kind);
    }
    if (!is_applied && write->done > done_before) {
        uint64_t last = write->kind == DATA_APPENDED ? data_size(data) : start + write->done;
        pages_note_bypass(data, last - (write->done - done_before), last);
    }
    if (error == 0) {
        struct knode *knode = description->knode;
        if (is_applied) {
            pages_note_bytes(description, write->offset, end, span_of(write->bytes, write->size));
        }
        if (is_applied && !is_page) {
            pages_note_filled(knode, data, write->offset, end);
        }
        /* The reply must not be what raises the size over padding (file/pages.c, P6). */
        if (is_applied || !pages_would_show_padding(knode, data)) {
            knode->size = end > knode->size ? end : knode->size;
        }
        if (!is_page) {
            pages_note_write(description, start, end);
        }
        pages_note_change(data, knode, is_applied);
    }
    if (error == 0 && !is_page) {
        if (write->kind != DATA_APPENDED) {
            description_note_range(description, start, end);
        }
        custody_note_write(description, fuse_req_ctx(request)->pid);
        file_drop_privileges(request, data);
    }
    return error;
}

/* A write that came through the pages must never wait for an invalidation: the kernel can keep a
 * page locked until the write has its reply, and the invalidation waits for that lock. */
static bool awaits_pages(const struct description *description, bool is_page)
{
    return description->caching == CACHING_DIRECT && !is_page &&
           description->data->inode->page_drops > 0;
}

/* A read may have filled a page with zeros during the wait (file/pages.c, P10). */
static void write_reply(struct op *op, int error)
{
    struct io *self = OP_STATE(struct io, op);
    if (error == 0 && awaits_pages(self->description, self->is_page) &&
        pages_await_long_write(self->description->knode)) {
        op_await_pages(op, self->data->inode, write_reply);
        return;
    }
    fuse_reply_write(op->request, self->write.size);
    op_free(op);
}

static void write_stored(struct op *op, int error)
{
    struct io *self = OP_STATE(struct io, op);
    error = description_store_error(self->description, error);
    if (error != 0) {
        self->description->knode->has_other_size = true; /* the kernel does not raise its size */
        op_fail(op, error);
        return;
    }
    if (awaits_pages(self->description, self->is_page)) {
        op_await_pages(op, self->data->inode, write_reply);
    } else {
        write_reply(op, 0);
    }
}

/* If the commit was only for the readers' sake, the writer hears of a failure at its close. */
static void write_committed(struct op *op, int error)
{
    struct io *self = OP_STATE(struct io, op);
    pages_note_commit(self->description->data);
    write_stored(op, self->must_store ? error : 0);
}

static bool awaits_commit(const struct description *description, const struct data_write *write)
{
    return write->kind == DATA_APPENDED && pages_await_commit(description->data);
}

static void write_done(struct io *self)
{
    if (self->is_page) {
        self->op.stores_mapping = true;
        shutdown_watch(self->op.mount);
    }
    if (self->must_store || awaits_commit(self->description, &self->write)) {
        op_data(&self->op, self->description->data, DATA_COMMIT, write_committed);
    } else {
        write_stored(&self->op, 0);
    }
}

/* A write to a file whose name another one has taken should fail now, and not at the close. */
static bool is_ready_for_write(const struct data *data)
{
    const struct inode *inode = data->inode;
    return data_is_ready(data) &&
           (!(inode->is_displaced || inode->is_detached) || data_is_changed(data));
}

static void write_loaded(struct op *op, int error)
{
    struct io *self = OP_STATE(struct io, op);
    struct data *data = self->data;
    if (op_failed(op, error)) {
        return;
    }
    error = write_bytes(op->request, self->description, data, &self->write, self->is_page);
    if (error == EAGAIN) {
        op_data_progress(op, data, write_loaded);
    } else if (may_find_newer_chunks(self, error)) {
        self->has_refreshed = true;
        op_data(op, data, DATA_REFRESH, write_loaded);
    } else if (!op_failed(op, error)) {
        write_done(self);
    }
}

/* fcntl can set or clear O_APPEND after the open. A write through the pages has its place there
 * already. A rewrite must not become a log, which is stored unfinished. */
static bool write_appends(const struct description *description, int flags)
{
    return (flags & O_APPEND) &&
           (description->is_append ||
            (description->caching == CACHING_DIRECT && !description_has_truncated(description)));
}

void ops_write(fuse_req_t request, fuse_ino_t number, const char *bytes, size_t size, off_t offset,
               struct fuse_file_info *file)
{
    struct description *description = description_of(file);
    description_begin_change(description);
    if (file->writepage) {
        region_note_page_write(description);
    }
    struct data *data = description->data;
    /* The kernel writes mapped pages in nobody's name. */
    data->writer = file->writepage ? description->opener.process.uid : fuse_req_ctx(request)->uid;
    struct data_write write = {
        .kind = file->writepage                           ? DATA_EDITED
                : write_appends(description, file->flags) ? DATA_APPENDED
                                                          : description_change_kind(description),
        .offset = (uint64_t)offset,
        .bytes = bytes,
        .size = size,
    };
    /* The kernel sends no FSYNC for O_SYNC if its pages are bypassed. After the last close, nothing
     * but this reply delays the exit of a process that has a mapping. */
    bool must_store =
        file->writepage
            ? description->is_flushed || data->changes.ranges.count > PAGE_RANGES_MAX
            : description->caching == CACHING_DIRECT && (file->flags & (O_SYNC | O_DSYNC));
    if (write.kind == DATA_APPENDED) {
        pages_begin_append(description, write.offset);
    }
    bool is_ready = is_ready_for_write(data);
    int error =
        is_ready ? write_bytes(request, description, data, &write, file->writepage) : EAGAIN;
    if (error != 0 && error != EAGAIN) {
        pages_end_write(description);
        fuse_reply_err(request, error);
        return;
    }
    if (error == 0 && !must_store && !awaits_commit(description, &write) &&
        !awaits_pages(description, file->writepage)) {
        pages_end_write(description);
        fuse_reply_write(request, size);
        return;
    }
    struct io *self = io_start(request, description);
    self->write = write;
    self->must_store = must_store;
    self->is_page = file->writepage;
    self->op.is_close = self->is_page;
    if (error == EAGAIN) {
        self->write.bytes = self->bytes = mem_alloc(size);
        memcpy(self->bytes, bytes, size);
    }
    if (!is_ready) {
        op_data(&self->op, data, DATA_REFRESH, write_loaded);
    } else if (error == EAGAIN) {
        write_loaded(&self->op, 0);
    } else {
        write_done(self);
    }
}

/* --- Fallocate. The cluster reserves no space, so only the size and the zeros remain. */

/* Continues at self->offset. */
static int allocate_in(struct io *self, struct data *data)
{
    static const uint8_t zeros[ZEROS_BYTES];
    enum data_change kind = description_change_kind(self->description);
    uint64_t end = self->zeros_end < data_size(data) ? self->zeros_end : data_size(data);
    int error = 0;
    while (error == 0 && self->offset < end) {
        size_t size = end - self->offset < sizeof zeros ? end - self->offset : sizeof zeros;
        struct data_write write = {
            .kind = kind, .offset = self->offset, .bytes = zeros, .size = size
        };
        error = data_write(data, &write);
        self->offset += write.done;
    }
    if (error == 0 && self->grows_to > data_size(data)) {
        error = data_resize(data, self->grows_to, kind);
    }
    return error;
}

static void allocate(struct op *op, int error)
{
    struct io *self = OP_STATE(struct io, op);
    struct description *description = self->description;
    struct data *data = self->data;
    enum data_change kind = description_change_kind(description);
    error = error != 0 ? error : description_write_error(description);
    error = error != 0 ? error : allocate_in(self, data);
    if (error == EAGAIN) {
        data_note_label(data, &description->opener.label); /* a part may be stored meanwhile */
        op_data_progress(op, data, allocate);
    } else if (!op_failed(op, error)) {
        file_drop_privileges(op->request, data);
        description_note_change(description, kind);
        twins_note_zeros(description->knode->twins, self->zeros_start, self->zeros_end);
        pages_note_change(data, description->knode, true);
        op_await_pages(op, data->inode, op_fail);
    }
}

/* As on ext4, the time moves even if no byte changes. */
static void note_allocation(struct description *description)
{
    struct data *data = description->data;
    struct cairn_attributes time = { .mask = CAIRN_ATTR_MTIME,
                                     .mtime_us = clock_wall_us(data->mount) };
    data_set_attributes(data, &time);
    data_note_label(data, &description->opener.label);
}

void ops_fallocate(fuse_req_t request, fuse_ino_t number, int mode, off_t offset, off_t length,
                   struct fuse_file_info *file)
{
    struct description *description = description_of(file);
    uint64_t end = (uint64_t)offset + (uint64_t)length;
    int zeroing = FALLOC_FL_PUNCH_HOLE | FALLOC_FL_ZERO_RANGE;
    bool grows = !(mode & FALLOC_FL_KEEP_SIZE);
    int error = mode & ~(zeroing | FALLOC_FL_KEEP_SIZE) ? EOPNOTSUPP
                : grows && end > data_bytes_max(mount_of(request))
                    ? EFBIG
                    : description_write_error(description);
    if (error == 0) {
        note_allocation(description);
    }
    if (error != 0 || mode == FALLOC_FL_KEEP_SIZE) {
        fuse_reply_err(request, error);
        return;
    }
    description_begin_change(description);
    description->data->writer = fuse_req_ctx(request)->uid;
    struct io *self = io_start(request, description);
    self->offset = self->zeros_start = (uint64_t)offset;
    self->zeros_end = mode & zeroing ? end : 0;
    self->grows_to = grows ? end : 0;
    op_data(&self->op, self->data, DATA_LOAD, allocate);
}
