/* FSYNC, FLUSH and RELEASE.
 *
 * The kernel sends a FLUSH for every descriptor that is closed, also for copies: a shell makes some
 * for each redirection, and every child closes those that it has inherited. Only the last FLUSH
 * commits, so that a file that several commands write appears whole. /proc shows whether it is the
 * last (sys/holders.c). RELEASE follows the last close for certain, but no program waits for it, so
 * it stores only what a FLUSH has left.
 *
 * If /proc is blind, every FLUSH commits, except that a truncation is not stored before a write has
 * followed it. */
#include <errno.h>

#include "fuse/file/description.h"
#include "fuse/file/writeback.h"
#include "handlers.h"
#include "file_lock.h"

struct sync {
    struct op op;
    struct data *data;
};

static void sync_finish(struct op *op)
{
    data_close(OP_STATE(struct sync, op)->data);
}

static void commit(fuse_req_t request, const struct description *description, bool is_close)
{
    struct data *data = description->data;
    if (description->is_stale && description->is_used) {
        fuse_reply_err(request, ESTALE);
        return;
    }
    if (!data_is_dirty(data)) {
        fuse_reply_err(request, data->lost_error);
        return;
    }
    struct sync *self = OP_START(struct sync, request, sync_finish);
    self->op.is_close = is_close;
    self->data = data_ref(data);
    op_data(&self->op, data, DATA_COMMIT, op_fail);
}

void ops_fsync(fuse_req_t request, fuse_ino_t number, int only_data, struct fuse_file_info *file)
{
    struct description *description = description_of(file);
    if (description_lock_is_lost(description)) {
        fuse_reply_err(request, EIO);
    } else {
        commit(request, description, false);
    }
}

static bool may_have_copies(const struct description *description, pid_t closing)
{
    const struct data *data = description->data;
    if (description->is_blind) {
        return data->changes.kind == DATA_REPLACED && data_size(data) == 0;
    }
    struct held_file file = {
        .device = data->mount->device,
        .shown_number = data->inode->shown_number,
        .is_append = description->is_append,
        .position = description->position,
    };
    return holders_remain(&description->holders, closing, &file);
}

void ops_flush(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file)
{
    struct description *description = description_of(file);
    description->is_closed = true;
    if (lock_flush(request, file)) {
        return;
    }
    description->is_closed = !data_is_dirty(description->data) ||
                             !may_have_copies(description, fuse_req_ctx(request)->pid);
    description->holders.descriptors = 0; /* a second FLUSH proves that there were copies */
    if (description->is_closed) {
        commit(request, description, true);
    } else {
        fuse_reply_err(request, 0);
    }
}

void ops_release(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file)
{
    struct description *description = description_of(file);
    struct data *data = data_ref(description->data);
    bool has_written = description->is_used;
    /* The close has failed, but its put may have landed. Storing it again could undo a later write. */
    bool may_be_stored =
        description->is_closed && data->unknown_count > 0 && data->changes.kind == DATA_REPLACED;
    lock_release(file);
    description_close(description);
    if (data_is_dirty(data) && (has_written || data->writers == 0)) {
        if (data_can_be_stored(data) && !may_be_stored) {
            writeback_start(data);
        } else if (data->writers == 0) {
            data_abandon(data);
        }
    }
    data_close(data);
    fuse_reply_err(request, 0);
}
