/* Continues a commit (commit.c) whose condition has failed.
 *
 * The mount reads the record, follows a forwarding note if the file is not there, and then takes
 * the step that merge_step.c chooses.
 *
 * After a conflict, an attempt takes a read and perhaps an upload before its put. The host that won
 * needs only the put, and could win every time. So an append or a truncation that keeps losing
 * marks the record, which asks other mounts to yield (meta_yield_mark). Its put removes the mark.
 * */
#include "task.h"

#include <errno.h>

#include "base/check.h"
#include "base/hash.h"
#include "client/large/content_local.h"
#include "description.h"
#include "fuse/inode/known.h"
#include "fuse/inode/meta.h"
#include "fuse/op/clock.h"
#include "fuse/op/errors.h"
#include "merge_step.h"

enum {
    YIELDS_MAX = 300,
    CONFLICTS_MAX = 4, /* then it asks the others to yield */
};

/* --- Copying the changes to another version */

static int copy_appends(struct data *data)
{
    struct task *task = data->task;
    for (; task->range < data->changes.appends.count; task->range++) {
        struct range range = data->changes.appends.items[task->range];
        task->offset = task->offset > range.start ? task->offset : range.start;
        int error = buffer_copy(&task->other, &data->buffer, &task->offset, range.end,
                                task->other.size - task->offset);
        if (error != 0) {
            return error;
        }
    }
    return 0;
}

/* Copies the changes into task->other. If other_meta has no version, copies the whole file. */
static int copy_changes(struct data *data)
{
    struct task *task = data->task;
    struct buffer *to = &task->other, *from = &data->buffer;
    if (task->other_meta.version == 0) {
        return buffer_copy(to, from, &task->offset, from->size, 0);
    }
    if (data->changes.kind != DATA_PATCHED) {
        return copy_appends(data);
    }
    CHECK(data->changes.ranges.count > 0);
    for (; task->range < data->changes.ranges.count; task->range++) {
        struct range range = data->changes.ranges.items[task->range];
        task->offset = task->offset > range.start ? task->offset : range.start;
        int error =
            range.end > from->size ? ESTALE : buffer_copy(to, from, &task->offset, range.end, 0);
        error = error == 0 && to->size < range.end ? buffer_resize(to, range.end) : error;
        if (error != 0) {
            return error;
        }
    }
    return 0;
}

/* task->other has the changes that can be kept, and takes the buffer's place. */
static void adopt_rebased(struct data *data)
{
    struct changes *changes = &data->changes;
    bool drops_edits = changes->kind == DATA_EDITED && changes->has_edits;
    if (drops_edits) {
        data_save(data, "conflict");
    }
    if (changes->kind == DATA_PATCHED) {
        data->task->attempts = 0; /* if it gave up, the unlock would drop the changes */
    }
    data_adopt(data);
    if (drops_edits) {
        description_note_dropped(data, false);
        data->task->has_dropped_edits = true;
    }
    if (changes->kind == DATA_EDITED) {
        changes->kind = DATA_APPENDED;
        changes->has_edits = false;
    }
    if (changes->kind == DATA_APPENDED) {
        ranges_clear(&changes->appends);
        ranges_add(&changes->appends, data->base.size, data_size(data));
    }
}

static void rebase(struct data *data)
{
    struct task *task = data->task;
    int error = task->was_replaced ? 0 : copy_changes(data);
    task->resume = error == EAGAIN ? rebase : NULL; /* writes wait meanwhile */
    if (error == EAGAIN) {
        return;
    }
    op_queue_wake(&data->progress);
    if (error != 0) {
        task_end(data, error);
        return;
    }
    if (task->was_replaced) {
        buffer_clear(&task->other);
    } else if (task->other_meta.version != 0) {
        adopt_rebased(data);
    } else {
        buffer_move(&data->buffer, &task->other);
    }
    commit_send(data);
}

/* The file's new chunks were uploaded for another key. Appends are copied to the stored version,
 * whose chunks show readers that it is the same log. After other changes, the whole file is copied.
 * The copy cannot recognize the base, so the base is read under the new key first. Its hash then
 * identifies it, in case another host renames the file or sets attributes during the upload. */
