/* When what was written gets stored: fsync, the last close, and time.
 *
 * The kernel sends a flush for every descriptor that is closed, also for copies: a shell makes some
 * for each redirection, and every child that ends closes those it inherited. Only the last one
 * commits, so that a file which several commands write appears whole. Who else has the file open
 * /proc tells (holders.c). Where it can't, the flush commits; where it tells wrongly (a process was
 * just being forked), the release does, which comes when there is no descriptor any more, but for
 * which nobody waits.
 *
 * A program that goes on writing for long, a log's mostly, has its lines stored after five seconds.
 * That holds for what was appended and for new files, of which nobody expects them to be whole; not
 * for what is to replace another value.
 */
#include "ops_file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>

enum { STORE_AFTER_US = 5 * 1000 * 1000 };

/* --- Descriptions */

struct description *description_of(const struct fuse_file_info *file)
{
    return (struct description *)(uintptr_t)file->fh;
}

struct description *description_open(struct mount *mount, struct data *data,
                                     const struct fuse_file_info *file, pid_t opener)
{
    struct description *description = calloc(1, sizeof *description);
    if (description == NULL) {
        abort();
    }
    description->data = data;
    description->next = mount->opened;
    description->link = &mount->opened;
    if (description->next != NULL) {
        description->next->link = &description->next;
    }
    mount->opened = description;
    description->is_append = (file->flags & O_APPEND) != 0;
    description->can_write = (file->flags & O_ACCMODE) != O_RDONLY;
    description->can_read = (file->flags & O_ACCMODE) != O_WRONLY;
    description->was_nameless = data->inode->is_detached && !data->inode->is_apart;
    description->opener = opener;
    data->readers += !description->can_write;
    data->writers += description->can_write;
    if (description->can_write) {
        holders_note(&description->holders, opener);
    }
    return description;
}

static void leave_data(struct description *description)
{
    struct data *data = description->data;
    bool is_writer = description->can_write || description->is_sharing;
    data->readers -= !is_writer;
    data->writers -= is_writer;
    data_close(data);
}

void description_close(struct description *description)
{
    leave_data(description);
    *description->link = description->next;
    if (description->next != NULL) {
        description->next->link = description->link;
    }
    free(description);
}

struct description *description_find_opened(const struct mount *mount, const struct inode *inode,
                                            pid_t opener)
{
    struct description *at = mount->opened;
    while (at != NULL && (at->data->inode != inode || at->opener != opener || !at->can_write ||
                          at->can_read || at->is_used)) {
        at = at->next;
    }
    return at;
}

/* A truncation that comes with the open is of the file that had the name then; if that has lost it
 * since, the readers of the nameless one are no concern of this program. */
static bool is_others(const struct description *description, bool is_opening)
{
    const struct data *data = description->data;
    if (data->is_local) {
        return is_opening && !description->was_nameless && data->readers > 0;
    }
    /* What others are writing isn't touched either. */
    return data->writers > 1 || !data_is_dirty(data);
}

void description_replace(struct description *description, bool is_opening)
{
    struct data *data = description->data;
    description->is_used = true;
    if (is_others(description, is_opening) && !data->is_draft && description->can_write &&
        !description->can_read) {
        struct data *draft = data_open_draft(data->pool, data->inode, data->key, data->key_size,
                                             description->opener);
        draft->meta = data->meta;
        draft->has_meta = data->has_meta;
        draft->writers++;
        if (data->is_local) {
            data_make_local(draft);
        }
        leave_data(description);
        description->data = draft;
    }
    data_replace(description->data, clock_wall_us(mount_of_pool(description->data->pool)));
}

/* --- Fsync and close */

static void committed(struct op *op, int error)
{
    op_fail(op, error);
}

