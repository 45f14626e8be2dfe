/* Locks between hosts. Mounts of 0.1.0 use the same records.
 *
 * All locks on a file are in one record (lock_table.h), which is replaced by a conditional put. So an
 * uncontended lock costs one write and no read. A contended one is polled, at most every 100 ms.
 *
 * A mount that has locks rewrites its *session* record every two seconds. If that record is gone, so
 * are its locks. Another mount deletes it, conditionally, after it has seen the same version for twelve
 * seconds by its own clock. The owner gives its locks up eight seconds after it sent the last
 * heartbeat that was confirmed, by a clock that runs during suspend. A write that was in flight for the
 * other four seconds is still conditional on the file's version.
 *
 * A user who may only read the file replaces the table by a transaction that names the old table
 * and the sessions that have ended, so that a node can check the change (request/files/lock_change.h).
 * All these records are directory markers with a value, which SQL and listings leave out.
 *
 * Invariants:
 * I1. A file has at most one request in flight, and its table is what the last one read or wrote.
 * I2. A lost session never returns: its record is created once, and heartbeats require it to exist.
 */
#include "locks.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define XXH_INLINE_ALL
#include <xxhash.h>

#include "base/check.h"
#include "base/mem.h"
#include "client/file_access.h"
#include "fuse/op/errors.h"
#include "fuse/sys/host.h"

enum {
    KEY_MAX = LOCKS_KEY_BYTES,
    LOOK_FIRST_US = 1000, /* between polls of a held lock; doubles each time */
    LOOK_LAST_US = 100 * 1000,
    PEER_LOOK_US = 1000 * 1000,
    AGAIN_US = 1000 * 1000, /* until a failed release is retried */
    PEERS_MAX = 64,
    DEADLOCK_STEPS_MAX = 12, /* as far as Linux looks */
};

const struct lock_times lock_times_usual = {
    .beat_us = 2000 * 1000,
    .lost_us = 8000 * 1000,
    .dead_us = 12000 * 1000,
    .idle_us = 30000 * 1000,
};

struct lock_file {
    struct lock_file *next;
    struct lock_id id;
    char key[KEY_MAX];
    uint64_t version;                /* of the record; 0: there is none, or it was not read */
    struct lock_table table, wanted; /* `wanted` is being written */
    char *text, *wanted_text;        /* the same two as stored; NULL: there is no record */
    size_t text_size, wanted_text_size;
    bool is_busy;
    bool is_unsure; /* a write has failed since the last that succeeded, and may be applied */
    unsigned tasks;
};

enum task_state { TASK_READY, TASK_BUSY, TASK_SLEEPS, TASK_ENDED };

struct lock_task {
    struct locks *locks;
    struct lock_task *next;
    struct lock_file *file;
    struct lock_wish wish;
    lock_done done;
    void *arg;
    enum task_state state;
    bool has_read, is_interrupted;
    bool is_reader; /* the user may not write the file */
    bool must_read; /* its last write has an unknown outcome */
    bool may_land;  /* that write takes the lock, and may still be applied */
    bool is_void;   /* a release that was to be retried, but the owner has locked again */
    uint64_t pause_us, wake_us;
};

/* Another mount that holds a lock which this one wants. */
struct peer {
    uint64_t session, version, since_us, looked_us; /* `version` was first seen at since_us */
    bool is_gone;
};

struct locks {
    struct cairn *cairn;
    struct lock_times times;
    void (*wake_at)(void *arg, uint64_t us);
    void *wake_arg;
    struct lock_file *files;
    struct lock_task *tasks; /* the oldest first */
    struct lock_task *ended; /* freed at the next tick, because callers may still use them */
    struct peer peers[PEERS_MAX];
    unsigned next_peer;
    /* The session: its record is made with the first lock. */
    uint64_t session; /* 0: none */
    char session_key[KEY_MAX];
    bool is_begun, is_beating;
    uint32_t generation;
    uint64_t sent_us, alive_us; /* CLOCK_BOOTTIME */
    uint64_t beat_us, used_us;
    unsigned requests;
};

