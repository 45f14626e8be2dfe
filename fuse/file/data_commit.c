/* How changed bytes get into the cluster.
 *
 * A commit is one put of the whole value; its condition depends on how the bytes came about:
 *
 *   replaced   (truncated to nothing first)       the last writer wins: if the version is the one that was looked up; else
 *                                                 if it is the newest
 *   appended   (only written behind the end)      if the version is the one read; else the new value is read, the tail put
 *                                                 behind it, and the put repeated
 *   changed    (everything else)                  if the version is the one read, or its value still is the
 *                                                 same: others set a mode or a time; else ESTALE
 *
 * A file that was created here is put if absent. Where another client was faster, what was appended
 * goes behind its value, what was written after truncation replaces it, and a file that nothing was
 * written to is the other's. All three need permission to open the other client's file (creator.c).
 */
#include "data_core.h"

#include <errno.h>
#include <string.h>

#include "fuse/op/op.h"

enum {
    ATTEMPTS_MAX = 64, /* of putting a tail behind a value that keeps changing; then EBUSY */
    WRITTEN_LATELY_US = 10 * 1000, /* the record's own time will do */
    PLACES_MAX = 8, /* of replacing one that keeps changing; then whatever stands there */
};

/* What a put leaves of the attributes that it doesn't name. */
static const uint32_t kept_by_put =
    CAIRN_ATTR_MODE | CAIRN_ATTR_UID | CAIRN_ATTR_GID | CAIRN_ATTR_FLAGS;

/* A commit failed: its changes stand open again, below those that came since. */
static void restore_sent(struct data *data)
{
    struct cairn_attributes attributes = data->sent_attributes;
    data->change = data->sent_change > data->change ? data->sent_change : data->change;
    data_merge_attributes(&attributes, &data->attributes);
    data->attributes = attributes;
    data->sent_change = DATA_CLEAN;
    data->sent_attributes = (struct cairn_attributes){ 0 };
    data->base_hash = data->sent_base_hash;
}

/* What the record says now, as far as it can be known from here. */
static void take_attributes(struct data *data)
{
    struct cairn_attributes *known = &data->meta.attributes;
    if (data->is_put_sent) {
        known->mask &= kept_by_put;
    } else if (!(known->mask & CAIRN_ATTR_MTIME)) {
        known->mask |= CAIRN_ATTR_MTIME;
        known->mtime_us = data->meta.time_us;
    }
    data_merge_attributes(known, &data->sent_attributes);
}

static void tell_committed(const struct data *data)
{
    if (data->pool->committed != NULL) {
        data->pool->committed(data->pool, data->inode);
    }
}

static void take_committed(struct data *data, uint64_t version, uint64_t time_us)
{
    tell_committed(data);
    take_attributes(data);
    data->meta.version = data->base_version = version;
    data->meta.time_us = time_us;
    data->meta.size = data->base_size = data->sent_size;
    data->sent_change = DATA_CLEAN;
    data->sent_attributes = (struct cairn_attributes){ 0 };
    data->is_created = data->is_late = data->is_conflicted = false;
    data->unknown_count = 0;
    data_end_draft(data);
    if (data->change == DATA_CLEAN) {
        data->changed_us = 0;
    }
    data_finish_first(data, 0);
}

void data_commit_landed(struct data *data, bool is_there)
{
    if (is_there) {
        take_committed(data, data->landed.version, data->landed.time_us);
        return;
    }
    restore_sent(data);
    data_leave(data);
    data_finish_first(data, ESTALE);
}

/* Finds out whether a put of unknown outcome was applied: what is there is what it sent, or begins
 * with it when we only appended. The longest counts. Returns its index, or -1. */
