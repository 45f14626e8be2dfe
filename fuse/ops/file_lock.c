/* The kernel's requests for flock(2) and fcntl(2) locks, which hold between hosts (lock/locks.h).
 *
 * Changes, also those in mappings, are stored before a lock is released (file/holder.c). A new
 * holder gets the newest version, and its mappings are reloaded. That happens while the lock is
 * stored in the cluster but not granted yet, so a call that fails has nothing to take back. */
#include "file_lock.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/file.h>

#include "client/file_access.h"
#include "fuse/file/backlog.h"
#include "fuse/file/custody.h"
#include "fuse/file/holder.h"
#include "fuse/file/lock_place.h"
#include "fuse/file/pages.h"
#include "fuse/op/errors.h"
#include "fuse/shm/database.h"
#include "fuse/shm/region.h"
#include "fuse/sys/host.h"
#include "handlers.h"
#include "revisit.h"

struct locking {
    struct placing placing; /* begins with the operation */
    struct description *description;
    struct lock_request request;
    struct data *journal; /* of a database that is being locked: a reference; or NULL */
    bool is_upgrade;      /* a blocking flock from shared to exclusive, on its first attempt */
    int store_error;      /* of an unlock */
};

#define LOCKING(op_) container_of(op_, struct locking, placing.op)
#define LOCKING_OF_REQUEST(request_) container_of(request_, struct locking, request)

static void locking_finish(struct op *op)
{
    data_close(LOCKING(op)->journal);
    data_close(LOCKING(op)->placing.data);
    holder_end_call(LOCKING(op)->request.locker);
}

static struct locking *locking_start(fuse_req_t request, const struct fuse_file_info *file,
                                     struct lock lock)
{
    struct locking *self = OP_START(struct locking, request, locking_finish);
    struct description *description = description_of(file);
    struct locker *locker = holder_begin_call(description);
    lock.pid = lock.pid > 0 ? lock.pid : self->placing.op.thread;
    lock.owner = lock.is_flock ? holder_flock_owner(locker) : file->lock_owner;
    self->description = description;
    self->placing.inode = locker->inode;
    self->placing.data = data_ref(description->data);
    self->request = (struct lock_request){
        .locker = locker, .lock = lock, .patience_us = holder_patience_us(self->placing.op.mount)
    };
    return self;
}

/* --- Waiting in the queue */

static void interrupt(struct op *op)
{
    lock_request_interrupt(&LOCKING(op)->request);
}

static void await_request(struct op *op)
{
    op_wait(op, NULL, OP_UNTIL_SIGNAL, interrupt, NULL);
}

static void submit(struct op *op, int error)
{
    struct locking *self = LOCKING(op);
    struct locks *locks = op->mount->locks;
    if (!op_failed(op, error)) {
        await_request(op);
        locks_submit(locks, &self->placing.place, &self->request);
        locks_run(locks);
    }
}

/* --- Preparing a new holder. Each path ends in `prepared`. */

static void prepared(struct op *op, int error)
{
    await_request(op);
    lock_request_prepared(&LOCKING(op)->request, error);
}

static void await_visit(struct op *op, int error)
{
    const struct description *description = LOCKING(op)->description;
    if (error == 0 && revisit_is_pending(op, description->knode)) {
        op_poll(op, await_visit);
        return;
    }
    /* A visit sends no request if the kernel has cached the right size. Do not repeat it. */
    if (error == 0 && description->is_append && !description->knode->is_revisiting) {
        description->knode->larger_size = 0;
    }
    prepared(op, 0);
}

/* The file may have no path, or may have lost it during the visit. */
static void path_visited(struct op *op, int error)
{
    const struct description *description = LOCKING(op)->description;
    if (error == 0 && revisit_is_pending(op, description->knode)) {
        op_poll(op, path_visited);
        return;
    }
    if (error == 0 && pages_may_misplace_appends(description)) {
        revisit_description(op->mount, description, op->thread);
    }
    await_visit(op, error);
}

/* The path comes first, because it also serves callers that /proc does not show. */
static void pages_reloaded(struct op *op, int error)
{
    const struct description *description = LOCKING(op)->description;
    if (pages_may_misplace_appends(description)) {
        revisit_start(op->mount, description->knode);
    }
    path_visited(op, 0);
}

static void journal_refreshed(struct op *op, int error)
{
    if (error != 0 && error != ESTALE) {
        prepared(op, error);
    } else {
        op_await_pages(op, LOCKING(op)->journal->inode, pages_reloaded);
    }
}