void merge_upload_again(struct data *data)
{
    bool lacks_version = data_needs_base(data) && data->base_version == 0;
    if ((data->changes.kind == DATA_APPENDED || lacks_version) && !data_is_unstored(data)) {
        merge_start(data);
    } else {
        data->task->other_meta.version = 0;
        data->task->offset = 0;
        rebase(data);
    }
}

/* --- Meeting another version */

static void refuse(struct data *data)
{
    data_abandon(data, data->is_in_doubt                 ? "unknown-outcome"
                       : description_has_lost_lock(data) ? "lock-lost"
                                                         : "conflict");
    task_end(data, ESTALE);
}

static void set_in_memory(struct data *data)
{
    CHECK(!data_has_bytes_to_store(data));
    data_merge_attributes(&data->meta.attributes, &data->changes.attributes);
    data->inode->meta.attributes = data->meta.attributes;
    changes_clear(&data->changes);
    data_lose_name(data);
    task_end(data, 0);
}

static uint64_t hash_record(const struct cairn_result *result)
{
    uint64_t seed = hash_u64(result->meta.attributes.form == CAIRN_LARGE);
    return hash_key(seed, span_of(result->value, result->value_size)) | 1;
}

static bool is_base(const struct data *data, const struct cairn_result *result)
{
    const struct cairn_content *content = data->buffer.content;
    return (content != NULL && content_local_is_base(content, result)) ||
           (data->base.record_hash != 0 && data->base.record_hash == hash_record(result)) ||
           (result->meta.attributes.form != CAIRN_LARGE &&
            fingerprint_matches(&data->base, result->value, result->value_size));
}

/* A directory's rename stores files in chunks, and the mount makes an array of such a file when it
 * is edited. Only the bytes can then show that a version is the base. */
static bool may_be_base_in_chunks(const struct data *data, const struct cairn_meta *meta)
{
    return data->changes.kind == DATA_EDITED && meta->attributes.form == CAIRN_LARGE &&
           data->base.is_known && meta->size == data->base.size;
}

static void compare_with_base(struct data *data)
{
    struct task *task = data->task;
    struct buffer *other = &task->other;
    int error = task->was_replaced ? 0 : buffer_make_small(other);
    task->resume = error == EAGAIN ? compare_with_base : NULL; /* writes wait meanwhile */
    if (error == EAGAIN) {
        return;
    }
    op_queue_wake(&data->progress);
    if (error != 0) {
        task_end(data, error);
    } else if (task->was_replaced) {
        buffer_clear(other);
        commit_send(data);
    } else if (!data_is_dropping(data) &&
               fingerprint_matches(&data->base, other->bytes, other->size)) {
        buffer_clear(other);
        data->meta = task->other_meta;
        data->base_version = data->meta.version;
        commit_send(data);
    } else if (data_is_dropping(data) || data->changes.appends.count == 0) {
        refuse(data);
    } else {
        rebase(data);
    }
}

static void decide(struct data *data, struct cairn_result *result, enum merge_found found,
                   enum merge_bytes bytes);

static void meet_version(struct data *data, struct cairn_result *result)
{
    enum data_change kind = data->changes.kind;
    if (kind == DATA_EDITED && data->buffer.content != NULL) {
        content_local_follow_conversion(data->buffer.content, result);
    }
    bool is_same = data_needs_base(data) && is_base(data, result);
    if (is_same && data->buffer.content != NULL) {
        data->base.record_hash = hash_record(result);
    }
    inode_rebind(&data->mount->inodes, data->inode, &result->meta);
    data_handle(data, ON_RECORD_EXISTS);
    enum merge_bytes otherwise =
        may_be_base_in_chunks(data, &result->meta) ? BYTES_UNKNOWN : BYTES_DIFFER;
    decide(data, result, FOUND_SAME_FILE, is_same ? BYTES_EQUAL : otherwise);
}

/* The new file's inode stands for the other host's file from now on. It has no locks, because its
 * first lock waits for this very commit. */
