/* Stores the changes of an open file.
 *
 * A commit is one put of the whole value, or one SETATTR. It is conditional on a version of the
 * file, so it cannot touch a file that has taken the name, and a put that timed out cannot land on
 * top of a later one. If the condition fails, the mount reads the record, follows a forwarding note
 * if the file is not there, and then decides by the kind of the changes:
 *
 *   changes      same file, other version      another file has the name    no file has it
 *   attributes   set them                      set them in memory           set them in memory
 *   appended     append to that version        append to that file          ESTALE
 *   patched      copy the written ranges       ESTALE                       ESTALE
 *   edited       ESTALE if the bytes differ    ESTALE                       ESTALE
 *   replaced     replace it                    replace that file            create it, unless empty
 *
 * If edits get ESTALE, the appends among them go on alone.
 *
 * Changes go to another file only if all processes that have this one open may open it (opener.c).
 * Creating a removed file again needs the right to write to its directory.
 *
 * A new file is put if absent, with the ids of its ancestors. If another client was first, a blank
 * file gives way, and otherwise the middle column applies. Both need permission to open the other
 * client's file (creator.c). rmdir leaves no note that would refuse the put, so the directory is
 * verified afterwards, under a lease from the cache. If it is gone, the file is deleted again.
 *
 * After a conflict, an attempt takes a read and perhaps an upload before its put. The host that won
 * needs only the put, and could win every time. So an appender that keeps losing marks the record,
 * which asks other mounts to yield (meta_yield_mark). Its put removes the mark.
 *
 * A put with an unknown outcome is remembered by its fingerprint, so that the next commit does not
 * take it for another client's change, and appends nothing twice. A file in chunks has no
 * fingerprint, so its appended bytes are compared instead. If that put was to create the file, the
 * next commit first locates the file by its id: another host may have renamed it.
 *
 * Equal bytes are no proof, because another host may have appended the same line. Only the put's
 * modification time or its chunks are. Without proof the bytes are not appended again, and a writer
 * that has had no error for them gets EIO from fsync or close.
 */
#include "task.h"

#include <errno.h>

#include "base/check.h"
#include "base/mem.h"
#include "description.h"
#include "fuse/inode/known.h"
#include "fuse/inode/meta.h"
#include "fuse/op/clock.h"
#include "fuse/op/errors.h"
#include "fuse/op/own_change.h"
#include "writeback.h"

enum {
    ATTEMPTS_MAX = 64, /* then EBUSY */
    YIELDS_MAX = 300,
    DEFEATS_MAX = 4,       /* then an appender asks the others to yield */
    GUESSES_MAX = 8,       /* of the version to replace; then the id is the condition */
    LATELY_US = 10 * 1000, /* so soon after an open or a write, a commit counts as simultaneous */
};

static void send(struct data *data);
static void read_rival(struct data *data);
static void rebase(struct data *data);
static void parent_located(struct data *data);

static bool needs_base(const struct data *data)
{
    return data->changes.kind != DATA_CLEAN && data->changes.kind != DATA_REPLACED;
}

static bool has_bytes_to_store(const struct data *data)
{
    return data->changes.kind != DATA_CLEAN || data->is_created;
}

static void new_file_located(struct data *data)
{
    struct task *task = data->task;
    if (task->is_gone) {
        task->is_gone = task->has_moved = false;
        send(data);
    } else if (data_is_blank(data) && data->unknown[data->unknown_count - 1].size == 0) {
        struct cairn_meta found = data->inode->meta;
        data_yield(data, &found);
        send(data);
    } else {
        data->is_created = false;
        read_rival(data);
    }
}

static void fenced(void *arg, struct cairn_result *result)
{
    struct data *data = arg;
    if (result->status == CAIRN_NOT_FOUND || result->status == CAIRN_CONDITION_FAILED) {
        task_locate(data, data->inode, new_file_located);
    } else {
        task_end(data, data_errno(result->status));
    }
}

/* Finds out whether a put with an unknown outcome has created the file. That put may still be on
 * its way, so a write whose condition cannot hold goes first. Unless an older write is unanswered,
 * that raises the session's lowest number, and the partition refuses the put (store/session.h). */
