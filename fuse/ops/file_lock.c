/* flock(2) and fcntl(2) locks, which hold between hosts (lock/locks.c).
 *
 * Changes, also those in mappings, are stored before a lock is released. A new holder gets the newest
 * version, and its mappings are reloaded. If the mount loses its locks, the descriptions that held
 * them return EIO, and their changes are dropped.
 *
 * A lock belongs to the file and not to its name, so its *place* in the cluster is derived from the
 * number by which the record names its extended attributes. The first lock gives the file that
 * number. The file id would serve too, but mounts of 0.1.0 do not know it. A user who may not write
 * the record locks its key instead. The transaction that gives the number checks that the key is not
 * locked, and the holder of a key's lock checks again for a number, so a file never uses both places.
 */
#include "file_lock.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>

#include "base/internal_key.h"
#include "base/mem.h"
#include "client/file_access.h"
#include "fsformat/xattr_list.h"
#include "fuse/file/background.h"
#include "fuse/file/description.h"
#include "fuse/file/pages.h"
#include "fuse/file/writeback.h"
#include "fuse/inode/meta.h"
#include "fuse/lock/locker.h"
#include "fuse/lock/locks.h"
#include "fuse/names/locate.h"
#include "fuse/op/errors.h"
#include "handlers.h"
#include "revisit.h"

enum { NUMBER_ATTEMPTS_MAX = 16 /* for a file that keeps changing; then its key is locked */ };

struct locking {
    struct op op;
    struct description *description;
    struct locker *locker;
    struct data *data; /* a reference */
    struct lock_wish wish;
    struct locate locate;
    op_step placed;      /* follows find_place */
    bool is_by_key;      /* the place found last */
    unsigned attempts;   /* to give the file a number */
    uint32_t number;     /* drawn last */
    struct lock_id held; /* where the lock was granted */
    uint32_t generation; /* of the mount's locks, at that time */
    int error;           /* of a commit or a refresh, or of another thread's request */
    bool held_part;      /* the owner had a lock in the range, or another of its threads asks */
    bool is_upgrade;     /* a blocking flock from shared to exclusive, on its first attempt */
    bool is_overtaken;   /* a RELEASE has ended the owner's ranges since it asked */
};

static void locking_finish(struct op *op)
{
    OP_STATE(struct locking, op)->locker->requests--;
    data_close(OP_STATE(struct locking, op)->data);
}

/* --- Finding the place */

/* The place of the locks that this mount has on the inode; if it has none, one that nobody uses. */
static struct lock_id held_place(const struct mount *mount, const struct inode *inode,
                                 bool *is_held)
{
    struct lock_id place = { inode->lock_place[0], inode->lock_place[1] };
    *is_held = false;
    for (const struct data *data = NULL; !*is_held && (data = data_next(inode, data)) != NULL;) {
        *is_held = description_has_lock(data) && locks_count(mount->locks, place, 0) > 0;
    }
    return *is_held ? place : (struct lock_id){ 0 };
}

/* The nodes judge access to a lock table by the user's rights on this key. */
static struct lock_id place_of_key(const struct mount *mount, const void *key, size_t key_size)
{
    file_access_note_lock_place(mount->cairn, key, key_size);
    return lock_id_of(key, key_size);
}

/* Uses the file's number, or a place of this mount's own if it is gone and has none. */
static void place_by_number(struct locking *self, uint32_t number)
{
    const struct mount *mount = self->op.mount;
    const struct inode *inode = self->data->inode;
    char key[XATTR_KEY_BYTES];
    if (number != 0) {
        xattr_key(number, key);
    } else {
        snprintf(key, sizeof key, INTERNAL_LOCAL_PLACE "%llx-%llx",
                 (unsigned long long)mount->started_us, (unsigned long long)inode->number);
    }
    /* Otherwise setxattr on a file with changes would draw another number. */
    struct cairn_attributes flags = { .mask = CAIRN_ATTR_FLAGS, .flags = number };
    for (struct data *data = NULL; number != 0 && (data = data_next(inode, data)) != NULL;) {
        data_merge_attributes(&data->meta.attributes, &flags);
    }
    self->wish.file = place_of_key(mount, key, strlen(key));
    self->is_by_key = false;
    self->placed(&self->op, 0);
}

static void read_record(struct op *op, int error);

