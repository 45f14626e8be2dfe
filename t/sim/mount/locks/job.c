/* The processes of a site and their system calls. Each call is reported to holds.c and stamps.c, and
 * its error must be one that a fault explains. */
#include "sim/mount/locks/site.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>

#include "base/check.h"

static struct job *leader_of(struct job *job)
{
    return job->process.leader ? container_of(job->process.leader, struct job, process) : job;
}

static struct host *host_of(const struct job *job)
{
    return job->family->life->host;
}

/* --- Processes */

static void on_returned(struct vfs_process *process, int result)
{
    run_count_call(container_of(process, struct job, process)->site->run, result);
}

static void job_alarm(struct schedule_event *event)
{
    struct job *job = container_of(event, struct job, alarm);
    job->is_killed = job->is_alarm_fatal;
    vfs_signal(&job->process, job->is_killed);
}

static void job_enter(struct fiber *fiber)
{
    struct job *job = container_of(fiber, struct job, process.fiber);
    job->has_succeeded = job->main(job, job->argument) && !job->is_killed;
    schedule_remove(&job->site->run->world->schedule, &job->alarm);
    for (size_t i = 0; i < JOB_HANDLES_MAX; i++) {
        if (job->handles[i]) {
            job_close(job, job->handles[i]);
        }
    }
    if (job->mapped) {
        vfs_unmap(job->mapped->open);
    }
    if (job->owner) {
        holds_drop_owner(job->owner);
    }
    vfs_exit(&job->process);
    job->has_ended = true;
    job->family->is_daemon |= job->process.pid == job->family->first_pid;
    fiber_wake_all(&job->waiters);
}

/* A job that has ended passes its stack on. */
static struct job *job_new(struct site *site, struct family *family, job_main main,
                           struct handle *argument)
{
    struct job *job = NULL;
    LIST_FOR(link, &site->jobs)
    {
        struct job *old = container_of(link, struct job, link);
        job = old->has_ended && !old->is_awaited ? old : job;
    }
    job = job ? job : site_alloc(site, sizeof *job);
    list_remove(&job->link);
    pid_t pid = ++site->last_pid;
    *job = (struct job){
        .process = { .fiber = { .stack = job->process.fiber.stack, .is_done = true },
                     .pid = pid,
                     .returned = on_returned },
        .site = site,
        .family = family,
        .random = random_stream(site->run->world->options->seed, 0x10000 + (uint64_t)pid),
        .main = main,
        .argument = argument,
        .alarm.run = job_alarm,
        .is_awaited = true,
    };
    list_init(&job->waiters);
    list_append(&site->jobs, &job->link);
    fiber_start(&job->process.fiber, &site->run->world->schedule, job_enter);
    return job;
}

struct job *job_start(struct host *host, struct area *area, job_main main)
{
    struct site *site = host->site;
    struct family *family = site_alloc(site, sizeof *family);
    *family = (struct family){ .area = area, .life = host->life, .began_us = site_now_us(site) };
    struct job *job = job_new(site, family, main, NULL);
    family->first_pid = job->process.pid;
    vfs_attach(&job->process, host->life->vfs);
    return job;
}

static void log_birth(const struct job *parent, const struct job *child, const char *call)
{
    LOG_DEBUG(&parent->site->run->world->logger, "%s pid=%d %s() = %d",
              host_of(parent)->machine->name, parent->process.pid, call, child->process.pid);
}

struct job *job_fork(struct job *parent, job_main main, struct handle *argument)
{
    struct job *child = job_new(parent->site, parent->family, main, argument);
    vfs_fork(&parent->process, &child->process);
    for (size_t i = 0; i < JOB_HANDLES_MAX; i++) {
        struct handle *handle = child->handles[i] = leader_of(parent)->handles[i];
        if (handle) {
            handle->descriptors++;
            handle->was_copied = true;
        }
    }
    log_birth(parent, child, "fork");
    return child;
}

struct job *job_clone(struct job *creator, job_main main, struct handle *argument)
{
    struct job *thread = job_new(creator->site, creator->family, main, argument);
    vfs_clone(&creator->process, &thread->process);
    log_birth(creator, thread, "clone");
    return thread;
}

