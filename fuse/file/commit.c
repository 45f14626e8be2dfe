/* Stores the changes of an open file.
 *
 * A commit is one put or one SETATTR. It is conditional on a version of the file, so it cannot
 * touch a file that has taken the name. If the condition fails, merge_step.c decides.
 *
 * A file that is longer than a chunk is stored in chunks, so that an open, a rename, a link and a
 * listing move none of its bytes. But one that is edited in place stays one value while it fits.
 *
 * A put over the base is a *patch*: it has only the changed ranges (base/patch.h). The nodes refuse
 * that if the base is stored in chunks, and the whole value is sent then. A large file sends the
 * chunks that have changed.
 *
 * Bytes are not stored in a file that another mount owns (lock/owners.c). A writer with a lock has
 * the program's own protocol to rely on, so it looks only for SQLite's locks, which ignore its own.
 *
 * A new file is put if absent, with the ids of its ancestors. rmdir leaves no note that would
 * refuse the put, so the directory is verified afterwards, under a lease from the cache. If it is
 * gone, the file is deleted again.
 *
 * A put of bytes that `write` has accepted has no deadline. The client library sends it again under
 * the same number until the nodes' session table gives its outcome, while the operations that wait
 * for it time out by themselves (data.c). The outcome is unknown only if the nodes have forgotten
 * it. The changes are then *in doubt*, and are stored only over the version that the put named.
 * A new file has none, and is not sent again: another host may have removed it since.
 *
 * An append or a truncation is repeated after a conflict, which a busy host could win every time.
 * So after four failures the mount sets a bit in the file's time, as a rename does (ops/rename.c).
 * Other mounts then wait until its put has removed the bit. */
#include "task.h"

#include <errno.h>

#include "backlog.h"
#include "base/check.h"
#include "base/file_family.h"
#include "base/mem.h"
#include "base/patch.h"
#include "client/file_access.h"
#include "custody.h"
#include "description.h"
#include "fuse/inode/known.h"
#include "fuse/inode/meta.h"
#include "fuse/names/name_cache.h"
#include "fuse/op/clock.h"
#include "fuse/op/errors.h"
#include "fuse/op/own_change.h"
#include "fuse/sys/host.h"
#include "holder.h"
#include "rechunk.h"
#include "writeback.h"

enum {
    GUESSES_MAX = 8,       /* of the version to replace; then the id is the condition */
    LATELY_US = 10 * 1000, /* so soon after an open or a write, a commit counts as simultaneous */
};

static void parent_located(struct data *data);

/* Whether the next commit is likely to be a patch. SQLite edits a journal or a WAL soon after its
 * first sync. */
static bool expects_edits(const struct data *data)
{
    bool is_companion = sqlite_file_of(span_of(data->key, data->key_size)) != SQLITE_DATABASE;
    return data->inode->is_edited || (data->changes.kind != DATA_APPENDED && is_companion);
}

/* If it fails, the file stays one value. */
static void cut_into_chunks(struct data *data)
{
    struct buffer *buffer = &data->buffer;
    if (buffer->content == NULL && buffer->size > buffer->owner->budget->chunk_bytes &&
        data_has_bytes_to_store(data) && !data->task->was_replaced && !expects_edits(data)) {
        buffer_make_large(buffer);
    }
}

void commit_start(struct data *data)
{
    /* A new file must not bring back a directory that was removed since the open. */
    if (data_is_unstored(data) && !data_is_exclusive(data) && data->task->locate == NULL &&
        data->meta.time_us + LATELY_US < clock_wall_us(data->mount)) {
        task_locate(data, data->inode->parent, parent_located);
        return;
    }
    if (data_is_unstored(data)) {
        data->meta.version = 0;
    } else if (!data_needs_base(data) && data->inode->meta.version > data->meta.version) {
        data->meta = data->inode->meta;
    }
    cut_into_chunks(data);
    commit_send(data);
}

/* --- Sending */