static void seek_new_file(struct data *data)
{
    struct cairn_request fence = { .verb = CAIRN_SETATTR,
                                   .condition = CAIRN_IF_VERSION,
                                   .version = UINT64_MAX,
                                   .attributes.mask = CAIRN_ATTR_MODE };
    task_submit(data, fence, fenced);
}

void commit_start(struct data *data)
{
    /* A new file must not bring back a directory that was removed since the open. */
    if (data->is_created && !data->is_exclusive && data->task->locate == NULL &&
        data->meta.time_us + LATELY_US < clock_wall_us(data->mount)) {
        task_locate(data, data->inode->parent, parent_located);
        return;
    }
    if (data->is_created) {
        data->meta.version = 0;
    } else if (!needs_base(data) && data->inode->meta.version > data->meta.version) {
        data->meta = data->inode->meta;
    }
    if (data->is_created && !data->is_exclusive && data->unknown_count > 0) {
        seek_new_file(data);
    } else {
        send(data);
    }
}

/* --- Sending */

/* The attributes of the request. A commit shows the time of the write if anybody could tell. */
static struct cairn_attributes attributes_to_store(const struct data *data, uint64_t *ctime_us)
{
    const struct cairn_attributes *known = &data->meta.attributes;
    struct cairn_attributes attributes = data->is_created ? *known : (struct cairn_attributes){ 0 };
    if (needs_base(data) && (known->mask & CAIRN_ATTR_EXPIRES)) {
        attributes.mask |= CAIRN_ATTR_EXPIRES;
        attributes.expires_at_us = known->expires_at_us;
    }
    /* The time identifies a put of appends that their writer may not be waiting for. */
    bool needs_proof =
        data->changes.appends.count > 0 && (data->is_in_background || data->readers > 0);
    if (data->changed_us != 0 && data->mount->knows_nodes_clock &&
        (data->is_time_shown || needs_proof ||
         data->changed_us + LATELY_US < clock_wall_us(data->mount))) {
        attributes.mask |= CAIRN_ATTR_MTIME;
        attributes.mtime_us = data->changed_us;
        *ctime_us = data->is_time_shown ? data->changed_us : 0;
    }
    struct cairn_attributes pending = data_pending_attributes(data);
    data_merge_attributes(&attributes, &pending);
    if (!has_bytes_to_store(data)) {
        setattr_keep_time(&attributes, &data->meta);
    }
    return attributes;
}

/* If the record is not there, it has gone along with its directory. */
static void taken_back(void *arg, struct cairn_result *result)
{
    struct data *data = arg;
    if (result->status == CAIRN_NOT_FOUND || result->status == CAIRN_CONDITION_FAILED) {
        task_end(data, 0);
    } else {
        int error = result->status == 0 ? ESTALE : data_errno(result->status);
        data_refuse_creator(data, error);
        task_end(data, error);
    }
}

/* The file must not stay in an implicit directory, which lacks the removed one's mode and owner. */
static void parent_verified(void *arg, int error)
{
    struct data *data = arg;
    struct cairn_request deletion = { .verb = CAIRN_DELETE,
                                      .condition = CAIRN_IF_VERSION,
                                      .version = data->task->other_meta.version };
    if (error == ESTALE) {
        task_submit(data, deletion, taken_back);
    } else {
        task_end(data, 0); /* it is stored, even if the check has failed */
    }
}