bool job_wait(struct job *job)
{
    while (!job->has_ended) {
        fiber_wait_in(fiber_current(), &job->waiters);
    }
    job->is_awaited = false;
    return job->has_succeeded;
}

void job_detach(struct job *job)
{
    job->is_awaited = false;
}

void job_kill_in(struct job *job, uint64_t delay_us)
{
    job->is_alarm_fatal = true;
    schedule_add(&job->site->run->world->schedule, &job->alarm, site_now_us(job->site) + delay_us);
}

/* --- Errors */

static bool is_former(const struct job *job)
{
    return job->family->locked_us != 0 && host_may_have_lost(host_of(job), job->family->locked_us);
}

/* /proc cannot tell whose descriptor of the lock file a daemon has inherited. So a daemon may be
 * taken for a former holder, and so may any job beside a daemon that is one. */
static bool resembles_former(const struct job *job)
{
    LIST_FOR(link, &job->site->jobs)
    {
        const struct job *other = container_of(link, struct job, link);
        if ((job->family->is_daemon || other->family->is_daemon) && !other->has_ended &&
            other->family->area == job->family->area && host_of(other) == host_of(job) &&
            is_former(other)) {
            return true;
        }
    }
    return false;
}

/* A call that stores data may also report what went wrong since the job began. */
static bool check(struct job *job, int result, const char *call, bool stores)
{
    struct site *site = job->site;
    struct family *family = job->family;
    const struct host *host = host_of(job);
    if (result >= 0 || life_has_ended(family->life)) {
        return result >= 0;
    }
    family->has_failed = true;
    bool has_fault = (stores ? family->began_us : job->process.began_us) < site->quiet_us;
    /* A recall can take a second even without a fault, and a caller that retries gets 200 ms. */
    has_fault |=
        site->run->timeout_ms <= 1000 && site_now_us(site) > job->process.began_us + 150 * MS_US;
    bool is_explained = false;
    if (result == -EIO) {
        is_explained = is_former(job) || resembles_former(job) || (has_fault && !host->is_hard);
    } else if (result == -EINTR) {
        is_explained = job->is_killed;
    } else if (result == -EDQUOT) {
        is_explained = site->had_quota;
    } else if (result == -ESTALE) { /* a conflict, which locks rule out unless there are faults */
        is_explained = !family->area || site->quiet_us != 0 || family->area->kind == AREA_REMOVED;
    }
    if (!is_explained) {
        site_fail(site, result == -EIO && host->is_hard ? RULE_HARD : RULE_ERRORS,
                  "%s of pid %d on %s failed with %s", call, job->process.pid, host->machine->name,
                  strerrorname_np(-result));
    }
    return false;
}

static bool check_handle(struct job *job, struct handle *handle, int result, const char *call,
                         bool stores)
{
    handle->has_failed |= result < 0;
    return check(job, result, call, stores);
}

/* --- Descriptors */

static struct handle **find_slot(struct job *job, const struct handle *handle)
{
    struct handle **handles = leader_of(job)->handles;
    size_t slot = 0;
    while (handles[slot] != handle) {
        slot++;
        CHECK(slot < JOB_HANDLES_MAX);
    }
    return &handles[slot];
}

static struct owner *guard_of(const struct job *job, const struct handle *handle)
{
    return handle->file->area ? job->family->guard : NULL;
}

static void name_temporary(const struct handle *handle, char path[RUN_PATH_BYTES])
{
    snprintf(path, RUN_PATH_BYTES, "/tmp%d", handle->opener);
}

static struct handle *open_handle(struct job *job, struct site_file *file, int flags,
                                  bool is_temporary)
{
    struct handle *handle = site_alloc(job->site, sizeof *handle);
    char temporary[RUN_PATH_BYTES];
    *handle = (struct handle){ .file = file,
                               .life = job->family->life,
                               .opener = job->process.pid,
                               .descriptors = 1,
                               .is_temporary = is_temporary,
                               .has_truncated = flags & O_TRUNC };
    name_temporary(handle, temporary);
    if (job->is_killed) {
        return NULL;
    }
    if (handle->has_truncated && !is_temporary) {
        stamps_note_replacement(handle, guard_of(job, handle));
    }
    site_aim(host_of(job), AIM_PATH);
    int result =
        vfs_open(&job->process, is_temporary ? temporary : file->path, flags, &handle->open);
    if (handle->has_truncated && !is_temporary) {
        stamps_note_replacement(handle, NULL); /* others may have written during the call */
    }
    if (!check(job, result, "open", false)) {
        return NULL;
    }
    *find_slot(job, NULL) = handle;
    file->open_counts[host_number(host_of(job))]++;
    return handle;
}