static void numbered(struct op *op, const struct cairn_outcome *outcome)
{
    struct locking *self = OP_STATE(struct locking, op);
    bool is_refused = outcome->status == CAIRN_CONDITION_FAILED || outcome->status == CAIRN_EXISTS;
    bool may_retry = outcome->status == 0 || (is_refused && outcome->failed != 0);
    self->attempts = may_retry ? self->attempts + 1 : NUMBER_ATTEMPTS_MAX;
    read_record(op, 0);
}

/* Draws a number. The write of its empty list of extended attributes reserves it. */
static struct cairn_request draw_number(struct locking *self, char list[XATTR_KEY_BYTES])
{
    self->number = xattr_id_from_random((uint32_t)host_random());
    xattr_key(self->number, list);
    return (struct cairn_request){
        .verb = CAIRN_PUT,
        .key = list,
        .key_size = strlen(list),
        .condition = CAIRN_IF_ABSENT,
        .attributes = { .mask = CAIRN_ATTR_FLAGS, .flags = CAIRN_FLAG_DIRECTORY },
    };
}

/* A file of O_TMPFILE takes its number along when it is linked. */
static void tmpfile_numbered(struct op *op, struct cairn_result *result)
{
    struct locking *self = OP_STATE(struct locking, op);
    struct data *data = self->data;
    struct cairn_meta meta = data_show(data);
    if (result->status == 0 && xattr_id(&meta) == 0) {
        meta.attributes =
            (struct cairn_attributes){ .mask = CAIRN_ATTR_FLAGS, .flags = self->number };
        data_set_attributes(data, &meta.attributes);
        data->owns_xattrs = data->is_tmpfile;
    }
    place_by_number(self, xattr_id(&meta));
}

static void give_number(struct locking *self, const struct mapping_target *file,
                        const struct cairn_meta *meta)
{
    char list[XATTR_KEY_BYTES], table[LOCKS_KEY_BYTES];
    locks_key(self->wish.file, table);
    struct cairn_check is_unlocked = { .key = table,
                                       .key_size = strlen(table),
                                       .condition = CAIRN_IF_ABSENT };
    struct cairn_request writes[] = {
        draw_number(self, list),
        { .verb = CAIRN_SETATTR,
          .key = file->key,
          .key_size = file->key_size,
          .condition = CAIRN_IF_VERSION,
          .version = meta->version,
          .id = self->data->inode->id,
          .attributes.mask = CAIRN_ATTR_FLAGS },
    };
    writes[1].attributes.flags = self->number;
    setattr_keep_time(&writes[1].attributes, meta);
    struct cairn_transaction transaction = {
        .checks = &is_unlocked, .check_count = 1, .writes = writes, .write_count = 2
    };
    op_transact(&self->op, &transaction, numbered);
}

static void located(struct op *op, int error)
{
    struct locking *self = OP_STATE(struct locking, op);
    if (error == ESTALE) {
        place_by_number(self, xattr_id(&self->data->inode->meta));
    } else if (error != 0) {
        self->placed(op, error);
    } else {
        self->attempts++;
        read_record(op, 0);
    }
}

static void record_read(struct op *op, struct cairn_result *result)
{
    struct locking *self = OP_STATE(struct locking, op);
    struct mount *mount = op->mount;
    struct inode *inode = self->data->inode;
    struct mapping_target file;
    if (result->status != 0 && result->status != CAIRN_NOT_FOUND) {
        self->placed(op, data_errno(result->status));
    } else if (result->status != 0 || !inode_is_file(&mount->inodes, inode, &result->meta)) {
        op_locate(op, &self->locate, inode, located);
    } else if (xattr_id(&result->meta) != 0) {
        inode_note(inode, &result->meta);
        place_by_number(self, xattr_id(&result->meta));
    } else {
        inode_key(&mount->inodes, inode, &file);
        inode_rebind(&mount->inodes, inode, &result->meta);
        self->wish.file = place_of_key(mount, file.key, file.key_size);
        self->is_by_key = true;
        if (self->attempts < NUMBER_ATTEMPTS_MAX && !mount->is_read_only &&
            cairn_may_write(mount->cairn, file.key, file.key_size)) {
            give_number(self, &file, &result->meta);
        } else {
            self->placed(op, 0);
        }
    }
}