static void stored(struct data *data, const struct cairn_meta *written)
{
    struct task *task = data->task;
    struct cairn_meta *meta = &data->meta;
    const struct cairn_meta *sent = &task->other_meta;
    bool was_put = task->sent.size != UINT64_MAX;
    bool is_new_entry = data->is_created && data->key[data->key_size - 1] != '/'; /* not "%E" */
    if (was_put) {
        writeback_note_put(data, task->sent.size);
        meta->attributes.mask &= META_KEPT_BY_PUT;
        meta->attributes.form = task->sent.is_known ? 0 : CAIRN_LARGE;
        meta->size = task->sent.size;
        data->base = task->sent;
        data->withheld_mode =
            sent->attributes.mode == data->withheld_mode ? 0 : data->withheld_mode;
        data->unknown_count = 0;
        mount_note_time(data->mount,
                        sent->attributes.mask & CAIRN_ATTR_MTIME ? 0 : written->time_us);
    } else if (!(meta->attributes.mask & CAIRN_ATTR_MTIME)) {
        meta->attributes.mask |= CAIRN_ATTR_MTIME;
        meta->attributes.mtime_us = meta->time_us;
    }
    data->is_outdated = !was_put && (sent->version == 0 || sent->version != data->base_version);
    data->base_version = data->is_outdated ? data->base_version : written->version;
    data_merge_attributes(&meta->attributes, &sent->attributes);
    meta->version = written->version;
    meta->time_us = written->time_us;
    meta->id = sent->id;
    meta->ctime_us = sent->ctime_us;
    data->is_created = data->is_exclusive = data->is_late = false;
    changes_clear(&data->changes);
    data->changes = task->recent;
    task->recent = (struct changes){ 0 };
    data->changed_us = data->changes.kind == DATA_CLEAN ? 0 : data->changed_us;
    bool has_moved = data_follow_inode(data);
    if (!has_moved) {
        inode_note(data->inode, meta);
        /* Other processes could not read a draft when the kernel reported its writes. */
        own_change_write(data->mount, data->inode, data->role == DATA_DRAFT ? 0 : meta->version);
    }
    description_note_stored(data, data->changes.kind);
    for (struct data *draft = data->inode->copies; draft != NULL; draft = draft->next_copy) {
        draft->is_created = false;
    }
    if (data->role == DATA_DRAFT && was_put) {
        data_finish_draft(data);
    }
    if (is_new_entry && !has_moved) {
        task->other_meta.version = written->version;
        locate_start(task_locator(task), data->mount, data->inode->parent, parent_verified, data);
    } else {
        task_end(data, 0);
    }
}

static void parent_located(struct data *data)
{
    if (data->task->is_gone) {
        data_refuse_creator(data, ESTALE);
        task_end(data, ESTALE);
    } else {
        /* The directory is where it was, although a note says that it has left. */
        data->task->has_outdated_note = !data->task->has_moved && data->task->attempts > 1;
        data->task->has_moved = false;
        commit_start(data);
    }
}

/* Any of these puts can be the one that has landed, so none is forgotten. */
static void note_unknown(struct data *data, const struct buffer_digest *put)
{
    const struct buffer_digest *last =
        data->unknown_count > 0 ? &data->unknown[data->unknown_count - 1] : NULL;
    if (last == NULL || last->size != put->size || last->hash != put->hash) {
        data->unknown = mem_realloc(data->unknown, (data->unknown_count + 1) * sizeof *put);
        data->unknown[data->unknown_count++] = *put;
        description_note_unknown(data);
    }
}

static void sent(void *arg, struct cairn_result *result)
{
    struct data *data = arg;
    struct task *task = data->task;
    int status = result->status;
    task->is_sending = false;
    if (status == 0) {
        stored(data, &result->meta);
        return;
    }
    changes_clear(&task->recent);
    op_queue_wake(&data->progress);
    /* A refresh needs no room, but it needs the merge, and the refusal can hide the conflict. */
    bool may_stay_unstored = task->is_refresh && error_lacks_room(data_errno(status));
    if (status == CAIRN_MOVED) {
        task_locate(data, data->inode->parent, parent_located);
    } else if (status == CAIRN_EXISTS || status == CAIRN_CONDITION_FAILED ||
               status == CAIRN_NOT_FOUND || (may_stay_unstored && task->defeats == 0)) {
        task->defeats++;
        read_rival(data);
    } else {
        if (status == CAIRN_UNKNOWN_OUTCOME && task->sent.size != UINT64_MAX) {
            note_unknown(data, &task->sent);
        }
        task_end(data, may_stay_unstored ? 0 : data_errno(status));
    }
}

