/* What the jobs of a site do: the usual ways to lock and to write files. A program gives up after
 * an error, except that it ignores the result of close, and that a holder may go on with the locks
 * that it still has. */
#include "sim/mount/locks/site.h"

#include <stdio.h>

#include "base/check.h"

enum {
    LOG_LINES_MAX = VFS_FILE_BYTES / STAMP_BYTES - 64,
    OWN_OUTPUTS_MAX = 60,
    RECHECKS_MAX = 8,
    RANGE_STEPS_MAX = 10,
    SLOW_EDIT_US = 40 * SECOND_US, /* longer than an edit may stay unstored */
};

static bool one_in(struct job *job, uint64_t n)
{
    return random_one_in(&job->random, n);
}

static uint32_t draw_below(struct job *job, uint32_t bound)
{
    return (uint32_t)random_below(&job->random, bound);
}

static enum level level_held(const struct job *job, uint32_t cell)
{
    return job->family->guard ? job->family->guard->cells[cell].must : LEVEL_NONE;
}

/* Has somebody try the job's lock, which shows whether the cluster still knows it. */
static void await_probe(struct job *job)
{
    struct host *host = &job->site->hosts[draw_below(job, SITE_HOSTS)];
    bool has_lock = false;
    for (uint32_t cell = 0; cell < LOCK_CELLS; cell++) {
        has_lock |= level_held(job, cell) != LEVEL_NONE;
    }
    if (host_trouble_end_us(host) > site_now_us(job->site)) {
        host = &job->site->hosts[(host_number(host) + 1) % SITE_HOSTS];
    }
    if (has_lock && host_trouble_end_us(host) < site_now_us(job->site) && !job->site->is_busy) {
        job_wait(job_start(host, job->family->area, program_probe));
    }
}

/* The time between two calls. Some jobs are long enough to outlast a fault of their host, and some
 * work on after an error until the mount's retries are over. Some are killed in an outage. */
static void work(struct job *job)
{
    static const uint32_t typical_us[] = { 10, 10, 10, 300, 300, 3000, 3000, 60000 };
    struct family *family = job->family;
    uint64_t now_us = site_now_us(job->site), end_us = host_trouble_end_us(family->life->host);
    uint64_t for_us = random_delay(&job->random, typical_us[draw_below(job, 8)]);
    if (end_us > now_us && one_in(job, 4)) {
        for_us = end_us - now_us + draw_below(job, 2 * SECOND_US);
    } else if (family->has_failed && one_in(job, 2)) {
        for_us = draw_below(job, 3 * SECOND_US);
    } else if (one_in(job, 400)) {
        for_us = draw_below(job, 7 * SECOND_US);
    }
    if (end_us > now_us && (!family->area || family->area->kind != AREA_RANGES) &&
        one_in(job, 12)) {
        job_kill_in(job, draw_below(job, 2 * SECOND_US));
    }
    family->has_failed = false;
    fiber_sleep(&job->process.fiber, for_us);
    if (end_us > family->began_us || one_in(job, 12)) {
        await_probe(job);
    }
}

static bool run_child(struct job *job, job_main main, struct handle *handle)
{
    return job_wait(job_fork(job, main, handle));
}

/* A child that has inherited the descriptors, and ends soon. */
static bool idle(struct job *job, struct handle *unused)
{
    fiber_sleep(&job->process.fiber, draw_below(job, 1000u << draw_below(job, 5)));
    return true;
}

/* --- Writing files */

static bool write_half(struct job *job, struct handle *handle)
{
    bool is_well = true;
    for (uint32_t i = 0; is_well && i < LOCK_CELLS / 2; i++) {
        is_well = job_write(job, handle);
    }
    return is_well;
}

/* `{ first; second; } >f`, or a program that opens its output itself. Closes the handle. */
static bool fill(struct job *job, struct handle *handle)
{
    bool is_shell = one_in(job, 2), is_well = true;
    if (is_shell) {
        job_redirect(job, handle);
        job_close(job, handle);
    }
    for (int half = 0; is_well && half < 2; half++) {
        is_well = is_shell && one_in(job, 2) ? run_child(job, write_half, handle)
                                             : write_half(job, handle);
        work(job);
    }
    is_well = is_well && (is_shell || !one_in(job, 4) || job_fsync(job, handle));
    job_close(job, handle);
    return is_well;
}

/* `job >f` */
static bool rewrite(struct job *job, struct site_file *file)
{
    struct handle *handle = job_open(job, file, O_WRONLY | O_CREAT | O_TRUNC);
    return handle && fill(job, handle);
}

