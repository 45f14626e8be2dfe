/* Holds back the requests of open files during a rename or a link by this mount. Such a request
 * would name a key that the file may have left by the time it arrives, and a commit would make the
 * rename start again. */
#include "pause.h"

#include <errno.h>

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

static void drain(struct op *op, int error)
{
    struct list *latest = op->mount->pool.pauses.prev;
    for (; PAUSE(latest)->op != op; latest = latest->prev) {
        CHECK(latest->prev != &op->mount->pool.pauses);
    }
    struct file_pause *pause = PAUSE(latest);
    /* The writers of dropped changes hear of that themselves. Appends that find no room follow the
     * file, so that a log can be rotated. */
    bool is_log = pause->data != NULL && pause->data->changes.kind == DATA_APPENDED &&
                  !pause->data->is_created;
    error = error == ESTALE || (is_log && error_lacks_room(error)) ? 0 : error;
    pause->is_holding = error == 0;
    LIST_FOR(link, &op->mount->pool.all)
    {
        const struct data *data = container_of(link, struct data, link);
        if (error == 0 && data->task != NULL && inode_is_within(data->inode, pause->inode)) {
            op_queue_wait(op, &pause->idle, OP_UNTIL_KILLED, drain);
            return;
        }
    }
    pause->step(op, error);
}

void file_pause(struct op *op, struct file_pause *pause, struct inode *inode, op_step step)
{
    file_resume(op->mount, pause);
    struct data *data = drafts_or_data_to_change(inode, op->thread);
    *pause = (struct file_pause){ .inode = inode_ref(inode), .op = op, .step = step };
    list_append(&op->mount->pool.pauses, &pause->link);
    if (data != NULL && data_is_dirty(data)) {
        pause->data = data_ref(data);
        op_data(op, data, DATA_COMMIT, drain);
    } else {
        drain(op, 0);
    }
}

void file_resume(struct mount *mount, struct file_pause *pause)
{
    if (pause->inode != NULL) {
        list_remove(&pause->link);
        data_close(pause->data);
        inode_unref(&mount->inodes, pause->inode);
        *pause = (struct file_pause){ 0 };
        data_visit_all(mount, data_pump);
    }
}