/* The file's new chunks were uploaded for another key. Appends are copied to the stored version,
 * whose chunks show readers that it is the same log. After other changes, the whole file is copied. */
static void upload_again(struct data *data)
{
    if (data->changes.kind == DATA_APPENDED && !data->is_created) {
        read_rival(data);
    } else {
        data->task->other_meta.version = 0;
        data->task->offset = 0;
        rebase(data);
    }
}

static void send(struct data *data)
{
    struct task *task = data->task;
    struct cairn_content *content = data->buffer.content;
    uint64_t ancestors[INODE_DEPTH_MAX];
    if (task->was_replaced) {
        task_end(data, 0); /* the changes are superseded, and their replacement is not whole yet */
        return;
    }
    if (!data_is_dirty(data) || data->torn_error != 0 || ++task->attempts > ATTEMPTS_MAX) {
        task_end(data, !data_is_dirty(data) ? 0 : data->torn_error != 0 ? data->torn_error : EBUSY);
        return;
    }
    if (data->is_created && inode_path_error(data->inode->parent) == ENOENT) {
        task->is_gone = true;
        parent_located(data);
        return;
    }
    if (has_bytes_to_store(data) && content != NULL &&
        cairn_content_rename(content, data->key, data->key_size) != 0) {
        upload_again(data);
        return;
    }
    struct cairn_request request = {
        .verb = has_bytes_to_store(data) ? CAIRN_PUT : CAIRN_SETATTR,
        .condition = CAIRN_IF_VERSION,
        .version = needs_base(data) && !data->is_created ? data->base_version : data->meta.version,
        .id = data->inode->id,
    };
    request.attributes = attributes_to_store(data, &request.ctime_us);
    if (data->is_created) {
        request.condition = request.version == 0 ? CAIRN_IF_ABSENT : CAIRN_IF_VERSION;
        request.ancestors = ancestors;
        request.ancestor_count =
            task->has_outdated_note ? 0
                                    : inode_ancestors(&data->mount->inodes, data->inode, ancestors);
    } else if (!needs_base(data) && task->attempts > GUESSES_MAX) {
        /* A plain key has a new id after every write. */
        request.condition = data->meta.id != 0 ? CAIRN_IF_ID : CAIRN_IF_PRESENT;
        request.version = 0;
    } else if (request.version == 0) {
        read_rival(data);
        return;
    }
    task->sent = (struct buffer_digest){ .size = UINT64_MAX };
    if (request.verb == CAIRN_PUT) {
        task->sent = buffer_fingerprint(&data->buffer);
        task->sent.mtime_us =
            request.attributes.mask & CAIRN_ATTR_MTIME ? request.attributes.mtime_us : 0;
        request.value = data->buffer.bytes;
        request.value_size = content != NULL ? 0 : data_size(data);
    }
    task->other_meta = (struct cairn_meta){ .version = request.version,
                                            .attributes = request.attributes,
                                            .id = request.id,
                                            .ctime_us = request.ctime_us };
    task->is_sending = true;
    task_submit(data, request, sent);
}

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
    send(data);
}

/* --- Meeting another version */

static void refuse(struct data *data)
{
    data->is_conflicted = true;
    task_end(data, ESTALE);
}

/* The file is gone. Its attributes can still be set, as those of an unlinked file on a disk. */
static void refuse_bytes(struct data *data)
{
    if (has_bytes_to_store(data)) {
        refuse(data);
        return;
    }
    data_merge_attributes(&data->meta.attributes, &data->changes.attributes);
    data->inode->meta.attributes = data->meta.attributes;
    changes_clear(&data->changes);
    data_lose_name(data);
    task_end(data, 0);
}

static bool has_time_of(const struct cairn_meta *meta, const struct buffer_digest *put)
{
    return put->mtime_us != 0 && (meta->attributes.mask & CAIRN_ATTR_MTIME) &&
           meta->attributes.mtime_us == put->mtime_us;
}

static void note_landed(struct data *data, const struct buffer_digest *put, bool is_proven)
{
    if (!is_proven) {
        description_note_guess(data);
    }
    data->base = *put;
    ranges_limit(&data->changes.appends, put->size, UINT64_MAX);
}