/* If a commit before this step has failed, close will report that. */
static void read_record(struct op *op, int error)
{
    struct locking *self = OP_STATE(struct locking, op);
    struct mapping_target file;
    error = self->attempts > 4 * NUMBER_ATTEMPTS_MAX
                ? EBUSY
                : inode_key(&op->mount->inodes, self->data->inode, &file);
    if (error != 0) {
        self->placed(op, error);
        return;
    }
    struct cairn_request read = { .verb = CAIRN_GET_META,
                                  .key = file.key,
                                  .key_size = file.key_size };
    op_request(op, &read, record_read);
}

static void find_place(struct locking *self, bool may_give_number, op_step placed)
{
    struct data *data = self->data;
    bool is_held;
    self->placed = placed;
    self->attempts = may_give_number ? 0 : NUMBER_ATTEMPTS_MAX;
    self->wish.file = held_place(self->op.mount, data->inode, &is_held);
    if (is_held) {
        self->is_by_key = false;
        placed(&self->op, 0);
    } else if (data->is_tmpfile) {
        char list[XATTR_KEY_BYTES];
        struct cairn_request reservation = draw_number(self, list);
        struct cairn_meta meta = data_show(data);
        if (xattr_id(&meta) != 0 || !may_give_number) {
            place_by_number(self, xattr_id(&meta));
        } else {
            op_request(&self->op, &reservation, tmpfile_numbered);
        }
    } else if (xattr_id(&data->inode->meta) != 0) {
        place_by_number(self, xattr_id(&data->inode->meta));
    } else if (data->is_created || (data->changes.attributes.mask & CAIRN_ATTR_FLAGS)) {
        op_data(&self->op, data, DATA_COMMIT, read_record); /* only this host knows the record */
    } else {
        read_record(&self->op, 0);
    }
}

/* --- Asking the lock manager */

static void interrupt(struct op *op)
{
    locks_interrupt(op->mount->locks, op);
}

static void wake(void *op, int error, const struct lock *lock)
{
    op_wake(op, error);
}

static void ask(struct locking *self, lock_done done, op_step step)
{
    op_wait(&self->op, step, OP_UNTIL_SIGNAL, interrupt, NULL);
    locks_ask(self->op.mount->locks, &self->wish, done, &self->op);
}

/* The kernel first writes dirty pages back, and also removes the pages from mappings. */
static void drop_pages(struct locking *self, op_step step)
{
    pages_drop(self->op.mount, self->description->knode);
    op_await_pages(&self->op, self->data->inode, step);
}

/* --- Taking */

/* The operation, if it is another thread's request of the same owner for some of the same bytes. */
static struct locking *as_other_thread(const struct locking *self, struct op *op)
{
    if (op == &self->op || op->finish != locking_finish) {
        return NULL;
    }
    struct locking *other = OP_STATE(struct locking, op);
    bool overlaps = other->wish.verb == LOCK_TAKE && other->data->inode == self->data->inode &&
                    lock_overlaps_own(&other->wish.lock, &self->wish.lock);
    return overlaps ? other : NULL;
}

/* Of two threads that ask for the same bytes, neither may release them if its refresh fails. */
static void note_other_threads(struct locking *self)
{
    for (struct op *op = self->op.mount->ops; op != NULL; op = op->next) {
        struct locking *other = as_other_thread(self, op);
        if (other != NULL) {
            self->held_part = other->held_part = true;
        }
    }
}

/* No close would find a lock whose place is not confirmed, so it is released for all threads. */
static void fail_other_threads(const struct locking *self, int error)
{
    for (struct op *op = self->op.mount->ops; op != NULL; op = op->next) {
        struct locking *other = as_other_thread(self, op);
        if (other != NULL) {
            other->error = error;
        }
    }
}

static void take_reply(struct op *op, int error)
{
    if (error == 0 && revisit_is_pending(op, OP_STATE(struct locking, op)->description->knode)) {
        op_poll(op, take_reply);
    } else {
        op_fail(op, 0);
    }
}

/* An append's position begins at the kernel's size, which only a reply can lower. */
static bool is_position_too_large(const struct description *description)
{
    return description->is_append && description->knode->size > data_size(description->data);
}

