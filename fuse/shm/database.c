/* A database in WAL mode has three files: NAME, its log NAME-wal, and the log's index NAME-shm,
 * which all connections map. Each connection holds a read lock on NAME for as long as it is open.
 * Its transactions lock single bytes of NAME-shm (https://sqlite.org/walformat.html, section 2.3).
 *
 * A lock on byte 128 of NAME-shm makes a description a member (ownership.c). The mount then keeps
 * that file's bytes and locks to itself. SQLite rebuilds the index from the log, as after a crash.
 *
 *            attach              a change, or a lock that announces one
 *     NEW ----------> READING -----------------------------------------> OWNING
 *                       ^ |  another mount has the database open           ^
 *             no retry  | v                                                |
 *                     CLAIMING --------------------------------------------+
 *                                            it has closed it
 *
 *     stage      the mount's own locks
 *     READING    read: NAME's shared range
 *     CLAIMING   also write: NAME's pending byte, which keeps new connections of other mounts out
 *     OWNING     also write: NAME's shared range
 *
 * D1  While a mount has an index, no other mount changes NAME or NAME-wal. The index stays valid.
 * D2  The cluster has no lock on NAME-shm. Mounts exclude each other only through NAME.
 * D3  Two mounts that both keep trying to write would wait for each other for ever. The one without
 *     the claim gives up its locks on NAME. Its ownership is then lost.
 * D4  A write lock on NAME ends only after NAME-wal is stored. Under that lock SQLite writes
 *     without locking NAME-shm: with locking_mode=EXCLUSIVE, and when it closes.
 * D5  Storing a commit that SQLite has not synced begins within 100 ms, as for an append.
 * D6  A sync of the log succeeds only if both files were still in place, with the owner's bytes,
 *     after it had begun (ownership.c, M5). A write transaction begins only within 100 ms of such a
 *     verification. Under a cache lease that takes no request.
 * D7  Before its first verification, the mount read-locks the log in the file's region table. Other
 *     mounts find that lock through any hard link, and it makes their page faults fail (region.c).
 * D8  The reserved lock on NAME also covers NAME-journal, which stays open while a query is running.
 *     The journal is refreshed before that lock is granted, and stored before it is released.
 * D9  While it has an index, the mount accepts a change of NAME or NAME-wal only as the owner, or
 *     under a process's exclusive lock on NAME (D4). So D1 does not depend on the locks of NAME-shm.
 *
 * With locking_mode=EXCLUSIVE there may be no index. The first sync of the log then makes its
 * description a member in the stage BORROWING, which serves only D6 and D7. The same goes for a
 * rollback journal that has hard links. Other journals are found by their name, which costs nothing.
 * That stage ends with SQLite's exclusive lock, because other hosts may then write the journal.
 *
 * SQLite itself orders the stores of the two files. Unless synchronous is OFF, it syncs the log
 * before a checkpoint, and NAME before it restarts or removes the log. */
#include "database.h"

#include <errno.h>
#include <string.h>

#include "base/file_family.h"
#include "base/mem.h"
#include "fsformat/xattr_list.h"
#include "fuse/file/background.h"
#include "fuse/file/backlog.h"
#include "fuse/lock/owners.h"

enum {
    READERS_WAIT_US = 500 * 1000, /* a new claim waits for short readers; SQLite may not retry */
    STORE_AFTER_US = 80 * 1000,   /* D5 */
    VERIFIED_US = 100 * 1000,     /* D6 */
    READERS_POLL_US = 20 * 1000,
    CLAIM_LASTS_US = 500 * 1000,  /* after an attempt; SQLite retries at least every 100 ms */
    YIELD_AFTER_US = 1500 * 1000, /* D3; longer than the claim of a single attempt lasts */
};

static const struct lock pending = { .first = SQLITE_PENDING_BYTE,
                                     .last = SQLITE_PENDING_BYTE,
                                     .is_write = true };

/* --- Finding the files */

/* The working copy of the open file with this name, or NULL. */
static struct data *find_open(struct mount *mount, uint64_t parent, const char *name)
{
    const struct inode *inode = knode_find_child(mount, parent, name);
    return inode != NULL ? inode->data : NULL;
}

