/* FSYNC, FLUSH and RELEASE.
 *
 * file/custody.c says which FLUSH stores the file. RELEASE stores only what the FLUSHes have left.
 *
 * A close or fsync that fails drops nothing. The mount keeps trying (file/backlog.c).
 *
 * In `job >f; sync f`, the shell ignores the close. So the fsync of a read-only descriptor also
 * stores what others have closed, and fails if that was saved instead. */
#include <errno.h>

#include "file_lock.h"
#include "fuse/file/background.h"
#include "fuse/file/backlog.h"
#include "fuse/file/custody.h"
#include "fuse/file/damage.h"
#include "fuse/file/description.h"
#include "fuse/file/pages.h"
#include "fuse/file/pause.h"
#include "fuse/file/writeback.h"
#include "fuse/shm/database.h"
#include "fuse/shm/region.h"
#include "fuse/sys/host.h"
#include "handlers.h"
#include "shutdown.h"

/* A file that was just written is often renamed next, which an entry timeout would delay. */
enum { UNTIMED_US = 100 * 1000 };

struct sync {
    struct op op;
    struct description *description;
    struct file_pause closed;
};

/* Returns true if it has ended the operation with the error. */
static bool has_failed(struct op *op, int error)
{
    const struct description *description = OP_STATE(struct sync, op)->description;
    if (error != 0 && op->is_close && !description->is_stale) {
        backlog_add(description->data, BACKLOG_FAILED);
    }
    return op_failed(op, error);
}

/* A merge may have changed the bytes that local programs see. */
static void committed(struct op *op, int error)
{
    struct description *description = OP_STATE(struct sync, op)->description;
    if (!has_failed(op, description_store_error(description, error))) {
        op_await_pages(op, description->data->inode, op_fail);
    }
}

/* Returns the result if there is nothing to store, else -1. */
static int known_result(const struct description *description, bool is_close)
{
    const struct data *data = description->data;
    if (description->is_stale) {
        return ESTALE;
    }
    bool may_store = !is_close || description_may_store(description);
    return data_needs_commit(data) && may_store ? -1 : data->lost_error;
}

static void commit_in_order(struct op *op, int error)
{
    struct description *description = OP_STATE(struct sync, op)->description;
    if (has_failed(op, error)) {
        return;
    }
    int result = known_result(description, op->is_close);
    if (result >= 0) {
        op_fail(op, result);
    } else {
        op_data(op, description->data, DATA_COMMIT, committed);
    }
}

static void closed_stored(struct op *op, int error)
{
    struct sync *self = OP_STATE(struct sync, op);
    file_resume(op->mount, &self->closed);
    commit_in_order(op,
                    error != 0 ? error : damage_check(op->mount, self->description->data->inode));
}

static void store_closed(struct op *op, int error)
{
    struct sync *self = OP_STATE(struct sync, op);
    if (!op_failed(op, error)) {
        file_store_closed(op, &self->closed, self->description->data->inode, closed_stored);
    }
}

static void commit(fuse_req_t request, struct description *description, bool is_close)
{
    struct data *data = description->data;
    int result = is_close ? known_result(description, true) : -1;
    if (result >= 0 || (is_close && writeback_start(data))) {
        fuse_reply_err(request, result >= 0 ? result : 0);
        return;
    }
    struct sync *self = OP_START(struct sync, request, NULL);
    self->op.is_close = is_close;
    self->description = description;
    if (is_close && data_is_unstored(data) && data->is_covered) {
        commit_in_order(&self->op, 0);
    } else if (!is_close && !description_can_write(description)) {
        op_check_writeback(&self->op, store_closed);
    } else {
        (is_close ? op_await_writeback : op_check_writeback)(&self->op, commit_in_order);
    }
}

static void sync_admitted(fuse_req_t request, struct shm_call *call)
{
    struct description *description = description_of(&call->file);
    if (description_lock_is_lost(description)) {
        fuse_reply_err(request, EIO);
    } else {
        custody_finish(description);
        commit(request, description, false); /* first, so that it still counts as the owner's */
        region_note_sync(description);
    }
}

static void sync_region(fuse_req_t request, struct shm_call *call)
{
    call->handle = sync_admitted;
    region_admit_data(request, call);
}

void ops_fsync(fuse_req_t request, fuse_ino_t number, int only_data, struct fuse_file_info *file)
{
    database_admit_sync(request, &(struct shm_call){ .handle = sync_region, .file = *file });
}

void ops_flush(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file)
{
    struct description *description = description_of(file);
    bool must_store = custody_note_close(description, fuse_req_ctx(request)->pid);
    shutdown_watch(mount_of(request));
    if (lock_flush(request, file)) {
        return;
    }
    if (must_store || description->is_stale) {
        commit(request, description, true);
    } else {
        fuse_reply_err(request, 0);
    }
}

/* `is_late`: no FLUSH has stored its last write.
 *
 * A rewrite whose write has failed ends with the last description that has taken part in it. For
 * those that merely have the file open, it would hide the stored versions, even under a lock. */
static void store_rest(struct data *data, bool has_written, bool is_late)
{
    bool is_deserted = data->writers == 0 || (has_written && !description_has_changer(data));
    if (is_deserted && data->torn_error != 0) {
        data_abandon(data, "write-failed");
    } else if (is_late || (data->writers == 0 && data->closes == 0)) {
        backlog_add(data, BACKLOG_UNATTENDED);
    } else if (has_written && data->closes == 0 && data_can_be_stored(data)) {
        background_start(data);
    }
    background_review(data);
}

void ops_release(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file)
{
    struct description *description = description_of(file);
    struct data *data = data_ref(description->data);
    bool has_written = description_has_written(description) && description_may_store(description);
    if (has_written) {
        description->knode->untimed_until_us = clock_now_us() + UNTIMED_US;
    }
    bool is_late = has_written && !description->is_flushed;
    custody_finish(description);
    lock_release(file);
    description_close(description);
    if (!is_late || !writeback_start_late(data)) {
        store_rest(data, has_written, is_late);
    }
    data_close(data);
    fuse_reply_err(request, 0);
}
