/* How an operation runs.
 *
 * A handler never waits. What it needs from the cluster it asks for and returns; the answer calls
 * the next step, and the last step answers the kernel. An operation waits for one thing at a time
 * (op.wait), so that what ends a wait knows what to end.
 *
 * A wait ends early in two cases. The caller is being killed: the kernel tells of every signal, so
 * caller.c looks whether this one is deadly, and looks again as long as the operation lasts, since
 * the kernel tells of the first signal only. Or the operation has lasted for the mount's timeout:
 * each of its requests has that time, but all together have no more. A fifth of it is kept for a
 * caller that asks again at once after waiting in vain, as touch and mv do: enough, by default, for
 * a new primary to be found, so that one wait in vain isn't followed by others.
 *
 * Both happen in mount_tick, never while libfuse delivers an interrupt: ending a wait may answer
 * the operation, which must not happen inside libfuse's own bookkeeping of it.
 */
#include "op.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "fuse/sys/caller.h"
#include "client/file_access.h"
#include "client/trouble.h"
#include "fuse/sys/errands.h"

enum {
    LOOK_AGAIN_US = 100 * 1000, /* whether an interrupted caller is being killed */
    ASKS_AGAIN_US = 200 * 1000, /* so soon after waiting in vain a caller is taken for impatient */
    IMPATIENT_PART = 5,
    QUIET_US = 1000 * 1000, /* without a failure for so long, an answer ends an outage */
    /* A process that was killed may take so long to close a file: with a busy cluster, and with one that has
     * fallen silent. */
    CLOSE_US = 5 * 1000 * 1000,
    CLOSE_IN_VAIN_US = 1000 * 1000,
    EARLY_US = 300 * 1000, /* the client library may give up a little before its time */
};

/* --- The life of an operation */

/* Nothing is due at UINT64_MAX. */
void mount_tick_at(struct mount *mount, uint64_t us)
{
    if (us < mount->tick_us) {
        mount->tick_us = us;
    }
}

static void op_interrupted(fuse_req_t request, void *arg)
{
    struct op *op = arg;
    op->look_us = 1;
    mount_tick_at(op->mount, 0);
}

/* The longest that the caller will wait for this operation. */
static uint64_t patience_us(const struct mount *mount, pid_t thread, uint64_t now_us)
{
    uint64_t whole_us = (uint64_t)mount->timeout_ms * 1000;
    for (size_t i = 0; i < IN_VAIN_MAX; i++) {
        const struct in_vain *last = &mount->in_vain[i];
        if (last->thread == thread && thread > 0 && now_us < last->ended_us + ASKS_AGAIN_US) {
            return whole_us / IMPATIENT_PART;
        }
    }
    return whole_us - whole_us / IMPATIENT_PART;
}

/* The log tells of an outage once, and of its end. */
static void note_in_vain(const struct op *op)
{
    struct mount *mount = op->mount;
    struct in_vain *last = &mount->in_vain[mount->in_vain_next++ % IN_VAIN_MAX];
    last->thread = fuse_req_ctx(op->request)->pid;
    last->ended_us = clock_now_us();
    mount->failed_us = last->ended_us;
    if (mount->silent_us == 0) {
        mount->silent_us = last->ended_us;
        host_log(LOG_ERR,
               "no answer from the cluster, operations fail with EIO waited_ms=%llu advice=\"run "
               "cairn status\" last_error=\"%s\"",
               (unsigned long long)(last->ended_us - op->started_us) / 1000,
               client_trouble(mount->cairn));
    }
}

static void note_answer(struct mount *mount)
{
    uint64_t now_us = mount->silent_us != 0 ? clock_now_us() : 0;
    if (now_us > mount->failed_us + QUIET_US) {
        host_log(LOG_NOTICE, "the cluster answers again after_s=%llu",
               (unsigned long long)(now_us - mount->silent_us) / 1000000);
        mount->silent_us = 0;
    }
}

struct op *op_new(fuse_req_t request)
{
    struct op *op = calloc(1, sizeof *op);
    if (op == NULL) {
        abort();
    }
    op->mount = mount_of(request);
    op->request = request;
    op->link = &op->mount->ops;
    op->next = op->mount->ops;
    if (op->next != NULL) {
        op->next->link = &op->next;
    }
    op->mount->ops = op;
    uint64_t now_us = clock_now_us();
    op->started_us = now_us;
    op->ends_us = now_us + patience_us(op->mount, fuse_req_ctx(request)->pid, now_us);
    fuse_req_interrupt_func(request, op_interrupted, op);
    return op;
}

