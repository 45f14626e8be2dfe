/* The contents of open files.
 *
 * A file is read whole (large ones by reference), and each commit is one put, so the cluster never
 * holds half of a change. In between, its bytes are in a buffer. Loads, refreshes and commits wait
 * in a queue, and the first one is the file's *task*. Reads and writes do not queue. They wait only
 * for chunks of large files, and while a commit copies the changes to another version.
 *
 * Invariants:
 * I1. Only a working copy has a task. That belongs to the first waiter. Tasks and waiters hold
 *     references.
 * I2. A change made while a put is in flight is also recorded in task->recent, so that put never
 *     marks it as stored.
 * I3. Data with changed bytes is loaded, and no refresh replaces its buffer.
 * I4. Versions are compared only with versions of data->key.
 * I5. Changed bytes are dropped only after data_save, or because the file was replaced or removed.
 * I6. A task may wait for a put without limit (commit.c), but no operation does.
 */
#include "task.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>

#include "background.h"
#include "backlog.h"
#include "base/check.h"
#include "base/mem.h"
#include "base/patch.h"
#include "base/reference.h"
#include "client/file_access.h"
#include "damage.h"
#include "description.h"
#include "fuse/bytes/rescue.h"
#include "fuse/inode/known.h"
#include "fuse/inode/meta.h"
#include "fuse/names/name_cache.h"
#include "loose_list.h"
#include "pause.h"
#include "rechunk.h"
#include "room.h"
#include "safety_copy.h"
#include "unstored.h"

enum {
    BUDGET_BYTES = 256 << 20,
    FILE_BYTES_MAX_BITS = 40,
    YIELD_US = 10 * 1000,
};

struct waiter {
    struct waiter *next;
    enum data_goal goal;
    data_done done; /* NULL: cancelled while its task runs */
    void *arg;
    struct op *op; /* that waits; or NULL */
};

void data_pool_init(struct data_pool *pool)
{
    *pool = (struct data_pool){ .budget.bytes_max = BUDGET_BYTES,
                                .budget.array_bytes_max = CAIRN_VALUE_BYTES_MAX,
                                .budget.chunk_bytes = CHUNK_BYTES,
                                .due_us = UINT64_MAX };
    list_init(&pool->all);
    list_init(&pool->pauses);
    list_init(&pool->rechunkings);
    list_init(&pool->backlog.entries);
    list_init(&pool->backlog.waits);
    list_init(&pool->writeback.losses);
    list_init(&pool->unlinks.pending);
}

uint64_t data_bytes_max(const struct mount *mount)
{
    uint64_t limit = cairn_value_bytes_max(mount->cairn), most = 1ull << FILE_BYTES_MAX_BITS;
    return limit != 0 && limit < most ? limit : most;
}

/* --- Life cycle */

static void on_progress(void *owner)
{
    struct data *data = container_of(owner, struct data, owner);
    data->progress_us = clock_now_us();
    op_queue_wake(&data->progress);
    if (data->task != NULL && data->task->resume != NULL) {
        data->task->resume(data);
    }
}

static struct data *make(struct mount *mount, struct inode *inode)
{
    struct data *data = mem_zalloc(sizeof *data);
    CHECK(!inode->is_directory);
    data->mount = mount;
    data->inode = inode_ref(inode);
    data->references = 1;
    data->serial = ++mount->pool.last_serial;
    data->owner = (struct buffer_owner){ mount->cairn, &mount->pool.budget, on_progress, data->key,
                                         &data->key_size };
    data->buffer.owner = &data->owner;
    list_init(&data->descriptions);
    list_append(&mount->pool.all, &data->link);
    data_follow_inode(data);
    data->meta = inode->meta;
    background_note_open(mount);
    return data;
}

struct data *data_open(struct mount *mount, struct inode *inode)
{
    if (inode->data != NULL) {
        return data_ref(inode->data);
    }
    inode->data = make(mount, inode);
    return inode->data;
}

struct data *data_open_old(struct data *working)
{
    struct inode *inode = working->inode;
    struct data *old = make(working->mount, inode);
    old->role = DATA_OLD_VERSION;
    old->next_copy = inode->copies;
    inode->copies = old;
    old->writer = working->writer;
    old->label = working->label;
    data_handle(old, ON_MADE_LOCAL);
    return old;
}

struct data *data_ref(struct data *data)
{
    data->references++;
    return data;
}

struct data *data_next(const struct inode *inode, const struct data *previous)
{
    if (previous == NULL && inode->data != NULL) {
        return inode->data;
    }
    return previous == NULL || previous == inode->data ? inode->copies : previous->next_copy;
}

