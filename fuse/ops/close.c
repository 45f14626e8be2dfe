/* FSYNC, FLUSH and RELEASE.
 *
 * The kernel sends a FLUSH for every descriptor that is closed, also for copies: a shell makes some
 * for each redirection, and every child closes those that it has inherited. Only the last FLUSH
 * commits, so that a file that several commands write appears whole. /proc shows whether it is the
 * last (sys/sharers.c). RELEASE follows the last close for certain, but no program waits for it, so
 * it stores only what a FLUSH has left. Orphans do not keep a draft open (file/orphans.c).
 *
 * A thread cannot know that another one is starting a child, which has a copy of every descriptor
 * until its exec. So a FLUSH waits for such copies to go, and then for the commit.
 *
 * If /proc hides the writer, every FLUSH commits, except that a truncation is not stored before a
 * write has followed it.
 *
 * A close or fsync that fails drops nothing. The mount keeps trying (file/backlog.c).
 *
 * In `job >f; sync f`, the shell ignores the close. So the fsync of a read-only descriptor also
 * stores what others have closed, and fails if that was saved instead. */
#include <errno.h>

#include "file_lock.h"
#include "fuse/file/background.h"
#include "fuse/file/backlog.h"
#include "fuse/file/damage.h"
#include "fuse/file/description.h"
#include "fuse/file/orphans.h"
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

/* A child that has not called exec by then shares the file. */
enum { SPAWN_US = 1000 * 1000, SPAWN_POLL_US = 500 };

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

/* A finished draft has replaced the bytes of other descriptions. */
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
    /* fsync may come through any descriptor. Only its writer's processes have one of a draft. */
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

static bool may_be_spawning(const struct description *description, pid_t closing)
{
    struct held_file file = { .device = description->data->mount->device,
                              .shown = description->knode->shown,
                              .is_append = description->is_append,
                              .can_read = description_can_read(description),
                              .is_only_writer = true };
    return !description->is_hidden &&
           sharers_may_be_spawning(&description->sharers, closing, &file);
}

/* The child's own FLUSH finds out that it is the last. */
static void await_spawn(struct op *op, int error)
{
    struct description *description = OP_STATE(struct sync, op)->description;
    uint64_t waited_us = clock_now_us() - op->started_us;
    if (op_failed(op, error)) {
        return;
    }
    if (description->closing == CLOSING_ALL || !data_needs_commit(description->data)) {
        op->is_close = true;
        shutdown_watch(op->mount);
        op_await_writeback(op, commit_in_order);
    } else if (waited_us < SPAWN_US && may_be_spawning(description, op->thread)) {
        op_sleep(op, SPAWN_POLL_US + waited_us / 4, await_spawn);
    } else {
        op_fail(op, 0);
    }
}

void ops_flush(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file)
{
    struct description *description = description_of(file);
    description_handle(description, FD_LAST_CLOSED); /* unless /proc shows a copy */
    shutdown_watch(mount_of(request));
    if (lock_flush(request, file)) {
        return;
    }
    const struct data *data = description->data;
    /* An empty draft that was dropped begins again with its next write. */
    bool is_unfinished = data_needs_commit(data) || data->role == DATA_DRAFT;
    pid_t sharer = is_unfinished && !description->is_stale
                       ? description_find_copy(description, fuse_req_ctx(request)->pid, 0)
                       : 0;
    if (sharer != 0) {
        description_handle(description, FD_COPY_CLOSED);
    }
    description->sharers.descriptors = 0; /* a second FLUSH proves that there were copies */
    if (sharer == 0 || orphans_note_close(description, sharer) || !data_needs_commit(data)) {
        commit(request, description, true);
    } else if (may_be_spawning(description, fuse_req_ctx(request)->pid)) {
        struct sync *self = OP_START(struct sync, request, NULL);
        self->description = description;
        op_sleep(&self->op, SPAWN_POLL_US, await_spawn);
    } else {
        fuse_reply_err(request, 0);
    }
}

/* `is_late`: no FLUSH was known to be the last.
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
    bool is_late = has_written && description->closing != CLOSING_ALL;
    lock_release(file);
    description_close(description);
    if (!is_late || !writeback_start_late(data)) {
        store_rest(data, has_written, is_late);
    }
    data_close(data);
    fuse_reply_err(request, 0);
}