static void refresh_journal(struct op *op, int error)
{
    struct locking *self = LOCKING(op);
    struct data *journal = database_find_journal(self->description, &self->request.lock);
    if (journal == NULL) {
        pages_reloaded(op, error);
        return;
    }
    data_ref(journal);
    data_close(self->journal); /* of an earlier attempt */
    self->journal = journal;
    op_data(op, journal, DATA_REFRESH, journal_refreshed);
}

static void refresh(struct op *op, int error);

static void refreshed(struct op *op, int error)
{
    struct locking *self = LOCKING(op);
    struct description *description = self->description;
    struct data *working = self->placing.data;
    if (error == EINTR) {
        prepared(op, error);
        return;
    }
    if (working->naming == NAMING_UNLINKING) {
        op_data_progress(op, working, refresh); /* nothing was read, and the removal may fail */
        return;
    }
    if (error == ESTALE && !working->inode->is_detached && !data_is_local(working)) {
        op_data(op, working, DATA_REFRESH, refreshed); /* changes were dropped */
        return;
    }
    if (error != 0 && error != ESTALE) {
        prepared(op, error);
        return;
    }
    if (data_is_loaded(working) && pages_await_chunk(description->knode, working)) {
        op_data_progress(op, working, refreshed);
        return;
    }
    if (data_is_loaded(working)) {
        pages_rejoin(description->knode, working);
    }
    if (self->request.lock.is_write) {
        pages_note_write_lock(description, self->request.lock.first, self->request.lock.last);
    }
    pages_note_lock(description);
    op_await_pages(op, working->inode, refresh_journal);
}

/* Whether a store has failed in such a way that the changes may still be stored at any time. If
 * they have met a conflict or a quota instead, their writer hears of it at its close. */
static bool is_unsettled(const struct data *data, int error)
{
    return error == EINTR ||
           (error != 0 && error != ESTALE && !error_lacks_room(error) && data_is_dirty(data));
}

static void refresh(struct op *op, int error)
{
    struct data *data = LOCKING(op)->placing.data;
    if (is_unsettled(data, error)) {
        prepared(op, error); /* the holder must not read a version that may be outdated */
    } else {
        op_data(op, data, DATA_REFRESH, refreshed);
    }
}

/* Whether the data is a rewrite that should have been stored by the end of an earlier lock. */
static bool is_late_rewrite(const struct data *data)
{
    return data_is_dirty(data) && data->changes.kind == DATA_REPLACED && data_is_overdue(data);
}

static void rewrite_checked(struct op *op, struct cairn_result *result)
{
    struct data *data = LOCKING(op)->placing.data;
    if (result->status != 0 && result->status != CAIRN_NOT_FOUND) {
        prepared(op, data_errno(result->status));
        return;
    }
    if (is_late_rewrite(data) && !data_is_unstored(data) &&
        (result->status != 0 || result->meta.version != data->seen_version)) {
        data_abandon(data, "conflict");
    }
    refresh(op, 0);
}

/* A refresh leaves a rewrite alone, and a quota refuses the put before its condition is checked. So
 * only a read can tell whether the rewrite would hide another holder's version. */
static void earlier_changes_stored(struct op *op, int error)
{
    const struct data *data = LOCKING(op)->placing.data;
    if (error_lacks_room(error) && is_late_rewrite(data)) {
        struct cairn_request read = { .verb = CAIRN_GET_META,
                                      .key = data->key,
                                      .key_size = data->key_size };
        op_request(op, &read, rewrite_checked);
    } else {
        refresh(op, error);
    }
}

/* A downgrade lets readers in, so it is a release as far as stores go (file/holder.c, H1). Unlike
 * an unlock it can fail without effect, which it does if the changes stay unstored. */
static void downgrade_stored(struct op *op, int error)
{
    const struct data *data = LOCKING(op)->placing.data;
    if (error == EINTR || (error != 0 && error != ESTALE && data_is_dirty(data))) {
        prepared(op, error);
    } else {
        op_await_closed(op, refresh);
    }
}

static void load(struct locking *self)
{
    struct op *op = &self->placing.op;
    struct description *description = self->description;
    struct data *data = description->data;
    description_note_lock(description);
    data = data->role == DATA_OLD_VERSION ? data_open(op->mount, data->inode) : data_ref(data);
    data_close(self->placing.data);
    self->placing.data = data;
    if (lock_request_downgrades(&self->request)) {
        database_store_log(description);
        if (data_is_dirty(data) && description_may_store(description)) {
            op_data(op, data, DATA_COMMIT, downgrade_stored);
        } else {
            downgrade_stored(op, 0);
        }
    } else if (is_late_rewrite(data) ||
               (data_is_dirty(data) && data->changes.kind != DATA_REPLACED)) {
        op_data(op, data, DATA_COMMIT, earlier_changes_stored);
    } else {
        refresh(op, 0);
    }
}

