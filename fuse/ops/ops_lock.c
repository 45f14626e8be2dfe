/* The kernel's operations on locks: flock(2) and fcntl(2), which hold between hosts (locks.c).
 *
 * What a program has written under a lock is stored before others get the lock, and who gets it reads what is stored by then. So
 * programs that lock what they share, as sqlite does, work on several hosts as on one.
 *
 * fcntl's locks end when their program closes any descriptor of the file, flock's with the last copy of theirs.
 *
 * Who had a lock when the mount lost them gets EIO for that descriptor until it is closed, and what he had written and not stored is dropped:
 * somebody else may have the lock.
 */
#include "ops_file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>

#include "lock_place.h"

static void cancel_lock(struct op *op)
{
    locks_interrupt(op->mount->locks, op);
}

static void wake_at(void *arg, uint64_t us)
{
    mount_tick_at(arg, us);
}

bool lock_is_lost(struct mount *mount, const struct description *description)
{
    return description->lock_generation != 0 &&
           description->lock_generation != locks_generation(mount->locks);
}

void mount_note_lost_locks(struct mount *mount)
{
    uint32_t generation = mount->locks != NULL ? locks_generation(mount->locks) : 0;
    if (generation == mount->lock_generation) {
        return;
    }
    mount->lock_generation = generation;
    for (struct description *at = mount->opened; at != NULL; at = at->next) {
        if (lock_is_lost(mount, at) && data_is_dirty(at->data) && !at->data->is_local) {
            at->data->is_conflicted = true;
        }
    }
}

/* --- Taking */

static void answer(struct op *op, int error)
{
    op_fail(op, error);
}

static void read_last(struct op *op, int error)
{
    if (error == 0 && description_of(&op->file)->has_pages) {
        op_drop_pages(op, op->data->inode, answer);
    } else {
        op_fail(op, error == ESTALE ? 0 : error);
    }
}

/* What was written before is stored by now; if it couldn't be, close will say so. */
static void read_anew(struct op *op, int error)
{
    if (data_is_changed(op->data)) {
        op_fail(op, 0);
    } else {
        op_refresh(op, op->data, read_last);
    }
}

/* From now on he sees what others store, also if he only reads. */
static void share(struct description *description)
{
    if (!description->can_write && !description->is_sharing) {
        description->is_sharing = true;
        description->data->readers--;
        description->data->writers++;
    }
}

static void take(struct op *op, int error);

static void confirmed(struct op *op, int error)
{
    struct description *description = description_of(&op->file);
    if (error != 0) {
        struct lock_wish back = op->lock;
        back.verb = LOCK_RELEASE;
        locks_ask(op->mount->locks, &back, NULL, NULL);
        if (error == EAGAIN) {
            op_find_lock_place(op, take);
        } else {
            op_fail(op, error);
        }
        return;
    }
    description->lock_generation = op->lock_generation;
    description->lock_owner =
        op->lock.lock.is_flock ? description->lock_owner : op->file.lock_owner;
    share(description);
    op->data->inode->fresh_until_us = 0;
    if (data_is_dirty(op->data) && !op->data->is_local) {
        op_commit(op, op->data, read_anew);
    } else {
        read_anew(op, 0);
    }
}

static void taken(void *arg, int error, const struct lock *lock)
{
    struct op *op = arg;
    op_end_wait(op);
    if (error != 0) {
        op_fail(op, error);
        return;
    }
    op->lock_generation = locks_generation(op->mount->locks);
    op_confirm_lock_place(op, confirmed);
}

static void take(struct op *op, int error)
{
    if (error != 0) {
        op_fail(op, error);
        return;
    }
    op_wait(op, NULL, OP_UNTIL_SIGNAL, cancel_lock, NULL);
    locks_ask(op->mount->locks, &op->lock, taken, op);
}

/* --- Releasing */

static void released(void *arg, int error, const struct lock *lock)
{
    struct op *op = arg;
    struct description *description = description_of(&op->file);
    op_end_wait(op);
    if (locks_count(op->mount->locks, op->lock.file, 0) == 0) {
        description->lock_generation = 0;
    }
    op_fail(op, op->error != 0 ? op->error : error);
}

static void release(struct op *op, int error)
{
    op->error = error;
    op_wait(op, NULL, OP_UNTIL_SIGNAL, cancel_lock, NULL);
    locks_ask(op->mount->locks, &op->lock, released, op);
}

static void store_and_release(struct op *op)
{
    if (data_is_dirty(op->data) && !op->data->is_local) {
        op_commit(op, op->data, release);
    } else {
        release(op, 0);
    }
}

/* --- Asking */

static struct op *begin(fuse_req_t request, const struct fuse_file_info *file, struct lock lock)
{
    struct op *op = op_new(request);
    struct mount *mount = op->mount;
    if (mount->locks == NULL) {
        mount->locks = locks_new(mount->cairn, &lock_times_usual, wake_at, mount);
    }
    op->file = *file;
    op->data = data_ref(description_of(file)->data);
    lock.pid = fuse_req_ctx(request)->pid;
    lock.owner = file->lock_owner;
    op->lock = (struct lock_wish){ .file = lock_place_held(mount, op->data->inode), .lock = lock };
    return op;
}