void data_visit_all(struct mount *mount, void (*visit)(struct data *data))
{
    struct list *all = &mount->pool.all;
    struct data *previous = NULL;
    for (struct list *link = all->next; link != all; link = link->next) {
        struct data *data = data_ref(container_of(link, struct data, link));
        data_close(previous);
        visit(data);
        previous = data;
    }
    data_close(previous);
}

static void leave_inode(struct data *data)
{
    struct data **link = data->inode->data == data ? &data->inode->data : &data->inode->copies;
    while (*link != data) {
        link = &(*link)->next_copy;
    }
    *link = data->next_copy;
}

void data_close(struct data *data)
{
    if (data == NULL || --data->references > 0) {
        return;
    }
    CHECK(data->task == NULL && data->waiters == NULL); /* I1 */
    CHECK(list_is_empty(&data->descriptions) && data->progress.first == NULL);
    CHECK(data->closes == 0);
    if (data_is_dirty(data)) {
        data_save(data, "not-stored"); /* I5 */
    }
    /* A patch leaves no value in the cache, and the next open or a rename would fetch it. */
    if (data->patched_version != 0 && data->patched_version == data->base_version &&
        data_is_loaded(data) && !data_is_changed(data) && data->buffer.content == NULL) {
        cache_keep_value(data->mount->cache, span_of(data->key, data->key_size), data->base_version,
                         span_of(data->buffer.bytes, data_size(data)));
    }
    if (data->owns_xattrs) {
        xattr_drop(data->mount, &data->meta, data->writer, &data->label);
    }
    loose_list_forget(data);
    safety_copy_forget(data);
    list_remove(&data->link);
    unstored_touch(data->mount, data->inode);
    leave_inode(data);
    buffer_clear(&data->buffer);
    changes_clear(&data->changes);
    openers_clear_absent(data);
    inode_unref(&data->mount->inodes, data->inode);
    free(data);
}

/* --- Identity and versions */

bool data_follow_inode(struct data *data)
{
    struct mapping_target target;
    /* A key that has become too long stays as it was, and the file is not found there. */
    if (inode_key(&data->mount->inodes, data->inode, &target) != 0 ||
        (target.key_size == data->key_size && memcmp(target.key, data->key, data->key_size) == 0)) {
        return false;
    }
    data->key_size = target.key_size;
    memcpy(data->key, target.key, target.key_size);
    data->base_version = data->meta.version = data->seen_version = 0; /* I4 */
    data->patched_version = 0;
    data_handle(data, data_is_unstored(data) ? ON_CONFIRMED : ON_OUTDATED);
    return true;
}

void data_set_overdue(struct data *data, uint64_t from_us)
{
    if (!data_is_pinned(data) && !data_is_unstored(data) &&
        data->inode->meta.version > data->seen_version) {
        data->seen_version = data->inode->meta.version;
    }
    if (data->overdue_us == 0 || from_us < data->overdue_us) {
        data->overdue_us = from_us;
    }
}

bool data_is_found(const struct data *data, const struct cairn_result *result)
{
    return result->status == 0 && !key_is_marker(&result->meta) &&
           locate_is_file(data->mount, data->inode, &result->meta, data->task->attempts);
}

/* Appends among edits do not move for readers, who keep their version after a conflict. Those that
 * follow a put of edits do, once it has succeeded, and so do those in a file that was only emptied.
 * With `-o stale` and no majority nothing can be stored, so the appends count as they are. */
uint64_t data_settled_size(const struct data *data)
{
    const struct task *task = data->task;
    if (!data_is_dirty(data) || data_is_dropping(data) || data->mount->outage.began_us != 0) {
        return data_size(data);
    }
    if (data->changes.kind == DATA_APPENDED) {
        return data->base.size;
    }
    if (truncation_is_idle(data)) {
        return truncation_find_appends(data);
    }
    bool follows_put = task != NULL && task->is_sending && task->recent.kind == DATA_APPENDED &&
                       task->recent.appends.count > 0;
    return follows_put ? task->recent.appends.items[0].start : data_size(data);
}

bool data_is_current(struct data *data)
{
    if (data->task != NULL || data_follow_inode(data) || !data_is_loaded(data)) {
        return false;
    }
    const struct cairn_meta *record = cache_record(data->mount->cache, data->key, data->key_size);
    return record != NULL && !meta_is_name(record) && record->version == data->base_version;
}

void data_note_version(struct data *data)
{
    if (data->task == NULL) {
        data_follow_inode(data);
    }
    if (!data_has_own_bytes(data) && data->inode->meta.version != data->base_version) {
        data_handle(data, ON_OUTDATED);
    }
}

