/* Holds back the requests of open files during a rename or a link by this mount. Such a request
 * would name a key that the file may have left by the time it arrives, and a commit would make the
 * rename start again.
 *
 * Closed files must not get their new name before their bytes, so the backlog's files at or below
 * the paused inode are stored first. */
#include "pause.h"

#include <errno.h>

#include "backlog.h"
#include "base/check.h"
#include "description.h"
#include "fuse/op/errors.h"
#include "task.h"

#define PAUSE(link_) container_of(link_, struct file_pause, link)

bool pause_covers(const struct data *data)
{
    LIST_FOR(link, &data->mount->pool.pauses)
    {
        if (PAUSE(link)->is_holding && inode_is_within(data->inode, PAUSE(link)->inode)) {
            return true;
        }
    }
    return false;
}

void pause_note_idle(struct mount *mount)
{
    LIST_FOR(link, &mount->pool.pauses)
    {
        op_queue_wake(&PAUSE(link)->idle);
    }
}

static struct file_pause *pause_of(const struct op *op)
{
    struct list *latest = op->mount->pool.pauses.prev;
    for (; PAUSE(latest)->op != op; latest = latest->prev) {
        CHECK(latest->prev != &op->mount->pool.pauses);
    }
    return PAUSE(latest);
}

static void drain(struct op *op, int error)
{
    struct file_pause *pause = pause_of(op);
    pause->is_holding = error == 0;
    LIST_FOR(link, &op->mount->pool.all)
    {
        const struct data *data = container_of(link, struct data, link);
        if (error == 0 && data->task != NULL && inode_is_within(data->inode, pause->inode)) {
            op->ends_us = task_limit_us(data) > op->ends_us ? task_limit_us(data) : op->ends_us;
            op_queue_wait(op, &pause->idle, OP_UNTIL_DEADLINE, drain);
            return;
        }
    }
    pause->step(op, error);
}

static void commit(struct file_pause *pause, struct data *data, op_step step)
{
    data_ref(data);
    data_close(pause->data);
    pause->data = data;
    op_data(pause->op, data, DATA_COMMIT, step);
}

static void open_file_stored(struct op *op, int error)
{
    /* The writers of dropped changes hear of that themselves. Appends that find no room follow the
     * open file, so that a log can be rotated. */
    const struct data *data = pause_of(op)->data;
    bool is_log = data->changes.kind == DATA_APPENDED && !data_is_unstored(data);
    drain(op, error == ESTALE || (is_log && error_lacks_room(error)) ? 0 : error);
}

static void store_next(struct op *op, int error)
{
    struct file_pause *pause = pause_of(op);
    if (error != 0) {
        pause->step(op, error == ESTALE ? EIO : error);
        return;
    }
    struct data *data = backlog_next(op->mount, pause->inode, &pause->cursor, pause->serial);
    if (data != NULL) {
        commit(pause, data, store_next);
        return;
    }
    if (pause->is_for_closed) {
        pause->step(op, 0);
        return;
    }
    data = pause->inode->data;
    if (data != NULL && data_is_dirty(data)) {
        commit(pause, data, open_file_stored);
    } else {
        drain(op, 0);
    }
}

static void begin(struct op *op, struct file_pause *pause, struct inode *inode, op_step step)
{
    file_resume(op->mount, pause);
    *pause = (struct file_pause){
        .inode = inode_ref(inode), .op = op, .step = step, .serial = op->mount->pool.last_serial
    };
    list_append(&op->mount->pool.pauses, &pause->link);
}

void file_pause(struct op *op, struct file_pause *pause, struct inode *inode, op_step step)
{
    begin(op, pause, inode, step);
    store_next(op, 0);
}

void file_store_closed(struct op *op, struct file_pause *pause, struct inode *inode, op_step step)
{
    begin(op, pause, inode, step);
    pause->is_for_closed = true;
    store_next(op, 0);
}

void file_resume(struct mount *mount, struct file_pause *pause)
{
    if (pause->inode != NULL) {
        list_remove(&pause->link);
        data_close(pause->data);
        inode_unref(&mount->inodes, pause->inode);
        *pause = (struct file_pause){ 0 };
        data_visit_all(mount, data_dispatch);
    }
}