/* The times of the folders in which a name came or went. */
static void move_folder_times(const struct op *op)
{
    const struct mapping_path *source = &op->source.path, *target = &op->target.path;
    if (op->changes_source) {
        folder_time_move(op->mount, source->text, mapping_parent_size(source->text, source->size));
    }
    if (op->changes_target) {
        folder_time_move(op->mount, target->text, mapping_parent_size(target->text, target->size));
    }
}

void op_free(struct op *op)
{
    if (!op->has_failed) {
        move_folder_times(op);
    }
    *op->link = op->next;
    if (op->next != NULL) {
        op->next->link = op->link;
    }
    data_release(&op->mount->pool, &op->holds[0]);
    data_release(&op->mount->pool, &op->holds[1]);
    data_close(op->data);
    data_close(op->replaced);
    inode_unref(&op->mount->inodes, op->inode);
    tree_fini(&op->tree);
    free(op->source.value);
    free(op->target.value);
    free(op->source_name);
    free(op->special_value);
    free(op->xattr);
    free(op->bytes);
    free(op);
}

void op_fail(struct op *op, int error)
{
    if (error == EINTR && op->is_expired) {
        error = EIO;
    }
    if (error == EIO && clock_now_us() + EARLY_US >= op->ends_us) {
        note_in_vain(op);
    }
    op->has_failed = error != 0;
    fuse_reply_err(op->request, error);
    op_free(op);
}

/* The operation may be gone when the last of them has ended. */
static void cancel_resolves(struct resolve *one, struct resolve *other)
{
    bool has_other = other != NULL && other->is_running;
    if (one->is_running) {
        resolve_cancel(one);
    }
    if (has_other) {
        resolve_cancel(other);
    }
}

static void op_cancel(struct op *op)
{
    switch (op->wait) {
    case OP_WAITS_NOT:
    case OP_WAITS_TRANSACTION:
    case OP_WAITS_ERRAND:
        return;
    case OP_WAITS_TIME:
        op->wait = OP_WAITS_NOT;
        op->step(op, EINTR);
        return;
    case OP_WAITS_RESOLVE:
        cancel_resolves(op->resolving, op->resolving_also);
        return;
    case OP_WAITS_PROBE:
        probe_cancel(&op->probe);
        return;
    case OP_WAITS_REQUEST:
        cairn_cancel(op->mount->cairn, op->request_id);
        return;
    case OP_WAITS_TREE:
        tree_cancel(&op->tree);
        return;
    case OP_WAITS_DATA:
        data_cancel(op->awaited, op);
        return;
    case OP_WAITS_DIR:
        dir_cancel(op->dir);
        return;
    case OP_WAITS_LOCK:
        locks_interrupt(op->mount->locks, op);
        return;
    }
}

/* What has no time limit of its own: a few questions at once, each with the mount's timeout. */
static bool has_limit(const struct op *op)
{
    return op->wait == OP_WAITS_RESOLVE || op->wait == OP_WAITS_PROBE;
}

/* When the operation is to be looked at again. */
static uint64_t due_us(const struct op *op)
{
    uint64_t due = op->wait == OP_WAITS_TIME ? op->wake_us : UINT64_MAX;
    if (op->wait != OP_WAITS_NOT && op->look_us > 0 && op->look_us < due) {
        due = op->look_us;
    }
    return has_limit(op) && op->ends_us < due ? op->ends_us : due;
}

/* The first that is due; without one tick_us says when to look again. */
static struct op *find_due(struct mount *mount, uint64_t now_us)
{
    mount->tick_us = UINT64_MAX;
    for (struct op *op = mount->ops; op != NULL; op = op->next) {
        uint64_t due = due_us(op);
        if (due <= now_us) {
            return op;
        }
        mount_tick_at(mount, due);
    }
    return NULL;
}

static void handle_due(struct op *op, uint64_t now_us)
{
    uint64_t close_us = op->mount->silent_us != 0 ? CLOSE_IN_VAIN_US : CLOSE_US;
    if (op->wait == OP_WAITS_TIME && op->wake_us <= now_us) {
        op->wait = OP_WAITS_NOT;
        op->step(op, 0);
    } else if (has_limit(op) && op->ends_us <= now_us) {
        op->ends_us = now_us + LOOK_AGAIN_US;
        op->is_expired = true;
        op_cancel(op);
    } else if (op->wait == OP_WAITS_LOCK) {
        op->look_us = 0; /* any signal ends that wait, as on a disk */
        op_cancel(op);
    } else if (op->is_close && now_us < op->started_us + close_us) {
        op->look_us = op->started_us + close_us;
    } else if (!op->must_finish && caller_is_dying(fuse_req_ctx(op->request)->pid)) {
        op->look_us = 0;
        op_cancel(op);
    } else {
        op->look_us = now_us + LOOK_AGAIN_US;
    }
}