/* Whether the value is the base. A put of ours with an unknown outcome that it shows to have been
 * applied becomes the base first. The latest such put counts. */
static bool is_base(struct data *data, const struct cairn_result *result)
{
    const struct cairn_content *content = data->buffer.content;
    int relation = content != NULL ? cairn_content_compare(content, result) : CAIRN_CONTENT_OTHER;
    for (unsigned i = data->unknown_count; i-- > 0;) {
        bool is_sent = relation == CAIRN_CONTENT_SENT && result->meta.size == data->unknown[i].size;
        if (is_sent || fingerprint_begins(&data->unknown[i], result)) {
            note_landed(data, &data->unknown[i],
                        is_sent || has_time_of(&result->meta, &data->unknown[i]));
            data->unknown_count = 0;
            break;
        }
    }
    return relation >= CAIRN_CONTENT_SAME ||
           (result->value_size == data->base.size && fingerprint_begins(&data->base, result));
}

/* Finds the puts with an unknown outcome that fingerprints cannot show: those whose appends are in
 * task->other, in the same place. task->range counts the puts that are done. */
static void find_landed_appends(struct data *data)
{
    struct task *task = data->task;
    const struct ranges *appends = &data->changes.appends;
    bool has_chunks = data->buffer.content != NULL || task->other.content != NULL;
    int error = 0;
    for (; has_chunks && !task->was_replaced && task->range < data->unknown_count &&
           appends->count > 0;
         task->range++) {
        const struct buffer_digest *put = &data->unknown[task->range];
        uint64_t start = appends->items[0].start;
        if (put->size <= start) {
            continue;
        }
        task->offset = task->offset > start ? task->offset : start;
        error = buffer_compare(&task->other, &data->buffer, &task->offset, put->size);
        if (error != 0 || task->offset != put->size) {
            break;
        }
        note_landed(data, put, has_time_of(&task->other_meta, put));
    }
    task->resume = error == EAGAIN ? find_landed_appends : NULL; /* writes wait meanwhile */
    if (error == 0) {
        task->offset = task->range = 0;
        rebase(data);
    } else if (error != EAGAIN) {
        task_end(data, error);
    }
}

static void meet_version(struct data *data, struct cairn_result *result)
{
    enum data_change kind = data->changes.kind;
    bool is_same = needs_base(data) && is_base(data, result);
    inode_rebind(&data->mount->inodes, data->inode, &result->meta);
    data->is_created = false;
    if (data->is_conflicted || description_has_lost_lock(data) ||
        (kind == DATA_EDITED && !is_same && data->changes.appends.count == 0)) {
        refuse(data);
    } else if ((needs_base(data) && !is_same) ||
               (kind == DATA_APPENDED && data->buffer.content != NULL)) {
        task_take_version(data, result, find_landed_appends);
    } else {
        data->meta = result->meta;
        data->base_version = is_same ? result->meta.version : data->base_version;
        send(data);
    }
}

static void meet_successor(struct data *data, struct cairn_result *result)
{
    enum data_change kind = data->changes.kind;
    if ((data->changes.appends.count == 0 && kind != DATA_REPLACED) ||
        meta_type(&result->meta) != 0 || key_is_marker(&result->meta)) {
        refuse_bytes(data);
    } else if ((data->is_created || data->is_late) && !data_may_join(data, &result->meta)) {
        data_refuse_creator(data, EACCES);
        task_end(data, EACCES);
    } else if (!openers_may_follow(data, &result->meta)) {
        refuse_bytes(data);
    } else {
        data->is_late |= data->is_created;
        data->is_new = false;
        data->unknown_count = 0;
        data->base.is_known = false; /* equal bytes do not let edits into another file */
        data_succeed(data, &result->meta);
        meet_version(data, result);
    }
}

