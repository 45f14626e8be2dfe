/* Moves a working copy on to a newer version: one that another host has stored, or a draft.
 *
 * Readers come along if the new version begins with all that they can have seen, as tail -f expects.
 * They also follow a log that this host empties beside an appender. Otherwise they stay behind with
 * the old bytes (description.c, O4).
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
    struct data *old = data_open_copy(data, DATA_OLD_VERSION);
    old->meta = data->meta;
    data_handle(old, ON_LOADED);
    old->shown_number = data->inode->shown_number;
    if (seen_size(data) < data_size(data)) {
        buffer_resize(&data->buffer, seen_size(data));
    }
    buffer_move(&old->buffer, &data->buffer);
    return old;
}

static void leave_readers(struct data *data, bool is_extension)
{
    struct data *old = NULL;
    bool has_locker = false;
    LIST_FOR_SAFE(link, &data->descriptions)
    {
        struct description *description = DESCRIPTION(link);
        if (description->is_superseded ||
            (!is_extension && description_keeps_version(description))) {
            old = old != NULL ? old : split_old_version(data);
            if (description->is_superseded) {
                data_handle(old, ON_NAME_TAKEN);
            }
            description_move(description, old);
        } else {
            has_locker |= description->has_locked;
        }
    }
    /* tail -F notices a new version by its st_ino. Programs that lock a file compare st_ino to find
 * out whether it still has its name, so it stays the same for them. */
    if (old != NULL && (old->naming == NAMING_TAKEN || !has_locker)) {
        data->inode->shown_number =
            old->naming == NAMING_TAKEN ? data->inode->id : old->shown_number + 1;
    }
    data_close(old);
}

/* With `is_followed`, readers come along even if the new version is no extension. */
static void move_on(struct data *data, struct buffer *next, const struct cairn_meta *meta,
                    bool is_extension, bool is_followed)
{
    bool had_bytes = data_is_loaded(data);
    bool has_grown = is_extension && next->size > data_size(data);
    bool is_same = is_extension && next->size == data_size(data) && !data_is_dirty(data);
    if (had_bytes) {
        leave_readers(data, is_extension || is_followed);
    }
    buffer_move(&data->buffer, next);
    data->meta = *meta;
    data->base_version = meta->version;
    data->base = (struct buffer_digest){ .size = meta->size };
    data_handle(data, ON_VERSION_REPLACED);
    data_handle(data, ON_LOADED);
    op_queue_wake(&data->progress);
    if (had_bytes) {
        pages_note_version(data, (has_grown || is_same) && data->mount->outage.began_us == 0);
    }
}

/* --- A stored version */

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

void data_adopt(struct data *data)
{
    struct task *task = data->task;
    if (data_is_loaded(data) && (!task->is_extension || task->other.size != data_size(data))) {
        data_handle(data, ON_OVERWRITTEN);
        pages_note_foreign_version(data, task->is_extension ? seen_size(data) : 0);
    }
    move_on(data, &task->other, &task->other_meta, task->is_extension, false);
}

/* --- A draft */

static bool is_small_extension(struct data *draft, struct data *working)
{
    uint64_t offset = 0;
    return draft->buffer.content == NULL && working->buffer.content == NULL &&
           buffer_compare(&draft->buffer, &working->buffer, &offset, data_size(working)) == 0 &&
           offset == data_size(working);
}

void data_finish_draft(struct data *draft)
{
    struct data *working = data_open(draft->mount, draft->inode);
    CHECK(draft->role == DATA_DRAFT && working->task == NULL);
    struct cairn_meta wanted = draft->meta;
    struct cairn_attributes pending = working->changes.attributes;
    pending.mask &= META_KEPT_BY_PUT;
    data_merge_attributes(&wanted.attributes, &pending);
    data_discard(working);
    data_handle(working, ON_VERSION_REPLACED);
    /* It stays a draft if it was written to meanwhile. So it does if its last close may be yet to
 * come, and another draft could get in between. */
    bool has_others = drafts_end_empty(draft);
    if (!data_is_dirty(draft) && !(has_others && description_has_hidden(draft))) {
        /* Emptying a log that is being written makes no new version for tail -f. The draft may have
         * got the log's next lines already. */
        bool is_followed = (data_size(draft) == 0 || !draft->draft.has_own_bytes) &&
                           description_has_appender(working);
        data_follow_inode(working);
        move_on(working, &draft->buffer, &draft->meta, is_small_extension(draft, working),
                is_followed);
        working->base = draft->base;
        data_handle(working, draft->freshness == FRESHNESS_OUTDATED ? ON_OUTDATED : ON_CONFIRMED);
        working->creator = draft->creator;
        data_handle(draft, ON_UNLOADED);
        LIST_FOR_SAFE(link, &draft->descriptions)
        {
            description_move(DESCRIPTION(link), working);
        }
    }
    if (!meta_has_same_rights(&wanted, &draft->meta) ||
        wanted.attributes.flags != draft->meta.attributes.flags) {
        data_set_attributes(working, &pending); /* they were set after the put was sent */
    }
    data_close(working);
}