static void join(struct data *data, struct cairn_result *result)
{
    struct inode_table *table = &data->mount->inodes;
    struct inode *inode = data->inode;
    CHECK(data->creation == CREATION_SHARED && !data->is_in_doubt);
    data_handle(data, ON_FILE_JOINED);
    data->base.is_known = false; /* equal bytes do not let edits into another file */
    data->base.record_hash = 0;
    if (inode_child(table, inode->parent, inode->name) == NULL) {
        inode_move(table, inode, inode->parent, inode->name);
    }
    data->meta = result->meta;
    meet_version(data, result);
}

static void refuse_creator(struct data *data, int error)
{
    data_refuse_creator(data, error);
    task_end(data, error);
}

/* Another host's appends may have come after the writes, and so must not be erased by them. */
static bool is_overwritten(const struct data *data, const struct cairn_meta *record)
{
    const struct cairn_meta *base = data->origin.version != 0 ? &data->origin : NULL;
    return description_has_overwritten(data, record->size) &&
           (record->size == 0 || meta_change_since(base, record) != META_APPENDED);
}

static struct merge_facts gather_facts(const struct data *data, const struct cairn_meta *record,
                                       enum merge_found found, enum merge_bytes bytes)
{
    return (struct merge_facts){
        .kind = data->changes.kind,
        .creation = data->creation,
        .has_appends = data->changes.appends.count > 0,
        .has_chunks = data->buffer.content != NULL,
        .is_blank = data_is_blank(data),
        .is_only_emptied = truncation_is_pending(data) && !data->truncation.is_filled,
        .has_edits = data->changes.has_edits,
        .is_dropping = data_is_dropping(data),
        .is_overdue = data_is_overdue(data),
        .is_in_doubt = data->is_in_doubt,
        .has_lost_lock = description_has_lost_lock(data),
        .found = found,
        .bytes = bytes,
        .since_truncation = truncation_compare(data, record),
        .is_overwritten = is_overwritten(data, record),
        .is_seen_version = record->version == data->seen_version,
        .is_special = meta_type(record) != 0 || key_is_marker(record),
        .denies_creator =
            data_is_unstored(data) && found == FOUND_OTHER_FILE && !data_may_join(data, record),
    };
}

static void decide(struct data *data, struct cairn_result *result, enum merge_found found,
                   enum merge_bytes bytes)
{
    struct merge_facts facts = gather_facts(data, &result->meta, found, bytes);
    enum merge_step step = merge_next_step(&facts);
    switch (step) {
    case MERGE_REPLACE:
        data->meta = result->meta;
        data->truncation.is_pending = false;
        /* Covering writes do not cover what is appended from now on. */
        if (facts.kind != DATA_REPLACED) {
            data->truncation = (struct truncation){ .is_pending = true, .is_filled = true };
            truncation_note_record(data);
        }
        data->changes.kind = DATA_REPLACED;
        changes_cover_all(&data->changes);
        commit_send(data);
        break;
    case MERGE_SEND:
        data->meta = result->meta;
        data->base_version = bytes == BYTES_EQUAL ? result->meta.version : data->base_version;
        commit_send(data);
        break;
    case MERGE_REBASE:
        task_take_version(data, result, rebase);
        break;
    case MERGE_COMPARE:
        task_take_version(data, result, compare_with_base);
        break;
    case MERGE_TAKE_APPENDS:
        truncation_take_appends(data, result);
        break;
    case MERGE_RECOGNIZE:
        data->truncation.is_pending = false; /* that record came before the truncation */
        meet_version(data, result);
        break;
    case MERGE_JOIN:
        join(data, result);
        break;
    case MERGE_YIELD:
        data_yield(data, result);
        commit_send(data);
        break;
    case MERGE_GIVE_WAY:
    case MERGE_FAIL_TRUNCATION:
        truncation_give_way(data, step == MERGE_FAIL_TRUNCATION);
        commit_send(data);
        break;
    case MERGE_SET_IN_MEMORY:
        set_in_memory(data);
        break;
    case MERGE_FAIL_EXISTS:
        task_end(data, EEXIST);
        break;
    case MERGE_LOSE_NAME:
        refuse_creator(data, EEXIST);
        break;
    case MERGE_DENY:
        refuse_creator(data, EACCES);
        break;
    case MERGE_REFUSE:
        refuse(data);
        break;
    }
}