static void start(struct op *op, int type, bool waits)
{
    if (lock_is_lost(op->mount, description_of(&op->file))) {
        op_fail(op, EIO);
        return;
    }
    op->lock.waits = waits;
    op->lock.lock.is_write = type == F_WRLCK;
    op->lock.verb = type == F_UNLCK ? LOCK_RELEASE : LOCK_TAKE;
    if (type == F_UNLCK) {
        store_and_release(op);
    } else {
        op_find_lock_place(op, take);
    }
}

static struct lock range_of(const struct flock *flock)
{
    uint64_t first = (uint64_t)flock->l_start;
    return (struct lock){ .first = first,
                          .last =
                              flock->l_len == 0 ? UINT64_MAX : first + (uint64_t)flock->l_len - 1 };
}

void ops_setlk(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file,
               struct flock *flock, int waits)
{
    start(begin(request, file, range_of(flock)), flock->l_type, waits);
}

void ops_flock(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file, int verb)
{
    struct lock whole = { .last = UINT64_MAX, .is_flock = true };
    int type = verb & LOCK_UN ? F_UNLCK : verb & LOCK_EX ? F_WRLCK : F_RDLCK;
    start(begin(request, file, whole), type, !(verb & LOCK_NB));
}

static void tested(void *arg, int error, const struct lock *lock)
{
    struct op *op = arg;
    op_end_wait(op);
    if (error != 0 && error != EAGAIN) {
        op_fail(op, error);
        return;
    }
    struct flock answer = { .l_type = F_UNLCK };
    if (error == EAGAIN) {
        answer = (struct flock){ .l_type = lock->is_write ? F_WRLCK : F_RDLCK,
                                 .l_whence = SEEK_SET,
                                 .l_start = (off_t)lock->first,
                                 .l_len = lock->last == UINT64_MAX
                                              ? 0
                                              : (off_t)(lock->last - lock->first + 1),
                                 .l_pid = lock->pid };
    }
    fuse_reply_lock(op->request, &answer);
    op_free(op);
}

static void test(struct op *op, int error)
{
    if (error != 0) {
        op_fail(op, error);
        return;
    }
    op_wait(op, NULL, OP_UNTIL_SIGNAL, cancel_lock, NULL);
    locks_ask(op->mount->locks, &op->lock, tested, op);
}

void ops_getlk(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file,
               struct flock *flock)
{
    struct op *op = begin(request, file, range_of(flock));
    op->lock.lock.is_write = flock->l_type == F_WRLCK;
    op->lock.verb = LOCK_TEST;
    op_find_lock_place(op, test);
}

/* --- Closing */

bool lock_close(fuse_req_t request, const struct fuse_file_info *file)
{
    struct mount *mount = mount_of(request);
    const struct description *description = description_of(file);
    if (mount->locks == NULL) {
        return false;
    }
    if (lock_is_lost(mount, description)) {
        fuse_reply_err(request, EIO);
        return true;
    }
    struct lock_id place = lock_place_held(mount, description->data->inode);
    if (locks_count(mount->locks, place, file->lock_owner) == 0) {
        return false;
    }
    struct op *op = begin(request, file, (struct lock){ .last = UINT64_MAX });
    op->is_close = true;
    op->lock.verb = LOCK_RELEASE;
    store_and_release(op);
    return true;
}

struct last_release {
    struct mount *mount;
    struct data *data;
    struct lock_wish wishes[2];
};

static void stored_last(void *arg, int error)
{
    struct last_release *last = arg;
    for (int i = 0; i < 2; i++) {
        if (last->wishes[i].lock.owner != 0) {
            locks_ask(last->mount->locks, &last->wishes[i], NULL, NULL);
        }
    }
    data_close(last->data);
    free(last);
}

void lock_release_last(struct mount *mount, const struct fuse_file_info *file)
{
    struct description *description = description_of(file);
    struct data *data = description->data;
    if (mount->locks == NULL || (description->lock_owner == 0 && !file->flock_release)) {
        return;
    }
    struct last_release *last = malloc(sizeof *last);
    if (last == NULL) {
        abort();
    }
    struct lock_wish wish = { .file = lock_place_held(mount, data->inode), .verb = LOCK_RELEASE };
    wish.lock.last = UINT64_MAX;
    *last = (struct last_release){ mount, data_ref(data), { wish, wish } };
    last->wishes[0].lock.owner = description->lock_owner;
    last->wishes[1].lock.owner = file->flock_release ? file->lock_owner : 0;
    last->wishes[1].lock.is_flock = true;
    bool is_to_store = data_is_dirty(data) && !data->is_local && !data->is_conflicted &&
                       data->torn_error == 0 && !lock_is_lost(mount, description);
    if (is_to_store) {
        data_commit(data, stored_last, last);
    } else {
        stored_last(last, 0);
    }
}