void mount_tick(struct mount *mount)
{
    struct op *op;
    if (mount->tick_us == UINT64_MAX) {
        return;
    }
    uint64_t now_us = clock_now_us();
    if (now_us < mount->tick_us) {
        return;
    }
    /* It may be gone afterwards, and others with it: each time from the front. */
    while ((op = find_due(mount, now_us)) != NULL) {
        handle_due(op, now_us);
    }
    mount_tick_at(mount, folder_time_tick(mount, now_us));
    if (mount->locks != NULL) {
        mount_tick_at(mount, locks_tick(mount->locks, now_us));
        mount_note_lost_locks(mount);
    }
    mount_commit_due(mount, now_us);
    mount_tick_at(mount, mount->pool.due_us);
    mount_tick_at(mount, data_tick(&mount->pool, now_us));
}

void mount_keep_access(struct mount *mount)
{
    uint64_t now_us = clock_now_us();
    if (now_us < mount->access_kept_us + FILE_ACCESS_KEEP_US) {
        return;
    }
    mount->access_kept_us = now_us;
    for (const struct data *data = mount->pool.all; data != NULL; data = data->next) {
        char list[XATTR_KEY_BYTES];
        xattr_key(xattr_id(&data->meta), list);
        file_access_keep(mount->cairn, list, strlen(list));
        file_access_keep(mount->cairn, data->key, data->key_size);
    }
    if (mount->locks != NULL) {
        locks_keep_access(mount->locks);
    }
}

int mount_timeout_ms(const struct mount *mount)
{
    uint64_t now_us = clock_now_us();
    if (mount->tick_us == UINT64_MAX) {
        return -1;
    }
    return mount->tick_us <= now_us ? 0 : (int)((mount->tick_us - now_us) / 1000 + 1);
}

static void commit_all_done(void *arg, int error)
{
    struct data *data = arg;
    struct mount *mount = (struct mount *)((char *)data->pool - offsetof(struct mount, pool));
    if (error != 0) {
        host_log(LOG_ERR, "changes lost path=%s error=%s", data->inode->path, strerror(error));
    }
    mount->background_count--;
    data_close(data);
}

void mount_commit_in_background(struct mount *mount, struct data *data)
{
    mount->background_count++;
    data_commit(data_ref(data), commit_all_done, data);
}

bool mount_commit_all(struct mount *mount)
{
    bool is_writing = folder_time_finish(mount);
    if (mount->background_count > 0) {
        return true;
    }
    for (struct data *data = mount->pool.all, *next; data != NULL; data = next) {
        next = data->next;
        if (data_is_dirty(data) && !data->is_local && !data->is_conflicted) {
            mount_commit_in_background(mount, data);
        }
    }
    return is_writing || mount->background_count > 0 ||
           (mount->locks != NULL && locks_finish(mount->locks));
}

/* --- Waiting */

static void take_step(struct op *op, int error)
{
    op->wait = OP_WAITS_NOT;
    op->step(op, error);
}

static void op_step_taken(void *arg, int error)
{
    take_step(arg, error);
}

static void op_resolved(struct resolve *resolve, int error)
{
    struct op *op = resolve->arg;
    if (error == 0) {
        note_answer(op->mount);
    }
    if (op->resolve_error == 0) {
        op->resolve_error = error;
    }
    const struct resolve *one = op->resolving, *other = op->resolving_also;
    if (one->is_running || (other != NULL && other->is_running)) {
        return;
    }
    if (op->resolve_error == 0 && folder_is_in_doubt(op->mount, one)) {
        op_settle_doubt(op, one);
    } else if (op->resolve_error == 0 && other != NULL && folder_is_in_doubt(op->mount, other)) {
        op_settle_doubt(op, other);
    } else {
        take_step(op, op->resolve_error);
    }
}

void op_resolve_both(struct op *op, op_step step)
{
    op->wait = OP_WAITS_RESOLVE;
    mount_tick_at(op->mount, op->ends_us);
    op->resolving = &op->source;
    op->resolving_also = &op->target;
    op->resolve_error = 0;
    op->step = step;
    /* Until both are under way neither can be the last. */
    op->target.is_running = true;
    resolve_start(&op->source, op->mount->cairn, &op->mount->mapping, op_resolved, op);
    resolve_start(&op->target, op->mount->cairn, &op->mount->mapping, op_resolved, op);
}