struct cairn_meta data_show(struct data *data)
{
    struct cairn_meta meta = data->meta;
    if (!data_is_unstored(data)) {
        struct cairn_attributes rights = data->inode->meta.attributes;
        rights.mask &= META_RIGHTS;
        data_merge_attributes(&meta.attributes, &rights);
    }
    if (data_has_write_time(data)) {
        meta.time_us = meta.ctime_us = data->changed_us;
        meta.attributes.mask &= ~(uint32_t)CAIRN_ATTR_MTIME;
        data_handle(data, ON_TIME_SHOWN);
    }
    data_merge_attributes(&meta.attributes, &data->changes.attributes);
    meta.size = data_is_loaded(data) ? data_size(data) : meta.size;
    return meta;
}

void data_lose_name(struct data *data)
{
    data_handle(data, ON_CONFIRMED);
    inode_detach(&data->mount->inodes, data->inode);
}

/* --- New files */

void data_create(struct data *data, const struct creator *creator)
{
    data_replace(data);
    data->changes.kind = creator->flags & O_TRUNC ? DATA_REPLACED : DATA_CLEAN;
    data->creator = *creator;
    data->writer = creator->uid;
    data_handle(data, creator->flags & O_EXCL ? ON_CREATED_EXCLUSIVE : ON_CREATED);
    if (data->changes.kind == DATA_REPLACED) {
        truncation_begin(data);
    }
    background_note_change(data);
}

void data_take_name(struct data *data)
{
    CHECK(data_is_unstored(data));
    data_handle(data, ON_LINKED);
    data_follow_inode(data);
    if (data->key[data->key_size - 1] == '/') {
        data->meta.attributes.mask |= CAIRN_ATTR_FLAGS; /* it may replace a directory's marker */
    }
}

bool data_is_blank(const struct data *data)
{
    return data_is_unstored(data) && !data_is_local(data) && data_size(data) == 0;
}

bool data_may_join(const struct data *data, const struct cairn_meta *theirs)
{
    struct stat file;
    mount_stat(data->mount, data->inode, theirs, &file);
    return theirs->id == data->inode->id ||
           (!data_is_promised(data) && creator_may_adopt(&data->creator, &file) &&
            openers_may_follow(data, theirs));
}

void data_yield(struct data *data, struct cairn_result *first)
{
    const struct cairn_meta *theirs = &first->meta;
    bool was_outdated = data->freshness == FRESHNESS_OUTDATED;
    CHECK(data_is_blank(data));
    data->changes.kind = DATA_CLEAN; /* its attributes, as from touch, are still to be set */
    data_handle(data, ON_UNLOADED);
    description_end_truncation(data, false);
    data_handle(data, ON_FILE_JOINED);
    data_handle(data, ON_RECORD_EXISTS);
    data->meta = *theirs;
    inode_rebind(&data->mount->inodes, data->inode, theirs);
    if (first->value != NULL && buffer_take(&data->buffer, first) == 0) {
        data_handle(data, ON_LOADED);
        data_handle(data, was_outdated ? ON_OUTDATED : ON_CONFIRMED);
        data->origin = *theirs;
        data->base_version = theirs->version;
        data->base = (struct buffer_digest){ .size = theirs->size };
    }
}

void data_refuse_creator(struct data *data, int error)
{
    if (data_is_dirty(data)) {
        if (error != 0) {
            data_save(data, error == ESTALE ? "directory-removed" : "name-taken");
        }
        backlog_note_dropped(data, error != 0 ? error : EIO);
    }
    data_handle(data, ON_MADE_LOCAL);
    data->lost_error = error;
    background_review(data);
    inode_detach(&data->mount->inodes, data->inode);
}

/* --- The queue */

static void answer(struct data *data, struct waiter **link, int error)
{
    struct waiter *waiter = *link;
    *link = waiter->next;
    CHECK(data->references > 1); /* the caller has one too */
    data->references--;
    if (waiter->done != NULL) {
        waiter->done(waiter->arg, error);
    }
    free(waiter);
}

/* Returns the answer if it needs no request, else -1. */
static int known_answer(struct data *data, enum data_goal goal)
{
    if (goal == DATA_COMMIT) {
        return !data_is_dirty(data)    ? data->lost_error
               : data->torn_error != 0 ? data->torn_error
                                       : -1;
    }
    if (data_is_local(data)) {
        return data_is_loaded(data) ? 0 : ESTALE;
    }
    if (goal == DATA_LOAD) {
        return data_is_ready(data) ? 0 : -1;
    }
    if (data->inode->is_detached && !data_is_dirty(data)) {
        return ESTALE;
    }
    /* A blank file must not hide one that another host has stored. */
    bool may_be_outdated = data->changes.kind == DATA_CLEAN || load_must_compare(data);
    return may_be_outdated || data_is_blank(data) ? -1 : 0;
}

