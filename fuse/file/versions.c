/* Moves a working copy on to a newer version that another client has stored.
 *
 * Readers come along after appends and edits, and after a rewrite that begins with all that they can
 * have seen. After any other rewrite they stay behind with the old bytes, unless the file has a
 * writer or a lock holder here (description.c, O2).
 *
 * The lists of chunks show whether two versions of a large file differ before the last chunk. An
 * append can replace that chunk just as an edit does, so its bytes and the tail are compared. */
#include <errno.h>

#include "base/check.h"
#include "description.h"
#include "fuse/inode/meta.h"
#include "pages.h"
#include "task.h"

/* Readers never see unstored appends (ops/io.c). */
static uint64_t seen_size(const struct data *data)
{
    return data->changes.kind == DATA_APPENDED ? data->base.size : data_size(data);
}

static struct data *split_old_version(struct data *data)
{
    struct data *old = data_open_old(data);
    old->meta = data->meta;
    old->was_loaded = data->was_loaded;
    data_handle(old, data_is_loaded(data) ? ON_LOADED : ON_UNLOADED);
    old->shown_number = data->inode->shown_number;
    if (seen_size(data) < data_size(data)) {
        buffer_resize(&data->buffer, seen_size(data));
    }
    buffer_move(&old->buffer, &data->buffer);
    return old;
}

static void leave_readers(struct data *data)
{
    struct data *old = split_old_version(data);
    LIST_FOR_SAFE(link, &data->descriptions)
    {
        description_move(DESCRIPTION(link), old);
    }
    data->inode->shown_number = old->shown_number + 1; /* tail -F notices a new version by that */
    data_close(old);
}

/* Waits to repeat `step` after EAGAIN. Otherwise the comparison has ended at task->offset. */
static void end_step(struct data *data, task_step step, int error)
{
    struct task *task = data->task;
    task->resume = error == EAGAIN ? step : NULL; /* writes wait meanwhile */
    if (error != EAGAIN) {
        task->is_extension = error == 0 && task->offset == seen_size(data);
        task->offset = 0;
        op_queue_wake(&data->progress);
        task->taken(data);
    }
}

static void compare(struct data *data);

/* The nodes have freed the old last chunk while its reader was idle. Its checksum is only the second
 * choice, because it misses edits of records that end with their own CRC32C. */
static void compare_checksum(struct data *data)
{
    struct task *task = data->task;
    int error = buffer_checksum(&task->other, &task->offset, task->last.end, &task->checksum);
    if (error == 0 && task->checksum == task->last.checksum) {
        compare(data);
    } else {
        end_step(data, compare_checksum, error != 0 ? error : ESTALE);
    }
}

static void compare(struct data *data)
{
    struct task *task = data->task;
    int error = buffer_compare(&task->other, &data->buffer, &task->offset, seen_size(data));
    if (error == ESTALE && task->offset < task->last.end) {
        task->offset = task->last.start;
        task->checksum = 0;
        compare_checksum(data);
    } else {
        end_step(data, compare, error);
    }
}

/* A host that only appends to a log need not fetch the chunks that other hosts replace. */
static bool may_be_read(const struct data *data)
{
    LIST_FOR(link, &data->descriptions)
    {
        const struct description *description = DESCRIPTION(link);
        if (!description_can_write(description) || description->access == OPEN_READ_WRITE) {
            return true;
        }
    }
    return data->ownerships > 0;
}

/* All chunks are fetched only for readers or owners of a short file, which a host may just have cut
 * into chunks. */
static bool is_worth_comparing(const struct data *data)
{
    bool has_chunks = data->buffer.content != NULL || data->task->other.content != NULL;
    return !has_chunks ||
           (data->readers + data->ownerships > 0 && seen_size(data) <= CAIRN_VALUE_BYTES_MAX);
}

void task_take_version(struct data *data, struct cairn_result *result, task_step taken)
{
    struct task *task = data->task;
    const struct cairn_content *content = data->buffer.content;
    task->other_meta = result->meta;
    task->offset = task->range = 0;
    task->taken = taken;
    /* Readers have seen the base, unless there are edits. */
    bool shows_base = data->changes.kind == DATA_CLEAN || data->changes.kind == DATA_APPENDED;
    int relation = shows_base && content != NULL ? cairn_content_compare(content, result)
                                                 : CAIRN_CONTENT_OTHER;
    bool may_have_grown = relation == CAIRN_CONTENT_GROWN;
    task->is_extension = relation == CAIRN_CONTENT_SAME || relation == CAIRN_CONTENT_SENT;
    task->last = may_have_grown ? content_local_last_chunk(content, result)
                                : (struct content_last_chunk){ 0 };
    int error = buffer_take(&task->other, result);
    if (error != 0) {
        task_end(data, error);
    } else if (data_is_loaded(data) && !task->is_extension &&
               (may_have_grown ? may_be_read(data) : is_worth_comparing(data))) {
        task->offset = task->last.same_size;
        compare(data);
    } else {
        taken(data);
    }
}

/* A crash has taken the bytes, so only the records can be compared. */
static void compare_records(struct data *data)
{
    enum meta_change change = meta_change_since(&data->origin, &data->task->other_meta);
    if (change != META_SAME) {
        pages_note_foreign_version(data, change == META_APPENDED ? data->origin.size : 0);
    }
    if (change == META_REWRITTEN) {
        description_refuse_editors(data);
    }
}

void data_adopt(struct data *data)
{
    struct task *task = data->task;
    const struct cairn_meta *meta = &task->other_meta;
    bool had_bytes = data_was_seen(data);
    bool has_grown = task->is_extension && task->other.size > data_size(data);
    bool has_same_bytes = task->is_extension && task->other.size == data_size(data);
    bool keeps_pages = (has_grown || (has_same_bytes && !data_is_dirty(data))) &&
                       data->mount->outage.began_us == 0;
    if (had_bytes && !data_is_loaded(data)) {
        compare_records(data);
    } else if (had_bytes && !has_same_bytes) {
        data_handle(data, ON_OVERWRITTEN);
        pages_note_foreign_version(data, task->is_extension ? seen_size(data) : 0);
    }
    bool is_rewritten = had_bytes && meta_change_since(&data->origin, meta) == META_REWRITTEN;
    if (is_rewritten && !has_same_bytes && meta->size > 0) {
        description_overtake_rewrites(data);
    }
    if (is_rewritten && data->readers > 0 && data->writers == 0 && !task->is_extension) {
        leave_readers(data);
    }
    buffer_move(&data->buffer, &task->other);
    data->meta = data->origin = *meta;
    data->was_loaded = false;
    data->base_version = meta->version;
    data->base = (struct buffer_digest){ .size = meta->size };
    data_handle(data, ON_VERSION_REPLACED);
    data_handle(data, ON_LOADED);
    op_queue_wake(&data->progress);
    if (had_bytes) {
        pages_note_version(data, keeps_pages);
    }
}