/* The attributes of the request. A commit shows the time of the write if anybody could tell. */
static struct cairn_attributes attributes_to_store(const struct data *data, uint64_t *ctime_us)
{
    const struct cairn_attributes *known = &data->meta.attributes;
    struct cairn_attributes attributes =
        data_is_unstored(data) ? *known : (struct cairn_attributes){ 0 };
    if (data_needs_base(data) && (known->mask & CAIRN_ATTR_EXPIRES)) {
        attributes.mask |= CAIRN_ATTR_EXPIRES;
        attributes.expires_at_us = known->expires_at_us;
    }
    if (data_has_write_time(data) && data->mount->knows_nodes_clock &&
        (data->mtime_source == MTIME_SHOWN ||
         data->changed_us + LATELY_US < clock_wall_us(data->mount))) {
        attributes.mask |= CAIRN_ATTR_MTIME;
        attributes.mtime_us = data->changed_us;
        *ctime_us = data->mtime_source == MTIME_SHOWN ? data->changed_us : 0;
    }
    data_merge_attributes(&attributes, &data->changes.attributes);
    if (!data_has_bytes_to_store(data)) {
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
        data_save(data, "directory-removed");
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
    bool is_replacement = was_put && data->changes.kind == DATA_REPLACED;
    bool is_new_entry =
        data_is_unstored(data) && data->key[data->key_size - 1] != '/'; /* not "%E" */
    if (was_put) {
        rechunk_note_put(data);
        writeback_note_put(data, task->sent.size);
        meta->attributes.mask &= META_KEPT_BY_PUT;
        meta->attributes.form = task->sent.is_known ? 0 : CAIRN_LARGE;
        meta->size = task->sent.size;
        data->base = task->sent;
        data->patched_version = task->is_patch ? written->version : 0;
        mount_note_time(data->mount,
                        sent->attributes.mask & CAIRN_ATTR_MTIME ? 0 : written->time_us);
    } else if (!(meta->attributes.mask & CAIRN_ATTR_MTIME)) {
        meta->attributes.mask |= CAIRN_ATTR_MTIME;
        meta->attributes.mtime_us = meta->time_us;
    }
    bool is_outdated = !was_put && (sent->version == 0 || sent->version != data->base_version);
    data_handle(data, is_outdated ? ON_OUTDATED : ON_CONFIRMED);
    data->base_version = is_outdated ? data->base_version : written->version;
    data_merge_attributes(&meta->attributes, &sent->attributes);
    meta->version = written->version;
    meta->time_us = written->time_us;
    meta->id = sent->id;
    meta->ctime_us = sent->ctime_us;
    if (was_put) {
        data->origin = *meta;
        truncation_note_record(data);
    }
    data->seen_version = written->version;
    /* A rewrite whose first bytes came during the put of its empty file is still one. */
    if (is_replacement && meta->size == 0 && data->truncation.is_filled &&
        task->recent.kind == DATA_EDITED) {
        data->truncation.is_pending = true;
        task->recent.kind = DATA_REPLACED;
        changes_cover_all(&task->recent);
    }
    changes_clear(&data->changes);
    data->changes = task->recent;
    task->recent = (struct changes){ 0 };
    data_handle(data, ON_STORED);
    data->overdue_us = data->changes.kind == DATA_CLEAN ? 0 : data->overdue_us;
    backlog_note_stored(data, is_replacement);
    bool has_moved = data_follow_inode(data);
    if (!has_moved) {
        inode_note(data->inode, meta);
        own_change_write(data->mount, data->inode, meta->version);
    }
    description_note_stored(data, data->changes.kind);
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
        /* The directory has stayed where it was, although a note says that it has left. One that
         * has left and come back has another version (names/dir_name.c). */
        data->task->has_outdated_note =
            !data->task->has_moved && data->task->attempts > 1 &&
            data->task->marker_version == inode_marker_version(data->inode->parent);
        data->task->has_moved = false;
        commit_start(data);
    }
}

