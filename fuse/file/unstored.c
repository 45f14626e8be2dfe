/* A change takes several steps. So a step only touches
 * the inode, and the records follow before the next reply: first the new ones, then the removals.
 *
 * A writer may have exited by the time of a crash, so its Unix session is noted when it writes. That
 * takes one system call for each open, and one when a file's writer changes. The opener
 * counts as a writer too, because it is the shell in `sudo job >>file`. */
#include "unstored.h"

#include <string.h>

#include "base/mem.h"
#include "fuse/inode/inode_record.h"
#include "fuse/keeper/ledger.h"
#include "fuse/sys/process.h"

void unstored_note_writer(struct mount *mount, struct inode *inode, pid_t thread,
                          const struct description *description)
{
    struct writers *writers = &inode->writers;
    if (mount->ledger == NULL || !file_is_open(inode)) {
        return; /* the change of a closed file is stored before its reply */
    }
    if (description != NULL) {
        writers_add_session(writers, description->opener.session);
    }
    if (thread == 0 || thread != writers->session_thread) {
        writers->session_thread = thread;
        writers_add_session(writers, process_session(thread));
    }
    unstored_touch(mount, inode);
}

/* The kernel picks any description that has mapped the file. */
void unstored_note_page(const struct description *description)
{
    const struct data *data = description->data;
    if (data->mount->ledger == NULL) {
        return;
    }
    LIST_FOR(link, &description->knode->descriptions)
    {
        if (KNODE_DESCRIPTION(link)->access == OPEN_READ_WRITE) {
            writers_add_session(&data->inode->writers, KNODE_DESCRIPTION(link)->opener.session);
        }
    }
    unstored_touch(data->mount, data->inode);
}

void unstored_touch(struct mount *mount, const struct inode *inode)
{
    struct touched *self = &mount->pool.touched;
    if (mount->ledger == NULL ||
        (self->count > 0 && self->numbers[self->count - 1] == inode->number)) {
        return;
    }
    if (self->count == self->capacity) {
        self->capacity = 2 * self->capacity + 16;
        self->numbers = mem_realloc(self->numbers, self->capacity * sizeof *self->numbers);
    }
    self->numbers[self->count++] = inode->number;
}

static void put(struct mount *mount, enum ledger_kind kind, struct inode *inode,
                const struct unstored_record *record)
{
    if (!inode->is_recorded) {
        inode_record(&mount->inodes, inode);
    }
    ledger_put(mount->ledger, kind, inode->number, record,
               offsetof(struct unstored_record, sessions) + record->session_count * sizeof(pid_t));
}

/* As after `exec 9>lock`. With -o writeback, the file's close may have succeeded. */
static bool is_blank(const struct data *data)
{
    return data_size(data) == 0 && (data_is_unstored(data) || data->inode->meta.size == 0) &&
           !data->mount->pool.writeback.is_on;
}

/* Returns false if the inode needs no record. An exclusive create has not returned yet. */
static bool record_changes(struct mount *mount, struct inode *inode)
{
    const struct writers *writers = &inode->writers;
    struct unstored_record record;
    bool is_needed = false;
    memset(&record, 0, offsetof(struct unstored_record, sessions));
    record.is_blank = true;
    for (const struct data *data = NULL; (data = data_next(inode, data)) != NULL;) {
        if (data_needs_commit(data) && (!data_is_exclusive(data) || writers->count > 0)) {
            is_needed = true;
            record.is_blank &= is_blank(data);
        }
    }
    if (is_needed) {
        record.thread = writers->session_thread;
        for (; record.session_count < writers->session_count; record.session_count++) {
            record.sessions[record.session_count] = writers->sessions[record.session_count];
        }
        put(mount, LEDGER_UNSTORED, inode, &record);
    }
    return is_needed;
}

void unstored_settle(struct mount *mount)
{
    struct touched *self = &mount->pool.touched;
    size_t stored_count = 0;
    if (self->count == 0) {
        return;
    }
    ledger_totals(mount->ledger)->dropped_count = mount->pool.dropped_count;
    for (size_t i = 0; i < self->count; i++) {
        struct inode *inode = inode_find(&mount->inodes, self->numbers[i]);
        if (inode == NULL || !record_changes(mount, inode)) {
            self->numbers[stored_count++] = self->numbers[i];
        }
    }
    for (size_t i = 0; i < stored_count; i++) {
        ledger_drop(mount->ledger, LEDGER_UNSTORED, self->numbers[i]);
    }
    self->count = 0;
}

void unstored_begin_unlink(const struct op *op, struct inode *inode)
{
    if (op->mount->ledger != NULL) {
        struct unstored_record record = { .thread = op->thread,
                                          .session_count = 1,
                                          .sessions = { process_session(op->thread) } };
        put(op->mount, LEDGER_UNLINK, inode, &record);
    }
}

void unstored_end_unlink(struct mount *mount, const struct inode *inode)
{
    ledger_drop(mount->ledger, LEDGER_UNLINK, inode->number);
}