/* `job >tmp && mv tmp f || rm tmp` */
static bool replace(struct job *job, struct site_file *file)
{
    struct handle *temporary = job_open_temporary(job, file);
    if (!temporary) {
        return false;
    }
    bool is_well = fill(job, temporary);
    work(job);
    is_well = is_well && job_rename(job, temporary);
    if (!is_well && one_in(job, 2)) {
        job_discard(job, temporary);
    }
    return is_well;
}

/* `job >>log` */
static bool append(struct job *job, struct site_file *log)
{
    struct handle *handle =
        log->stamp_count < LOG_LINES_MAX ? job_open(job, log, O_WRONLY | O_CREAT | O_APPEND) : NULL;
    bool is_well = handle != NULL;
    for (uint32_t left = 1 + draw_below(job, 3); is_well && left > 0; left--) {
        is_well = job_write(job, handle);
        work(job);
    }
    if (handle) {
        is_well = is_well && (!one_in(job, 6) || job_fsync(job, handle));
        job_close(job, handle);
    }
    return is_well;
}

static bool edit_cells(struct job *job, struct handle *handle, uint32_t cells)
{
    bool is_well = true;
    for (uint32_t left = 1 + draw_below(job, 2); is_well && left > 0; left--) {
        is_well = job_pwrite(job, handle, draw_below(job, cells));
        work(job);
    }
    return is_well && (!one_in(job, 4) || job_fsync(job, handle));
}

static bool edit(struct job *job, struct site_file *file, uint32_t cells)
{
    struct handle *handle = job_open(job, file, O_RDWR);
    if (!handle) {
        return false;
    }
    bool is_well = edit_cells(job, handle, cells);
    if (is_well && !file->area && job->site->has_slow_editors && one_in(job, 4)) {
        job->site->has_slow_editors = false;
        fiber_sleep(&job->process.fiber, SLOW_EDIT_US);
    }
    job_close(job, handle);
    return is_well;
}

static bool cat(struct job *job, struct site_file *file)
{
    struct handle *handle = job_open(job, file, O_RDONLY);
    bool is_well = handle && job_read(job, handle);
    if (handle) {
        job_close(job, handle);
    }
    return is_well;
}

/* Nothing replaces what is written to a new name, so its loss always shows. */
static struct site_file *draw_output(struct job *job)
{
    struct site *site = job->site;
    char name[VFS_NAME_BYTES];
    if (one_in(job, 2) || site->own_outputs == OWN_OUTPUTS_MAX) {
        return site->output;
    }
    snprintf(name, sizeof name, "out%u", ++site->own_outputs);
    return stamps_new_file(site, FILE_OUTPUT, NULL, name);
}

static bool work_unlocked(struct job *job)
{
    struct site *site = job->site;
    switch (draw_below(job, 6)) {
    case 0:
        return rewrite(job, draw_output(job));
    case 1:
    case 2:
        return replace(job, site->report);
    case 3:
        return append(job, site->log);
    case 4:
        return edit(job, site->edited, EDIT_CELLS);
    default:
        return cat(job, site->report);
    }
}

/* --- Locks on whole files */

static struct ask whole(enum level level, bool waits)
{
    return (struct ask){ .level = level, .last = LOCK_CELLS - 1, .waits = waits };
}

static uint64_t draw_alarm_us(struct job *job)
{
    return 100 + draw_below(job, 2000u << draw_below(job, 12));
}

/* `flock`, `flock -n` or `flock -w` */
static bool lock_whole(struct job *job, struct handle *handle, enum level level)
{
    bool is_patient = job->site->is_busy || one_in(job, 2), waits = is_patient || one_in(job, 2);
    return job_lock(job, handle, whole(level, waits),
                    waits && !is_patient ? draw_alarm_us(job) : 0);
}

static enum level draw_level(struct job *job)
{
    return !job->site->is_busy && one_in(job, 4) ? LEVEL_SHARED : LEVEL_EXCLUSIVE;
}

static bool take_lock(struct job *job, struct handle *handle)
{
    return lock_whole(job, handle, draw_level(job));
}

