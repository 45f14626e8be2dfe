/* A release is a request of its own, apart from the call that asked for it, because it has to take
 * place even if that call fails or nobody waits for it.
 *
 * Invariants:
 * H1. The cluster sees a release only after the locked file's changes, and the files that were closed
 *     before it is served, are stored or saved. Changes that the nodes refuse outlive the lock, and
 *     are stored only over the version that the holder saw. No call that has timed out by then can
 *     take effect afterwards (backlog.c, B7).
 * H2. A description has a tenure (op/fence.h) from its first exclusive lock until the last one is
 *     released. If the locks are lost, the tenure lasts until the description is closed. */
#include "holder.h"

#include <errno.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/mem.h"
#include "client/file_access.h"
#include "fuse/op/fence.h"

struct holder {
    struct locker locker;
    struct mount *mount;
    struct description *description; /* NULL after its RELEASE */
    struct data *last_data;          /* from then on, a reference to what it had */
    bool may_store;                  /* as of then */
    struct tenure *tenure;
    struct tenure *shared_tenure; /* from its first shared lock until it has no lock at all */
    uint64_t serial;
    void (*on_lost)(void *arg); /* of the mount's own locks; or NULL */
    void *arg;
};

#define HOLDER(locker_) container_of(locker_, struct holder, locker)

static struct data *data_of(const struct holder *holder)
{
    return holder->description != NULL ? holder->description->data : holder->last_data;
}

/* --- What the locks report */

static void wake_at(void *mount, uint64_t us)
{
    mount_tick_at(mount, us);
}

static void confirmed(void *mount, uint64_t until_boot_us, uint64_t until_nodes_us)
{
    fence_confirm(mount, until_boot_us, until_nodes_us);
}

static void lost(void *mount)
{
    fence_lose(mount);
}

/* The fence knows only exclusive locks, but changes may also rest on a shared one. A loss is reported
 * once. Later changes of the file are those of other descriptions. */
static void changed(void *mount, struct locker *locker)
{
    struct holder *holder = HOLDER(locker);
    if (locker->state == LOCKER_LOST && data_is_dirty(data_of(holder))) {
        data_abandon(data_of(holder), "lock-lost");
    }
    if (locker->state == LOCKER_LOST && holder->tenure != NULL) {
        tenure_lose(holder->tenure); /* the session may go on (lock_object_forfeit) */
    }
    if (locker->state == LOCKER_LOST && holder->on_lost != NULL) {
        holder->on_lost(holder->arg);
    }
    if (locker->state != LOCKER_LOST && !locker_is_exclusive(locker)) {
        struct tenure *tenure = holder->tenure;
        holder->tenure = NULL;
        tenure_end(tenure); /* H2 */
    }
    if (locker->state == LOCKER_EMPTY) {
        tenure_end(holder->shared_tenure);
        holder->shared_tenure = NULL;
    }
}

static uint64_t stored_us(void *arg)
{
    const struct mount *mount = arg;
    uint64_t now_us = clock_now_us(), idle_us = file_access_idle_us(mount->cairn);
    uint64_t last_us = idle_us < now_us ? now_us - idle_us : 0;
    LIST_FOR(link, &mount->pool.all)
    {
        const struct data *data = container_of(link, struct data, link);
        last_us = data_is_dirty(data) && data->progress_us > last_us ? data->progress_us : last_us;
    }
    return mount->pool.backlog.progress_us > last_us ? mount->pool.backlog.progress_us : last_us;
}

static const struct locks_hooks hooks = { wake_at, confirmed, lost, changed, stored_us };

/* --- Holders */

struct locks *holder_locks(struct mount *mount)
{
    if (mount->locks == NULL) {
        mount->locks = locks_new(mount->cairn, &lock_times_usual, &hooks, mount);
    }
    return mount->locks;
}

struct locker *holder_begin_call(struct description *description)
{
    struct mount *mount = description->data->mount;
    holder_locks(mount);
    if (description->locker == NULL) {
        struct holder *holder = mem_alloc(sizeof *holder);
        *holder = (struct holder){ .mount = mount,
                                   .description = description,
                                   .serial = ++mount->pool.last_serial };
        locker_init(&holder->locker, inode_ref(description->knode->inode));
        description->locker = &holder->locker;
    }
    description->locker->calls++;
    return description->locker;
}