/* The file may have no path, or may have lost it during the visit. */
static void take_visited(struct op *op, int error)
{
    const struct description *description = OP_STATE(struct locking, op)->description;
    if (error == 0 && revisit_is_pending(op, description->knode)) {
        op_poll(op, take_visited);
        return;
    }
    if (error == 0 && is_position_too_large(description)) {
        revisit_description(op, description);
    }
    take_reply(op, error);
}

/* The path comes first, because it also serves callers that /proc does not show. */
static void take_reloaded(struct op *op, int error)
{
    const struct description *description = OP_STATE(struct locking, op)->description;
    if (is_position_too_large(description)) {
        revisit_start(op->mount, description->knode);
    }
    take_visited(op, 0);
}

static void released(struct op *op, int error);

/* The lock was granted, but the call fails. The release must not end a lock that the owner had. */
static void take_failed(struct locking *self, int error)
{
    if (self->held_part) {
        op_fail(&self->op, error);
        return;
    }
    self->error = error;
    self->wish.file = self->held;
    self->wish.verb = LOCK_RELEASE;
    ask(self, wake, released);
}

static void take_stored(struct op *op, int error);

static void take_refreshed(struct op *op, int error)
{
    struct locking *self = OP_STATE(struct locking, op);
    struct description *description = self->description;
    struct data *working = self->data;
    if (working->is_kept) {
        op_data_progress(op, working, take_stored); /* nothing was read, and the removal may fail */
        return;
    }
    if (error == ESTALE && !working->inode->is_detached && !working->is_local) {
        op_data(op, working, DATA_REFRESH, take_refreshed); /* changes were dropped */
        return;
    }
    if (error != 0 && error != ESTALE) {
        take_failed(self, error);
        return;
    }
    if (description->data->role == DATA_OLD_VERSION && !description->is_superseded &&
        working->is_loaded) {
        description_move(description, working);
    }
    if (description->data == working && pages_await_chunk(description->knode, working)) {
        op_data_progress(op, working, take_refreshed);
        return;
    }
    pages_note_lock(description);
    op_await_pages(op, working->inode, take_reloaded);
}

/* If earlier changes have met a conflict, their writer hears of it at its close. */
static void take_stored(struct op *op, int error)
{
    struct locking *self = OP_STATE(struct locking, op);
    struct data *data = self->data;
    if (error != 0 && error != ESTALE && !error_lacks_room(error) && data_is_dirty(data)) {
        take_failed(self, error); /* the holder must not read a version that may be outdated */
        return;
    }
    op_data(op, data, DATA_REFRESH, take_refreshed);
}

/* An owner's ranges end at the latest with the description through which it has locked last. Any
 * earlier one may be closed already, and be kept open only by a child's copy. */
static void note_range_owner(const struct locking *self)
{
    struct description *description = self->description;
    const struct locks *locks = self->op.mount->locks;
    uint64_t owner = self->wish.lock.owner;
    for (const struct data *data = NULL; (data = data_next(self->data->inode, data)) != NULL;) {
        LIST_FOR(link, &data->descriptions)
        {
            struct description *at = DESCRIPTION(link);
            for (size_t i = at->locker != NULL ? at->locker->range_owner_count : 0; i-- > 0;) {
                if (at->locker->range_owners[i] == owner ||
                    (at == description &&
                     locks_count(locks, self->held, at->locker->range_owners[i]) == 0)) {
                    at->locker->range_owners[i] =
                        at->locker->range_owners[--at->locker->range_owner_count];
                }
            }
        }
    }
    description->locker->range_owners =
        mem_realloc(description->locker->range_owners,
                    (description->locker->range_owner_count + 1) * sizeof owner);
    description->locker->range_owners[description->locker->range_owner_count++] = owner;
    description->locker->has_several_owners |=
        description->locker->lock_owner != 0 && description->locker->lock_owner != owner;
    description->locker->lock_owner = owner;
}

static void take(struct op *op, int error);
static void taken(struct op *op, int error);