/* The command that runs under a lock on a separate file. */
static bool use_files(struct job *job, struct handle *unused)
{
    struct area *area = job->family->area;
    bool is_well = cat(job, area->data) && (!one_in(job, 4) || cat(job, area->log));
    work(job);
    if (job->site->is_busy) {
        fiber_sleep(&job->process.fiber, draw_below(job, 300 * MS_US));
    }
    if (!is_well || level_held(job, 0) != LEVEL_EXCLUSIVE) {
        return is_well;
    }
    uint32_t way = draw_below(job, 3);
    is_well = way == 0   ? rewrite(job, area->data)
              : way == 1 ? replace(job, area->data)
                         : edit(job, area->data, LOCK_CELLS);
    return is_well && (!one_in(job, 3) || append(job, area->log));
}

static void maybe_unlock(struct job *job, struct handle *handle)
{
    if (one_in(job, 3)) {
        job_lock(job, handle, whole(LEVEL_NONE, false), 0);
        work(job);
    }
}

/* `flock lock command`, `(flock 9; command) 9>lock`, or a program that locks for itself. */
static bool use_lock_file(struct job *job)
{
    struct area *area = job->family->area;
    uint32_t way = area->uses_flock ? draw_below(job, 3) : 2;
    int flags = way == 0 ? O_RDONLY : way == 1 ? O_WRONLY | O_TRUNC : O_RDWR;
    struct handle *handle = job_open(job, area->lock, flags | O_CREAT);
    if (!handle || !(way == 1 ? run_child(job, take_lock, handle) : take_lock(job, handle))) {
        return false;
    }
    if (area->uses_flock && one_in(job, 8)) { /* a daemon, which outlives the process that locked */
        job_detach(job_fork(job, use_files, NULL));
        return true;
    }
    bool is_well =
        way == 0 || one_in(job, 2) ? run_child(job, use_files, NULL) : use_files(job, NULL);
    if (one_in(job, 8)) {
        job_detach(job_fork(job, idle, NULL));
    }
    maybe_unlock(job, handle);
    return is_well;
}

/* The holder removes the lock file, so a new one checks that it has locked the file of that name. */
static bool use_removed_lock_file(struct job *job)
{
    struct area *area = job->family->area;
    for (int i = 0; i < RECHECKS_MAX && !job->family->has_failed; i++) {
        int flags = one_in(job, 2) ? O_RDWR : O_WRONLY | O_TRUNC;
        struct handle *handle = job_open(job, area->lock, flags | O_CREAT);
        if (!handle) {
            return false;
        }
        if (lock_whole(job, handle, LEVEL_EXCLUSIVE)) {
            bool is_well = one_in(job, 2) ? run_child(job, use_files, NULL) : use_files(job, NULL);
            job_remove_lock(job, handle);
            work(job);
            maybe_unlock(job, handle);
            return is_well;
        }
        job_close(job, handle);
    }
    return false;
}

/* A failed upgrade of an fcntl lock leaves the shared one. */
static bool read_and_upgrade(struct job *job, struct handle *handle)
{
    bool is_well = job_read(job, handle);
    work(job);
    if (is_well && level_held(job, 0) == LEVEL_SHARED && one_in(job, 2)) {
        job_lock(job, handle, whole(LEVEL_EXCLUSIVE, one_in(job, 2)), draw_alarm_us(job));
        work(job);
        is_well = job_read(job, handle);
    }
    return is_well;
}

static bool change_locked_file(struct job *job, struct handle *handle)
{
    if (one_in(job, 2)) {
        return edit_cells(job, handle, LOCK_CELLS);
    }
    return job_truncate(job, handle) && write_half(job, handle) && write_half(job, handle);
}

/* A program that locks its data file, or `(flock 9; read n <&9; echo >f) 9<f`. */
static bool use_data_file(struct job *job)
{
    struct area *area = job->family->area;
    bool is_shell = area->uses_flock && one_in(job, 3);
    struct handle *handle = job_open(job, area->data, is_shell ? O_RDONLY : O_RDWR);
    if (!handle || !(is_shell ? run_child(job, take_lock, handle) : take_lock(job, handle))) {
        return false;
    }
    bool is_mapped = !area->uses_flock && !job->family->uses_ofd && one_in(job, 2);
    if (is_mapped) {
        job_map(job, handle);
    }
    bool is_well = read_and_upgrade(job, handle);
    if (is_well && level_held(job, 0) == LEVEL_EXCLUSIVE) {
        is_well = is_shell ? rewrite(job, area->data) : change_locked_file(job, handle);
        work(job);
    }
    if (is_well && level_held(job, 0) == LEVEL_EXCLUSIVE && one_in(job, 3)) {
        is_well = job_lock(job, handle, whole(LEVEL_SHARED, false), 0) ||
                  job_lock(job, handle, whole(LEVEL_EXCLUSIVE, false), 0);
        work(job);
    }
    if (one_in(job, 8)) {
        job_detach(job_fork(job, idle, NULL));
    }
    maybe_unlock(job, handle);
    if (is_mapped) {
        job_close(job, handle);
        fiber_sleep(&job->process.fiber,
                    draw_below(job, job->family->has_failed ? 3 * SECOND_US : 10 * MS_US));
    }
    return is_well;
}