struct handle *job_open(struct job *job, struct site_file *file, int flags)
{
    return open_handle(job, file, flags, false);
}

struct handle *job_open_temporary(struct job *job, struct site_file *target)
{
    int how = random_one_in(&job->random, 2) ? O_EXCL : O_TRUNC;
    return open_handle(job, target, O_WRONLY | O_CREAT | how, true);
}

void job_redirect(struct job *job, struct handle *handle)
{
    vfs_redirect(handle->open);
    *find_slot(job, NULL) = handle;
    handle->descriptors++;
    handle->was_copied = true;
}

void job_map(struct job *job, struct handle *handle)
{
    CHECK(!job->process.leader && !job->mapped && !handle->owner);
    vfs_map(handle->open);
    job->mapped = handle;
}

static enum aim aim_of_unlock(const struct handle *handle)
{
    return handle->last && !handle->last->is_stored ? AIM_RELEASE : AIM_UNLOCK;
}

/* Any close of the file ends a process's fcntl locks, and the last ends those of the description. */
void job_close(struct job *job, struct handle *handle)
{
    struct area *area = job->family->area;
    struct owner *process = area && handle->file == area->lock ? leader_of(job)->owner : NULL;
    *find_slot(job, handle) = NULL;
    bool is_last = --handle->descriptors == 0;
    struct owner *owner = is_last && handle->owner ? handle->owner : process;
    struct ask ask = { .level = LEVEL_NONE, .last = LOCK_CELLS - 1 };
    if (owner) {
        holds_begin(&ask, owner, handle);
    }
    if (handle->stamp_count > 0 || owner) {
        site_aim(host_of(job), owner ? aim_of_unlock(handle) : AIM_STORE);
    }
    int result = vfs_close(handle->open);
    handle->file->open_counts[host_number(host_of(job))] -= is_last;
    handle->file->last_closed[host_number(host_of(job))] = handle;
    if (!check_handle(job, handle, result, "close", true) && process) {
        stamps_disown(handle, process, !handle->was_copied);
    }
    if (owner) {
        holds_end(&ask, 0);
    }
    if (owner && owner == handle->owner) {
        holds_drop_owner(owner);
    }
}

/* --- Reading and writing */

static bool write_stamp(struct job *job, struct handle *handle, uint32_t cell, bool is_positioned)
{
    struct owner *guard = guard_of(job, handle);
    char bytes[STAMP_BYTES];
    bool has_lock = guard && guard->cells[cell].must == LEVEL_EXCLUSIVE;
    if (job->is_killed || (job->family->area && !has_lock)) {
        return false;
    }
    bool was_lost = guard && guard->cells[cell].is_lost;
    struct stamp *stamp = stamps_begin_write(handle, guard, cell, bytes);
    LOG_DEBUG(&job->site->run->world->logger, "%s pid=%d writes stamp %u to cell %u of %s",
              host_of(job)->machine->name, job->process.pid, stamp->number, cell,
              handle->file->path);
    site_aim(host_of(job), AIM_DATA);
    int result = is_positioned
                     ? vfs_pwrite(handle->open, bytes, sizeof bytes, (off_t)cell * STAMP_BYTES)
                     : vfs_write(handle->open, bytes, sizeof bytes);
    CHECK(result < 0 || result == STAMP_BYTES);
    stamps_end_write(stamp, result > 0);
    if (result == -EDQUOT && handle->has_truncated) {
        stamps_note_over_quota(handle);
    }
    if (result > 0 && was_lost) {
        holds_note_former_write(guard, cell, handle);
    }
    return check_handle(job, handle, result, "write", false);
}

bool job_pwrite(struct job *job, struct handle *handle, uint32_t cell)
{
    return write_stamp(job, handle, cell, true);
}

bool job_write(struct job *job, struct handle *handle)
{
    bool is_log = handle->file->kind == FILE_LOG;
    return write_stamp(job, handle, is_log ? 0 : (uint32_t)vfs_position(handle->open) / STAMP_BYTES,
                       false);
}