/* --- Keys and files */

struct lock_id lock_id_of(const void *key, size_t key_size)
{
    XXH128_hash_t hash = XXH3_128bits(key, key_size);
    return (struct lock_id){ hash.low64, hash.high64 };
}

bool lock_id_is_same(struct lock_id a, struct lock_id b)
{
    return a.low == b.low && a.high == b.high;
}

void locks_key(struct lock_id id, char key[LOCKS_KEY_BYTES])
{
    snprintf(key, LOCKS_KEY_BYTES, LOCKS_FOLDER "/%016llx%016llx/", (unsigned long long)id.high,
             (unsigned long long)id.low);
}

static void name_session(uint64_t session, char key[KEY_MAX])
{
    snprintf(key, KEY_MAX, LOCKS_FOLDER "/mount-%016llx/", (unsigned long long)session);
}

static struct lock_file *find_file(const struct locks *locks, struct lock_id id)
{
    struct lock_file *file = locks->files;
    while (file != NULL && !lock_id_is_same(file->id, id)) {
        file = file->next;
    }
    return file;
}

static struct lock_file *get_file(struct locks *locks, struct lock_id id)
{
    struct lock_file *file = find_file(locks, id);
    if (file == NULL) {
        file = mem_zalloc(sizeof *file);
        file->id = id;
        locks_key(id, file->key);
        file->next = locks->files;
        locks->files = file;
    }
    return file;
}

static void free_file(struct lock_file *file)
{
    lock_table_fini(&file->table);
    lock_table_fini(&file->wanted);
    free(file->text);
    free(file->wanted_text);
    free(file);
}

/* A table is kept only while this mount has locks in it or waits for it. */
static void drop_unused_files(struct locks *locks)
{
    for (struct lock_file **at = &locks->files; *at != NULL;) {
        struct lock_file *file = *at;
        if (file->tasks == 0 && lock_table_count(&file->table, locks->session, 0) == 0) {
            *at = file->next;
            free_file(file);
        } else {
            at = &file->next;
        }
    }
}

static size_t count_all(const struct locks *locks)
{
    size_t count = 0;
    for (const struct lock_file *file = locks->files; file != NULL && locks->session != 0;
         file = file->next) {
        count += lock_table_count(&file->table, locks->session, 0);
    }
    return count;
}

static struct cairn_request complete(const char *key, struct cairn_request request)
{
    request.key = key;
    request.key_size = strlen(key);
    if (request.verb == CAIRN_PUT) {
        request.attributes =
            (struct cairn_attributes){ .mask = CAIRN_ATTR_FLAGS, .flags = CAIRN_FLAG_DIRECTORY };
    }
    return request;
}

static void submit(struct locks *locks, const char *key, struct cairn_request request,
                   cairn_done done, void *arg)
{
    request = complete(key, request);
    locks->requests++;
    int status = cairn_submit(locks->cairn, &request, done, arg, NULL);
    CHECK(status == 0); /* keys and values are well below their limits */
}

/* --- Tasks */

static void look(struct lock_task *task);
static void lose(struct locks *locks);

/* The first task that can proceed. Without a session, one task creates it and the others wait. */
static struct lock_task *find_ready(const struct locks *locks)
{
    bool can_begin = locks->session == 0 && !locks->is_beating;
    struct lock_task *task = locks->tasks;
    while (task != NULL && (task->state != TASK_READY || task->file->is_busy ||
                            !(locks->is_begun || can_begin || task->wish.verb == LOCK_RELEASE))) {
        task = task->next;
    }
    return task;
}

static void run(struct locks *locks)
{
    struct lock_task *task;
    while ((task = find_ready(locks)) != NULL) {
        look(task);
    }
}

bool lock_overlaps_own(const struct lock *a, const struct lock *b)
{
    return a->owner == b->owner && a->is_flock == b->is_flock && a->first <= b->last &&
           b->first <= a->last;
}