void data_dispatch(struct data *data)
{
    if (data->is_dispatching) {
        return;
    }
    data_ref(data)->is_dispatching = true;
    while (data->task == NULL && data->waiters != NULL) {
        enum data_goal goal = data->waiters->goal;
        if (goal == DATA_COMMIT && data->naming == NAMING_UNLINKING && data_needs_commit(data)) {
            break;
        }
        int error = known_answer(data, goal);
        if (error >= 0) {
            answer(data, &data->waiters, error);
            continue;
        }
        /* Other hosts' lines must not get into the middle of an append. */
        if (data->blocked_appends > 0 || pause_covers(data)) {
            break;
        }
        data_follow_inode(data);
        CHECK(data->role == DATA_WORKING_COPY); /* I1 */
        data_ref(data)->task = mem_zalloc(sizeof *data->task);
        data->task->other.owner = data->task->joined.owner = &data->owner;
        data->task->retired.owner = &data->owner;
        (goal == DATA_COMMIT ? commit_start : load_start)(data);
    }
    data->is_dispatching = false;
    data_close(data);
}

static void enqueue(struct data *data, struct waiter waiter)
{
    struct waiter **link = &data->waiters;
    while (*link != NULL) {
        link = &(*link)->next;
    }
    *link = mem_alloc(sizeof waiter);
    **link = waiter;
    data_dispatch(data_ref(data));
}

void data_request(struct data *data, enum data_goal goal, data_done done, void *arg)
{
    enqueue(data, (struct waiter){ .goal = goal, .done = done, .arg = arg });
}

static uint64_t timeout_us(const struct mount *mount)
{
    return (uint64_t)mount->timeout_ms * 1000;
}

/* Other requests than an endless put end by themselves. */
uint64_t task_limit_us(const struct data *data)
{
    uint64_t sent_us = data->task->endless_us;
    return (sent_us != 0 ? sent_us : clock_now_us()) + timeout_us(data->mount);
}

/* Whether a refresh can do without the outcome of a put that is stuck: the put supersedes all
 * other versions, or `-o stale` allows old ones. */
static bool may_skip_refresh(const struct data *data)
{
    if (data->task == NULL || data->task->endless_us == 0 || !data_is_loaded(data)) {
        return false;
    }
    return data->mount->outage.began_us != 0 ||
           (data->store_health != STORE_HEALTHY && data_is_dirty(data) &&
            (data_is_unstored(data) || data->changes.kind == DATA_REPLACED));
}

/* I6. Returns false if the wait has reached its deadline only because the work is not done yet. */
static bool has_timed_out(struct op *op, struct data *data)
{
    if (data->task == NULL || data->task->endless_us == 0) {
        return false; /* op_tick asks again soon */
    }
    if (clock_now_us() < task_limit_us(data)) {
        op->ends_us = task_limit_us(data);
        return false;
    }
    data_handle(data, ON_COMMIT_STALLED);
    return true;
}

static void end_wait(struct op *op)
{
    struct data *data = op->awaited;
    struct waiter **link = &data->waiters;
    while ((*link)->op != op) {
        link = &(*link)->next;
    }
    int error = op->is_expired ? EIO : EINTR;
    bool is_over = !op->is_expired || has_timed_out(op, data);
    if (op->is_expired && (*link)->goal == DATA_REFRESH && may_skip_refresh(data)) {
        is_over = true;
        error = 0;
    }
    op->is_expired = false;
    if (!is_over) {
        return;
    }
    if (data->task != NULL && link == &data->waiters) {
        struct waiter waiter = **link;
        **link = (struct waiter){ .next = waiter.next, .goal = waiter.goal }; /* I1 */
        waiter.done(waiter.arg, error);
    } else {
        if ((*link)->goal == DATA_COMMIT && error == EIO && data->task == NULL) {
            background_note_result(data, EIO); /* it never began, and is repeated all the same */
            background_review(data);
        }
        answer(data_ref(data), link, error); /* the waiter's reference may be the last */
        data_dispatch(data);
        data_close(data);
    }
}

void op_data_then(struct op *op, struct data *data, enum data_goal goal, data_done done, void *arg,
                  op_step step)
{
    op_wait(op, step, OP_UNTIL_DEADLINE, end_wait, data);
    if (goal == DATA_REFRESH && may_skip_refresh(data)) {
        done(arg, 0);
    } else {
        enqueue(data, (struct waiter){ .goal = goal, .done = done, .arg = arg, .op = op });
    }
}

void op_data(struct op *op, struct data *data, enum data_goal goal, op_step step)
{
    op_data_then(op, data, goal, op_wake, op, step);
}

void op_data_progress(struct op *op, struct data *data, op_step step)
{
    uint64_t since_us = data->progress_us > op->started_us ? data->progress_us : op->started_us;
    uint64_t limit_us = since_us + timeout_us(data->mount); /* I6 */
    op->ends_us = limit_us > op->ends_us ? limit_us : op->ends_us;
    op_queue_wait(op, &data->progress, OP_UNTIL_DEADLINE, step);
}