static void take_confirmed(struct op *op, int error)
{
    struct locking *self = OP_STATE(struct locking, op);
    struct description *description = self->description;
    struct data *data = description->data;
    bool is_held;
    struct lock_id others = held_place(op->mount, data->inode, &is_held);
    error = is_held ? 0 : error; /* another holder has confirmed the place */
    error = self->error != 0 ? self->error : error;
    error = description_lock_is_lost(description) ? EIO : error; /* an earlier one, meanwhile */
    if (error != 0 || !lock_id_is_same(is_held ? others : self->wish.file, self->held)) {
        struct lock_wish back = { .file = self->held,
                                  .lock = self->wish.lock,
                                  .verb = LOCK_RELEASE };
        locks_ask(op->mount->locks, &back, NULL, NULL);
        if (error != 0) {
            fail_other_threads(self, error);
            op_fail(op, error);
        } else {
            find_place(self, true, take);
        }
        return;
    }
    if (self->is_overtaken) {
        self->is_overtaken = false;
        self->wish.file = self->held;
        ask(self, wake, taken); /* this request waits for that release */
        return;
    }
    data->inode->lock_place[0] = self->held.low;
    data->inode->lock_place[1] = self->held.high;
    description->locker->lock_generation = self->generation;
    if (!self->wish.lock.is_flock) {
        note_range_owner(self);
    }
    description->locker->has_shared_flock = self->wish.lock.is_flock
                                                ? !self->wish.lock.is_write
                                                : description->locker->has_shared_flock;
    description_note_lock(description);
    data = data->role == DATA_OLD_VERSION ? data_open(op->mount, data->inode) : data_ref(data);
    data_close(self->data);
    self->data = data;
    if (data_is_dirty(data) && data->changes.kind != DATA_REPLACED) {
        op_data(op, self->data, DATA_COMMIT, take_stored);
    } else {
        background_note_change(data);
        take_stored(op, 0);
    }
}

static uint64_t flock_owner(const struct description *description);

/* The inode has the place, because another lock may have been granted since the release began. */
static bool may_hold_lock(const struct description *description)
{
    const struct locks *locks = description->data->mount->locks;
    const struct inode *inode = description->data->inode;
    struct lock_id place = { inode->lock_place[0], inode->lock_place[1] };
    if (description->locker->has_several_owners) {
        return locks_count(locks, place, 0) > 0;
    }
    return locks_count(locks, place, flock_owner(description)) > 0 ||
           (description->locker->lock_owner != 0 &&
            locks_count(locks, place, description->locker->lock_owner) > 0);
}

static void note_release(struct locking *self)
{
    self->description->locker->has_shared_flock &= !self->wish.lock.is_flock;
    if (!description_lock_is_lost(self->description) && !may_hold_lock(self->description)) {
        self->description->locker->lock_generation = 0;
    }
}

static void upgrade_released(struct op *op, int error)
{
    struct locking *self = OP_STATE(struct locking, op);
    note_release(self);
    self->wish.verb = LOCK_TAKE;
    self->wish.waits = true;
    if (!op_failed(op, error)) {
        find_place(self, true, take);
    }
}

static void taken(struct op *op, int error)
{
    struct locking *self = OP_STATE(struct locking, op);
    /* As Linux does, an upgrade gives up its shared lock before it waits. Two would deadlock. */
    if (error == EAGAIN && self->is_upgrade) {
        self->is_upgrade = false;
        self->wish.verb = LOCK_RELEASE;
        ask(self, wake, upgrade_released);
        return;
    }
    if (op_failed(op, error)) {
        return;
    }
    self->held = self->wish.file;
    self->generation = locks_generation(op->mount->locks);
    op->must_finish = true; /* the wait may have used up the operation's time */
    if (self->is_by_key) {
        find_place(self, false, take_confirmed);
    } else {
        take_confirmed(op, 0);
    }
}

static void take(struct op *op, int error)
{
    struct locking *self = OP_STATE(struct locking, op);
    if (!op_failed(op, error)) {
        self->held_part = locks_holds_part(op->mount->locks, &self->wish);
        self->is_overtaken = false;
        note_other_threads(self);
        ask(self, wake, taken);
    }
}

/* --- Releasing */

static void released(struct op *op, int error)
{
    struct locking *self = OP_STATE(struct locking, op);
    note_release(self);
    op_fail(op, self->error != 0 ? self->error : error);
}

static void release_stored(struct op *op, int error)
{
    struct locking *self = OP_STATE(struct locking, op);
    self->error =
        error != 0 || self->op.is_close ? description_store_error(self->description, error) : 0;
    if (self->error == 0 && self->op.is_close && self->description->may_lack_appends) {
        self->error = EIO; /* as from any other close */
    }
    if (error != 0) {
        data_forbid_merge(self->description->data);
        self->description->is_unlocked_early = self->op.is_close && error != EINTR;
    }
    ask(self, wake, released);
}