bool job_read(struct job *job, struct handle *handle)
{
    uint8_t bytes[VFS_FILE_BYTES];
    if (job->is_killed) {
        return false;
    }
    site_aim(host_of(job), AIM_DATA);
    int size = actor_read_all(handle->open, bytes);
    if (size >= 0) {
        stamps_check_read(handle, guard_of(job, handle), span_of(bytes, (size_t)size));
    }
    return check(job, size, "read", false);
}

bool job_truncate(struct job *job, struct handle *handle)
{
    CHECK(handle->stamp_count == 0);
    if (job->is_killed) {
        return false;
    }
    handle->has_truncated = true;
    stamps_note_replacement(handle, guard_of(job, handle));
    int result = vfs_ftruncate(handle->open, 0);
    stamps_note_replacement(handle, NULL); /* others may have written during the call */
    return check_handle(job, handle, result, "ftruncate", false);
}

bool job_fsync(struct job *job, struct handle *handle)
{
    if (job->is_killed) {
        return false;
    }
    site_aim(host_of(job), AIM_STORE);
    bool is_synced = check_handle(job, handle, vfs_fsync(handle->open), "fsync", true);
    if (!handle->has_failed) {
        stamps_note_sync(handle);
    }
    return is_synced;
}

/* A temporary file whose close has failed may not exist, or may have lost bytes. */
bool job_rename(struct job *job, struct handle *temporary)
{
    char path[RUN_PATH_BYTES];
    if (job->is_killed) {
        return false;
    }
    name_temporary(temporary, path);
    stamps_note_replacement(temporary, NULL);
    site_aim(host_of(job), AIM_STORE);
    int result = vfs_rename(&job->process, path, temporary->file->path, 0);
    if (result == 0) {
        stamps_note_rename(temporary);
    }
    bool is_refused = (result == -ENOENT || result == -EIO) && temporary->has_failed;
    return !is_refused && check(job, result, "rename", true);
}

void job_discard(struct job *job, struct handle *temporary)
{
    char path[RUN_PATH_BYTES];
    if (job->is_killed) {
        return;
    }
    name_temporary(temporary, path);
    stamps_note_discard(temporary);
    int result = vfs_unlink(&job->process, path);
    check(job, result == -ENOENT ? 0 : result, "unlink", true);
}

/* --- Locks */

static struct owner *get_owner(struct job *job, struct handle *handle)
{
    struct family *family = job->family;
    bool is_descriptions = family->area->uses_flock || family->uses_ofd;
    struct owner **owner = is_descriptions ? &handle->owner : &leader_of(job)->owner;
    if (!*owner) {
        *owner = holds_new_owner(family->area, family->life, job->process.pid);
    }
    return *owner;
}

static struct flock range_of(const struct area *area, const struct ask *ask)
{
    static const short types[LEVELS] = { F_UNLCK, F_RDLCK, F_WRLCK };
    if (area->has_sqlite_bytes) {
        static const off_t starts[LOCK_CELLS + 1] = { 0, 1, 2, 256, 512 };
        return (struct flock){ .l_type = types[ask->level],
                               .l_start = 0x40000000 + starts[ask->first],
                               .l_len = starts[ask->last + 1] - starts[ask->first] };
    }
    off_t cells = area->kind == AREA_RANGES ? ask->last - ask->first + 1 : 0;
    return (struct flock){ .l_type = types[ask->level],
                           .l_start = (off_t)ask->first * STAMP_BYTES,
                           .l_len = cells * STAMP_BYTES };
}

static int call_lock(const struct job *job, const struct handle *handle, const struct ask *ask)
{
    static const int verbs[LEVELS] = { LOCK_UN, LOCK_SH, LOCK_EX };
    const struct family *family = job->family;
    if (family->area->uses_flock) {
        bool may_block = ask->waits || ask->level == LEVEL_NONE;
        return vfs_flock(handle->open, verbs[ask->level] | (may_block ? 0 : LOCK_NB));
    }
    struct flock range = range_of(family->area, ask);
    int command = family->uses_ofd ? (ask->waits ? F_OFD_SETLKW : F_OFD_SETLK)
                                   : (ask->waits ? F_SETLKW : F_SETLK);
    return vfs_lock_range(handle->open, command, range.l_type, range.l_start, range.l_len);
}

