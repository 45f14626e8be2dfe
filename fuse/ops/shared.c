/* Steps that keep their state in the shared fields of struct op. */
#include "fuse/op/op.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "fuse/sys/notifier.h"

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

void op_release_shared(struct op *op)
{
    if (!op->has_failed) {
        move_folder_times(op);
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
}

struct op *op_new(fuse_req_t request)
{
    return op_start(request, sizeof(struct op), op_release_shared);
}

/* The operation may be gone when the last of them has ended. */
static void cancel_resolves(struct op *op)
{
    struct resolve *one = op->resolving, *other = op->resolving_also;
    bool has_other = other != NULL && other->is_running;
    if (one->is_running) {
        resolve_cancel(one);
    }
    if (has_other) {
        resolve_cancel(other);
    }
}

static void cancel_probe(struct op *op)
{
    probe_cancel(op->awaited);
}

static void cancel_tree(struct op *op)
{
    tree_cancel(op->awaited);
}

static void cancel_data(struct op *op)
{
    data_cancel(op->awaited, op);
}

static void cancel_dir(struct op *op)
{
    dir_cancel(op->awaited);
}

static void op_resolved(struct resolve *resolve, int error)
{
    struct op *op = resolve->arg;
    if (error == 0) {
        op_note_answer(op->mount);
    }
    if (op->resolve_error == 0) {
        op->resolve_error = error;
    }
    const struct resolve *one = op->resolving, *other = op->resolving_also;
    if (one->is_running || (other != NULL && other->is_running)) {
        return;
    }
    op_end_wait(op);
    if (op->resolve_error == 0 && folder_is_in_doubt(op->mount, one)) {
        op_settle_doubt(op, one);
    } else if (op->resolve_error == 0 && other != NULL && folder_is_in_doubt(op->mount, other)) {
        op_settle_doubt(op, other);
    } else {
        op_wake(op, op->resolve_error);
    }
}

void op_resolve_both(struct op *op, op_step step)
{
    op_wait(op, step, OP_UNTIL_DEADLINE, cancel_resolves, NULL);
    op->resolving = &op->source;
    op->resolving_also = &op->target;
    op->resolve_error = 0;
    /* Until both are under way neither can be the last. */
    op->target.is_running = true;
    resolve_start(&op->source, op->mount->cache, op_resolved, op);
    resolve_start(&op->target, op->mount->cache, op_resolved, op);
}

void op_resolve(struct op *op, struct resolve *resolve, op_step step)
{
    op->resolving_also = NULL;
    op->resolve_error = 0;
    op_wait(op, step, OP_UNTIL_DEADLINE, cancel_resolves, NULL);
    op->resolving = resolve;
    resolve_start(resolve, op->mount->cache, op_resolved, op);
}

void op_probe(struct op *op, const void *prefix, size_t prefix_size, size_t wanted, op_step step)
{
    op_wait(op, step, OP_UNTIL_DEADLINE, cancel_probe, &op->probe);
    op->probe.mapping = NULL;
    probe_start(&op->probe, op->mount->cairn, prefix, prefix_size, wanted, op_wake, op);
}

void op_read_tree(struct op *op, const void *prefix, size_t prefix_size, op_step step)
{
    op_wait(op, step, OP_UNTIL_KILLED, cancel_tree, &op->tree);
    tree_read(&op->tree, op->mount->cairn, prefix, prefix_size, op_wake, op);
}

void op_drop_pages(struct op *op, const struct inode *inode, op_step step)
{
    op_wait(op, step, OP_UNTIL_KILLED, NULL, NULL);
    notifier_drop_pages(op->mount->notifier, inode->number, op_wake, op);
}

void op_load(struct op *op, struct data *data, op_step step)
{
    op_wait(op, step, OP_UNTIL_KILLED, cancel_data, data);
    data_load(data, op_wake, op);
}

void op_refresh(struct op *op, struct data *data, op_step step)
{
    op_wait(op, step, OP_UNTIL_KILLED, cancel_data, data);
    data_refresh(data, op_wake, op);
}

void op_commit(struct op *op, struct data *data, op_step step)
{
    op_wait(op, step, OP_UNTIL_KILLED, cancel_data, data);
    data_commit(data, op_wake, op);
}

void op_seek(struct op *op, struct dir *dir, uint64_t offset, op_step step)
{
    op_wait(op, step, OP_UNTIL_KILLED, cancel_dir, dir);
    op->dir = dir;
    dir_seek(dir, offset, op_wake, op);
}

/* --- Answers */

/* What is known of a folder answers questions for a moment (ops.c): the kernel needn't put them. It counts from when the caller gets the processor again, which may be
 * late: so it is told of half the time that is left. */
double op_told_s(const struct mount *mount, struct inode *inode, const struct cairn_meta *meta)
{
    if (cache_is_enabled(mount->cache)) {
        return cache_grant(mount->cache, inode, meta);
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
    return op->is_question || !cache_is_enabled(op->mount->cache) ? op_told_s(op->mount, inode, meta) : 0;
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