static void release_in_turn(struct op *op, int error)
{
    const struct description *description = OP_STATE(struct locking, op)->description;
    struct data *data = description->data;
    if (data_needs_commit(data) && description_may_store(description)) {
        op_data(op, data, DATA_COMMIT, release_stored);
    } else {
        release_stored(op, 0);
    }
}

/* The next holder must also find the files that this one has closed. */
static void release(struct op *op, int error)
{
    op_await_writeback(op, release_in_turn);
}

/* --- Requests */

static void wake_at(void *mount, uint64_t us)
{
    mount_tick_at(mount, us);
}

/* The kernel names a flock's owner by an address, which the next open can get while the release of
 * the last one still waits for its commit. The mount's own number stays clear of small ones. */
static uint64_t flock_owner(const struct description *description)
{
    return description->locker->serial | (uint64_t)1 << 62;
}

static struct locking *locking_start(fuse_req_t request, const struct fuse_file_info *file,
                                     struct lock lock)
{
    struct locking *self = OP_START(struct locking, request, locking_finish);
    struct mount *mount = self->op.mount;
    bool is_held;
    if (mount->locks == NULL) {
        mount->locks = locks_new(mount->cairn, &lock_times_usual, wake_at, mount);
    }
    self->description = description_of(file);
    if (self->description->locker == NULL) {
        self->description->locker = mem_zalloc(sizeof *self->locker);
        self->description->locker->serial = ++mount->pool.last_serial;
    }
    self->locker = self->description->locker;
    self->locker->requests++;
    self->data = data_ref(self->description->data);
    lock.pid = fuse_req_ctx(request)->pid;
    lock.owner = lock.is_flock ? flock_owner(self->description) : file->lock_owner;
    self->wish =
        (struct lock_wish){ .file = held_place(mount, self->data->inode, &is_held), .lock = lock };
    return self;
}

static void set_lock(struct locking *self, int type, bool waits)
{
    const struct description *description = self->description;
    self->is_upgrade = waits && type == F_WRLCK && self->wish.lock.is_flock &&
                       description->locker->has_shared_flock;
    self->wish.waits = waits && !self->is_upgrade;
    self->wish.lock.is_write = type == F_WRLCK;
    self->wish.verb = type == F_UNLCK ? LOCK_RELEASE : LOCK_TAKE;
    if (description_lock_is_lost(description)) {
        op_fail(&self->op, EIO);
    } else if (type != F_UNLCK) {
        find_place(self, true, take);
    } else if (description->can_read && description->can_write) {
        drop_pages(self, release);
    } else {
        release(&self->op, 0);
    }
}

static struct lock range_of(const struct flock *flock)
{
    uint64_t first = (uint64_t)flock->l_start;
    uint64_t last = flock->l_len == 0 ? UINT64_MAX : first + (uint64_t)flock->l_len - 1;
    return (struct lock){ .first = first, .last = last };
}

void ops_setlk(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file,
               struct flock *flock, int waits)
{
    set_lock(locking_start(request, file, range_of(flock)), flock->l_type, waits);
}

void ops_flock(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file, int verb)
{
    struct lock whole = { .last = UINT64_MAX, .is_flock = true };
    int type = verb & LOCK_UN ? F_UNLCK : verb & LOCK_EX ? F_WRLCK : F_RDLCK;
    set_lock(locking_start(request, file, whole), type, !(verb & LOCK_NB));
}

