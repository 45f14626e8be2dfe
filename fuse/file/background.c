/* Commits that no program waits for.
 *
 * Appends are stored within 100 ms, so that another host can rotate a log. Any other change is
 * stored after five seconds, also under a lock, as a disk would write it back.
 *
 * A commit that fails is repeated, with a growing pause. backlog.c does that for closed files.
 *
 * Open files are also located once a minute, because a forwarding note lasts only ten. */
#include "background.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "backlog.h"
#include "base/mem.h"
#include "description.h"
#include "fuse/names/locate.h"
#include "loose_list.h"
#include "task.h"

enum {
    APPEND_AFTER_US = 80 * 1000,
    STORE_AFTER_US = 5 * 1000 * 1000,
    RETRY_FIRST_US = 250 * 1000,
    RETRY_DOUBLINGS_MAX = 4,
    REST_PER_1000_FILES_US = 2000,
    CHECK_EVERY_US = 60 * 1000 * 1000,
};

void background_note_open(struct mount *mount)
{
    if (mount->pool.check_us == 0) {
        mount->pool.check_us = clock_now_us() + CHECK_EVERY_US;
        mount_tick_at(mount, mount->pool.check_us);
    }
}

static void wake_at(struct mount *mount, uint64_t due_us)
{
    if (due_us != 0 && due_us < mount->pool.due_us) {
        mount->pool.due_us = due_us;
        mount_tick_at(mount, due_us);
    }
}

static void schedule(struct data *data, uint64_t append_after_us)
{
    bool has_appends = data->changes.appends.count > 0;
    uint64_t due_us = clock_now_us() + (has_appends ? append_after_us : STORE_AFTER_US);
    if (data->due_us == 0 || due_us < data->due_us) {
        data->due_us = due_us;
    }
    wake_at(data->mount, data->due_us);
}

static uint64_t retry_pause_us(unsigned failures)
{
    unsigned doublings = failures - 1 < RETRY_DOUBLINGS_MAX ? failures - 1 : RETRY_DOUBLINGS_MAX;
    return (uint64_t)RETRY_FIRST_US << doublings;
}

void background_review(struct data *data)
{
    if (!data_needs_commit(data)) {
        background_note_result(data, 0); /* a refresh may have stored the changes */
        data->due_us = data->retry_us = 0;
    } else if (data->retry_us == 0 && data->failures > 0) {
        data->retry_us = clock_now_us() + retry_pause_us(data->failures);
    } else if (data->due_us == 0 && data->failures == 0 && !data->is_in_background) {
        schedule(data, APPEND_AFTER_US);
    }
    wake_at(data->mount, data->retry_us);
    if (data->closes > 0) {
        mount_tick_at(data->mount, 0); /* backlog_tick */
    }
}

void background_note_change(struct data *data)
{
    schedule(data, data->store_health != STORE_HEALTHY ? STORE_AFTER_US : APPEND_AFTER_US);
    background_review(data);
}

void background_log_failure(const struct data *data, int error)
{
    char *path = knode_find_path(data->mount, data->inode);
    host_log(LOG_WARNING, "not stored yet path=%s error=%s", path, strerror(error));
    mem_free(path);
}

void background_note_result(struct data *data, int error)
{
    if (error != 0 && error != data->store_error && !data_is_exclusive(data)) {
        background_log_failure(data, error);
    }
    data->store_error = error;
    data->failures = error != 0 ? data->failures + 1 : 0;
    data_handle(data, ON_COMMIT_ENDED);
    data->retry_us = error != 0 ? 0 : data->retry_us;
}

static void committed(void *arg, int error)
{
    struct data *data = arg;
    data_handle(data, ON_BACKGROUND_ENDED);
    if (data->failures == 0 && data->due_us == 0 && data_is_dirty(data)) {
        schedule(data, 0); /* its time came during this commit */
    }
    background_review(data);
    data_close(data);
}

void background_start(struct data *data)
{
    if (!data->is_in_background) {
        data_handle(data, ON_BACKGROUND_STARTED);
        data_request(data_ref(data), DATA_COMMIT, committed, data);
    }
}

/* A rewrite is left to its close, and edits under a lock to the unlock. A log is complete at any
 * time, also after it was emptied. */
static bool may_be_complete(const struct data *data)
{
    const struct ranges *appends = &data->changes.appends;
    if (data->changes.kind == DATA_REPLACED) {
        return appends->count > 0 && appends->items[0].start == 0;
    }
    return appends->count > 0 || data->changes.kind == DATA_CLEAN ||
           !(description_has_locking_writer(data) || description_has_lost_lock(data));
}

/* A new file has no older contents that the snapshot could show instead. */
bool background_is_due_for_snapshot(const struct data *data)
{
    return (data_can_be_stored(data) || data->is_in_background) &&
           (data->closes > 0 || data_is_new(data) || may_be_complete(data));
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
    locate_start(&check->locate, data->mount,
                 data_is_unstored(data) ? data->inode->parent : data->inode, checked, check);
}

static void commit_if_due(struct data *data)
{
    struct data_pool *pool = &data->mount->pool;
    uint64_t now_us = clock_now_us();
    uint64_t resume_us = data->task != NULL ? data->task->yields_until_us : 0;
    pool->scanned_count++;
    if (resume_us > now_us) {
        pool->due_us = resume_us < pool->due_us ? resume_us : pool->due_us;
    } else if (resume_us != 0) {
        data->task->yields_until_us = 0;
        data->task->after_yield(data);
    }
    bool is_due = false;
    if (data->due_us > now_us) {
        pool->due_us = data->due_us < pool->due_us ? data->due_us : pool->due_us;
    } else if (data->due_us != 0) {
        data->due_us = 0;
        is_due = true;
    }
    /* If it is not stored now, it stays due for the next review. */
    if (data->retry_us > now_us) {
        pool->due_us = data->retry_us < pool->due_us ? data->retry_us : pool->due_us;
    } else {
        is_due |= data->retry_us != 0;
    }
    if (is_due && data->closes == 0 && data_can_be_stored(data)) {
        background_start(data);
    }
}

static void check_if_named(struct data *data)
{
    background_note_open(data->mount);
    buffer_renew(&data->buffer);
    loose_list_review(data);
    if (!data_is_local(data) && !data_is_current(data)) {
        start_check(data);
    }
}

/* Each scan visits all open files. With thousands, one scan for each due time would take all the
 * mount's time, so those that are close together share one. */
static uint64_t next_scan_us(const struct data_pool *pool)
{
    uint64_t rested_us = pool->scanned_us + pool->scanned_count / 1000 * REST_PER_1000_FILES_US;
    return pool->due_us > rested_us ? pool->due_us : rested_us;
}

void background_tick(struct mount *mount, uint64_t now_us)
{
    struct data_pool *pool = &mount->pool;
    if (now_us >= next_scan_us(pool)) {
        pool->due_us = UINT64_MAX;
        pool->scanned_us = now_us;
        pool->scanned_count = 0;
        data_visit_all(mount, commit_if_due);
    }
    if (pool->check_us != 0 && now_us >= pool->check_us) {
        pool->check_us = 0;
        data_visit_all(mount, check_if_named);
    }
    backlog_tick(mount, now_us);
    mount_tick_at(mount, next_scan_us(pool));
    mount_tick_at(mount, pool->check_us != 0 ? pool->check_us : UINT64_MAX);
}