/* Whether the locked file still has its name. A lock that may have been lost meanwhile counts as
 * none, because the model could not tell in which order its holders came. */
static bool has_name(struct job *job, const struct handle *handle)
{
    struct stat locked = { 0 }, named = { 0 };
    uint64_t granted_us = site_now_us(job->site);
    int result = vfs_fstat(handle->open, &locked);
    result = result != 0 ? result : vfs_stat(&job->process, handle->file->path, &named);
    return result != -ENOENT && check(job, result, "stat", false) &&
           locked.st_ino == named.st_ino && !host_may_have_given_up(host_of(job), granted_us);
}

static enum aim aim_of(const struct job *job, const struct handle *handle, const struct ask *ask)
{
    const struct owner *owner = job->family->guard;
    bool is_change = false;
    for (uint32_t cell = 0; cell < LOCK_CELLS; cell++) {
        is_change |= owner->cells[cell].must != LEVEL_NONE &&
                     (ask->level != LEVEL_NONE || cell < ask->first || cell > ask->last);
    }
    enum aim whole = ask->level == LEVEL_NONE ? aim_of_unlock(handle) : AIM_LOCK;
    return job->process.leader ? AIM_THREAD : is_change ? AIM_CHANGE : whole;
}

bool job_lock(struct job *job, struct handle *handle, struct ask ask, uint64_t alarm_us)
{
    struct site *site = job->site;
    struct family *family = job->family;
    struct schedule *schedule = &site->run->world->schedule;
    if (job->is_killed) {
        return false;
    }
    struct owner *owner = family->guard = get_owner(job, handle);
    family->locked_us = family->locked_us != 0 ? family->locked_us : site_now_us(site);
    LOG_DEBUG(&site->run->world->logger, "%s pid=%d asks for level %d on cells %u to %u of %s%s",
              host_of(job)->machine->name, job->process.pid, ask.level, ask.first, ask.last,
              handle->file->path, ask.waits ? ", blocking" : "");
    site_aim(host_of(job), aim_of(job, handle, &ask));
    holds_begin(&ask, owner, handle);
    if (alarm_us != 0) {
        job->is_alarm_fatal = !job->process.leader && random_one_in(&job->random, 4);
        schedule_add(schedule, &job->alarm, site_now_us(site) + alarm_us);
    }
    int result = call_lock(job, handle, &ask);
    bool is_signalled = alarm_us != 0 && !schedule_is_waiting(&job->alarm);
    if (alarm_us != 0) {
        schedule_remove(schedule, &job->alarm);
    }
    bool is_refused = (result == -EAGAIN && !ask.waits && ask.level != LEVEL_NONE) ||
                      (result == -EINTR && is_signalled) ||
                      (result == -EDEADLK && ask.waits && !family->area->uses_flock);
    if (!is_refused && !check_handle(job, handle, result, "lock", ask.level != LEVEL_EXCLUSIVE) &&
        ask.level != LEVEL_EXCLUSIVE) {
        stamps_disown(handle, owner, false);
    }
    if (result == 0 && ask.level != LEVEL_NONE && family->area->kind == AREA_REMOVED &&
        !has_name(job, handle)) {
        result = -ENOENT;
    }
    holds_end(&ask, result);
    return result == 0 && !job->is_killed;
}

void job_test_lock(struct job *job, struct handle *handle, struct ask ask)
{
    struct flock range = range_of(job->family->area, &ask);
    holds_begin_test(&ask, get_owner(job, handle));
    if (check(job, vfs_test_range(handle->open, &range), "F_GETLK", false)) {
        holds_end_test(&ask, range.l_type == F_UNLCK);
    }
}

void job_remove_lock(struct job *job, struct handle *handle)
{
    struct area *area = job->family->area;
    struct ask ask = { .level = LEVEL_NONE, .last = LOCK_CELLS - 1 };
    if (job->is_killed) {
        return;
    }
    holds_begin(&ask, job->family->guard, handle);
    site_aim(host_of(job), AIM_PATH);
    int result = vfs_unlink(&job->process, area->lock->path);
    check(job, result == -ENOENT && job->site->quiet_us != 0 ? 0 : result, "unlink", true);
    holds_end(&ask, 0);
}
