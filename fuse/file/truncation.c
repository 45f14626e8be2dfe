/* A truncation to nothing is stored with the bytes that follow it, so that other hosts and
 * interfaces see a rewrite whole. Until then it is *pending*, and remembers the record that it has
 * emptied. Its put is always conditional, because whatever another client writes meanwhile comes
 * after it:
 *
 *   that client has   the truncating description has written nothing   it has written
 *   appended          only the new bytes stay                          they follow ours
 *   edited            ESTALE                                           ESTALE, and ours are saved
 *   rewritten         that version stays                               ours replaces it, whole
 *
 * merge_step.c applies this table. Only the bytes of the truncating description make a rewrite.
 * Otherwise a local edit would erase another host's rewrite.
 *
 * Storing the truncation at once would be simpler. But other hosts, watches and the history would
 * then get an empty file for every `>`. */
#include "task.h"

#include <errno.h>

#include "base/check.h"
#include "base/mem.h"
#include "description.h"
#include "fuse/sys/host.h"
#include "pages.h"

void truncation_begin(struct data *data)
{
    CHECK(data->changes.kind == DATA_REPLACED && data_size(data) == 0);
    data->truncation = (struct truncation){ .is_pending = true };
    if (!data_is_unstored(data)) {
        data->truncation.has_record = true;
        data->truncation.record = data->inode->meta;
        data->truncation.settled_size = data->inode->meta.size;
    }
}

void truncation_note_record(struct data *data)
{
    data->truncation.has_record = true;
    data->truncation.record = data->meta;
    data->truncation.settled_size = data->meta.size;
}

bool truncation_is_pending(const struct data *data)
{
    return data->changes.kind == DATA_REPLACED && data->truncation.is_pending;
}

bool truncation_is_idle(const struct data *data)
{
    return truncation_is_pending(data) && !data->truncation.is_filled && data_is_dirty(data) &&
           !data_is_unstored(data) && !data_is_dropping(data);
}

enum meta_change truncation_compare(const struct data *data, const struct cairn_meta *record)
{
    const struct truncation *self = &data->truncation;
    return truncation_is_pending(data)
               ? meta_change_since(self->has_record ? &self->record : NULL, record)
               : META_SAME;
}

bool truncation_is_behind(const struct data *data)
{
    return data != NULL && truncation_is_idle(data) &&
           truncation_compare(data, &data->inode->meta) != META_SAME;
}

uint64_t truncation_find_appends(const struct data *data)
{
    const struct changes *changes = &data->changes;
    bool has_only_appends =
        !data->truncation.is_filled && !changes->has_edits && changes->appends.count > 0;
    return has_only_appends ? changes->appends.items[0].start : data_size(data);
}

void truncation_give_way(struct data *data, bool is_refused)
{
    struct changes *changes = &data->changes;
    CHECK(truncation_is_pending(data));
    if (is_refused) {
        char *path = knode_find_path(data->mount, data->inode);
        host_log(LOG_WARNING, "file not emptied path=%s reason=written-since-open", path);
        mem_free(path);
    }
    description_end_truncation(data, is_refused);
    if (changes->appends.count > 0 || (changes->has_edits && data_size(data) > 0)) {
        /* No version matches this base, so they meet the record as after any conflict. */
        changes->kind = DATA_EDITED;
        data->base = (struct buffer_digest){ 0 };
        data->base_version = 0;
        return;
    }
    /* Anybody's chmod may be waiting for this commit (ops/attr.c). */
    struct cairn_attributes mode = changes->attributes;
    mode.mask &= CAIRN_ATTR_MODE;
    data_discard(data);
    if (mode.mask != 0) {
        data_set_attributes(data, &mode);
    }
}

/* --- Other hosts' appends. task->other is the stored file. */

/* settled_size counts what is taken, so an error leaves nothing to undo. */
static int add_at_end(struct data *data)
{
    struct buffer *stored = &data->task->other;
    uint64_t *taken = &data->truncation.settled_size;
    return buffer_copy(&data->buffer, stored, taken, stored->size, data_size(data) - *taken);
}

/* Builds the result in task->joined, whose size tells how far that has got. */
static int add_before(struct data *data, uint64_t place)
{
    struct buffer *joined = &data->task->joined, *stored = &data->task->other;
    uint64_t taken = data->truncation.settled_size, added = stored->size - taken;
    uint64_t offset = joined->size;
    int error = buffer_copy(joined, &data->buffer, &offset, place, 0);
    if (error == 0) {
        offset = taken + joined->size - place;
        error = buffer_copy(joined, stored, &offset, stored->size, place - taken);
    }
    if (error == 0) {
        offset = joined->size - added;
        error = buffer_copy(joined, &data->buffer, &offset, data_size(data), added);
    }
    if (error == 0) {
        buffer_move(&data->buffer, joined);
        ranges_clear(&data->changes.appends);
        ranges_add(&data->changes.appends, place + added, data_size(data));
    }
    return error;
}

static void take_appends(struct data *data)
{
    struct task *task = data->task;
    uint64_t place = truncation_find_appends(data);
    int error = task->was_replaced         ? 0
                : place == data_size(data) ? add_at_end(data)
                                           : add_before(data, place);
    task->resume = error == EAGAIN ? take_appends : NULL; /* writes wait meanwhile */
    if (error == EAGAIN) {
        return;
    }
    op_queue_wake(&data->progress);
    pages_note_change(data, NULL, false);
    buffer_clear(&task->other);
    buffer_clear(&task->joined);
    if (error != 0) {
        task_end(data, error);
        return;
    }
    if (!task->was_replaced) {
        truncation_note_record(data);
    }
    commit_send(data);
}

void truncation_take_appends(struct data *data, struct cairn_result *result)
{
    CHECK(truncation_compare(data, &result->meta) == META_APPENDED);
    data->meta = result->meta;
    int error = buffer_take(&data->task->other, result);
    if (error != 0) {
        task_end(data, error);
    } else {
        take_appends(data);
    }
}