static struct data *find_renamed(struct mount *mount, uint64_t parent, const char *name,
                                 enum sqlite_file own, enum sqlite_file wanted)
{
    if (!sqlite_has_suffix(span_of_string(name), own)) {
        return NULL;
    }
    struct span suffix = sqlite_suffix(wanted);
    char *other = mem_printf("%.*s%.*s", (int)(strlen(name) - sqlite_suffix(own).size), name,
                             (int)suffix.size, (const char *)suffix.data);
    struct data *data = find_open(mount, parent, other);
    mem_free(other);
    return data;
}

/* The open file beside the description's whose name differs only in its end, or NULL. */
static struct data *find_sibling(const struct description *description, enum sqlite_file own,
                                 enum sqlite_file wanted)
{
    struct mount *mount = description->data->mount;
    const struct knode *knode = description->knode;
    struct data *data = find_renamed(mount, knode->parent, knode->inode->name, own, wanted);
    LIST_FOR(link, &knode->dentries)
    {
        const struct dentry *at = DENTRY(link);
        data = data != NULL ? data : find_renamed(mount, at->parent, at->name, own, wanted);
    }
    return data;
}

void database_store_log(const struct description *description)
{
    bool is_writer = description->locker != NULL &&
                     (description->locker->holds & HOLDS_WRITE_RANGE) &&
                     description->memory_use != MEMORY_LOCAL;
    struct data *log = is_writer ? find_sibling(description, SQLITE_DATABASE, SQLITE_WAL) : NULL;
    if (log != NULL) {
        backlog_add(log, BACKLOG_UNATTENDED); /* releases wait for closed files */
    }
    struct data *journal =
        is_writer ? find_sibling(description, SQLITE_DATABASE, SQLITE_JOURNAL) : NULL;
    if (journal != NULL) {
        backlog_add(journal, BACKLOG_UNATTENDED); /* D8 */
    }
}

struct data *database_find_journal(const struct description *description, const struct lock *lock)
{
    bool is_reserved =
        lock->is_write && lock->first == SQLITE_RESERVED_BYTE && lock->last == SQLITE_RESERVED_BYTE;
    return is_reserved ? find_sibling(description, SQLITE_DATABASE, SQLITE_JOURNAL) : NULL;
}

struct inode *database_find_dot_locked(struct mount *mount, uint64_t parent, const char *name)
{
    size_t size = sqlite_dot_locked_size(name);
    if (size == 0) {
        return NULL;
    }
    char *locked = mem_printf("%.*s", (int)size, name);
    struct inode *inode = knode_find_child(mount, parent, locked);
    mem_free(locked);
    return inode != NULL && data_next(inode, NULL) != NULL ? inode : NULL;
}

void database_log_rival(const struct data *database, const struct lock *lock)
{
    char *path = knode_find_path(database->mount, database->inode);
    locks_log_holder(database->mount->locks, lock,
                     "database is in use by another or a crashed mount", path);
    mem_free(path);
}

/* The error of a call that another mount's lock has stopped. */
static int busy_error(struct op *op)
{
    return HELD(op)->call.change != NULL ? ETXTBSY : EAGAIN;
}

/* --- Verifying the files (D6, D7) */

static bool are_paired(const struct inode *database, const struct inode *log,
                       const struct inode *linked)
{
    size_t size = strlen(database->name);
    return database->parent == linked || log->parent == linked ||
           (database->parent == log->parent && strncmp(database->name, log->name, size) == 0 &&
            span_equal(span_of_string(log->name + size), sqlite_suffix(SQLITE_WAL)));
}

/* Goes by what the mount has seen. A file that this host has removed stays usable, as on a disk. */
static void judge_files(struct ownership *self)
{
    const struct data *database = self->database, *log = self->log;
    if (data_is_local(database) || data_is_local(log)) {
        return;
    }
    if (ownership_has_lost_file(database)) {
        ownership_break(self, database);
    } else if (ownership_has_lost_file(log) ||
               !are_paired(database->inode, log->inode, self->mount->inodes.linked)) {
        ownership_break(self, log);
    }
}

static void verified(struct op *op, int error)
{
    struct ownership *self = HELD(op)->ownership;
    judge_files(self);
    if (!op_failed(op, self->is_lost ? EIO : error)) {
        self->verified_us = op->started_us;
        held_call_resume(op);
    }
}