/* --- Locks on ranges */

static bool set_range(struct job *job, struct handle *handle, enum level level, uint32_t first,
                      uint32_t last)
{
    return job_lock(job, handle, (struct ask){ .level = level, .first = first, .last = last }, 0);
}

/* A transaction in SQLite's rollback mode, which never waits for a lock. */
static bool use_like_sqlite(struct job *job, struct handle *handle)
{
    bool is_well = set_range(job, handle, LEVEL_SHARED, PENDING, PENDING) &&
                   set_range(job, handle, LEVEL_SHARED, FIRST_PAGE, LAST_PAGE) &&
                   set_range(job, handle, LEVEL_NONE, PENDING, PENDING) && job_read(job, handle);
    if (job->family->area->has_sqlite_bytes && one_in(job, 2)) {
        return set_range(job, handle, LEVEL_NONE, PENDING, LAST_PAGE) && is_well; /* a short read */
    }
    work(job);
    is_well = is_well && set_range(job, handle, LEVEL_EXCLUSIVE, RESERVED, RESERVED) &&
              set_range(job, handle, LEVEL_EXCLUSIVE, PENDING, PENDING) &&
              set_range(job, handle, LEVEL_EXCLUSIVE, FIRST_PAGE, LAST_PAGE) &&
              job_pwrite(job, handle, FIRST_PAGE + draw_below(job, 2)) && job_fsync(job, handle) &&
              set_range(job, handle, LEVEL_SHARED, FIRST_PAGE, LAST_PAGE) &&
              set_range(job, handle, LEVEL_NONE, PENDING, RESERVED);
    work(job);
    return set_range(job, handle, LEVEL_NONE, PENDING, LAST_PAGE) && is_well;
}

static struct ask draw_range(struct job *job, enum level level)
{
    /* Threads mostly want the same bytes. */
    const struct vfs_process *leader = job->process.leader;
    uint32_t first = leader && !one_in(job, 4) ? (uint32_t)leader->pid % LOCK_CELLS
                                               : draw_below(job, LOCK_CELLS);
    return (struct ask){ .level = level,
                         .first = first,
                         .last = first + (first < LOCK_CELLS - 1 && one_in(job, 2)),
                         .waits = level != LEVEL_NONE && one_in(job, 3) };
}

/* Deadlocks between hosts are not detected, so each wait has an alarm. */
static bool ask_range(struct job *job, struct handle *handle, struct ask ask)
{
    return job_lock(job, handle, ask, ask.waits ? draw_alarm_us(job) : 0);
}

static bool take_range(struct job *job, struct handle *handle)
{
    return ask_range(job, handle, draw_range(job, one_in(job, 3) ? LEVEL_SHARED : LEVEL_EXCLUSIVE));
}

/* Lowers or raises a range that the process holds. A call that fails may have taken effect, so a
 * program that wants its lock back asks again. */
static bool change_range(struct job *job, struct handle *handle)
{
    struct ask ask = draw_range(job, LEVEL_NONE);
    for (int i = 0; i < LOCK_CELLS && level_held(job, ask.first) == LEVEL_NONE; i++) {
        ask.first = ask.last = (ask.first + 1) % LOCK_CELLS;
    }
    enum level before = level_held(job, ask.first);
    ask.level = (enum level)((before + 1 + draw_below(job, 2)) % LEVELS);
    if (ask_range(job, handle, ask)) {
        return true;
    }
    if (one_in(job, 4)) {
        work(job);
    }
    ask.level = before;
    return before != LEVEL_NONE && ask_range(job, handle, ask);
}

/* What another thread does meanwhile. Its close ends all fcntl locks of the process. */
static bool disturb(struct job *job, struct handle *handle)
{
    fiber_sleep(&job->process.fiber, draw_below(job, 100u << draw_below(job, 6)));
    if (one_in(job, 10)) {
        struct handle *other = job_open(job, handle->file, O_RDWR);
        if (other) {
            job_close(job, other);
        }
        return other != NULL;
    }
    return one_in(job, 6) ? change_range(job, handle) : take_range(job, handle);
}

