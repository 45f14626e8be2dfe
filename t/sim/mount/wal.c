/* The workload `wal`: connections on all hosts increment a counter in a database, with the files,
 * the locks and the order of calls that SQLite has in WAL mode.
 *
 * The database has the count, and each frame of its log a newer one. The index has the number of
 * frames. It is read and written by system calls, because the model has no pages of mappings.
 * Without faults, some commits are not synced.
 *
 * Half of the runs also have connections that lock in another way (enum locking).
 *
 * Checks: a transaction reads at least the last acknowledged count, no count is acknowledged twice,
 * and after the faults every host can commit. A connection with SQLite's locks is refused at a lock,
 * and never at a write, which SQLite would report as an I/O error. */
#include <errno.h>
#include <fcntl.h>

#include "base/check.h"
#include "sim/mount/run.h"

enum {
    PENDING = 0x40000000,
    SHARED = PENDING + 2,
    SHARED_BYTES = 510,
    WRITER = 120,
    CHECKPOINTER = 121,
    READ_MARK = 124,
    OPEN_MARK = 128,
    FRAME_BYTES = 4,
    INDEX_VALID = 0x01010101, /* the number of frames follows it */
    FRAMES_MAX = 200,
    COUNT_MAX = 1 << 16,
    ATTEMPTS_MAX = 60, /* of a patient writer, 50 ms apart: long enough for one host to give up */
};

static const char database_path[] = "/wal/db", log_path[] = "/wal/db-wal",
                  index_path[] = "/wal/db-shm";

enum locking {
    LOCKING_DEFAULT,  /* a writer takes its read mark, and then the writer's byte */
    LOCKING_BLOCKING, /* SQLITE_ENABLE_SETLK_TIMEOUT: the byte comes first */
    LOCKING_UNKNOWN,  /* it locks a wider range, which the mount does not take for a writer's */
    LOCKINGS,
};

struct wal {
    bool mixes_locking;
    uint32_t acknowledged, attempts;
    bool is_acknowledged[COUNT_MAX];
};

struct connection {
    struct wal *wal;
    struct actor *actor;
    struct vfs_file *database, *log, *index; /* each may be NULL */
    enum locking locking;
    bool is_attached;
};

/* The functions below return false after a refusal or a fault. */

static bool succeeds(struct connection *self, int result)
{
    if (result == -ETXTBSY && self->locking != LOCKING_UNKNOWN) {
        run_fail(self->actor->run, "wal: pid %d got its locks, but its change was refused",
                 self->actor->process.pid);
    }
    bool is_excused = result == -EAGAIN || result == -ETXTBSY ||
                      (result == -ESTALE && !self->actor->run->is_calm);
    return !is_excused && actor_expect(self->actor, result, "a call on a database");
}

static bool lock(struct connection *self, struct vfs_file *file, short type, off_t start,
                 off_t size)
{
    return succeeds(self, vfs_lock_range(file, F_SETLK, type, start, size));
}

static bool read_number(struct connection *self, struct vfs_file *file, off_t at, uint32_t *out)
{
    uint8_t bytes[4] = { 0 };
    bool is_read = succeeds(self, vfs_pread(file, bytes, sizeof bytes, at));
    *out = get_u32(bytes);
    return is_read;
}

static bool write_number(struct connection *self, struct vfs_file *file, off_t at, uint32_t number)
{
    uint8_t bytes[4];
    put_u32(bytes, number);
    return succeeds(self, vfs_pwrite(file, bytes, sizeof bytes, at));
}

static bool open_file(struct connection *self, const char *path, struct vfs_file **out)
{
    struct vfs_file *file;
    bool is_open = succeeds(self, vfs_open(&self->actor->process, path, O_RDWR | O_CREAT, &file));
    *out = is_open ? file : NULL;
    return is_open;
}

static void close_file(struct connection *self, struct vfs_file **file)
{
    if (*file != NULL) {
        succeeds(self, vfs_close(*file));
    }
    *file = NULL;
}