struct locker *holder_open_for_mount(struct data *data, void (*on_lost)(void *arg), void *arg)
{
    struct holder *holder = mem_alloc(sizeof *holder);
    holder_locks(data->mount);
    *holder = (struct holder){
        .mount = data->mount, .last_data = data_ref(data), .on_lost = on_lost, .arg = arg
    };
    locker_init(&holder->locker, NULL);
    holder->locker.calls = 1;
    return &holder->locker;
}

void holder_end_call(struct locker *locker)
{
    struct holder *holder = HOLDER(locker);
    CHECK(locker->calls > 0);
    if (--locker->calls > 0 || holder->description != NULL) {
        return;
    }
    locker_fini(locker);
    tenure_end(holder->tenure); /* H2 */
    tenure_end(holder->shared_tenure);
    data_close(holder->last_data);
    inode_unref(&holder->mount->inodes, locker->inode);
    free(holder);
}

/* The kernel names a flock's owner by an address, which the next open can get while the release of
 * the last one still waits for its commit. The mount's own number stays clear of small ones. */
uint64_t holder_flock_owner(const struct locker *locker)
{
    return HOLDER(locker)->serial | (uint64_t)1 << 62;
}

void holder_note_exclusive(struct locker *locker, pid_t thread)
{
    struct holder *holder = HOLDER(locker);
    const struct description *description = holder->description;
    CHECK(locker_is_exclusive(locker));
    if (lock_object_place(locker->object)->is_local) {
        return; /* no other host can take it (shm/ownership.c, M2) */
    }
    if (holder->tenure == NULL) {
        holder->tenure = tenure_begin(holder->mount, description->opener.process.thread,
                                      &description->knode->shown);
        tenure_bind(holder->tenure, description_kernel_handle(description));
    }
    tenure_add(holder->tenure, thread);
}

void holder_note_shared(struct locker *locker, pid_t thread)
{
    struct holder *holder = HOLDER(locker);
    const struct description *description = holder->description;
    if (holder->mount->ledger == NULL || lock_object_place(locker->object)->is_local) {
        return;
    }
    if (holder->shared_tenure == NULL) {
        holder->shared_tenure = tenure_begin_shared(
            holder->mount, description->opener.process.thread, &description->knode->shown);
        tenure_bind(holder->shared_tenure, description_kernel_handle(description));
    }
    tenure_add(holder->shared_tenure, thread);
}

uint64_t holder_patience_us(const struct mount *mount)
{
    return mount->timeout_ms == TIMEOUT_NEVER ? UINT64_MAX : (uint64_t)mount->timeout_ms * 1000;
}

/* --- Waiting for closed files */

struct closed_wait {
    struct op *op; /* NULL: it has stopped waiting */
};

static void cancel_closed_wait(struct op *op)
{
    ((struct closed_wait *)op->awaited)->op = NULL;
    op_wake(op, EINTR);
}

static void end_closed_wait(void *arg, int error)
{
    struct op *op = ((struct closed_wait *)arg)->op;
    free(arg);
    if (op != NULL) {
        op_wake(op, 0);
    }
}

void op_await_closed(struct op *op, op_step step)
{
    struct closed_wait *wait = mem_alloc(sizeof *wait);
    wait->op = op;
    op_wait(op, step, OP_UNTIL_DEADLINE, cancel_closed_wait, wait);
    data_await_closed(op->mount, end_closed_wait, wait);
}

bool holder_has_name(struct mount *mount, uint64_t parent, const char *name)
{
    const struct inode *inode = knode_find_child(mount, parent, name);
    return inode != NULL && lockers_object(inode) != NULL;
}

/* --- Releases */

struct release {
    struct lock_request request;
    struct data *data; /* a reference, while it is being stored */
    struct op *op;     /* that waits for it; or NULL */
    int store_error;
};

#define RELEASE(request_) container_of(request_, struct release, request)