static void verify_log(struct op *op, int error)
{
    struct data *log = HELD(op)->ownership->log;
    if (error != 0) {
        verified(op, error);
    } else {
        op_data(op, log, DATA_REFRESH, verified);
    }
}

/* As for a region, the mount goes on where it can have no lock. */
static void log_locked(struct op *op, int error)
{
    struct ownership *self = HELD(op)->ownership;
    if (error == EAGAIN) {
        char *path = knode_find_path(op->mount, self->log->inode);
        locks_log_holder(op->mount->locks, &HELD(op)->request.obstacle,
                         "file is shared memory of another or a crashed mount", path);
        mem_free(path);
        op_fail(op, busy_error(op));
    } else if (error == EIO || error == EINTR) {
        op_fail(op, error);
    } else {
        self->has_locked_log = true;
        op_data(op, self->database, DATA_REFRESH, verify_log);
    }
}

static void lock_log(struct op *op, int error)
{
    struct held_call *self = HELD(op);
    const struct inode *log = self->placing.inode;
    struct lock shared = { .last = UINT64_MAX, .is_flock = true };
    if (error != 0) {
        log_locked(op, error);
    } else {
        owner_region_place(op->mount->cairn, log->id, xattr_id(&log->meta), &self->placing.place);
        held_call_lock(op, self->ownership->on_log, &self->placing.place, shared, log_locked);
    }
}

/* The call is serialized (held_call_serialize). */
static void verify(struct op *op, int error)
{
    struct held_call *self = HELD(op);
    struct data *log = self->ownership->log;
    if (error != 0) {
        verified(op, error);
    } else if (self->ownership->has_locked_log || data_is_local(log)) {
        op_data(op, self->ownership->database, DATA_REFRESH, verify_log);
    } else {
        self->placing.data = log;
        self->placing.inode = log->inode;
        op_find_lock_place(&self->placing, true, lock_log);
    }
}

static bool is_verified(const struct ownership *self)
{
    return self->stage == STAGE_OWNING && self->verified_us != 0 &&
           clock_now_us() < self->verified_us + VERIFIED_US;
}

/* The store verifies the log. */
static void sync_log(struct op *op, int error)
{
    if (error != 0) {
        verified(op, error);
    } else {
        op_data(op, HELD(op)->ownership->log, DATA_COMMIT, verified);
    }
}

/* The lock changes the log's version, so the changes go first. */
static void sync_first(struct op *op, int error)
{
    op_data(op, HELD(op)->ownership->log, DATA_COMMIT, verify);
}

static struct ownership *borrow(struct description *log)
{
    struct data *database = find_sibling(log, SQLITE_WAL, SQLITE_DATABASE);
    if (database == NULL && log->data->inode->parent == log->data->mount->inodes.linked) {
        database = find_sibling(log, SQLITE_JOURNAL, SQLITE_DATABASE);
    }
    if (database == NULL || !owner_is_exclusive_here(database->inode) ||
        log->data->role != DATA_WORKING_COPY || ownership_find(database) != NULL) {
        return NULL;
    }
    struct ownership *self = ownership_new(log->data, database, log->data);
    ownership_join(self, log);
    ownership_enter(self, STAGE_BORROWING);
    return self;
}

static bool ends_borrowing(const struct ownership *self, const struct shm_call *call)
{
    const struct description *description = description_of(&call->file);
    const struct flock *flock = &call->flock;
    return self != NULL && self->stage == STAGE_BORROWING && self->database == description->data &&
           description->locker != NULL && (description->locker->holds & HOLDS_WRITE_RANGE) &&
           !call->is_test && flock->l_type != F_WRLCK && flock->l_start <= SQLITE_SHARED_FIRST &&
           (flock->l_len == 0 || flock->l_len > SQLITE_SHARED_FIRST - flock->l_start);
}