/* --- Opening and closing */

static bool recover(struct connection *self)
{
    struct stat log;
    uint32_t valid;
    if (!read_number(self, self->index, 0, &valid) || valid == INDEX_VALID) {
        return valid == INDEX_VALID;
    }
    return lock(self, self->index, F_WRLCK, WRITER, 1) &&
           lock(self, self->index, F_WRLCK, CHECKPOINTER, 2) &&
           succeeds(self, vfs_fstat(self->log, &log)) &&
           write_number(self, self->index, 4, (uint32_t)(log.st_size / FRAME_BYTES)) &&
           write_number(self, self->index, 0, INDEX_VALID) &&
           lock(self, self->index, F_UNLCK, WRITER, 3);
}

static bool open_database(struct connection *self)
{
    struct flock others = { .l_type = F_WRLCK, .l_start = OPEN_MARK, .l_len = 1 };
    if (!open_file(self, database_path, &self->database) ||
        !lock(self, self->database, F_RDLCK, PENDING, 1) ||
        !lock(self, self->database, F_RDLCK, SHARED, SHARED_BYTES) ||
        !lock(self, self->database, F_UNLCK, PENDING, 1) ||
        !open_file(self, log_path, &self->log) || !open_file(self, index_path, &self->index) ||
        !succeeds(self, vfs_test_range(self->index, &others)) || others.l_type == F_WRLCK) {
        return false;
    }
    if (others.l_type == F_UNLCK && (!lock(self, self->index, F_WRLCK, OPEN_MARK, 1) ||
                                     !succeeds(self, vfs_ftruncate(self->index, 3)))) {
        return false;
    }
    self->is_attached = lock(self, self->index, F_RDLCK, OPEN_MARK, 1) && recover(self);
    return self->is_attached;
}

static bool read_count(struct connection *self, uint32_t *frames, uint32_t *count)
{
    return read_number(self, self->index, 4, frames) &&
           (*frames == 0 ? read_number(self, self->database, 0, count)
                         : read_number(self, self->log, (off_t)(*frames - 1) * FRAME_BYTES, count));
}

static bool copy_to_database(struct connection *self)
{
    uint32_t frames, count;
    return read_count(self, &frames, &count) && succeeds(self, vfs_fsync(self->log)) &&
           write_number(self, self->database, 0, count) &&
           succeeds(self, vfs_fsync(self->database));
}

/* The last connection removes the log. A process that exits closes the database first. */
static void close_database(struct connection *self)
{
    struct vfs_process *process = &self->actor->process;
    bool is_orderly = self->is_attached && !random_one_in(&self->actor->random, 4);
    bool is_last = is_orderly && lock(self, self->database, F_WRLCK, PENDING, 1) &&
                   lock(self, self->database, F_WRLCK, SHARED, SHARED_BYTES) &&
                   copy_to_database(self);
    if (!is_orderly) {
        close_file(self, &self->database);
        actor_pause(self->actor);
    }
    if (is_last) {
        succeeds(self, vfs_unlink(process, index_path));
    }
    close_file(self, &self->index);
    actor_pause(self->actor);
    close_file(self, &self->log);
    if (is_last) {
        succeeds(self, vfs_unlink(process, log_path));
    }
    close_file(self, &self->database);
}

/* --- Transactions */

static bool commit(struct connection *self, uint32_t frames, uint32_t count)
{
    struct wal *wal = self->wal;
    bool syncs = !self->actor->run->is_calm || random_one_in(&self->actor->random, 2);
    CHECK(++wal->attempts < COUNT_MAX);
    actor_pause(self->actor);
    if (!write_number(self, self->log, (off_t)frames * FRAME_BYTES, count) ||
        (syncs && !succeeds(self, vfs_fsync(self->log))) ||
        !write_number(self, self->index, 4, frames + 1)) {
        return false;
    }
    if (wal->is_acknowledged[count]) {
        run_fail(self->actor->run, "wal: two commits of %u were acknowledged", count);
    }
    wal->is_acknowledged[count] = true;
    wal->acknowledged = count > wal->acknowledged ? count : wal->acknowledged;
    return true;
}