static int find_ours(const struct data *data, const struct cairn_result *result)
{
    if (data->content != NULL || result->meta.attributes.form == CAIRN_LARGE) {
        bool is_sent = data_compare_large(data, result) == CAIRN_CONTENT_SENT;
        return is_sent ? (int)data->unknown_count - 1 : -1;
    }
    for (int i = (int)data->unknown_count - 1; i >= 0; i--) {
        size_t size = data->unknown[i].size;
        bool is_whole = data->unknown[i].count == data->change_count && result->value_size == size;
        if ((is_whole || data->change == DATA_APPENDED) && size <= result->value_size &&
            memcmp(result->value, data->bytes, size) == 0) {
            return i;
        }
    }
    return -1;
}

/* Puts our tail behind the value that another client wrote. */
static int rebase(struct data *data, struct cairn_result *result)
{
    size_t tail_size = data->size - data->base_size;
    if (data->content != NULL || result->meta.attributes.form == CAIRN_LARGE ||
        result->value_size + tail_size > CAIRN_VALUE_BYTES_MAX) {
        return data_rebase_large(data, result);
    }
    int error = data_reserve(data, result->value_size + tail_size);
    if (error != 0) {
        return error;
    }
    memmove(data->bytes + result->value_size, data->bytes + data->base_size, tail_size);
    memcpy(data->bytes, result->value, result->value_size);
    data->size = result->value_size + tail_size;
    data->base_size = result->value_size;
    data->base_version = result->meta.version;
    data->meta = result->meta;
    data->is_created = false;
    data->unknown_count = 0;
    return 0;
}

/* The record is another one, but the value is what our changes rest on. */
static void take_base(struct data *data, const struct cairn_result *result)
{
    data->base_version = result->meta.version;
    data->meta = result->meta;
    data->is_created = false;
    data->unknown_count = 0;
}

static void refuse(struct data *data)
{
    data->is_conflicted = true;
    data_finish_first(data, ESTALE);
}

/* Another client made a symbolic link or the like under the name: it stays. */
static bool is_no_file(const struct cairn_result *result)
{
    return result->status == 0 && meta_type(&result->meta) != 0;
}

/* Another client stored the name first, and the creator has no permission to use that file. */
static bool is_forbidden(const struct data *data, const struct cairn_result *result)
{
    return (data->is_created || data->is_late) && result->status == 0 &&
           !key_is_marker(&result->meta) && data->pool->may_adopt != NULL &&
           !data->pool->may_adopt(data->pool, data, &result->meta);
}

/* The descriptor keeps its own bytes, as if the file had been deleted, and close(2) fails. */
static void forbid(struct data *data)
{
    data_leave(data);
    data->is_lost = true;
    data_finish_first(data, EACCES);
}

/* The changes that are found to have been applied are no changes any more; what was appended since
 * is. */
static void take_ours(struct data *data, struct cairn_result *result, size_t size)
{
    if (data->size > size) {
        data->base_size = size;
        data->attributes = (struct cairn_attributes){ 0 };
        return;
    }
    data->change = DATA_CLEAN;
    data->attributes = (struct cairn_attributes){ 0 };
    data_adopt(data, result);
    data->is_created = data->is_conflicted = false;
}

/* Another client created the file, too, and nothing was written to ours. Attributes that were set
 * since, a time by touch, still are to be. */
static void yield_created(struct data *data, struct cairn_result *result)
{
    data->change = DATA_CLEAN;
    data->is_created = false;
    data_adopt(data, result);
}

/* A folder's hidden marker ("a/", shown as "a/%E") is no file, and a new one takes its place. */
static bool is_marker(const struct data *data, const struct cairn_meta *theirs)
{
    return data->is_created && data->key[data->key_size - 1] == '/' &&
           (theirs->attributes.mask & CAIRN_ATTR_FLAGS) &&
           (theirs->attributes.flags & CAIRN_FLAG_DIRECTORY);
}

static void find_place(struct data *data);

/* Another client created the file first: it is replaced, and keeps its mode and owner. */
static void replace_created(struct data *data)
{
    data->is_created = data->has_meta = false;
    data->is_late = true;
    find_place(data);
}