/* A blank file that has only timed out is sent again. The loser of O_EXCL never is. */
static void note_doubt(struct data *data, bool was_endless)
{
    if (!data->task->was_replaced && !data_is_exclusive(data) &&
        (was_endless || !data_is_blank(data))) {
        data_handle(data, ON_OUTCOME_FORGOTTEN);
        data->seen_version = data->task->other_meta.version;
    }
}

static void sent(void *arg, struct cairn_result *result)
{
    struct data *data = arg;
    struct task *task = data->task;
    int status = result->status;
    bool was_endless = task->endless_us != 0;
    CHECK(task->is_sending);
    task->is_sending = task->is_unowned = false;
    task->endless_us = 0;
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
    } else if (status == CAIRN_UNSUPPORTED && task->is_patch) {
        task->must_be_whole = true;
        commit_send(data);
    } else if (status == CAIRN_EXISTS || status == CAIRN_CONDITION_FAILED ||
               status == CAIRN_NOT_FOUND || (may_stay_unstored && task->conflicts == 0)) {
        task->conflicts++;
        merge_start(data);
    } else if (status == WRITE_GUARD_REFUSED) {
        data_abandon(data, "lock-lost"); /* as after a conflict, only the writers hear of it */
        task_end(data, ESTALE);
    } else {
        if (status == CAIRN_UNKNOWN_OUTCOME && task->sent.size != UINT64_MAX) {
            note_doubt(data, was_endless);
        }
        task_end(data, may_stay_unstored ? 0 : data_errno(status));
    }
}

/* Other requests keep their deadline. Attributes can be set twice. A failed O_EXCL or truncate(2)
 * must not take effect after an outage, and neither must a put that replaces any version. */
static bool must_learn_outcome(const struct data *data, const struct cairn_request *request)
{
    return request->verb == CAIRN_PUT && !data_is_exclusive(data) &&
           (data->writers > 0 || data->closes > 0) &&
           (request->condition == CAIRN_IF_VERSION || request->condition == CAIRN_IF_ABSENT);
}

/* Whether the request puts an array in place of the base. */
static bool puts_over_base(const struct data *data, const struct cairn_request *request)
{
    return request->verb == CAIRN_PUT && data->buffer.content == NULL && !data_is_unstored(data) &&
           request->condition == CAIRN_IF_VERSION && request->version == data->base_version;
}

/* Returns false if the patch would have all bytes of the file, or would be too large. It has all
 * that lies beyond the base, holes too, because the nodes admit it by its size. */
static bool pack_patch(const struct data *data, struct buf *out)
{
    struct ranges ranges = ranges_copy(&data->changes.ranges);
    ranges_add(&ranges, data->base.size, UINT64_MAX);
    ranges_limit(&ranges, 0, data_size(data));
    size_t changed = 0;
    for (size_t i = 0; i < ranges.count; i++) {
        changed += ranges.items[i].end - ranges.items[i].start;
    }
    size_t size = PATCH_HEAD_BYTES + ranges.count * PATCH_RANGE_HEAD_BYTES + changed;
    bool is_patch = changed < data_size(data) && ranges.count <= PATCH_RANGES_MAX &&
                    size <= CAIRN_VALUE_BYTES_MAX;
    if (is_patch) {
        uint8_t *at = patch_pack_head(buf_extend(out, size), data_size(data));
        for (size_t i = 0; i < ranges.count; i++) {
            struct range range = ranges.items[i];
            at = patch_pack_range(
                at, range.start,
                span_of(data->buffer.bytes + range.start, range.end - range.start));
        }
    }
    ranges_clear(&ranges);
    return is_patch;
}

/* Sends the request without the bytes that the nodes have. */
static void submit(struct data *data, struct cairn_request request)
{
    struct buf patch = { 0 };
    data->task->is_patch = false;
    if (puts_over_base(data, &request) && !data->task->must_be_whole) {
        CHECK(data->changes.kind != DATA_CLEAN && data->changes.ranges.count > 0);
        data->task->is_patch = pack_patch(data, &patch);
    }
    if (data->task->is_patch) {
        request.condition = FILE_ACCESS_PATCH;
        request.value = patch.data;
        request.value_size = patch.size;
    }
    task_submit(data, request, sent);
    buf_fini(&patch);
}