static void end(struct lock_task *task, int error, const struct lock *lock)
{
    struct locks *locks = task->locks;
    struct lock_task **at = &locks->tasks;
    struct lock copy = lock != NULL ? *lock : (struct lock){ 0 };
    while (*at != task) {
        CHECK(*at != NULL); /* a task is in the list until it ends */
        at = &(*at)->next;
    }
    *at = task->next;
    task->next = locks->ended;
    locks->ended = task;
    task->state = TASK_ENDED;
    task->file->tasks--;
    for (struct lock_task *other = locks->tasks; other != NULL; other = other->next) {
        other->is_void |= task->wish.verb == LOCK_TAKE && error == 0 && other->must_read &&
                          other->file == task->file &&
                          lock_overlaps_own(&other->wish.lock, &task->wish.lock);
        if (other->file == task->file && other->state == TASK_SLEEPS &&
            (task->wish.verb == LOCK_RELEASE || other->is_void)) {
            other->state = TASK_READY;
            locks->wake_at(locks->wake_arg, 0);
        }
    }
    drop_unused_files(locks);
    if (task->done != NULL) {
        task->done(task->arg, error, lock != NULL ? &copy : NULL);
    }
}

static void sleep_for(struct lock_task *task, uint64_t pause_us)
{
    if (task->is_interrupted) {
        end(task, EINTR, NULL);
        return;
    }
    task->state = TASK_SLEEPS;
    task->has_read = false;
    task->wake_us = clock_now_us() + pause_us;
    task->locks->wake_at(task->locks->wake_arg, task->wake_us);
}

bool locks_holds_part(const struct locks *locks, const struct lock_wish *wish)
{
    const struct lock_file *file = find_file(locks, wish->file);
    for (size_t i = 0; file != NULL && i < file->table.count; i++) {
        const struct lock *lock = &file->table.locks[i];
        if (lock->session == locks->session && lock_overlaps_own(lock, &wish->lock)) {
            return true;
        }
    }
    return false;
}

/* A request has failed. A release is retried. A lock that may have been taken is released, unless
 * that would also release one that its owner relies on. Then it ends with the owner's close. */
static void fail(struct lock_task *task, int status)
{
    int error = data_errno(status);
    lock_done done = task->done;
    void *arg = task->arg;
    if (task->wish.verb == LOCK_RELEASE && status == CAIRN_DENIED) {
        /* The user has lost the right to the file. The lock ends with the session. */
        lock_table_drop(&task->file->table, task->locks->session, task->wish.lock.owner);
    }
    if (task->wish.verb == LOCK_TEST || status == CAIRN_DENIED || !task->locks->is_begun ||
        (task->wish.verb == LOCK_TAKE && locks_holds_part(task->locks, &task->wish))) {
        end(task, status == CAIRN_DENIED ? ENOLCK : error, NULL);
        return;
    }
    task->may_land |= task->wish.verb == LOCK_TAKE && status == CAIRN_UNKNOWN_OUTCOME;
    task->wish.verb = LOCK_RELEASE;
    task->done = NULL;
    task->must_read = true;
    task->is_interrupted = false;
    sleep_for(task, AGAIN_US);
    if (done != NULL) {
        done(arg, error, NULL);
    }
}

static void ask(struct lock_task *task, const char *key, struct cairn_request request,
                cairn_done done)
{
    CHECK(!task->file->is_busy); /* I1 */
    task->state = TASK_BUSY;
    task->file->is_busy = true;
    submit(task->locks, key, request, done, task);
}

static void answered(struct lock_task *task)
{
    task->locks->requests--;
    task->state = TASK_READY;
    task->file->is_busy = false;
}

/* --- The table */