/* The value that stands in the way of our changes, or nothing: decides what becomes of them. */
static void reconcile(struct data *data, struct cairn_result *result)
{
    int error = 0;
    if (is_no_file(result)) {
        refuse(data);
        return;
    }
    data->has_place = result->status == 0 && is_marker(data, &result->meta);
    data->place_version = result->meta.version;
    if (data->has_place && ++data->attempts <= ATTEMPTS_MAX) {
        data_start_commit(data);
        return;
    }
    bool is_gone = result->status == CAIRN_NOT_FOUND;
    int ours = is_gone ? -1 : find_ours(data, result);
    if (ours >= 0) {
        take_ours(data, result, data->unknown[ours].size);
    } else if (is_forbidden(data, result)) {
        forbid(data);
        return;
    } else if (!is_gone && data->is_created && data->size == 0) {
        yield_created(data, result);
    }
    if (!data_is_dirty(data)) {
        data_finish_first(data, 0);
    } else if (++data->attempts > ATTEMPTS_MAX) {
        data_finish_first(data, EBUSY);
    } else if ((is_gone && data->is_created) || data->change == DATA_CLEAN) {
        data_start_commit(data);
    } else if (data->is_created && data->change == DATA_REPLACED) {
        replace_created(data);
    } else if (!is_gone && data->change == DATA_CHANGED && data_is_base(data, result)) {
        take_base(data, result);
        data_start_commit(data);
    } else if (is_gone || data->change != DATA_APPENDED) {
        refuse(data);
    } else if ((error = rebase(data, result)) == EAGAIN) {
        /* It commits by itself. */
    } else if (error != 0) {
        data_finish_first(data, error);
    } else {
        data_start_commit(data);
    }
}

static void start_reconcile(struct data *data);

static void searched(struct data *data, int error)
{
    data->state = DATA_IDLE;
    if (error != 0 && error != ENOENT) {
        data_finish_first(data, error);
    } else {
        start_reconcile(data);
    }
    data_end_request(data);
}

/* Only written behind its end, as logs are, and what is there doesn't begin with what we know: it may have
 * another name. A change in the middle could get into a copy that somebody made before he replaced the file. */
static bool may_be_moved(const struct data *data, const struct cairn_result *result)
{
    bool is_log = data->change == DATA_APPENDED ||
                  (data->change == DATA_CHANGED && !data->base_hash.is_known);
    return is_log && !data->is_created && data->base_size > 0 && !data->has_searched &&
           (result->status == CAIRN_NOT_FOUND || !data_is_continued(data, result));
}

static void reconcile_done(void *arg, struct cairn_result *result)
{
    struct data *data = arg;
    data->state = DATA_IDLE;
    if (result->status == 0 && data_wait_for_mover(data, &result->meta, start_reconcile)) {
        /* Later. */
    } else if (result->status != 0 && result->status != CAIRN_NOT_FOUND) {
        data_finish_first(data, data_errno(result->status));
    } else if (may_be_moved(data, result)) {
        data->has_searched = true;
        data->state = DATA_RECONCILING;
        data_find_moved(data_ref(data), result->status == 0 ? &result->meta : NULL, searched);
    } else {
        reconcile(data, result);
    }
    data_end_request(data);
}

static void start_reconcile(struct data *data)
{
    struct cairn_request request = { .verb = CAIRN_GET, .attributes.form = CAIRN_LARGE };
    data_submit(data, &request, DATA_RECONCILING, reconcile_done);
}

/* --- Replacing */

static void place_found(void *arg, struct cairn_result *result)
{
    struct data *data = arg;
    data->state = DATA_IDLE;
    if (result->status == 0 && data_wait_for_mover(data, &result->meta, find_place)) {
        /* Later. */
    } else if (result->status != 0 && result->status != CAIRN_NOT_FOUND) {
        data_finish_first(data, data_errno(result->status));
    } else if (is_no_file(result)) {
        refuse(data);
    } else if (is_forbidden(data, result)) {
        forbid(data);
    } else {
        data->has_place = true;
        data->place_version = result->status == 0 ? result->meta.version : 0;
        data_start_commit(data);
    }
    data_end_request(data);
}