static void check_owners(struct data *data);

static void owners_checked(void *arg, int error)
{
    struct data *data = arg;
    data->task->endless_us = 0;
    if (error == ETXTBSY && !data->task->was_replaced) {
        data_abandon(data, "in-use");
    }
    if (error == EAGAIN) {
        task_yield(data, check_owners);
    } else if (error != 0 || data_is_dropping(data)) {
        task_end(data, error == ETXTBSY || data_is_dropping(data) ? ESTALE : error);
    } else {
        data->task->is_unowned = true;
        commit_send(data);
    }
}

static bool is_locked_here(const struct data *data)
{
    return data->ownerships > 0 || lockers_object(data->inode) != NULL;
}

/* A lock must outlast the store (holder.c, H1), so under one the check has no deadline either. */
static void check_owners(struct data *data)
{
    bool is_endless = is_locked_here(data);
    data->task->endless_us = is_endless ? clock_now_us() : 0;
    owner_check_start(&data->task->owners, holder_locks(data->mount),
                      is_endless ? TIMEOUT_NEVER : data->mount->timeout_ms, owners_checked, data);
}

static bool needs_owner_check(struct data *data)
{
    struct task *task = data->task;
    if (!task->is_unowned && data_is_dirty(data) && data->changes.kind != DATA_CLEAN &&
        !data_is_unstored(data) && data->databases == 0 && !owner_is_exclusive_here(data->inode)) {
        owner_check_add_inode(&task->owners, data->mount, data->inode,
                              is_locked_here(data) ? OWNER_FOR_LOCKED_STORE : OWNER_FOR_STORE);
    }
    return task->owners.count > 0;
}

/* What the put does to the stored bytes, for other hosts' readers and truncations. */
static enum meta_change change_to_store(const struct data *data)
{
    if (data->changes.kind == DATA_APPENDED || data_is_blank(data)) {
        return META_APPENDED;
    }
    bool is_rewrite =
        data->changes.kind == DATA_REPLACED || data_size(data) < data->base.size ||
        (data_size(data) > data->base.size && description_has_overwritten(data, data->base.size));
    return is_rewrite ? META_REWRITTEN : META_EDITED;
}

static void describe_change(const struct data *data, struct cairn_request *request)
{
    bool is_known = request->version != 0 && request->version == data->meta.version;
    enum meta_change change = request->verb == CAIRN_SETATTR       ? META_SAME
                              : is_known || data_is_unstored(data) ? change_to_store(data)
                                                                   : META_REWRITTEN;
    bool is_unfinished = change == META_SAME && !data->changes.is_finished
                             ? meta_is_unfinished(&data->meta)
                             : custody_is_unfinished(data);
    meta_describe_change(data->mount->cairn, &request->attributes, is_known ? &data->meta : NULL,
                         change, is_unfinished);
}

/* The rules at the head of this file. */
static void check_request(const struct data *data, const struct cairn_request *request)
{
    bool names_version = request->condition == CAIRN_IF_VERSION && request->version != 0;
    CHECK(!data->task->is_sending && data->task->recent.kind == DATA_CLEAN); /* data.c, I2 */
    CHECK(!data_is_local(data) && data->torn_error == 0 && !data->changes.has_old_pages);
    if (data_is_unstored(data)) {
        CHECK(request->verb == CAIRN_PUT);
        CHECK(names_version || request->condition == CAIRN_IF_ABSENT);
    } else if (data_needs_base(data) || truncation_is_pending(data) || data->is_in_doubt ||
               request->timeout_ms == TIMEOUT_NEVER) {
        CHECK(names_version);
    }
}