static void table_read(void *arg, struct cairn_result *result)
{
    struct lock_task *task = arg;
    struct lock_file *file = task->file;
    struct locks *locks = task->locks;
    answered(task);
    bool is_there = result->status == 0;
    if (!is_there && result->status != CAIRN_NOT_FOUND) {
        fail(task, result->status);
        run(locks);
        return;
    }
    file->version = is_there ? result->meta.version : 0;
    file->table.count = 0;
    free(file->text);
    file->text_size = is_there ? result->value_size : 0;
    file->text = is_there ? cairn_result_take_value(result) : NULL;
    task->has_read = true;
    if (is_there && !lock_table_parse(&file->table, file->text, file->text_size)) {
        host_log(LOG_ERR,
                 "not a table of locks key=%s advice=\"the key does not hold a valid lock table; "
                 "delete it\"",
                 file->key);
        end(task, ENOLCK, NULL);
    }
    run(locks);
}

static void read_table(struct lock_task *task)
{
    ask(task, task->file->key, (struct cairn_request){ .verb = CAIRN_GET }, table_read);
}

static void table_written(void *arg, struct cairn_result *result)
{
    struct lock_task *task = arg;
    struct lock_file *file = task->file;
    struct locks *locks = task->locks;
    answered(task);
    if (result->status == 0 && task->wish.verb == LOCK_TAKE) {
        locks_generation(locks); /* the session may have expired since the last tick */
    }
    if (result->status == 0) {
        struct lock_table old = file->table;
        file->table = file->wanted;
        file->wanted = old;
        file->version = file->table.count > 0 ? result->meta.version : 0;
        free(file->text);
        file->text = file->wanted_text;
        file->text_size = file->wanted_text_size;
        file->wanted_text = NULL;
        file->is_unsure = false;
        /* If the session was lost meanwhile, the lock is taken again. */
        if (task->wish.lock.session == locks->session) {
            end(task, 0, NULL);
        }
    } else if (result->status == CAIRN_EXISTS || result->status == CAIRN_CONDITION_FAILED ||
               result->status == CAIRN_NOT_FOUND) {
        read_table(task);
    } else if (result->status == CAIRN_DENIED && !task->is_reader) {
        task->is_reader = true;
        read_table(task);
    } else if (result->status == CAIRN_ABORTED) {
        sleep_for(task, LOOK_FIRST_US);
    } else {
        file->is_unsure = true;
        fail(task, result->status);
    }
    run(locks);
}

static void table_transacted(void *arg, struct cairn_outcome *outcome)
{
    table_written(
        arg, &(struct cairn_result){ .status = outcome->status, .meta.version = outcome->version });
}

/* Finds the other sessions whose locks the write removes. Returns how many there are. */
static size_t find_ended(const struct lock_task *task, char keys[PEERS_MAX][KEY_MAX])
{
    const struct lock_file *file = task->file;
    struct lock_table stored = { 0 };
    size_t count = 0;
    lock_table_parse(&stored, file->text, file->text_size);
    while (stored.count > 0 && count < PEERS_MAX) {
        uint64_t session = stored.locks[0].session;
        if (session != task->locks->session && lock_table_count(&file->wanted, session, 0) == 0) {
            name_session(session, keys[count++]);
        }
        lock_table_drop(&stored, session, 0);
    }
    lock_table_fini(&stored);
    return count;
}

static void write_as_reader(struct lock_task *task, struct cairn_request request)
{
    struct lock_file *file = task->file;
    char ended[PEERS_MAX][KEY_MAX];
    struct cairn_check checks[1 + PEERS_MAX] = { {
        .key = file->key,
        .key_size = strlen(file->key),
        .condition = file->text != NULL ? CAIRN_IF_VALUE : CAIRN_IF_ABSENT,
        .value = file->text,
        .value_size = file->text_size,
    } };
    size_t count = find_ended(task, ended);
    for (size_t i = 0; i < count; i++) {
        checks[1 + i] = (struct cairn_check){ .key = ended[i],
                                              .key_size = strlen(ended[i]),
                                              .condition = CAIRN_IF_ABSENT };
    }
    request = complete(file->key, request);
    request.condition = CAIRN_ALWAYS;
    struct cairn_transaction transaction = {
        .checks = checks, .check_count = 1 + count, .writes = &request, .write_count = 1
    };
    task->state = TASK_BUSY;
    file->is_busy = true;
    task->locks->requests++;
    int status = cairn_submit_transaction(task->locks->cairn, &transaction, table_transacted, task);
    CHECK(status == 0);
}