void database_admit_sync(fuse_req_t request, struct shm_call *call)
{
    struct description *description = description_of(&call->file);
    struct ownership *self = ownership_find(description->data);
    self = self != NULL || description->member != NULL ? self : borrow(description);
    if (self == NULL || self->log != description->data || self->stage == STAGE_NEW ||
        self->is_lost) {
        call->handle(request, call);
        return;
    }
    struct op *op = &held_call_start(request, call, self)->placing.op;
    if (!self->has_locked_log) {
        held_call_serialize(op, sync_first);
        return;
    }
    if (!data_is_current(self->database) && data_can_be_stored(self->log)) {
        background_start(self->log); /* the two requests overlap */
    }
    op_data(op, self->database, DATA_REFRESH, sync_log);
}

/* --- Becoming the owner */

static void end_claim(struct ownership *self)
{
    struct lock claim = pending;
    claim.owner = self->owner;
    if (self->stage == STAGE_CLAIMING) {
        ownership_enter(self, STAGE_READING);
        holder_release(self->on_database, &claim, 0, NULL, NULL);
    }
}

/* D3 */
static void meet_claim(struct ownership *self, const struct lock *claim)
{
    uint64_t now_us = clock_now_us();
    if (!lock_is_of_owner(claim, &self->rival) ||
        now_us > self->rival_last_us + 2 * (uint64_t)CLAIM_LASTS_US) {
        self->rival = *claim;
        self->rival_first_us = now_us;
    }
    self->rival_last_us = now_us;
    if (now_us >= self->rival_first_us + YIELD_AFTER_US) {
        char *path = knode_find_path(self->mount, self->database->inode);
        host_log(LOG_WARNING,
                 "database given up to another host path=%s advice=\"only one host can write in "
                 "WAL mode; close all connections on this host\"",
                 path);
        mem_free(path);
        lock_object_forfeit(self->on_database->object);
    }
}

static void lock_database(struct op *op, struct lock lock, op_step step)
{
    const struct ownership *self = HELD(op)->ownership;
    if (self->is_lost) {
        op_fail(op, EIO);
    } else {
        held_call_lock(op, self->on_database, lock_object_place(self->on_database->object), lock,
                       step);
    }
}

static void own(struct op *op, int error);

static void try_again(struct op *op, struct lock obstacle)
{
    struct ownership *self = HELD(op)->ownership;
    ownership_wake_at(self, clock_now_us() + CLAIM_LASTS_US, end_claim);
    if (clock_now_us() < HELD(op)->until_us) {
        op_sleep(op, READERS_POLL_US, own);
    } else {
        database_log_rival(self->database, &obstacle);
        op_fail(op, busy_error(op));
    }
}

static void claimed(struct op *op, int error)
{
    struct ownership *self = HELD(op)->ownership;
    struct lock obstacle = HELD(op)->request.obstacle;
    if (error == 0) {
        ownership_enter(self, STAGE_CLAIMING);
        ownership_wake_at(self, clock_now_us() + CLAIM_LASTS_US, end_claim);
        own(op, 0);
    } else if (error != EAGAIN) {
        op_fail(op, error);
    } else {
        if (lock_is_mounts(&obstacle)) {
            meet_claim(self, &obstacle);
        }
        try_again(op, obstacle);
    }
}

static void owned(struct op *op, int error)
{
    struct ownership *self = HELD(op)->ownership;
    if (error == 0) {
        ownership_enter(self, STAGE_OWNING);
        verify(op, 0);
    } else if (error != EAGAIN) {
        op_fail(op, error);
    } else if (self->stage == STAGE_READING) {
        lock_database(op, pending, claimed);
    } else {
        try_again(op, HELD(op)->request.obstacle);
    }
}

static void own(struct op *op, int error)
{
    if (!op_failed(op, error)) {
        struct lock all = { .first = SQLITE_PENDING_BYTE,
                            .last = SQLITE_SHARED_LAST,
                            .is_write = true };
        lock_database(op, all, owned);
    }
}

static bool is_read_mark(const struct flock *flock)
{
    return flock->l_type == F_RDLCK && flock->l_start >= SQLITE_READ_MARK_FIRST &&
           flock->l_start <= SQLITE_READ_MARK_LAST;
}

/* A write transaction has the writer's byte and a read mark. With SQLITE_ENABLE_SETLK_TIMEOUT, the
 * byte comes first. SQLite also takes that byte to build the index, but only before its first read
 * mark. It takes the checkpoint's byte for that too, but together with the next one. */