static void find_place(struct data *data)
{
    data_submit(data, &(struct cairn_request){ .verb = CAIRN_GET_META }, DATA_RECONCILING,
                place_found);
}

/* What the lookup before the open found is mostly still there. False: it was on its way to somewhere else. */
static bool guess_place(struct data *data)
{
    static const struct cairn_meta nothing;
    const struct cairn_meta *seen =
        data->inode->has_meta ? &data->inode->meta : &nothing;
    const struct cairn_meta *known = data->has_meta ? &data->meta : &nothing;
    known = seen->version > known->version ? seen : known;
    data->has_place = !data_is_moving(known);
    data->place_version = known->version;
    return data->has_place;
}

static void note_unknown(struct data *data)
{
    if (data->unknown_count == DATA_UNKNOWN_MAX) {
        data->unknown_count--;
    }
    data->unknown[data->unknown_count].count = data->sent_count;
    data->unknown[data->unknown_count++].size = data->sent_size;
}

static void commit_done(void *arg, struct cairn_result *result)
{
    struct data *data = arg;
    data->state = DATA_IDLE;
    if (result->status == 0) {
        bool is_now = data->is_put_sent && !(data->sent_attributes.mask & CAIRN_ATTR_MTIME);
        if (is_now && data->pool->note_time != NULL) {
            data->pool->note_time(data->pool, result->meta.time_us);
        }
        if (!data_look_for_folder(data, &result->meta)) {
            take_committed(data, result->meta.version, result->meta.time_us);
        }
        data_end_request(data);
        return;
    }
    restore_sent(data);
    bool may_be_marker = data->key[data->key_size - 1] == '/';
    if (result->status == CAIRN_EXISTS && data->change == DATA_REPLACED && data->size > 0 &&
        !may_be_marker) {
        replace_created(data);
    } else if (result->status == CAIRN_NOT_FOUND && data->change == DATA_REPLACED) {
        /* An empty draft has nothing to replace. Its node may be that of a file which is only being
         * made here, and whose lock others hold: it keeps its name. */
        if (!data->is_draft) {
            data_leave(data);
        }
        data_finish_first(data, 0);
    } else if (result->status == CAIRN_CONDITION_FAILED && data->change == DATA_REPLACED &&
               !data->is_created) {
        data->attempts++;
        find_place(data);
    } else if (result->status == CAIRN_CONDITION_FAILED || result->status == CAIRN_EXISTS) {
        start_reconcile(data);
    } else {
        if (result->status == CAIRN_UNKNOWN_OUTCOME || result->status == CAIRN_CANCELLED) {
            note_unknown(data);
        }
        data_finish_first(data, data_errno(result->status));
    }
    data_end_request(data);
}

/* The attributes alone, of a record that another client has changed: that change is not taken for read. */
static void commit_attributes_apart_done(void *arg, struct cairn_result *result)
{
    struct data *data = arg;
    data->state = DATA_IDLE;
    if (result->status == CAIRN_CONDITION_FAILED) {
        restore_sent(data);
        data->attempts++;
        find_place(data);
        data_end_request(data);
        return;
    }
    if (result->status != 0) {
        restore_sent(data);
    } else {
        data->sent_attributes = (struct cairn_attributes){ 0 };
        data_note_version(data, 0);
        tell_committed(data);
    }
    data_finish_first(data,
                      result->status == CAIRN_NOT_FOUND ? ESTALE : data_errno(result->status));
    data_end_request(data);
}

static void commit_attributes_done(void *arg, struct cairn_result *result)
{
    struct data *data = arg;
    data->sent_size = data->base_size;
    if (result->status == CAIRN_CONDITION_FAILED) {
        commit_attributes_apart_done(arg, result);
    } else {
        commit_done(arg, result);
    }
}