static void write_table(struct lock_task *task)
{
    struct lock_file *file = task->file;
    struct cairn_request request = {
        .verb = CAIRN_PUT,
        .condition = file->version != 0 ? CAIRN_IF_VERSION : CAIRN_IF_ABSENT,
        .version = file->version,
    };
    lock_table_copy(&file->wanted, &file->table);
    /* A failed write may have taken the lock away, or may still do so. Only another one tells. */
    bool must_write = file->is_unsure && task->wish.verb == LOCK_TAKE;
    if (!lock_table_set(&file->wanted, &task->wish.lock, task->wish.verb == LOCK_RELEASE) &&
        !must_write) {
        /* A late write would leave a lock that nobody releases. Only the session's end voids it. */
        if (task->may_land && count_all(task->locks) > 0) {
            sleep_for(task, AGAIN_US);
            return;
        }
        if (task->may_land) {
            lose(task->locks);
        }
        end(task, 0, NULL);
        return;
    }
    if (file->wanted.count > LOCK_TABLE_MAX) {
        end(task, ENOLCK, NULL);
        return;
    }
    free(file->wanted_text);
    file->wanted_text = NULL;
    if (file->wanted.count == 0) {
        request.verb = CAIRN_DELETE;
    } else {
        request.value = file->wanted_text = lock_table_print(&file->wanted, &request.value_size);
    }
    file->wanted_text_size = request.value_size;
    if (task->is_reader || !cairn_may_write(task->locks->cairn, file->key, strlen(file->key))) {
        task->is_reader = true;
        write_as_reader(task, request);
    } else {
        ask(task, file->key, request, table_written);
    }
}

/* --- Other mounts */

static struct peer *get_peer(struct locks *locks, uint64_t session)
{
    for (size_t i = 0; i < PEERS_MAX; i++) {
        if (locks->peers[i].session == session) {
            return &locks->peers[i];
        }
    }
    struct peer *peer = &locks->peers[locks->next_peer++ % PEERS_MAX];
    *peer = (struct peer){ .session = session };
    return peer;
}

static void peer_deleted(void *arg, struct cairn_result *result)
{
    struct lock_task *task = arg;
    struct locks *locks = task->locks;
    answered(task);
    struct peer *peer = get_peer(locks, task->wish.lock.session);
    peer->is_gone = result->status == 0;
    run(locks);
}

static void peer_seen(void *arg, struct cairn_result *result)
{
    struct lock_task *task = arg;
    struct locks *locks = task->locks;
    uint64_t now_us = clock_now_us();
    answered(task);
    struct peer *peer = get_peer(locks, task->wish.lock.session);
    peer->looked_us = now_us;
    peer->is_gone = result->status == CAIRN_NOT_FOUND;
    if (result->status == 0 && peer->version != result->meta.version) {
        peer->version = result->meta.version;
        peer->since_us = now_us;
    } else if (result->status == 0 && now_us >= peer->since_us + locks->times.dead_us) {
        char key[KEY_MAX];
        name_session(peer->session, key);
        host_log(LOG_NOTICE,
                 "released the locks of a mount that stopped responding session=%016llx",
                 (unsigned long long)peer->session);
        ask(task, key,
            (struct cairn_request){
                .verb = CAIRN_DELETE, .condition = CAIRN_IF_VERSION, .version = peer->version },
            peer_deleted);
    }
    run(locks);
}

/* Whether the session has ended. If a check is due, returns false and makes the task busy. */
static bool is_peer_gone(struct lock_task *task, uint64_t session)
{
    struct peer *peer = get_peer(task->locks, session);
    if (!peer->is_gone && clock_now_us() >= peer->looked_us + PEER_LOOK_US) {
        char key[KEY_MAX];
        name_session(session, key);
        task->wish.lock.session = session; /* for peer_seen */
        ask(task, key, (struct cairn_request){ .verb = CAIRN_GET_META }, peer_seen);
    }
    return peer->is_gone;
}