static void answer(struct release *self, int error)
{
    struct op *op = self->op;
    self->op = NULL;
    if (op != NULL) {
        op_wake(op, error);
    }
}

static void cancel_release(struct op *op)
{
    answer(op->awaited, EINTR);
}

static void release_overdue(struct lock_request *request)
{
    answer(RELEASE(request), EIO);
}

static void release_done(struct lock_request *request, int error)
{
    struct locker *locker = request->locker;
    answer(RELEASE(request), error);
    free(RELEASE(request));
    holder_end_call(locker);
}

static void closed_files_stored(void *arg, int error)
{
    lock_request_prepared(&((struct release *)arg)->request, 0);
}

static void file_stored(void *arg, int error)
{
    struct release *self = arg;
    struct mount *mount = self->data->mount;
    bool is_closed = HOLDER(self->request.locker)->description == NULL;
    if (error != 0 && is_closed && self->data->torn_error != 0) {
        data_abandon(self->data, "write-failed"); /* although a waiter may have it open */
    } else if (error != 0 && data_needs_commit(self->data)) {
        data_outlive_lock(self->data);
    }
    data_close(self->data);
    self->data = NULL;
    data_await_closed(mount, closed_files_stored, self);
}

/* A store that has only timed out goes on, so the release waits for it. One that the nodes have just
 * refused is not tried again. */
static void prepare_release(struct lock_request *request)
{
    struct release *self = RELEASE(request);
    const struct holder *holder = HOLDER(request->locker);
    const struct description *description = holder->description;
    bool may_store = description != NULL ? description_may_store(description) : holder->may_store;
    bool was_refused =
        self->store_error != 0 && self->store_error != EIO && self->store_error != EINTR;
    if (lock_object_place(request->object)->is_local) {
        lock_request_prepared(request, 0); /* the cluster does not see it */
        return;
    }
    self->data = data_ref(data_of(holder));
    if (!may_store) {
        file_stored(self, 0);
    } else if (was_refused || !data_needs_commit(self->data)) {
        file_stored(self, self->store_error);
    } else {
        data_request(self->data, DATA_COMMIT, file_stored, self);
    }
}

static struct release *submit_release(struct locker *locker, enum lock_verb verb,
                                      const struct lock_object *object)
{
    struct mount *mount = HOLDER(locker)->mount;
    struct release *self = mem_alloc(sizeof *self);
    *self = (struct release){ .request = { .verb = verb,
                                           .locker = locker,
                                           .patience_us = UINT64_MAX,
                                           .prepare = prepare_release,
                                           .overdue = release_overdue,
                                           .done = release_done } };
    locker->calls++;
    locks_submit(mount->locks, lock_object_place(object), &self->request);
    return self;
}

void holder_release(struct locker *locker, const struct lock *range, int store_error, struct op *op,
                    op_step step)
{
    struct mount *mount = HOLDER(locker)->mount;
    const struct lock_object *object = locker_object(locker);
    if (object == NULL) {
        if (op != NULL) {
            step(op, 0);
        }
        return;
    }
    struct release *self = submit_release(locker, LOCK_RELEASE, object);
    self->request.lock = *range;
    self->store_error = store_error;
    if (op != NULL) {
        self->op = op;
        self->request.patience_us = holder_patience_us(mount);
        op_wait(op, step, OP_UNTIL_KILLED, cancel_release, self);
    }
    locks_run(mount->locks);
}

void holder_close(struct description *description)
{
    struct locker *locker = holder_begin_call(description);
    struct holder *holder = HOLDER(locker);
    tenure_note_close(holder->tenure);
    tenure_note_close(holder->shared_tenure);
    holder->last_data = data_ref(description->data);
    holder->may_store = description_may_store(description);
    holder->description = NULL;
    description->locker = NULL;
    holder_close_locker(locker);
}

void holder_close_locker(struct locker *locker)
{
    struct holder *holder = HOLDER(locker);
    CHECK(holder->description == NULL);
    holder->on_lost = NULL;
    if (locker->object != NULL) {
        submit_release(locker, LOCK_CLOSE, locker->object);
        mount_tick_at(holder->mount, 0);
    }
    holder_end_call(locker);
}