void op_resolve(struct op *op, struct resolve *resolve, op_step step)
{
    op->resolving_also = NULL;
    op->resolve_error = 0;
    op->wait = OP_WAITS_RESOLVE;
    mount_tick_at(op->mount, op->ends_us);
    op->resolving = resolve;
    op->step = step;
    resolve_start(resolve, op->mount->cairn, &op->mount->mapping, op_resolved, op);
}

void op_probe(struct op *op, const void *prefix, size_t prefix_size, size_t wanted, op_step step)
{
    op->wait = OP_WAITS_PROBE;
    mount_tick_at(op->mount, op->ends_us);
    op->step = step;
    op->probe.mapping = NULL;
    probe_start(&op->probe, op->mount->cairn, prefix, prefix_size, wanted, op_step_taken, op);
}

/* What was read ahead doesn't show what the operation has just written. */
static void note_written(const struct op *op)
{
    const struct mapping_path *source = &op->source.path;
    if (op->renames != NULL || op->target.path.size > 0) {
        walk_note_change(op->mount, NULL, 0);
        return;
    }
    walk_note_change(op->mount, source->text, source->size);
    if (op->inode != NULL) {
        walk_note_change(op->mount, op->inode->path, op->inode->path_size);
    }
}

static void op_answered(void *arg, struct cairn_result *result)
{
    struct op *op = arg;
    op->wait = OP_WAITS_NOT;
    if (op->is_write) {
        note_written(op);
    }
    if (result->status == 0) {
        note_answer(op->mount);
        mount_note_time(op->mount, op->is_dated ? result->meta.time_us : 0);
    }
    op->answer(op, result);
}

/* What is left of the operation's time, and enough for an answer in any case. What must be finished
 * gets all of it once more. */
static uint32_t left_ms(const struct op *op)
{
    uint64_t now_us = clock_now_us();
    uint32_t least =
        op->must_finish ? op->mount->timeout_ms : op->mount->timeout_ms / IMPATIENT_PART;
    uint64_t left = op->ends_us > now_us ? (op->ends_us - now_us) / 1000 : 0;
    return left > least ? (uint32_t)left : least + 1;
}

void op_request(struct op *op, const struct cairn_request *request, op_answer answer)
{
    struct cairn_request copy = *request;
    copy.timeout_ms = left_ms(op);
    op->wait = OP_WAITS_REQUEST;
    op->is_write = request->verb != CAIRN_GET && request->verb != CAIRN_GET_META;
    op->answer = answer;
    op->is_dated = request->verb == CAIRN_PUT && !(request->attributes.mask & CAIRN_ATTR_MTIME);
    int status = cairn_submit(op->mount->cairn, &copy, op_answered, op, &op->request_id);
    if (status != 0) {
        op->wait = OP_WAITS_NOT;
        op->answer(op, &(struct cairn_result){ .status = status });
    }
}

static void op_transacted(void *arg, struct cairn_outcome *outcome)
{
    struct op *op = arg;
    op->wait = OP_WAITS_NOT;
    walk_note_change(op->mount, NULL, 0);
    if (outcome->status == 0) {
        note_answer(op->mount);
    }
    op->outcome(op, outcome);
}

void op_transact(struct op *op, const struct cairn_transaction *transaction, op_outcome outcome)
{
    struct cairn_transaction copy = *transaction;
    copy.timeout_ms = left_ms(op);
    op->wait = OP_WAITS_TRANSACTION;
    op->outcome = outcome;
    int status = cairn_submit_transaction(op->mount->cairn, &copy, op_transacted, op);
    if (status != 0) {
        op->wait = OP_WAITS_NOT;
        op->outcome(op, &(struct cairn_outcome){ .status = status });
    }
}

void op_read_tree(struct op *op, const void *prefix, size_t prefix_size, op_step step)
{
    op->wait = OP_WAITS_TREE;
    op->step = step;
    tree_read(&op->tree, op->mount->cairn, prefix, prefix_size, op_step_taken, op);
}

void op_sleep(struct op *op, uint64_t for_us, op_step step)
{
    op->wait = OP_WAITS_TIME;
    op->step = step;
    op->wake_us = clock_now_us() + for_us;
    mount_tick_at(op->mount, op->wake_us);
}

static void errand_done(void *arg, uint64_t ticket)
{
    take_step(arg, 0);
}