/* --- Locking */

/* Whether the holder, on this host, is already releasing the lock. */
static bool is_being_released(const struct lock_task *task, const struct lock *lock)
{
    const struct lock_task *other = task->locks->tasks;
    while (other != NULL && (other->file != task->file || other->wish.verb != LOCK_RELEASE ||
                             !lock_overlaps_own(&other->wish.lock, lock))) {
        other = other->next;
    }
    return lock->session == task->locks->session && other != NULL;
}

/* The lock of this mount that an owner of fcntl's locks waits for; NULL: there is none. */
static const struct lock *find_awaited(const struct locks *locks, uint64_t owner)
{
    for (const struct lock_task *task = locks->tasks; task != NULL; task = task->next) {
        struct lock wanted = task->wish.lock;
        wanted.session = locks->session;
        bool is_waiting = task->wish.verb == LOCK_TAKE && task->wish.waits && !wanted.is_flock;
        const struct lock *lock = is_waiting && wanted.owner == owner
                                      ? lock_table_find(&task->file->table, &wanted)
                                      : NULL;
        if (lock != NULL && lock->session == locks->session && !is_being_released(task, lock)) {
            return lock;
        }
    }
    return NULL;
}

/* Whether the holder waits, perhaps through others, for a lock of the task's owner. Waits on other
 * hosts are unknown. */
static bool is_deadlock(const struct lock_task *task, const struct lock *lock)
{
    if (lock->is_flock || lock->session != task->locks->session || is_being_released(task, lock)) {
        return false;
    }
    for (int i = 0; i < DEADLOCK_STEPS_MAX && lock != NULL; i++) {
        if (lock->owner == task->wish.lock.owner) {
            return true;
        }
        lock = find_awaited(task->locks, lock->owner);
    }
    return false;
}

static void refuse(struct lock_task *task, const struct lock *lock)
{
    if (task->wish.waits && is_deadlock(task, lock)) {
        end(task, EDEADLK, NULL);
        return;
    }
    if (!task->wish.waits && !is_being_released(task, lock)) {
        struct lock held = *lock;
        held.pid = lock->session == task->locks->session ? lock->pid : -1;
        end(task, EAGAIN, &held);
        return;
    }
    uint64_t pause_us = task->pause_us > 0 ? task->pause_us * 2 : LOOK_FIRST_US;
    task->pause_us = pause_us < LOOK_LAST_US ? pause_us : LOOK_LAST_US;
    sleep_for(task, task->pause_us);
}

/* Whether an earlier release would undo this lock. One that has failed is voided instead (end). */
static bool follows_release(const struct lock_task *task)
{
    for (const struct lock_task *other = task->locks->tasks; other != task; other = other->next) {
        if (other->file == task->file && other->wish.verb == LOCK_RELEASE && !other->must_read &&
            lock_overlaps_own(&other->wish.lock, &task->wish.lock)) {
            return true;
        }
    }
    return false;
}

static void begin(struct locks *locks);

static void look(struct lock_task *task)
{
    struct locks *locks = task->locks;
    struct lock_file *file = task->file;
    const struct lock *lock;
    if (!locks->is_begun || task->is_void) {
        if (task->wish.verb == LOCK_RELEASE) {
            end(task, 0, NULL); /* lost, or there was none */
        } else {
            begin(locks);
        }
        return;
    }
    if (task->wish.verb == LOCK_TAKE && follows_release(task)) {
        sleep_for(task, LOOK_LAST_US); /* its end wakes this task */
        return;
    }
    task->wish.lock.session = locks->session;
    while (task->wish.verb != LOCK_RELEASE &&
           (lock = lock_table_find(&file->table, &task->wish.lock)) != NULL) {
        uint64_t session = lock->session;
        if (session == locks->session) {
            refuse(task, lock);
            return;
        }
        if (!task->has_read) {
            read_table(task);
            return;
        }
        if (!is_peer_gone(task, session)) {
            if (task->state != TASK_BUSY) {
                refuse(task, lock);
            }
            return;
        }
        lock_table_drop(&file->table, session, 0);
    }
    if (!task->has_read && (task->must_read || task->wish.verb == LOCK_TEST)) {
        read_table(task);
    } else if (task->wish.verb == LOCK_TEST) {
        end(task, 0, NULL);
    } else {
        write_table(task);
    }
}