/* --- Tasks */

static void drop(struct data *data, const char *reason);

void task_end(struct data *data, int error)
{
    struct task *task = data->task;
    CHECK(task != NULL && data->waiters != NULL && error != EAGAIN); /* I1 */
    if (error != 0 && !data_is_dropping(data) && buffer_is_lost(&data->buffer)) {
        data_abandon(data, "upload-lost");
    }
    if (data->waiters->goal == DATA_COMMIT) {
        background_note_result(data, data_is_dropping(data) || !data_is_dirty(data) ? 0 : error);
        loose_list_review(data);
    }
    data->progress_us = error == 0 ? clock_now_us() : data->progress_us;
    /* An outage has begun during the commit that a refresh needed (data_load.c). */
    if (error == EIO && data->waiters->goal == DATA_REFRESH && load_must_compare(data) &&
        data->mount->outage.began_us != 0) {
        error = 0;
    }
    /* From a commit, ESTALE means that changes were dropped, which only their writers hear of. */
    if (error == ESTALE && data->waiters->goal == DATA_COMMIT && data_is_dirty(data) &&
        !data_is_dropping(data)) {
        error = EIO;
    }
    error = error == 0 && task->has_dropped_edits ? ESTALE : error;
    if (error == 0 && data->waiters->goal == DATA_COMMIT) {
        safety_copy_note_stored(data);
    }
    buffer_clear(&task->other);
    buffer_clear(&task->joined);
    buffer_clear(&task->retired);
    changes_clear(&task->recent);
    free(task->locate);
    free(task);
    data->task = NULL;
    if (data_is_dropping(data)) {
        drop(data, data->drop_reason);
    }
    if (!data_is_dirty(data)) {
        openers_clear_absent(data);
    }
    background_review(data);
    op_queue_wake(&data->progress);
    pause_note_idle(data->mount);
    answer(data, &data->waiters, error);
    data_dispatch(data);
    data_close(data);
}

/* A commit in the background must not publish the new rewrite, which is not whole yet. */
bool task_outlives_truncation(struct data *data)
{
    if (data->waiters->goal != DATA_COMMIT || data->waiters->op == NULL) {
        task_end(data, 0);
        return false;
    }
    data->task->was_replaced = false;
    buffer_clear(&data->task->retired);
    return true;
}

uint64_t task_submit(struct data *data, struct cairn_request request, cairn_done done)
{
    struct claim claim;
    request.claim =
        labels_are_empty(&data->changes.labels)
            ? claim_make(&claim, data->mount, data->writer, &data->label)
            : claim_make_shared(&claim, data->mount, data->writer, &data->changes.labels);
    request.key = data->key;
    request.key_size = data->key_size;
    data->task->endless_us = request.timeout_ms == TIMEOUT_NEVER ? clock_now_us() : 0;
    request.timeout_ms = request.timeout_ms != 0 ? request.timeout_ms : data->mount->timeout_ms;
    if (request.verb == CAIRN_GET) {
        request.attributes.form = CAIRN_LARGE;
    }
    uint64_t id = 0;
    write_guard_use(data->mount->cairn, &data->inode->writers.guard);
    int status = request.verb == CAIRN_PUT && data->buffer.content != NULL
                     ? cairn_content_submit(data->buffer.content, &request, done, data)
                     : cache_submit(data->mount->cache, &request, done, data, &id);
    write_guard_use(data->mount->cairn, NULL);
    if (status != 0) {
        done(data, &(struct cairn_result){ .status = status });
    } else if (request.verb == CAIRN_GET && data->meta.attributes.form != CAIRN_LARGE) {
        file_access_note_size(data->mount->cairn, id, data->meta.size);
    }
    return status == 0 ? id : 0;
}

void task_yield(struct data *data, task_step step)
{
    data->task->yields_until_us = clock_now_us() + YIELD_US;
    data->task->after_yield = step;
    data->mount->pool.due_us = 0;
    mount_tick_at(data->mount, 0);
}

static void task_located(void *arg, int error)
{
    struct data *data = arg;
    if (error != 0 && error != ESTALE) {
        task_end(data, error);
        return;
    }
    data->task->is_gone = error == ESTALE;
    data->task->has_moved |= data_follow_inode(data);
    data->task->located(data);
}

struct locate *task_locator(struct task *task)
{
    task->locate = task->locate != NULL ? task->locate : mem_zalloc(sizeof *task->locate);
    return task->locate;
}

void task_locate(struct data *data, struct inode *inode, task_step located)
{
    data->task->located = located;
    locate_start(task_locator(data->task), data->mount, inode, task_located, data);
}