static bool is_for_writing(const struct shm_call *call)
{
    const struct flock *flock = &call->flock;
    const struct description *description = description_of(&call->file);
    struct lock writer = { .owner = call->file.lock_owner,
                           .first = SQLITE_WRITE_BYTE,
                           .last = SQLITE_WRITE_BYTE };
    if (call->is_test || flock->l_len != 1) {
        return false;
    }
    if (is_read_mark(flock)) {
        return lock_object_has(lockers_object(description->knode->inode), &writer);
    }
    bool has_read = description->member != NULL && description->member->has_read;
    return flock->l_type == F_WRLCK && (flock->l_start == SQLITE_CHECKPOINT_BYTE ||
                                        (flock->l_start == SQLITE_WRITE_BYTE && has_read));
}

/* --- Changes (D9) */

struct ownership *database_find_unowned(const struct data *file)
{
    struct ownership *self = file != NULL && file->databases > 0 ? ownership_find(file) : NULL;
    bool is_shared = self != NULL && !self->is_lost &&
                     (self->stage == STAGE_READING || self->stage == STAGE_CLAIMING);
    return is_shared && file != self->memory && !owner_is_exclusive_here(self->database->inode)
               ? self
               : NULL;
}

/* No program repeats a failed write, so each one waits for short readers. */
static void begin_change(struct op *op, int error)
{
    struct held_call *self = HELD(op);
    if (self->ownership->stage == STAGE_OWNING) {
        held_call_resume(op);
    } else {
        self->until_us = op->started_us + READERS_WAIT_US;
        own(op, 0);
    }
}

void database_admit_change(fuse_req_t request, struct shm_call *call, struct ownership *ownership)
{
    held_call_serialize(&held_call_start(request, call, ownership)->placing.op, begin_change);
}

/* --- Attaching */

static void attached(struct op *op, int error)
{
    struct ownership *self = HELD(op)->ownership;
    if (!op_failed(op, error == 0 && self->is_lost ? EIO : error)) {
        ownership_enter(self, STAGE_READING);
        held_call_resume(op);
    }
}

static void refresh_database(struct op *op, int error)
{
    if (!op_failed(op, error)) {
        op_data(op, HELD(op)->ownership->database, DATA_REFRESH, attached);
    }
}

static void refresh_log(struct op *op, int error)
{
    if (!op_failed(op, error)) {
        op_data(op, HELD(op)->ownership->log, DATA_REFRESH, refresh_database);
    }
}

/* Readers on two hosts may both have created the log. Its first store decides which one counts. */
static void store_log(struct op *op, int error)
{
    if (!op_failed(op, error)) {
        op_data(op, HELD(op)->ownership->log, DATA_COMMIT, refresh_log);
    }
}

/* Another host may have created the index first, which does no harm. */
static void index_stored(struct op *op, int error)
{
    const struct data *index = HELD(op)->ownership->memory;
    store_log(op, data_is_unstored(index) && data_needs_commit(index) ? error : 0);
}

/* Other hosts see the index as an empty file (ownership.c, M4). */
static void store_index(struct op *op, int error)
{
    struct data *index = HELD(op)->ownership->memory;
    if (error == 0 && data_is_unstored(index)) {
        op_data(op, index, DATA_COMMIT, index_stored);
    } else {
        store_log(op, error);
    }
}

static void attach(struct op *op)
{
    struct ownership *self = HELD(op)->ownership;
    const struct lock_object *connections = lockers_object(self->database->inode);
    struct lock shared = { .first = SQLITE_SHARED_FIRST, .last = SQLITE_SHARED_LAST };
    if (!op_failed(op, connections == NULL ? EAGAIN : 0)) {
        held_call_lock(op, self->on_database, lock_object_place(connections), shared, store_index);
    }
}

/* --- Commits that are not synced (D5) */

static void store_commits(struct ownership *self)
{
    if (self->log->is_in_background) {
        ownership_wake_at(self, clock_now_us() + STORE_AFTER_US, store_commits);
    } else if (data_can_be_stored(self->log) && self->log->failures == 0) {
        background_start(self->log);
    }
}