static void commit(fuse_req_t request, struct data *data, bool is_close)
{
    bool is_clean =
        !data_is_dirty(data) && data->state != DATA_COMMITTING && data->state != DATA_RECONCILING;
    data->inode->fresh_until_us = 0;
    if (is_clean || data->is_local) {
        fuse_reply_err(request, data->is_lost ? ESTALE : 0);
        return;
    }
    struct op *op = op_new(request);
    op->is_close = is_close;
    op->data = data_ref(data);
    op_commit(op, data, committed);
}

static bool has_more_descriptors(const struct description *description, fuse_req_t closing)
{
    struct held_file file = {
        .device = mount_of(closing)->device,
        .shown_number = description->data->inode->shown_number,
        .is_append = description->is_append,
        .position = description->position,
    };
    return holders_remain(&description->holders, fuse_req_ctx(closing)->pid, &file);
}

void ops_flush(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file)
{
    struct description *description = description_of(file);
    struct data *data = description->data;
    if (lock_close(request, file)) {
        return;
    }
    bool has_more =
        data_is_dirty(data) && !data->is_local && has_more_descriptors(description, request);
    /* If there is a second flush, there are copies, and their number says nothing. */
    description->holders.descriptors = 0;
    if (has_more) {
        fuse_reply_err(request, 0);
        return;
    }
    commit(request, data, true);
}

void ops_fsync(fuse_req_t request, fuse_ino_t number, int only_data, struct fuse_file_info *file)
{
    if (lock_is_lost(mount_of(request), description_of(file))) {
        fuse_reply_err(request, EIO);
    } else {
        commit(request, description_of(file)->data, false);
    }
}

/* What is dirty here came after the last flush (a mapping's pages), or the flush took it for another
 * one's to commit, or failed to; nobody waits for it. */
void ops_release(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file)
{
    struct description *description = description_of(file);
    struct data *data = data_ref(description->data);
    bool could_write = description->can_write;
    lock_release_last(mount_of(request), file);
    description_close(description);
    if (could_write && data_is_dirty(data) && !data->is_local) {
        if (data->is_conflicted || data->torn_error != 0) {
            if (data->writers == 0) {
                data_abandon(data);
            }
        } else {
            mount_commit_in_background(mount_of(request), data);
        }
    }
    data_close(data);
    fuse_reply_err(request, 0);
}

/* --- Time */

void mount_note_written(struct mount *mount, struct data *data)
{
    bool may_be_partial = data->is_created || data->is_unwritten || data->change == DATA_APPENDED ||
                          (data->is_new && data->change == DATA_CHANGED);
    if (data->due_us == 0 && may_be_partial && !data->is_local) {
        data->due_us = clock_now_us() + STORE_AFTER_US;
        if (data->due_us < mount->pool.due_us) {
            mount->pool.due_us = data->due_us;
            mount_tick_at(mount, data->due_us);
        }
    }
}

/* A failure isn't the last word: the program is still to close the file, and hears of it then. */
static void stored_by_time(void *arg, int error)
{
    struct data *data = arg;
    struct mount *mount = (struct mount *)((char *)data->pool - offsetof(struct mount, pool));
    if (error != 0) {
        host_log(LOG_WARNING, "not stored yet path=%s error=%s", data->inode->path, strerror(error));
        mount_note_written(mount, data);
    }
    data_close(data);
}

void mount_commit_due(struct mount *mount, uint64_t now_us)
{
    if (now_us < mount->pool.due_us) {
        return;
    }
    mount->pool.due_us = UINT64_MAX;
    for (struct data *data = mount->pool.all, *next; data != NULL; data = next) {
        next = data->next;
        if (data->due_us > now_us) {
            mount->pool.due_us =
                data->due_us < mount->pool.due_us ? data->due_us : mount->pool.due_us;
        } else if (data->due_us > 0) {
            data->due_us = 0;
            bool is_waiting = data_is_dirty(data) && !data->is_local && !data->is_conflicted;
            if (is_waiting && data->torn_error == 0) {
                data_commit(data_ref(data), stored_by_time, data);
            }
        }
    }
}