/* --- Changes */

void changes_clear(struct changes *changes)
{
    ranges_clear(&changes->ranges);
    ranges_clear(&changes->appends);
    *changes = (struct changes){ 0 };
}

void changes_cover_all(struct changes *changes)
{
    ranges_add(&changes->ranges, 0, UINT64_MAX);
}

static void changes_add(struct changes *changes, enum data_change kind, uint64_t start,
                        uint64_t end)
{
    if (changes->kind == DATA_CLEAN) {
        ranges_clear(&changes->ranges); /* a blank file may have some */
    }
    if (changes->kind == DATA_CLEAN || kind == DATA_REPLACED) {
        changes->kind = kind;
        changes->has_old_pages = false;
    } else if (changes->kind != kind && changes->kind != DATA_REPLACED) {
        changes->kind = DATA_EDITED;
    }
    if (kind != DATA_APPENDED) {
        changes->has_edits = kind != DATA_REPLACED;
    }
    ranges_add(&changes->ranges, start, end);
    if (changes->kind != DATA_PATCHED && changes->ranges.count > PATCH_RANGES_MAX) {
        changes_cover_all(changes); /* adding a range takes time in proportion to their number */
    }
    if (kind == DATA_APPENDED) {
        ranges_add(&changes->appends, start, end);
    }
    changes->attributes.mask &= ~(uint32_t)CAIRN_ATTR_MTIME; /* a write overrides a set time */
}

static void note_change(struct data *data, enum data_change kind, uint64_t start, uint64_t end)
{
    CHECK(data_is_loaded(data) && kind != DATA_CLEAN); /* I3 */
    changes_add(&data->changes, kind, start, end);
    if (data->task != NULL && data->task->is_sending) {
        changes_add(&data->task->recent, kind, start, end); /* I2 */
    }
    data->changed_us = clock_wall_us(data->mount);
    data->has_changed_since_copy = true;
    data_handle(data, ON_CHANGED);
    background_note_change(data);
    if (data->writers == 0) {
        backlog_note_late_change(data);
    }
}

void data_note_label(struct data *data, const struct label *label)
{
    data->label = *label;
    labels_add(&data->changes.labels, label);
    if (data->task != NULL && data->task->is_sending) {
        labels_add(&data->task->recent.labels, label); /* I2 */
    }
}

static void note_truncation(struct data *data)
{
    ranges_limit(&data->changes.appends, 0, data_size(data));
    if (data->task != NULL) {
        ranges_limit(&data->task->recent.appends, 0, data_size(data));
    }
}

/* A file that is written in place is an array if it fits into one value, because only then can its
 * commits be patches. If that fails, the file stays as it is. An unfinished file that only grows
 * is still being written whole (commit.c), and so is one in chunks. Returns 0 or EAGAIN. */
static int choose_form(struct data *data, enum data_change kind, uint64_t size)
{
    struct buffer *buffer = &data->buffer;
    bool is_being_filled =
        size > buffer->size && (buffer->content != NULL || meta_is_unfinished(&data->meta));
    data->inode->is_edited |= kind != DATA_APPENDED && kind != DATA_REPLACED && !is_being_filled &&
                              data->changes.kind != DATA_REPLACED && data->base.size > 0;
    if (data_is_changed(data) || data->task != NULL) {
        return 0;
    }
    if (data->inode->is_edited && buffer->content != NULL && buffer_fits_array(buffer, size) &&
        buffer_fits_array(buffer, buffer->size)) {
        if (buffer_make_small(buffer) == EAGAIN) {
            return EAGAIN;
        }
        op_queue_wake(&data->progress); /* no more chunks arrive for the readers */
    }
    return 0;
}

/* Returns why the file cannot be changed up to this size now, or 0. */
static int prepare_change(struct data *data, enum data_change kind, uint64_t size)
{
    CHECK(data->role != DATA_OLD_VERSION);
    if (!data_is_loaded(data)) {
        return ESTALE; /* I3 */
    }
    if (data->lost_error != 0) {
        return data->lost_error; /* I5 */
    }
    if (size > data_bytes_max(data->mount)) {
        return EFBIG;
    }
    if (data->task != NULL && (data->task->resume != NULL || data_is_dropping(data))) {
        return EAGAIN;
    }
    int error = size > data_size(data) && !data_is_local(data) ? room_check(data, size) : 0;
    error = error != 0 ? error : choose_form(data, kind, size);
    if (error != 0) {
        return error;
    }
    if (data->changes.kind == DATA_CLEAN && !data->base.is_known) {
        data->base = buffer_fingerprint(&data->buffer);
    }
    if (data->task == NULL && data->buffer.content == NULL &&
        !buffer_fits_array(&data->buffer, size)) {
        data_follow_inode(data); /* chunks are uploaded for a key */
    }
    return rechunk_before_change(data, kind, size);
}

