/* Commits that no program waits for.
 *
 * Appends are stored within 100 ms, so that another host can rotate a log. New files are stored after
 * five seconds, because nobody expects them to be whole, and with `-o inplace` so is every change. A
 * replacement is not, except a pid file: it is locked, short, and no longer being written.
 *
 * Open files are also located once a minute, because a forwarding note lasts only ten. */
#include "background.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "description.h"
#include "fuse/names/locate.h"
#include "task.h"

enum {
    APPEND_AFTER_US = 80 * 1000,
    STORE_AFTER_US = 5 * 1000 * 1000,
    PID_FILE_QUIET_US = 500 * 1000,
    PID_FILE_BYTES_MAX = 4095,
    CHECK_EVERY_US = 60 * 1000 * 1000,
};

void background_note_open(struct mount *mount)
{
    if (mount->pool.check_us == 0) {
        mount->pool.check_us = clock_now_us() + CHECK_EVERY_US;
        mount_tick_at(mount, mount->pool.check_us);
    }
}

/* An append must not publish half of a replacement that is being written in place. */
static bool is_log(const struct data *data)
{
    const struct ranges *appends = &data->changes.appends;
    return appends->count > 0 &&
           (data->changes.kind != DATA_REPLACED || appends->items[0].start == 0);
}

static bool may_be_partial(const struct data *data)
{
    return data->role == DATA_WORKING_COPY &&
           (data->is_new || is_log(data) || data->changes.kind == DATA_CLEAN ||
            data->mount->is_inplace);
}

static bool is_pid_file(const struct data *data)
{
    return (data->changes.kind == DATA_REPLACED || data->is_new) && data_size(data) > 0 &&
           data_size(data) <= PID_FILE_BYTES_MAX && description_has_locking_writer(data);
}

static void schedule(struct data *data, uint64_t append_after_us)
{
    bool has_appends = may_be_partial(data) && data->changes.appends.count > 0;
    uint64_t due_us = clock_now_us() + (has_appends ? append_after_us : STORE_AFTER_US);
    if (!has_appends && is_pid_file(data)) {
        data->due_us = clock_now_us() + PID_FILE_QUIET_US;
    } else if (may_be_partial(data) && (data->due_us == 0 || due_us < data->due_us)) {
        data->due_us = due_us;
    }
    if (data->due_us != 0 && data->due_us < data->mount->pool.due_us) {
        data->mount->pool.due_us = data->due_us;
        mount_tick_at(data->mount, data->due_us);
    }
}

void background_note_change(struct data *data)
{
    schedule(data, data->has_background_failed ? STORE_AFTER_US : APPEND_AFTER_US);
}

static void committed(void *arg, int error)
{
    struct data *data = arg;
    data->is_in_background = false;
    data->has_background_failed = error != 0 && error != ESTALE;
    if (data->has_background_failed && data->writers > 0) {
        host_log(LOG_WARNING, "not stored yet path=%s error=%s", data->inode->path,
                 strerror(error));
        background_note_change(data);
    } else if (error != 0) {
        host_log(LOG_ERR, "changes lost path=%s error=%s", data->inode->path, strerror(error));
    }
    if (data->has_background_failed && data->writers == 0) {
        data_abandon(data);
    } else if (data->due_us == 0 && data_is_dirty(data)) {
        schedule(data, 0); /* its time came during this commit */
    }
    data->mount->pool.background_count--;
    data_close(data);
}

void background_start(struct data *data)
{
    data->mount->pool.background_count++;
    data->is_in_background = true;
    data_request(data_ref(data), DATA_COMMIT, committed, data);
}

/* Edits under a lock are left to the unlock, because the lock says that they are not complete. */
bool background_is_due_for_snapshot(const struct data *data)
{
    bool is_edited = data->role == DATA_WORKING_COPY && data->changes.kind != DATA_REPLACED &&
                     !description_has_locking_writer(data) && !description_has_lost_lock(data);
    return (data_can_be_stored(data) || data->is_in_background) &&
           (may_be_partial(data) || is_pid_file(data) || is_edited);
}

struct check {
    struct locate locate;
    struct data *data;
};

static void checked(void *arg, int error)
{
    struct check *check = arg;
    data_close(check->data);
    free(check);
}

static void start_check(struct data *data)
{
    struct check *check = mem_zalloc(sizeof *check);
    check->data = data_ref(data);
    locate_start(&check->locate, data->mount, data->is_created ? data->inode->parent : data->inode,
                 checked, check);
}

static void commit_if_due(struct data *data)
{
    struct data_pool *pool = &data->mount->pool;
    uint64_t now_us = clock_now_us();
    uint64_t resume_us = data->task != NULL ? data->task->yields_until_us : 0;
    if (resume_us > now_us) {
        pool->due_us = resume_us < pool->due_us ? resume_us : pool->due_us;
    } else if (resume_us != 0) {
        data->task->yields_until_us = 0;
        data->task->after_yield(data);
    }
    if (data->due_us > now_us) {
        pool->due_us = data->due_us < pool->due_us ? data->due_us : pool->due_us;
    } else if (data->due_us != 0) {
        data->due_us = 0;
        if (!data->is_in_background && data_can_be_stored(data) &&
            (may_be_partial(data) || is_pid_file(data))) {
            background_start(data);
        }
    }
}

static void check_if_named(struct data *data)
{
    background_note_open(data->mount);
    if (!data->is_local && !data_is_current(data)) {
        start_check(data);
    }
}

void background_tick(struct mount *mount, uint64_t now_us)
{
    struct data_pool *pool = &mount->pool;
    if (now_us >= pool->due_us) {
        pool->due_us = UINT64_MAX;
        data_visit_all(mount, commit_if_due);
    }
    if (pool->check_us != 0 && now_us >= pool->check_us) {
        pool->check_us = 0;
        data_visit_all(mount, check_if_named);
    }
    mount_tick_at(mount, pool->due_us);
    mount_tick_at(mount, pool->check_us != 0 ? pool->check_us : UINT64_MAX);
}

static void commit_if_dirty(struct data *data)
{
    if (data_can_be_stored(data)) {
        background_start(data);
    }
}

bool background_finish(struct mount *mount)
{
    if (mount->pool.background_count == 0) {
        data_visit_all(mount, commit_if_dirty);
    }
    return mount->pool.background_count > 0;
}