void op_drop_pages(struct op *op, const struct inode *inode, op_step step)
{
    op->wait = OP_WAITS_ERRAND;
    op->step = step;
    errands_drop_pages(op->mount->errands, inode->number);
    errands_then(op->mount->errands, ERRANDS_PAGES, errand_done, op, 0);
}

void op_load(struct op *op, struct data *data, op_step step)
{
    op->wait = OP_WAITS_DATA;
    op->awaited = data;
    op->step = step;
    data_load(data, op_step_taken, op);
}

void op_refresh(struct op *op, struct data *data, op_step step)
{
    op->wait = OP_WAITS_DATA;
    op->awaited = data;
    op->step = step;
    data_refresh(data, op_step_taken, op);
}

void op_commit(struct op *op, struct data *data, op_step step)
{
    op->wait = OP_WAITS_DATA;
    op->awaited = data;
    op->step = step;
    data_commit(data, op_step_taken, op);
}

void op_seek(struct op *op, struct dir *dir, uint64_t offset, op_step step)
{
    op->wait = OP_WAITS_DIR;
    op->dir = dir;
    op->step = step;
    dir_seek(dir, offset, op_step_taken, op);
}

/* --- Answers */

/* What is known of a folder answers questions for a moment (ops.c): the kernel needn't put them. It counts from when the caller gets the processor again, which may be
 * late: so it is told of half the time that is left. */
double op_told_s(const struct mount *mount, struct inode *inode, const struct cairn_meta *meta)
{
    if (mount->kept != NULL) {
        return kept_tell(mount->kept, inode, meta);
    }
    bool is_known =
        inode->is_directory && !inode->is_detached && !inode->is_virtual && !mount->counts_links;
    uint64_t now_us = clock_now_us();
    return is_known && now_us < inode->fresh_until_us
               ? (double)(inode->fresh_until_us - now_us) / 2e6
               : 0;
}

/* An answer to a question the kernel drops if it was told meanwhile that the node has changed; of changes it takes every answer. */
static double tell(const struct op *op, struct inode *inode, const struct cairn_meta *meta)
{
    return op->is_question || op->mount->kept == NULL ? op_told_s(op->mount, inode, meta) : 0;
}

void op_reply_attr(struct op *op, struct inode *inode, const struct cairn_meta *meta)
{
    struct stat stat;
    if (op_count_links(op, inode, meta, op_reply_attr)) {
        return;
    }
    mount_stat(op->mount, inode, meta, &stat);
    double told_s = tell(op, inode, meta);
    fuse_reply_attr(op->request, &stat, op->has_links ? 0 : told_s);
    op_free(op);
}

void op_reply_entry(struct op *op, struct inode *inode, const struct cairn_meta *meta)
{
    if (op_count_links(op, inode, meta, op_reply_entry)) {
        return;
    }
    struct fuse_entry_param entry = { .ino = inode->number, .generation = 1 };
    mount_stat(op->mount, inode, meta, &entry.attr);
    entry.entry_timeout = tell(op, inode, meta);
    entry.attr_timeout = op->has_links ? 0 : entry.entry_timeout;
    inode->lookups++;
    if (fuse_reply_entry(op->request, &entry) != 0) {
        inode_forget(&op->mount->inodes, inode, 1);
    }
    op_free(op);
}

bool op_inode_target(struct op *op)
{
    struct resolve *resolve = &op->source;
    resolve->path.size = op->inode->path_size;
    memcpy(resolve->path.text, op->inode->path, op->inode->path_size);
    int status = mapping_path_to_key(&op->mount->mapping, resolve->path.text, resolve->path.size,
                                     &resolve->target);
    if (status != 0) {
        op_fail(op, -status);
    }
    return status == 0;
}

bool op_path(struct op *op, struct resolve *resolve, fuse_ino_t parent, const char *name,
             bool is_new)
{
    struct inode *directory = inode_find(&op->mount->inodes, parent);
    op->folder = directory;
    op->changes_source |= is_new && resolve == &op->source;
    op->changes_target |= is_new && resolve == &op->target;
    int status = directory != NULL && !directory->is_detached ? 0 : -ESTALE;
    if (status == 0) {
        status = mapping_join(directory->path, directory->path_size, name, &resolve->path);
    }
    if (status == 0) {
        status = mapping_path_to_key(&op->mount->mapping, resolve->path.text, resolve->path.size,
                                     &resolve->target);
    }
    if (status != 0) {
        op_fail(op, status == -ENOENT && is_new ? EINVAL : -status);
    }
    return status == 0;
}