void commit_send(struct data *data)
{
    struct task *task = data->task;
    struct cairn_content *content = data->buffer.content;
    uint64_t ancestors[INODE_DEPTH_MAX];
    if (task->was_replaced && !task_outlives_truncation(data)) {
        return;
    }
    if (data->changes.has_old_pages && data_is_dirty(data)) {
        data_abandon(data, "conflict");
        task_end(data, ESTALE);
        return;
    }
    /* After another host's rewrite, any mark is that host's. */
    data->changes.is_finished &= meta_is_unfinished(&data->meta) &&
                                 meta_change_since(&data->origin, &data->meta) != META_REWRITTEN;
    if (task->is_refresh && !data_is_dirty(data) && !data_is_ready(data)) {
        task->is_refresh = false; /* a truncation has given way, and has left no bytes */
        task->attempts = 0;
        load_start(data);
        return;
    }
    if (needs_owner_check(data)) {
        check_owners(data);
        return;
    }
    if (!data_is_dirty(data) || data->torn_error != 0 || ++task->attempts > TASK_ATTEMPTS_MAX) {
        task_end(data, !data_is_dirty(data) ? 0 : data->torn_error != 0 ? data->torn_error : EBUSY);
        return;
    }
    if (data_is_unstored(data) && inode_path_error(data->inode->parent) == ENOENT) {
        task->is_gone = true;
        parent_located(data);
        return;
    }
    if (data_has_bytes_to_store(data) && content != NULL &&
        cairn_content_rename(content, data->key, data->key_size) != 0) {
        merge_upload_again(data);
        return;
    }
    if (data_is_unstored(data) ? data->is_in_doubt
                               : truncation_compare(data, &data->meta) != META_SAME) {
        merge_start(data);
        return;
    }
    struct cairn_request request = {
        .verb = data_has_bytes_to_store(data) ? CAIRN_PUT : CAIRN_SETATTR,
        .condition = CAIRN_IF_VERSION,
        .version = data_needs_base(data) && !data_is_unstored(data) ? data->base_version
                                                                    : data->meta.version,
        .id = data->inode->id,
    };
    request.attributes = attributes_to_store(data, &request.ctime_us);
    if (data_is_unstored(data)) {
        request.condition = request.version == 0 ? CAIRN_IF_ABSENT : CAIRN_IF_VERSION;
        task->marker_version = inode_marker_version(data->inode->parent);
        request.ancestors = ancestors;
        request.ancestor_count =
            task->has_outdated_note ? 0
                                    : inode_ancestors(&data->mount->inodes, data->inode, ancestors);
    } else if (data_is_pinned(data) && data->seen_version == 0) {
        merge_start(data);
        return;
    } else if (data_is_pinned(data)) {
        request.version = data->seen_version;
    } else if (!data_needs_base(data) && !truncation_is_pending(data) &&
               task->attempts > GUESSES_MAX) {
        /* A plain key has a new id after every write. */
        request.condition = data->meta.id != 0 ? CAIRN_IF_ID : CAIRN_IF_PRESENT;
        request.version = 0;
    } else if (request.version == 0) {
        merge_start(data);
        return;
    }
    task->sent = (struct buffer_digest){ .size = UINT64_MAX };
    if (request.verb == CAIRN_PUT) {
        task->sent = buffer_fingerprint(&data->buffer);
        request.value = data->buffer.bytes;
        request.value_size = content != NULL ? 0 : data_size(data);
    }
    describe_change(data, &request);
    task->other_meta = (struct cairn_meta){ .version = request.version,
                                            .attributes = request.attributes,
                                            .id = request.id,
                                            .ctime_us = request.ctime_us };
    if (!data_is_pinned(data)) {
        data->seen_version = request.version;
    }
    request.timeout_ms = must_learn_outcome(data, &request) ? TIMEOUT_NEVER : 0;
    check_request(data, &request);
    task->is_sending = true;
    data->sent_serial = ++data->mount->pool.last_serial;
    data->due_us = data->retry_us = 0;
    submit(data, request);
}