static void note_old_pages(struct data *data, bool has_any)
{
    data->changes.has_old_pages |= has_any;
    if (data->task != NULL && data->task->is_sending) {
        data->task->recent.has_old_pages |= has_any; /* I2 */
    }
}

int data_write(struct data *data, struct data_write *write)
{
    struct buffer *buffer = &data->buffer;
    bool is_append = write->kind == DATA_APPENDED;
    size_t size = write->size - write->done, done = 0;
    uint64_t offset = is_append ? buffer->size : write->offset + write->done;
    int error =
        offset > UINT64_MAX - size ? EFBIG : prepare_change(data, write->kind, offset + size);
    write->is_waiting = true;
    if (error == 0 && is_append && data->blocked_appends + data->append_holds > 0 &&
        !write->is_blocked) {
        return EAGAIN;
    }
    if (error == 0) {
        uint64_t size_before = buffer->size;
        error =
            buffer_write(buffer, offset, (const uint8_t *)write->bytes + write->done, size, &done);
        if (done > 0 || buffer->size != size_before) {
            note_change(data, write->kind, offset, offset + done);
            note_old_pages(data, write->is_old_page);
        }
        write->done += done;
    }
    if (error == EAGAIN) {
        data->blocked_appends += is_append && !write->is_blocked;
        write->is_blocked = is_append;
        return EAGAIN;
    }
    write->is_waiting = false;
    if (error != 0) {
        data_note_failed_write(data, offset + done, size - done, error);
    } else if (offset <= data->torn_offset && data->torn_offset < offset + done) {
        data->torn_offset = offset + done;
        data->torn_error = data->torn_offset < data->torn_end ? data->torn_error : 0;
    }
    data_end_write(data, write);
    return error;
}

/* A closed replacement is finished, whatever becomes of a later writer. */
void data_note_failed_write(struct data *data, uint64_t offset, size_t size, int error)
{
    if (data->changes.kind == DATA_REPLACED && !data_is_local(data) && data->closes == 0) {
        data->torn_error = error;
        data->torn_offset = offset;
        data->torn_end = offset < UINT64_MAX - size ? offset + size : UINT64_MAX;
    }
}

void data_note_failed_resize(struct data *data, uint64_t size, int error)
{
    if (data->torn_error == 0) {
        data_note_failed_write(data, size, 0, error);
    }
}

void data_end_write(struct data *data, struct data_write *write)
{
    if (write->is_waiting) {
        write->is_waiting = false;
        data_note_failed_write(
            data, write->kind == DATA_APPENDED ? data_size(data) : write->offset + write->done,
            write->size - write->done, EIO);
    }
    if (write->is_blocked) {
        write->is_blocked = false;
        data->blocked_appends--;
        op_queue_wake(&data->progress);
        data_dispatch(data);
    }
}

int data_resize(struct data *data, uint64_t size, enum data_change kind)
{
    uint64_t size_before = data_size(data);
    int error = prepare_change(data, kind, size);
    error = error != 0 ? error : buffer_resize(&data->buffer, size);
    if (error == 0 || data_size(data) != size_before) {
        /* What is cut off reads as zeros if the file grows again. */
        bool is_cut = size < size_before;
        note_change(data, is_cut ? DATA_EDITED : kind, size, is_cut ? size_before : size);
        note_truncation(data);
    }
    if (error == 0 && data->torn_offset == data->torn_end) {
        data->torn_error = 0;
    }
    return error;
}

void data_replace(struct data *data)
{
    struct task *task = data->task;
    if (task != NULL && !task->was_replaced) {
        task->was_replaced = true;
        task->retired = data->buffer; /* closing its content would drop the task's callback */
        data->buffer = (struct buffer){ .owner = &data->owner };
    }
    buffer_clear(&data->buffer);
    op_queue_wake(&data->progress);
    data_handle(data, ON_TRUNCATED);
    data->inode->is_edited = false;
    data->torn_error = 0;
    data->overdue_us = 0;
    data->truncation = (struct truncation){ 0 };
    description_forget_ranges(data);
    if (data->changes.kind != DATA_REPLACED) {
        data->due_us = 0; /* the time of the former changes would publish an empty file */
    }
    background_note_result(data, 0);
    if (data->writers > 0) {
        backlog_note_superseded(data);
    }
    note_truncation(data);
    note_change(data, DATA_REPLACED, 0, UINT64_MAX);
}

void data_set_attributes(struct data *data, const struct cairn_attributes *attributes)
{
    data_merge_attributes(&data->changes.attributes, attributes);
    unstored_touch(data->mount, data->inode);
    if (data->task != NULL && data->task->is_sending) {
        data_merge_attributes(&data->task->recent.attributes, attributes); /* I2 */
    }
    background_note_change(data);
    backlog_note_late_change(data);
}