static void write_held_cell(struct job *job, struct handle *handle)
{
    uint32_t cell = draw_below(job, LOCK_CELLS);
    for (int i = 0; i < LOCK_CELLS && level_held(job, cell) != LEVEL_EXCLUSIVE; i++) {
        cell = (cell + 1) % LOCK_CELLS;
    }
    job_pwrite(job, handle, cell);
}

/* Closes the file and locks it again, while a child may still have the old descriptor. */
static struct handle *reopen(struct job *job, struct handle *handle)
{
    if (one_in(job, 2)) {
        job_detach(job_fork(job, idle, NULL));
    }
    job_close(job, handle);
    job->family->guard = NULL;
    handle = job_open(job, handle->file, O_RDWR);
    if (handle) {
        take_range(job, handle);
    }
    return handle;
}

static bool use_ranges(struct job *job)
{
    struct handle *handle = job_open(job, job->family->area->data, O_RDWR);
    if (handle && one_in(job, job->family->area->has_sqlite_bytes ? 2 : 5)) {
        return use_like_sqlite(job, handle);
    }
    for (uint32_t left = 2 + draw_below(job, RANGE_STEPS_MAX); handle && left > 0; left--) {
        uint32_t way = one_in(job, 3) ? job->site->favorite_step % 7 : draw_below(job, 12);
        if (way < 2) {
            take_range(job, handle);
        } else if (way < 4) {
            change_range(job, handle);
        } else if (way < 6) {
            struct job *first = job_clone(job, disturb, handle);
            job_wait(job_clone(job, disturb, handle));
            job_wait(first);
        } else if (way < 7) {
            handle = reopen(job, handle);
        } else if (way < 10) {
            write_held_cell(job, handle);
        } else {
            job_read(job, handle);
        }
        work(job);
    }
    if (handle) {
        write_held_cell(job, handle);
    }
    return handle != NULL;
}

/* --- The main functions */

bool program_prepare(struct job *job, struct handle *unused)
{
    struct site *site = job->site;
    bool is_well =
        rewrite(job, site->edited) && rewrite(job, site->output) && replace(job, site->report);
    for (uint32_t i = 0; i < site->area_count; i++) {
        struct area *area = &site->areas[i];
        is_well = is_well && rewrite(job, area->data) && (!area->log || append(job, area->log));
    }
    CHECK(is_well || site->run->world->report->violations > 0);
    return is_well;
}

bool program_work(struct job *job, struct handle *unused)
{
    const struct area *area = job->family->area;
    if (!area) {
        return work_unlocked(job);
    }
    job->family->uses_ofd = one_in(job, 6);
    switch (area->kind) {
    case AREA_LOCK_FILE:
        return use_lock_file(job);
    case AREA_REMOVED:
        return use_removed_lock_file(job);
    case AREA_DATA_FILE:
        return use_data_file(job);
    default:
        return use_ranges(job);
    }
}

/* The weakest level that the cell's holders rule out. */
static enum level probing_level(const struct area *area, uint32_t cell)
{
    LIST_FOR(link, &area->owners)
    {
        if (container_of(link, struct owner, link)->cells[cell].must == LEVEL_EXCLUSIVE) {
            return LEVEL_SHARED;
        }
    }
    return LEVEL_EXCLUSIVE;
}

bool program_probe(struct job *job, struct handle *unused)
{
    struct area *area = job->family->area;
    int flags = area->lock == area->data ? O_RDWR : O_RDWR | O_CREAT;
    struct handle *handle = area->kind != AREA_REMOVED ? job_open(job, area->lock, flags) : NULL;
    if (handle && area->uses_flock) {
        job_lock(job, handle, whole(probing_level(area, 0), false), 0);
    } else if (handle && area->kind != AREA_RANGES) {
        job_test_lock(job, handle, whole(probing_level(area, 0), false));
    }
    for (uint32_t cell = 0; handle && area->kind == AREA_RANGES && cell < LOCK_CELLS; cell++) {
        job_test_lock(
            job, handle,
            (struct ask){ .level = probing_level(area, cell), .first = cell, .last = cell });
    }
    return handle != NULL;
}

bool program_verify(struct job *job, struct handle *unused)
{
    struct area *area = job->family->area;
    struct handle *handle = job_open(job, area->lock, O_RDWR | O_CREAT);
    return handle && job_lock(job, handle, whole(LEVEL_EXCLUSIVE, false), 0) &&
           (area->log ? cat(job, area->data) && cat(job, area->log) : job_read(job, handle));
}