void locks_ask(struct locks *locks, const struct lock_wish *wish, lock_done done, void *arg)
{
    struct lock_task **last = &locks->tasks, *task = mem_alloc(sizeof *task);
    *task = (struct lock_task){
        .locks = locks, .file = get_file(locks, wish->file), .wish = *wish, .done = done, .arg = arg
    };
    task->file->tasks++;
    while (*last != NULL) {
        last = &(*last)->next;
    }
    *last = task;
    locks->used_us = clock_now_us();
    run(locks);
}

void locks_interrupt(struct locks *locks, const void *arg)
{
    struct lock_task *task = locks->tasks;
    while (task != NULL &&
           (task->arg != arg || task->wish.verb == LOCK_RELEASE || task->done == NULL)) {
        task = task->next;
    }
    if (task != NULL && task->state == TASK_SLEEPS) {
        end(task, EINTR, NULL);
    } else if (task != NULL) {
        task->is_interrupted = true;
    }
}

size_t locks_count(const struct locks *locks, struct lock_id id, uint64_t owner)
{
    const struct lock_file *file = locks->session != 0 ? find_file(locks, id) : NULL;
    return file != NULL ? lock_table_count(&file->table, locks->session, owner) : 0;
}

void locks_keep_access(const struct locks *locks)
{
    for (const struct lock_file *file = locks->files; file != NULL; file = file->next) {
        file_access_keep(locks->cairn, file->key, strlen(file->key));
    }
}

/* --- The session */

static void ignore(void *arg, struct cairn_result *result)
{
    struct locks *locks = arg;
    locks->requests--;
}

/* Deletes the record, so that other mounts need not wait for it to time out. */
static void end_session(struct locks *locks)
{
    submit(locks, locks->session_key, (struct cairn_request){ .verb = CAIRN_DELETE }, ignore,
           locks);
    locks->session = 0;
    locks->is_begun = false;
}

static void lose(struct locks *locks)
{
    size_t count = count_all(locks);
    if (count > 0) {
        host_log(LOG_ERR,
                 "locks lost count=%zu advice=\"they were not renewed for %llu s; programs get "
                 "EIO until they close the files\"",
                 count, (unsigned long long)locks->times.lost_us / 1000000);
        locks->generation++;
    }
    for (struct lock_file *file = locks->files; file != NULL; file = file->next) {
        lock_table_drop(&file->table, locks->session, 0);
    }
    end_session(locks);
}

uint32_t locks_generation(struct locks *locks)
{
    if (locks->is_begun && clock_boot_us() >= locks->alive_us + locks->times.lost_us) {
        lose(locks);
    }
    return locks->generation;
}

static void beaten(void *arg, struct cairn_result *result)
{
    struct locks *locks = arg;
    locks->requests--;
    locks->is_beating = false;
    if (locks->is_begun && result->status == 0) {
        locks->alive_us = locks->sent_us;
    } else if (locks->is_begun && result->status == CAIRN_NOT_FOUND) {
        lose(locks);
    } else {
        locks->beat_us = clock_now_us() + locks->times.beat_us / 4;
    }
    locks->wake_at(locks->wake_arg, locks->beat_us);
    run(locks);
}

/* The value tells an administrator which process holds the locks. */
static void write_session(struct locks *locks, enum cairn_condition condition, cairn_done done)
{
    char text[HOST_NAME_MAX + 32];
    size_t size = host_describe(text, sizeof text);
    CHECK(condition == (locks->is_begun ? CAIRN_IF_PRESENT : CAIRN_IF_ABSENT)); /* I2 */
    locks->sent_us = clock_boot_us();
    locks->beat_us = clock_now_us() + locks->times.beat_us;
    locks->is_beating = true;
    submit(locks, locks->session_key,
           (struct cairn_request){
               .verb = CAIRN_PUT, .condition = condition, .value = text, .value_size = size },
           done, locks);
}

