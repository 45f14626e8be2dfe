/* A change takes several steps. So a step only touches the inode, and the records follow before the
 * next reply: first the new ones, then the removals. */
#include "unstored.h"

#include "base/mem.h"
#include "fuse/inode/inode_record.h"
#include "fuse/keeper/ledger.h"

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

void unstored_touch_description(const struct description *description)
{
    description->data->recorded_hash = 0;
    unstored_touch(description->data->mount, description->data->inode);
}

static void put(struct mount *mount, enum ledger_kind kind, struct inode *inode,
                const struct unstored_record *record)
{
    if (!inode->is_recorded) {
        inode_record(&mount->inodes, inode);
    }
    ledger_put(mount->ledger, kind, inode->number, record, sizeof *record);
}

/* As after `exec 9>lock`. With -o writeback, the file's close may have succeeded. */
static bool is_blank(const struct data *data)
{
    return data_size(data) == 0 && (data_is_unstored(data) || data->inode->meta.size == 0) &&
           data->changes.attributes.mask == 0 && !data->changes.is_finished &&
           !data->mount->pool.writeback.is_on;
}

/* Returns false if the inode needs no record. An exclusive create has not returned yet. */
static bool record_changes(struct mount *mount, struct inode *inode)
{
    const struct writers *writers = &inode->writers;
    struct unstored_record record = { .thread = writers->last, .is_blank = true };
    bool is_needed = false;
    for (const struct data *data = NULL; (data = data_next(inode, data)) != NULL;) {
        if (data_needs_commit(data) && (!data_is_exclusive(data) || writers->count > 0)) {
            is_needed = true;
            record.is_blank &= is_blank(data);
            record.is_new |= data_is_unstored(data);
            record.has_edits |= data_is_unstored(data) || data->changes.kind > DATA_APPENDED;
        }
    }
    if (is_needed) {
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
        put(op->mount, LEDGER_UNLINK, inode, &(struct unstored_record){ .thread = op->thread });
    }
}

void unstored_end_unlink(struct mount *mount, const struct inode *inode)
{
    ledger_drop(mount->ledger, LEDGER_UNLINK, inode->number);
}