static void tested(void *arg, int error, const struct lock *lock)
{
    struct op *op = arg;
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

static void test(struct op *op, int error)
{
    if (!op_failed(op, error)) {
        ask(OP_STATE(struct locking, op), tested, NULL);
    }
}

void ops_getlk(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file,
               struct flock *flock)
{
    struct locking *self = locking_start(request, file, range_of(flock));
    self->wish.lock.is_write = flock->l_type == F_WRLCK;
    self->wish.verb = LOCK_TEST;
    find_place(self, false, test);
}

/* --- Closing */

bool lock_flush(fuse_req_t request, const struct fuse_file_info *file)
{
    const struct description *description = description_of(file);
    const struct mount *mount = mount_of(request);
    bool is_held;
    if (description_lock_is_lost(description)) {
        fuse_reply_err(request, EIO);
        return true;
    }
    struct lock_id place = held_place(mount, description->data->inode, &is_held);
    if (!is_held || locks_count(mount->locks, place, file->lock_owner) == 0) {
        return false;
    }
    struct locking *self = locking_start(request, file, (struct lock){ .last = UINT64_MAX });
    self->op.is_close = true;
    self->wish.verb = LOCK_RELEASE;
    release(&self->op, 0); /* the kernel has written mappings back before the FLUSH */
    return true;
}

struct last_release {
    struct data *data;
    struct lock_id place;
    uint64_t flock_owner; /* 0: none */
    uint64_t *range_owners;
    size_t range_owner_count;
};

/* Whether the owner has locked again meanwhile. Its ranges then end with that description. */
static bool has_locked_again(const struct inode *inode, uint64_t owner)
{
    for (const struct data *data = NULL; (data = data_next(inode, data)) != NULL;) {
        LIST_FOR(link, &data->descriptions)
        {
            for (size_t i = 0; DESCRIPTION(link)->locker != NULL &&
                               i < DESCRIPTION(link)->locker->range_owner_count;
                 i++) {
                if (DESCRIPTION(link)->locker->range_owners[i] == owner) {
                    return true;
                }
            }
        }
    }
    return false;
}

/* The release may undo a lock that the owner is taking through another description. */
static void overtake_requests(const struct data *data, uint64_t owner)
{
    for (struct op *op = data->mount->ops; op != NULL; op = op->next) {
        if (op->finish == locking_finish) {
            struct locking *other = OP_STATE(struct locking, op);
            other->is_overtaken |=
                other->data->inode == data->inode && other->wish.lock.owner == owner;
        }
    }
}

static void release_owner(const struct last_release *last, uint64_t owner, bool is_flock)
{
    struct lock_wish wish = { .file = last->place,
                              .lock = { .owner = owner, .last = UINT64_MAX, .is_flock = is_flock },
                              .verb = LOCK_RELEASE };
    locks_ask(last->data->mount->locks, &wish, NULL, NULL);
}

static void release_last(void *arg, int error)
{
    struct last_release *last = arg;
    for (size_t i = 0; i < last->range_owner_count; i++) {
        if (!has_locked_again(last->data->inode, last->range_owners[i])) {
            overtake_requests(last->data, last->range_owners[i]);
            release_owner(last, last->range_owners[i], false);
        }
    }
    if (last->flock_owner != 0) {
        release_owner(last, last->flock_owner, true);
    }
    free(last->range_owners);
    data_close(last->data);
    free(last);
}

static void release_last_stored(void *arg, int error)
{
    struct last_release *last = arg;
    if (error != 0) {
        data_forbid_merge(last->data);
    }
    writeback_await(last->data->mount, release_last, last);
}

void lock_release(const struct fuse_file_info *file, bool may_store)
{
    struct description *description = description_of(file);
    struct data *data = description->data;
    bool is_held;
    if (description->locker == NULL) {
        return;
    }
    if (description_lock_is_lost(description)) {
        data_abandon(data);
    }
    struct last_release *last = mem_alloc(sizeof *last);
    *last = (struct last_release){ data_ref(data), held_place(data->mount, data->inode, &is_held),
                                   file->flock_release ? flock_owner(description) : 0,
                                   description->locker->range_owners,
                                   description->locker->range_owner_count };
    description->locker->range_owner_count = 0;
    if (may_store && description_may_store(description)) {
        data_request(data, DATA_COMMIT, release_last_stored, last);
    } else {
        release_last_stored(last, 0);
    }
    free(description->locker);
    description->locker = NULL;
}

static void drop_if_lock_lost(struct data *data)
{
    if (description_has_lost_lock(data)) {
        data_abandon(data);
    }
}

void lock_tick(struct mount *mount, uint64_t now_us)
{
    if (mount->locks == NULL) {
        return;
    }
    mount_tick_at(mount, locks_tick(mount->locks, now_us));
    if (mount->lock_generation != locks_generation(mount->locks)) {
        mount->lock_generation = locks_generation(mount->locks);
        data_visit_all(mount, drop_if_lock_lost);
    }
}