static void note_unlock(struct ownership *self, const struct flock *flock)
{
    bool is_due = self->due_us != 0 && self->on_due == store_commits;
    if (self->stage == STAGE_OWNING && flock->l_start == SQLITE_WRITE_BYTE &&
        data_is_dirty(self->log) && !is_due) {
        ownership_wake_at(self, clock_now_us() + STORE_AFTER_US, store_commits);
    }
}

/* --- Requests */

static void begin(struct op *op, int error)
{
    struct held_call *self = HELD(op);
    enum ownership_stage stage = self->ownership->stage;
    if (stage == STAGE_NEW) {
        attach(op);
    } else if (stage != STAGE_OWNING && is_for_writing(&self->call)) {
        bool is_retry = clock_now_us() < self->ownership->due_us;
        self->until_us = is_retry ? 0 : clock_now_us() + READERS_WAIT_US;
        own(op, 0);
    } else if (!is_verified(self->ownership) && is_for_writing(&self->call)) {
        verify(op, 0);
    } else {
        held_call_resume(op);
    }
}

/* Returns an errno if the description belongs to an index, but cannot use it. */
static int join(struct description *description)
{
    struct data *database = find_sibling(description, SQLITE_SHM, SQLITE_DATABASE);
    struct data *log = find_sibling(description, SQLITE_SHM, SQLITE_WAL);
    struct ownership *self = ownership_find(description->data);
    if (self == NULL && (database == NULL || log == NULL || !inode_has_locks(database->inode))) {
        return 0;
    }
    /* Each knode has its own pages, and the next lookup finds the members'. A database whose index
     * was removed must not get a second one. */
    if (self != NULL
            ? self->memory != description->data ||
                  MEMBER(self->members.next)->description->knode != description->knode
            : description->data->role != DATA_WORKING_COPY || ownership_find(database) != NULL) {
        return EAGAIN;
    }
    ownership_join(self != NULL ? self : ownership_new(description->data, database, log),
                   description);
    return 0;
}

/* Makes SQLite close the index and try again. It would take a failed GETLK for an I/O error. */
static void reply_busy(fuse_req_t request, const struct shm_call *call)
{
    struct flock held = { .l_type = F_WRLCK, .l_start = SQLITE_OPEN_BYTE, .l_len = 1, .l_pid = -1 };
    if (call->is_test) {
        fuse_reply_lock(request, &held);
    } else {
        fuse_reply_err(request, EAGAIN);
    }
}

/* A connection that was opened after the loss has read nothing. It may wait under its busy_timeout
 * until the others are closed. */
static int refusal_after_loss(const struct shm_call *call)
{
    return description_of(&call->file)->is_expelled || call->waits || call->is_test ? EIO : EAGAIN;
}

void database_admit(fuse_req_t request, struct shm_call *call)
{
    struct description *description = description_of(&call->file);
    const struct flock *flock = &call->flock;
    struct ownership *self = ownership_find(description->data);
    bool is_lock = flock->l_type != F_UNLCK;
    if (ends_borrowing(self, call) && !self->is_lost) {
        ownership_leave(MEMBER(self->members.next)->description, false); /* its only member */
        self = NULL;
    }
    if (is_lock && self != NULL && self->database != NULL && self->stage == STAGE_OWNING) {
        judge_files(self); /* a new connection may have opened other files by their names */
    }
    int error = is_lock && self != NULL && self->is_lost ? refusal_after_loss(call) : 0;
    if (error == 0 && is_lock && description->member == NULL &&
        flock->l_start == SQLITE_OPEN_BYTE && flock->l_len == 1 &&
        (self == NULL || self->database != NULL)) {
        error = join(description);
    }
    self = description->member != NULL ? description->member->ownership : NULL;
    self = self != NULL && self->database != NULL && self->stage != STAGE_BORROWING ? self : NULL;
    if (!is_lock && self != NULL) {
        note_unlock(self, flock);
    } else if (self != NULL && is_read_mark(flock)) {
        description->member->has_read = true;
    }
    if (error == EAGAIN) {
        reply_busy(request, call);
    } else if (error != 0) {
        fuse_reply_err(request, error);
    } else if (is_lock && self != NULL &&
               (self->stage == STAGE_NEW || (is_for_writing(call) && !is_verified(self)))) {
        held_call_serialize(&held_call_start(request, call, self)->placing.op, begin);
    } else {
        call->handle(request, call);
    }
}