static void set_condition(const struct data *data, struct cairn_request *request)
{
    bool rests_on_place =
        data->change == DATA_REPLACED || (data->change == DATA_CLEAN && data->has_place);
    if (data->is_created && data->has_place) {
        request->condition = CAIRN_IF_VERSION;
        request->version = data->place_version;
    } else if (data->is_created) {
        request->condition = CAIRN_IF_ABSENT;
    } else if (!rests_on_place) {
        request->condition = CAIRN_IF_VERSION;
        request->version = data->base_version;
    } else if (data->place_version != 0 && data->attempts < PLACES_MAX) {
        request->condition = CAIRN_IF_VERSION;
        request->version = data->place_version;
    } else if (data->size == 0 || data->change == DATA_CLEAN) {
        /* Truncating makes no file. */
        request->condition = CAIRN_IF_PRESENT;
    } else if (data_is_content(data)) {
        /* Nor does writing, where the last of several names is gone: nobody would find it. */
        request->condition = CAIRN_IF_PRESENT;
    }
}

/* What changes bytes of a file leaves its end as it is; what replaces the file makes one that stays. */
static void keep_end(struct data *data)
{
    const struct cairn_attributes *known = &data->meta.attributes;
    bool is_changed = data->change != DATA_CLEAN && data->change != DATA_REPLACED;
    if (is_changed && !data->is_created && known->mask & CAIRN_ATTR_EXPIRES &&
        !(data->attributes.mask & CAIRN_ATTR_EXPIRES)) {
        data->attributes.mask |= CAIRN_ATTR_EXPIRES;
        data->attributes.expires_at_us = known->expires_at_us;
    }
}

/* It was written some time ago, and is to say so. */
static void date_write(struct data *data)
{
    const struct mount *mount = mount_of_pool(data->pool);
    bool is_dated = data->attributes.mask & CAIRN_ATTR_MTIME;
    if (data->change != DATA_CLEAN && !is_dated && data->changed_us != 0 && clock_is_nodes(mount) &&
        data->changed_us + WRITTEN_LATELY_US < clock_wall_us(mount)) {
        data->attributes.mask |= CAIRN_ATTR_MTIME;
        data->attributes.mtime_us = data->changed_us;
    }
}

void data_start_commit(struct data *data)
{
    bool is_replacing = data->change == DATA_REPLACED && !data->is_created;
    if (is_replacing && !data->has_place && !guess_place(data)) {
        find_place(data);
        return;
    }
    bool is_moving =
        !data->is_created && data->attempts == 0 && data->has_meta && data_is_moving(&data->meta);
    if (is_moving && data->change == DATA_APPENDED) {
        start_reconcile(data);
        return;
    }
    if (is_moving && data->change == DATA_CLEAN && !data->has_place) {
        find_place(data);
        return;
    }
    date_write(data);
    bool is_apart = data->has_place && data->change == DATA_CLEAN;
    keep_end(data);
    struct cairn_request request = { .verb = CAIRN_SETATTR, .attributes = data->attributes };
    data->is_put_sent = data->change != DATA_CLEAN || data->is_created;
    if (data->is_put_sent) {
        request.verb = CAIRN_PUT;
        request.value = data->bytes;
        request.value_size = data->content != NULL ? 0 : data->size;
    }
    if (data->is_created) {
        request.attributes = data->meta.attributes;
        data_merge_attributes(&request.attributes, &data->attributes);
    }
    set_condition(data, &request);
    data->sent_change = data->change;
    data->sent_attributes = data->attributes;
    data->sent_count = data->change_count;
    data->sent_size = data->size;
    data->sent_base_hash = data->base_hash;
    data->base_hash.is_known = false;
    data->change = DATA_CLEAN;
    data->attributes = (struct cairn_attributes){ 0 };
    data_submit(data, &request, DATA_COMMITTING,
                data->is_put_sent ? commit_done
                : is_apart        ? commit_attributes_apart_done
                                  : commit_attributes_done);
    if (data->state != DATA_COMMITTING) {
        restore_sent(data);
    }
}