static void meet_first_creator(struct data *data, struct cairn_result *result)
{
    if (result->status == CAIRN_NOT_FOUND || key_is_marker(&result->meta)) {
        /* The file "%E" takes the place of its directory's marker. */
        data->meta.version = result->status == 0 ? result->meta.version : 0;
        send(data);
    } else if (data->is_exclusive) {
        task_end(data, EEXIST);
    } else if (data->must_be_first && result->meta.id != data->inode->id) {
        data_refuse_creator(data, EEXIST);
        task_end(data, EEXIST);
    } else if (data_is_blank(data) && meta_type(&result->meta) == 0) {
        if (data_may_join(data, &result->meta)) {
            data_yield(data, &result->meta);
            send(data);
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
    data->is_created = true;
    data->is_covered = data->must_be_first = false;
    send(data);
}

/* The file was deleted, or renamed without a note. */
static void meet_nothing(struct data *data)
{
    bool is_linked = data->inode->parent == data->mount->inodes.linked;
    if (data->changes.kind != DATA_REPLACED) {
        refuse_bytes(data);
    } else if (data_size(data) == 0 || is_linked || data->task->has_moved) {
        data->is_local = true; /* as if it had been deleted just after this commit */
        task_end(data, 0);
    } else {
        create_again(data);
    }
}

static void directory_located(struct data *data)
{
    data->task->is_gone = true;
    data->task->has_moved = false;
    read_rival(data);
}

/* A file that is gone can continue under its name, but only in its own directory. */
static void file_located(struct data *data)
{
    if (data->task->is_gone && !data->task->has_moved) {
        task_locate(data, data->inode->parent, directory_located);
    } else {
        read_rival(data);
    }
}

static void resume(struct data *data)
{
    data->task->attempts = 0;
    read_rival(data);
}

static void marked(void *arg, struct cairn_result *result)
{
    struct data *data = arg;
    int status = result->status;
    if (status == 0 || status == CAIRN_CONDITION_FAILED || status == CAIRN_NOT_FOUND) {
        data->task->mark_version = status == 0 ? result->meta.version : 0;
        read_rival(data);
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
    data->task->defeats = 0;
    task_submit(data, mark, marked);
}

/* Another mount's mark says that it is renaming the file, or that its appends keep losing. A record
 * without an id was not written by a mount, and other clients ignore marks. */
static void take_turn(struct data *data, struct cairn_result *result)
{
    struct task *task = data->task;
    const struct cairn_meta *meta = &result->meta;
    bool is_marked = meta_asks_to_yield(meta, clock_wall_us(data->mount));
    task->yields = is_marked ? task->yields : 0;
    if (is_marked && meta->version != task->mark_version && task->yields++ < YIELDS_MAX) {
        task_yield(data, resume);
    } else if (!is_marked && task->defeats >= DEFEATS_MAX && data->changes.kind == DATA_APPENDED &&
               meta->id != 0) {
        ask_to_yield(data, meta);
    } else {
        meet_version(data, result);
    }
}

static void rival_read(void *arg, struct cairn_result *result)
{
    struct data *data = arg;
    struct task *task = data->task;
    bool is_error = result->status != 0 && result->status != CAIRN_NOT_FOUND;
    if (is_error || data->is_local) {
        task_end(data, data->is_local ? 0 : data_errno(result->status));
    } else if (data_follow_inode(data) ||
               (result->status == 0 && result->value == NULL && needs_base(data))) {
        read_rival(data); /* moved, or written to, since the request */
    } else if (data->is_created) {
        meet_first_creator(data, result);
    } else if (data_is_found(data, result)) {
        take_turn(data, result);
    } else if (!task->is_gone) {
        task_locate(data, data->inode, file_located);
    } else if (result->status == 0 && !task->has_moved) {
        task->is_gone = false;
        meet_successor(data, result);
    } else {
        task->is_gone = false;
        meet_nothing(data);
    }
}

static void read_rival(struct data *data)
{
    if (data->task->locate != NULL && ++data->task->attempts > ATTEMPTS_MAX) {
        task_end(data, EBUSY);
        return;
    }
    struct cairn_request read = { .verb = needs_base(data) ? CAIRN_GET : CAIRN_GET_META };
    task_submit(data, read, rival_read);
}