static bool lock_writer(struct connection *self)
{
    return lock(self, self->index, F_WRLCK, WRITER, self->locking == LOCKING_UNKNOWN ? 2 : 1);
}

static bool begin(struct connection *self, bool writes)
{
    if (writes && self->locking == LOCKING_BLOCKING) {
        return lock_writer(self) && lock(self, self->index, F_RDLCK, READ_MARK, 1);
    }
    return lock(self, self->index, F_RDLCK, READ_MARK, 1) && (!writes || lock_writer(self));
}

static bool transact(struct connection *self, bool writes)
{
    uint32_t least = self->wal->acknowledged, frames, count;
    bool is_done = begin(self, writes) && read_count(self, &frames, &count);
    if (is_done && (count < least || count > self->wal->attempts)) {
        run_fail(self->actor->run, "wal: pid %d read %u; %u were acknowledged",
                 self->actor->process.pid, count, least);
        is_done = false;
    }
    is_done = is_done && (!writes || frames == FRAMES_MAX || commit(self, frames, count + 1));
    return lock(self, self->index, F_UNLCK, WRITER, READ_MARK - WRITER + 1) && is_done;
}

static void checkpoint(struct connection *self)
{
    if ((self->locking == LOCKING_UNKNOWN || lock(self, self->index, F_WRLCK, CHECKPOINTER, 1)) &&
        lock_writer(self) && lock(self, self->index, F_WRLCK, READ_MARK, 1) &&
        copy_to_database(self) && succeeds(self, vfs_ftruncate(self->log, 0))) {
        write_number(self, self->index, 4, 0);
    }
    lock(self, self->index, F_UNLCK, WRITER, READ_MARK - WRITER + 1);
}

/* --- The workload */

static void wal_step(void *state, struct actor *actor)
{
    struct connection self = { .wal = state, .actor = actor };
    struct random *random = &actor->random;
    if (self.wal->mixes_locking) {
        self.locking = (enum locking)random_below(random, LOCKINGS);
    }
    int attempts = random_one_in(random, 8) ? ATTEMPTS_MAX : 1;
    fiber_sleep(&actor->process.fiber, random_delay(random, 100 * 1000));
    for (uint64_t left = open_database(&self) ? random_between(random, 1, 5) : 0; left > 0;
         left--) {
        bool writes = random_percent(random, 50);
        while (!transact(&self, writes) && --attempts > 0) {
            fiber_sleep(&actor->process.fiber, 50 * 1000);
        }
        if (random_one_in(random, 8)) {
            checkpoint(&self);
        }
        actor_pause(actor);
    }
    close_database(&self);
}

static void *wal_prepare(struct actor *actor)
{
    static const uint8_t zero[4];
    actor_expect(actor, vfs_mkdir(&actor->process, "/wal"), "mkdir");
    actor_expect(actor,
                 actor_write_file(actor, database_path, O_WRONLY | O_CREAT, zero, sizeof zero),
                 "creating the database");
    struct wal *wal = MEM_NEW(struct wal);
    wal->mixes_locking = random_one_in(&actor->random, 2);
    return wal;
}

static void wal_verify(void *state, struct actor *actor)
{
    bool is_done = false;
    for (int i = 0; i < ATTEMPTS_MAX && !is_done; i++) {
        struct connection self = { .wal = state, .actor = actor };
        is_done = open_database(&self) && transact(&self, true);
        close_database(&self);
        fiber_sleep(&actor->process.fiber, 300 * 1000);
    }
    if (!is_done) {
        run_fail(actor->run, "wal: %s cannot commit after the faults", actor->machine->name);
    }
}

const struct mount_workload mount_wal = {
    .name = "wal", .prepare = wal_prepare, .step = wal_step, .verify = wal_verify
};