static void place_found_again(struct op *op, int error)
{
    struct locking *self = LOCKING(op);
    const struct lock_place *claimed = lock_object_place(self->request.object);
    if (error == 0 && strcmp(self->placing.place.table, claimed->table) == 0) {
        load(self);
    } else {
        prepared(op, error != 0 ? error : EXDEV);
    }
}

static void place_confirmed(struct op *op, int error)
{
    if (error == 0) {
        load(LOCKING(op));
    } else {
        prepared(op, error);
    }
}

static void prepare(struct lock_request *request)
{
    struct locking *self = LOCKING_OF_REQUEST(request);
    struct op *op = &self->placing.op;
    op_end_wait(op);
    op->ends_us = clock_now_us() + (uint64_t)op->mount->timeout_ms * 1000; /* it may have waited */
    if (lock_object_place(request->object)->is_local) {
        prepared(op, 0);
    } else if (lock_object_place(request->object)->is_by_key) {
        op_find_lock_place(&self->placing, false, place_found_again);
    } else {
        op_confirm_lock_place(&self->placing, place_confirmed);
    }
}

/* --- Taking */

static void taken(struct lock_request *request, int error)
{
    struct locking *self = LOCKING_OF_REQUEST(request);
    struct op *op = &self->placing.op;
    op_end_wait(op);
    if (error == EAGAIN && lock_is_mounts(&request->obstacle)) {
        database_log_rival(self->placing.data, &request->obstacle);
    }
    /* As Linux does, an upgrade gives up its shared lock before it waits. Two would deadlock. */
    if (error == EAGAIN && self->is_upgrade) {
        self->is_upgrade = false;
        request->waits = true;
        holder_release(request->locker, &request->lock, 0, NULL, NULL);
        op_find_lock_place(&self->placing, true, submit);
        return;
    }
    if (error == EXDEV) {
        op_find_lock_place(&self->placing, true, submit);
        return;
    }
    if (error == 0 && request->lock.is_write) {
        holder_note_exclusive(request->locker, op->thread);
    } else if (error == 0) {
        holder_note_shared(request->locker, op->thread);
    }
    op_fail(op, error);
}

static void take(struct locking *self, bool is_write, bool waits)
{
    struct lock_request *request = &self->request;
    self->is_upgrade = waits && is_write && request->lock.is_flock &&
                       (request->locker->holds & (HOLDS_FLOCK | HOLDS_WRITE_FLOCK)) == HOLDS_FLOCK;
    request->verb = LOCK_TAKE;
    request->waits = waits && !self->is_upgrade;
    request->lock.is_write = is_write;
    request->prepare = prepare;
    request->done = taken;
    op_find_lock_place(&self->placing, true, submit);
}

/* --- Releasing */

static void released(struct op *op, int error)
{
    int store_error = LOCKING(op)->store_error;
    op_fail(op, store_error != 0 ? store_error : error);
}

/* A call that has waited in vain for the store does not wait for the release as well. */
static void release_stored(struct op *op, int error)
{
    struct locking *self = LOCKING(op);
    struct description *description = self->description;
    self->store_error =
        error != 0 || op->is_close ? description_store_error(description, error) : 0;
    if (error != 0 && op->is_close) {
        backlog_add(description->data, BACKLOG_FAILED);
    }
    if (error == EIO || error == EINTR) {
        holder_release(self->request.locker, &self->request.lock, error, NULL, NULL);
        released(op, error);
    } else {
        holder_release(self->request.locker, &self->request.lock, error, op, released);
    }
}

/* The caller stores the file itself, so that it hears of a failure. */
static void release(struct op *op, int error)
{
    const struct description *description = LOCKING(op)->description;
    database_store_log(description);
    if (data_needs_commit(description->data) && description_may_store(description)) {
        op_data(op, description->data, DATA_COMMIT, release_stored);
    } else {
        release_stored(op, 0);
    }
}

/* The kernel first writes dirty pages back, and also removes the pages from mappings. */
static void unlock(struct op *op)
{
    struct description *description = LOCKING(op)->description;
    custody_finish(description);
    region_note_sync(description);
    region_note_lock_call(description);
    if (description->access == OPEN_READ_WRITE && description->memory_use != MEMORY_LOCAL) {
        pages_drop(op->mount, description->knode);
        op_await_pages(op, description->data->inode, release);
    } else {
        release(op, 0);
    }
}