/* The first task without a request in flight, or NULL. */
static struct lock_task *find_idle(const struct locks *locks)
{
    struct lock_task *task = locks->tasks;
    while (task != NULL && task->state == TASK_BUSY) {
        task = task->next;
    }
    return task;
}

static void begun(void *arg, struct cairn_result *result)
{
    struct locks *locks = arg;
    locks->requests--;
    locks->is_beating = false;
    /* CAIRN_EXISTS means that the reply to an earlier attempt was lost. */
    locks->is_begun = result->status == 0 || result->status == CAIRN_EXISTS;
    locks->alive_us = locks->sent_us;
    if (!locks->is_begun) {
        locks->session = 0;
        if (result->status == CAIRN_DENIED) {
            host_log(LOG_WARNING,
                     "no locks advice=\"upgrade all nodes to 0.2.0; older nodes need a "
                     "grant on " LOCKS_FOLDER "/\"");
        }
    }
    /* A request of the last session may be in flight, and its reply needs its task. */
    for (struct lock_task *task; !locks->is_begun && (task = find_idle(locks)) != NULL;) {
        fail(task, result->status);
    }
    locks->wake_at(locks->wake_arg, locks->beat_us);
    run(locks);
}

static void begin(struct locks *locks)
{
    while (locks->session == 0) {
        locks->session = host_random();
    }
    name_session(locks->session, locks->session_key);
    write_session(locks, CAIRN_IF_ABSENT, begun);
}

/* --- Time */

struct locks *locks_new(struct cairn *cairn, const struct lock_times *times,
                        void (*wake_at)(void *arg, uint64_t us), void *arg)
{
    struct locks *locks = mem_zalloc(sizeof *locks);
    locks->cairn = cairn;
    locks->times = *times;
    locks->wake_at = wake_at;
    locks->wake_arg = arg;
    locks->generation = 1;
    return locks;
}

static void free_tasks(struct lock_task *task)
{
    while (task != NULL) {
        struct lock_task *next = task->next;
        free(task);
        task = next;
    }
}

void locks_free(struct locks *locks)
{
    if (locks == NULL) {
        return;
    }
    free_tasks(locks->tasks);
    free_tasks(locks->ended);
    for (struct lock_file *file = locks->files, *next; file != NULL; file = next) {
        next = file->next;
        free_file(file);
    }
    free(locks);
}

static void keep_alive(struct locks *locks, uint64_t now_us)
{
    locks_generation(locks);
    if (!locks->is_begun || locks->is_beating || now_us < locks->beat_us) {
        return;
    }
    if (locks->tasks == NULL && now_us >= locks->used_us + locks->times.idle_us &&
        count_all(locks) == 0) {
        end_session(locks);
    } else {
        write_session(locks, CAIRN_IF_PRESENT, beaten);
    }
}

uint64_t locks_tick(struct locks *locks, uint64_t now_us)
{
    uint64_t next_us = UINT64_MAX;
    free_tasks(locks->ended);
    locks->ended = NULL;
    keep_alive(locks, now_us);
    for (struct lock_task *task = locks->tasks; task != NULL; task = task->next) {
        if (task->state == TASK_SLEEPS && task->wake_us <= now_us) {
            task->state = TASK_READY;
        }
    }
    run(locks);
    for (const struct lock_task *task = locks->tasks; task != NULL; task = task->next) {
        if (task->state == TASK_SLEEPS && task->wake_us < next_us) {
            next_us = task->wake_us;
        }
    }
    if (locks->is_begun && !locks->is_beating && locks->beat_us < next_us) {
        next_us = locks->beat_us;
    }
    return next_us;
}

bool locks_finish(struct locks *locks)
{
    if (locks->is_begun) {
        locks->generation += count_all(locks) > 0; /* their holders may still be served */
        end_session(locks);
    }
    return locks->requests > 0;
}
