/* Decides what becomes of a commit (commit.c) whose condition has failed.
 *
 * The mount reads the record, follows a forwarding note if the file is not there, and then decides
 * by the kind of the changes:
 *
 *   changes     same file, other version     another file has the name   no file has it
 *   attributes  set them                     set them in memory          set them in memory
 *   appended    append to that version       append to that file         ESTALE
 *   patched     copy the written ranges      ESTALE                      ESTALE
 *   edited      ESTALE if the bytes differ   ESTALE                      ESTALE
 *   replaced    replace it                   replace that file           create it
 *
 * An empty replacement is dropped in the last two columns: its truncation came first, and has left
 * nothing to keep. So it is in the first column if the file was written since its open (commit.c).
 * An appender's draft first takes the appends in another version (draft.c).
 *
 * Changes that get ESTALE are saved (data_abandon). The appends among such edits go on alone.
 *
 * *Overdue* changes (data.h) get ESTALE in the last two columns, and in the first if they are a
 * replacement: whatever is there may have been written after their close. Changes *in doubt* get
 * ESTALE everywhere, because any other version may or may not contain them.
 *
 * Changes go to another file only if all processes that have this one open may open it (opener.c).
 * Creating a removed file again needs the right to write to its directory.
 *
 * If another client was first to store a new file, a blank file gives way, and otherwise the middle
 * column applies. Both need permission to open the other client's file (creator.c).
 *
 * After a conflict, an attempt takes a read and perhaps an upload before its put. The host that won
 * needs only the put, and could win every time. So an appender that keeps losing marks the record,
 * which asks other mounts to yield (meta_yield_mark). Its put removes the mark. */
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