/* --- The kernel's requests */

/* Not even a shared lock can be granted: the next layer would change the file despite it.
 * Programs rarely show the errno of a lock, so the log explains it once. */
static void refuse_on_standby(struct op *op)
{
    if (!op->mount->has_refused_standby_lock) {
        host_log(LOG_WARNING, "no locks on a standby advice=\"its files change with every backup "
                              "layer; create a snapshot, and read the file below .cairn-snap\"");
    }
    op->mount->has_refused_standby_lock = true;
    op_fail(op, EROFS);
}

static void set_lock(struct locking *self, int type, bool waits)
{
    if (description_lock_is_lost(self->description)) {
        op_fail(&self->placing.op, EIO);
    } else if (type == F_UNLCK) {
        unlock(&self->placing.op);
    } else if (file_access_is_standby(self->placing.op.mount->cairn)) {
        refuse_on_standby(&self->placing.op);
    } else {
        region_note_lock_call(self->description);
        take(self, type == F_WRLCK, waits);
    }
}

static struct lock range_of(const struct flock *flock)
{
    uint64_t first = (uint64_t)flock->l_start;
    uint64_t last = flock->l_len == 0 ? UINT64_MAX : first + (uint64_t)flock->l_len - 1;
    return (struct lock){ .first = first, .last = last, .pid = flock->l_pid };
}

static void set_range(fuse_req_t request, struct shm_call *call)
{
    set_lock(locking_start(request, &call->file, range_of(&call->flock)), call->flock.l_type,
             call->waits);
}

void ops_setlk(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file,
               struct flock *flock, int waits)
{
    database_admit(
        request,
        &(struct shm_call){ .handle = set_range, .file = *file, .flock = *flock, .waits = waits });
}

void ops_flock(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file, int verb)
{
    struct lock whole = { .last = UINT64_MAX, .is_flock = true };
    int type = verb & LOCK_UN ? F_UNLCK : verb & LOCK_EX ? F_WRLCK : F_RDLCK;
    set_lock(locking_start(request, file, whole), type, !(verb & LOCK_NB));
}

static void tested(struct lock_request *request, int error)
{
    struct op *op = &LOCKING_OF_REQUEST(request)->placing.op;
    const struct lock *lock = &request->obstacle;
    struct flock answer = { .l_type = F_UNLCK };
    op_end_wait(op);
    if (error != 0 && error != EAGAIN) {
        op_fail(op, error);
        return;
    }
    if (error == EAGAIN) {
        answer.l_type = lock->is_write ? F_WRLCK : F_RDLCK;
        answer.l_start = (off_t)lock->first;
        answer.l_len = lock->last == UINT64_MAX ? 0 : (off_t)(lock->last - lock->first + 1);
        answer.l_pid = lock->pid;
    }
    fuse_reply_lock(op->request, &answer);
    op_free(op);
}

static void test_range(fuse_req_t request, struct shm_call *call)
{
    struct locking *self = locking_start(request, &call->file, range_of(&call->flock));
    self->request.verb = LOCK_TEST;
    self->request.lock.is_write = call->flock.l_type == F_WRLCK;
    self->request.done = tested;
    op_find_lock_place(&self->placing, false, submit);
}

void ops_getlk(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file,
               struct flock *flock)
{
    database_admit(request,
                   &(struct shm_call){
                       .handle = test_range, .file = *file, .flock = *flock, .is_test = true });
}

bool lock_flush(fuse_req_t request, const struct fuse_file_info *file)
{
    const struct description *description = description_of(file);
    struct lock ranges = { .owner = file->lock_owner, .last = UINT64_MAX };
    if (description_lock_is_lost(description)) {
        fuse_reply_err(request, EIO);
        return true;
    }
    if (!lock_object_has(lockers_object(description->knode->inode), &ranges)) {
        return false;
    }
    struct op *op = &locking_start(request, file, ranges)->placing.op;
    op->is_close = true;
    release(op, 0); /* the kernel has written mappings back before the FLUSH */
    return true;
}

void lock_release(const struct fuse_file_info *file)
{
    struct description *description = description_of(file);
    if (description->locker != NULL) {
        database_store_log(description);
        holder_close(description);
    }
    ownership_leave(description, true);
}

void lock_tick(struct mount *mount, uint64_t now_us)
{
    if (mount->locks != NULL) {
        ownership_tick(mount, now_us);
        mount_tick_at(mount, locks_tick(mount->locks, now_us));
    }
}