void data_finish(struct data *data)
{
    bool is_sending = data->task != NULL && data->task->is_sending;
    if (is_sending) {
        data->task->recent.is_finished = true; /* I2 */
    }
    if (is_sending || meta_is_unfinished(&data->meta)) {
        data->changes.is_finished = true;
        unstored_touch(data->mount, data->inode);
        background_note_change(data);
    }
}

void data_note_attributes(struct data *data, const struct cairn_attributes *set, uint64_t version)
{
    const struct cairn_meta *record = &data->inode->meta;
    data->changes.attributes.mask &= ~set->mask;
    unstored_touch(data->mount, data->inode);
    data_merge_attributes(&data->meta.attributes, set);
    if (version != 0 && version == data->seen_version) {
        data->seen_version = record->version;
    }
    if (version != 0 && version == data->base_version && data->task == NULL &&
        !data_is_local(data)) {
        data->meta = *record;
        data->base_version = record->version;
    }
    data_note_version(data);
}

void data_forbid_merge(struct data *data)
{
    if (data->changes.kind == DATA_PATCHED) {
        data->changes.kind = DATA_EDITED;
    }
    if (data->task != NULL && data->task->recent.kind == DATA_PATCHED) {
        data->task->recent.kind = DATA_EDITED;
    }
}

void data_discard(struct data *data)
{
    if (data->changes.kind == DATA_APPENDED) {
        buffer_resize(&data->buffer, data->base.size); /* readers have not seen the rest */
    }
    description_note_stored(data, DATA_CLEAN);
    changes_clear(&data->changes);
    openers_clear_absent(data);
    data->base = (struct buffer_digest){ .size = data_size(data) };
    data->base_version = data->overdue_us = 0;
    data->torn_error = 0;
    data_handle(data, ON_DISCARDED);
    background_note_result(data, 0);
    backlog_note_superseded(data);
}

void data_outlive_lock(struct data *data)
{
    if (data_needs_commit(data)) {
        data_forbid_merge(data);
        data_set_overdue(data, clock_now_us());
    }
}

/* --- Changes that are not stored */

/* Appends may be those of other programs, which have seen no error. */
bool data_has_hit_limit(const struct data *data)
{
    return (data->torn_error == EFBIG || data->torn_error == EDQUOT) &&
           data->changes.appends.count == 0;
}

void data_rescue(const struct data *data, const char *reason)
{
    if (data_is_loaded(data)) {
        char *path = knode_find_path(data->mount, data->inode);
        rescue_buffer(&data->buffer, path, reason, data->writer);
        mem_free(path);
    }
}

void data_save(struct data *data, const char *reason)
{
    bool has_bytes = data_size(data) > 0 && (data_has_bytes_to_store(data) || data_is_new(data));
    /* umount has reported that copy. At other times, the new reason needs a line in the log. */
    bool is_saved = data->mount->pool.backlog.is_ending && safety_copy_is_current(data);
    data->mount->pool.dropped_count++;
    safety_copy_forget(data);
    if (has_bytes && !data_has_hit_limit(data)) {
        if (!is_saved) {
            data_rescue(data, reason);
        }
    } else {
        char *path = knode_find_path(data->mount, data->inode);
        const char *what = has_bytes                       ? "incomplete file"
                           : data_has_bytes_to_store(data) ? "empty file"
                                                           : "attributes";
        host_log(LOG_WARNING, "%s not stored path=%s reason=%s", what, path, reason);
        mem_free(path);
    }
    if (has_bytes || data->torn_error != 0) {
        damage_note(data);
        data->mount->pool.backlog.has_saved_at_end |= data->mount->pool.backlog.is_ending;
    }
}

static void drop(struct data *data, const char *reason)
{
    data->drop_reason = reason;
    data_handle(data, ON_DROPPED);
    if (data->task != NULL || !data_is_dirty(data)) {
        return;
    }
    if (reason != NULL) {
        data_save(data, reason); /* I5 */
        data_handle(data, ON_OVERWRITTEN);
        backlog_note_dropped(data, data->store_error != 0 ? data->store_error : ESTALE);
    }
    description_note_dropped(data, true);
    if (data_is_unstored(data)) {
        data_refuse_creator(data, 0);
        data->lost_error = reason != NULL ? ESTALE : 0; /* for writers that had no changes yet */
    } else {
        data_discard(data);
    }
}

void data_abandon(struct data *data, const char *reason)
{
    CHECK(reason != NULL);
    drop(data, reason);
}

void data_cancel(struct data *data)
{
    drop(data, data->disposal == DISPOSAL_SAVE ? data->drop_reason : NULL);
}