/* --- Finding the record */

static void meet_first_creator(struct data *data, struct cairn_result *result)
{
    bool is_free = result->status == CAIRN_NOT_FOUND || key_is_marker(&result->meta);
    if (is_free && data->is_in_doubt) {
        refuse(data);
    } else if (is_free) {
        /* The file "%E" takes the place of its directory's marker. */
        data->meta.version = result->status == 0 ? result->meta.version : 0;
        commit_send(data);
    } else {
        bool is_own = result->meta.id == data->inode->id;
        decide(data, result, is_own ? FOUND_SAME_FILE : FOUND_OTHER_FILE, BYTES_DIFFER);
    }
}

static void resume(struct data *data)
{
    data->task->attempts = 0;
    merge_start(data);
}

static void marked(void *arg, struct cairn_result *result)
{
    struct data *data = arg;
    int status = result->status;
    if (status == 0 || status == CAIRN_CONDITION_FAILED || status == CAIRN_NOT_FOUND) {
        data->task->mark_version = status == 0 ? result->meta.version : 0;
        merge_start(data);
    } else {
        task_end(data, data_errno(status));
    }
}

static void ask_to_yield(struct data *data, const struct cairn_meta *meta)
{
    struct cairn_request mark = {
        .verb = CAIRN_SETATTR,
        .condition = CAIRN_IF_ID,
        .id = meta->id,
        .attributes = { .mask = CAIRN_ATTR_MTIME, .mtime_us = meta_yield_mark(meta) },
        .ctime_us = meta_ctime_us(meta),
    };
    data->task->conflicts = 0;
    task_submit(data, mark, marked);
}

/* Another mount's mark says that it is renaming the file, or that its appends keep losing. A record
 * without an id was not written by a mount, and other clients ignore marks. */
static void arbitrate(struct data *data, struct cairn_result *result)
{
    struct task *task = data->task;
    const struct cairn_meta *meta = &result->meta;
    bool is_marked = meta_asks_to_yield(meta, clock_wall_us(data->mount));
    task->yields = is_marked ? task->yields : 0;
    bool may_starve = data->changes.kind == DATA_APPENDED || truncation_is_pending(data);
    if (is_marked && meta->version != task->mark_version && task->yields++ < YIELDS_MAX) {
        task_yield(data, resume);
    } else if (!is_marked && task->conflicts >= CONFLICTS_MAX && may_starve && meta->id != 0) {
        ask_to_yield(data, meta);
    } else {
        meet_version(data, result);
    }
}

static bool needs_value(const struct data *data)
{
    return data_needs_base(data) || data->task->needs_appends || data_is_blank(data);
}

static void rival_read(void *arg, struct cairn_result *result)
{
    struct data *data = arg;
    struct task *task = data->task;
    bool is_error = result->status != 0 && result->status != CAIRN_NOT_FOUND;
    task->needs_appends |=
        result->status == 0 && truncation_compare(data, &result->meta) == META_APPENDED;
    if (is_error || data_is_local(data)) {
        task_end(data, data_is_local(data) ? 0 : data_errno(result->status));
    } else if (data_follow_inode(data) ||
               (result->status == 0 && result->value == NULL && needs_value(data))) {
        merge_start(data); /* moved, or written to, since the request */
    } else if (data_is_unstored(data)) {
        meet_first_creator(data, result);
    } else if (data_is_found(data, result)) {
        arbitrate(data, result);
    } else if (!task->is_gone) {
        task_locate(data, data->inode, merge_start);
    } else {
        task->is_gone = false;
        decide(data, result, FOUND_NOTHING, BYTES_DIFFER);
    }
}

void merge_start(struct data *data)
{
    if (data->task->locate != NULL && ++data->task->attempts > TASK_ATTEMPTS_MAX) {
        task_end(data, EBUSY);
        return;
    }
    data->task->needs_appends |=
        !data_is_unstored(data) && truncation_compare(data, &data->meta) == META_APPENDED;
    struct cairn_request read = { .verb = needs_value(data) ? CAIRN_GET : CAIRN_GET_META };
    task_submit(data, read, rival_read);
}