enum {
    YIELDS_MAX = 300,
    CONFLICTS_MAX = 4, /* then an appender asks the others to yield */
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
    if (changes->kind == DATA_EDITED) {
        data_save(data, "conflict");
    }
    data_adopt(data);
    if (changes->kind == DATA_EDITED) {
        description_note_dropped(data, false);
        data->task->has_dropped_edits = true;
        changes->kind = DATA_APPENDED;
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

/* The file is gone. Its attributes can still be set, as those of an unlinked file on a disk. */
static void refuse_bytes(struct data *data)
{
    if (data_has_bytes_to_store(data)) {
        refuse(data);
        return;
    }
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
    if (error != 0 || task->was_replaced) {
        task_end(data, error);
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

/* Whether the changes may be stored over this version of their file, or be merged into it. */
static bool may_meet(const struct data *data, const struct cairn_meta *meta)
{
    return !data_is_pinned(data) || meta->version == data->seen_version;
}

/* Whether the changes may go to another file than their own. A log that is still open follows its
 * name. So do the appends to a new file, which has no predecessor. */
static bool may_change_file(const struct data *data)
{
    bool is_log = data->changes.kind == DATA_APPENDED &&
                  (data_is_unstored(data) || description_has_appender(data));
    return !data->is_in_doubt && (is_log || !data_is_overdue(data));
}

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
    data_end_creation(data, &result->meta);
    bool is_unsure = !is_same && may_be_base_in_chunks(data, &result->meta);
    if (data_is_dropping(data) || description_has_lost_lock(data) ||
        !may_meet(data, &result->meta) ||
        (kind == DATA_EDITED && !is_same && !is_unsure && data->changes.appends.count == 0)) {
        refuse(data);
    } else if (is_unsure) {
        task_take_version(data, result, compare_with_base);
    } else if (data->draft.has_origin) {
        changes_cover_all(&data->changes);
        draft_take_appends(data, result, commit_send);
    } else if ((data_needs_base(data) && !is_same) ||
               (kind == DATA_APPENDED && data->buffer.content != NULL)) {
        task_take_version(data, result, rebase);
    } else {
        data->meta = result->meta;
        data->base_version = is_same ? result->meta.version : data->base_version;
        commit_send(data);
    }
}

static void meet_successor(struct data *data, struct cairn_result *result)
{
    enum data_change kind = data->changes.kind;
    if ((data->changes.appends.count == 0 && kind != DATA_REPLACED) || !may_change_file(data) ||
        meta_type(&result->meta) != 0 || key_is_marker(&result->meta)) {
        refuse_bytes(data);
    } else if ((data_is_unstored(data) || data_has_joined(data)) &&
               !data_may_join(data, &result->meta)) {
        data_refuse_creator(data, EACCES);
        task_end(data, EACCES);
    } else if (!openers_may_follow(data, &result->meta)) {
        refuse_bytes(data);
    } else {
        data_handle(data, data_is_unstored(data) ? ON_FILE_JOINED : ON_VERSION_REPLACED);
        data->base.is_known = false; /* equal bytes do not let edits into another file */
        data->base.record_hash = 0;
        data_succeed(data, &result->meta);
        meet_version(data, result);
    }
}

static void meet_first_creator(struct data *data, struct cairn_result *result)
{
    if (result->status == CAIRN_NOT_FOUND || key_is_marker(&result->meta)) {
        /* The file "%E" takes the place of its directory's marker. */
        data->meta.version = result->status == 0 ? result->meta.version : 0;
        commit_send(data);
    } else if (data_is_exclusive(data)) {
        task_end(data, EEXIST);
    } else if (data_is_promised(data) && result->meta.id != data->inode->id) {
        data_refuse_creator(data, EEXIST);
        task_end(data, EEXIST);
    } else if (data_is_blank(data) && meta_type(&result->meta) == 0) {
        if (data_may_join(data, &result->meta)) {
            data_yield(data, result);
            commit_send(data);
        } else {
            data_refuse_creator(data, EACCES);
            task_end(data, EACCES);
        }
    } else {
        (result->meta.id == data->inode->id ? meet_version : meet_successor)(data, result);
    }
}

/* Only root can create a file in another user's name. */
static void create_again(struct data *data)
{
    const struct inode *parent = data->inode->parent;
    const struct creator *creator = &data->creator;
    struct cairn_meta meta = { .attributes = data_show(data).attributes, .id = inode_draw_id() };
    struct stat directory, file;
    mount_stat(data->mount, parent, &parent->meta, &directory);
    mount_stat(data->mount, data->inode, &meta, &file);
    if (!creator_may_create(creator, &directory)) {
        refuse(data);
        return;
    }
    meta.attributes.mask &= META_RIGHTS;
    if (creator->uid != 0 && creator->uid != file.st_uid) {
        meta.attributes = (struct cairn_attributes){
            .mask = META_RIGHTS,
            .mode = file.st_mode & 0777,
            .uid = creator->uid,
            .gid = directory.st_mode & S_ISGID ? directory.st_gid : creator->gid,
        };
    }
    data_succeed(data, &meta);
    data_handle(data, ON_RECORD_MISSING);
    commit_send(data);
}

/* The file was deleted, or renamed without a note. */
static void meet_nothing(struct data *data)
{
    bool is_linked = data->inode->parent == data->mount->inodes.linked;
    if (data->changes.kind != DATA_REPLACED || !may_change_file(data)) {
        refuse_bytes(data);
    } else if (is_linked || data->task->has_moved) {
        data_handle(data, ON_MADE_LOCAL); /* as if it had been deleted just after this commit */
        task_end(data, 0);
    } else {
        create_again(data);
    }
}

static void directory_located(struct data *data)
{
    data->task->is_gone = true;
    data->task->has_moved = false;
    merge_start(data);
}

/* A file that is gone can continue under its name, but only in its own directory. */
static void file_located(struct data *data)
{
    if (data->task->is_gone && !data->task->has_moved) {
        task_locate(data, data->inode->parent, directory_located);
    } else {
        merge_start(data);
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
    bool is_appender = data->changes.kind == DATA_APPENDED || data->draft.has_origin;
    if (is_marked && meta->version != task->mark_version && task->yields++ < YIELDS_MAX) {
        task_yield(data, resume);
    } else if (!is_marked && task->conflicts >= CONFLICTS_MAX && is_appender && meta->id != 0) {
        ask_to_yield(data, meta);
    } else {
        meet_version(data, result);
    }
}

static bool needs_value(const struct data *data)
{
    return data_needs_base(data) || data->draft.has_origin || data_is_blank(data);
}

static void rival_read(void *arg, struct cairn_result *result)
{
    struct data *data = arg;
    struct task *task = data->task;
    bool is_error = result->status != 0 && result->status != CAIRN_NOT_FOUND;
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
        task_locate(data, data->inode, file_located);
    } else if (draft_is_empty(data) && !data_is_dropping(data)) {
        draft_drop(data);
        task_end(data, 0);
    } else if (result->status == 0 && !task->has_moved) {
        task->is_gone = false;
        meet_successor(data, result);
    } else {
        task->is_gone = false;
        meet_nothing(data);
    }
}

void merge_start(struct data *data)
{
    if (data->task->locate != NULL && ++data->task->attempts > TASK_ATTEMPTS_MAX) {
        task_end(data, EBUSY);
        return;
    }
    struct cairn_request read = { .verb = needs_value(data) ? CAIRN_GET : CAIRN_GET_META };
    task_submit(data, read, rival_read);
}
