/* Loads an open file, or finds out whether it is still the newest version.
 *
 * If the key no longer holds the file, the mount follows its forwarding note. A newer version
 * replaces the bytes (versions.c), unless they have changes. Those are committed, which merges them
 * into it or finds their conflict. So is an idle truncation (truncation.c). In an outage
 * (names/outage.h) no commit can succeed, so changed bytes stay as they are, whichever version the
 * replica has. */
#include "task.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "description.h"
#include "fuse/inode/meta.h"
#include "fuse/names/name_cache.h"
#include "fuse/op/errors.h"

enum { ATTEMPTS_MAX = 16 }; /* to read a file that keeps moving */

static void value_read(void *arg, struct cairn_result *result);
static bool share_value(struct data *data, const struct cairn_result *record);

/* A plain key's records have no id that would tell a removed file from its successor. */
static bool is_found(const struct data *data, const struct cairn_result *result)
{
    return !data->inode->is_detached && data_is_found(data, result);
}

bool load_must_compare(const struct data *data)
{
    return data_rests_on_base(data) || truncation_is_idle(data);
}

/* Whether the record is the one on which the changes were made. */
static bool is_base(const struct data *data, const struct cairn_result *result)
{
    if (data_is_unstored(data)) {
        return result->status == CAIRN_NOT_FOUND;
    }
    if (truncation_is_idle(data)) {
        return is_found(data, result) && truncation_compare(data, &result->meta) == META_SAME;
    }
    return result->status == 0 && result->meta.version == data->base_version;
}

static void record_read(void *arg, struct cairn_result *result)
{
    struct data *data = arg;
    if (is_found(data, result) && result->meta.version != data->base_version &&
        !load_must_compare(data)) {
        task_submit(data, (struct cairn_request){ .verb = CAIRN_GET }, value_read);
    } else {
        value_read(data, result);
    }
}

/* Returns false if the cache does not have the answer. */
static bool read_cache(struct data *data)
{
    struct cache *cache = data->mount->cache;
    const struct cairn_meta *record = cache_record(cache, data->key, data->key_size);
    if (record == NULL || meta_is_name(record)) {
        return false;
    }
    struct cairn_result result = { .meta = *record };
    if (share_value(data, &result)) {
        return true;
    }
    if (!data_is_loaded(data) ||
        (record->version != data->base_version && !load_must_compare(data))) {
        struct span value = cache_stored_value(cache, span_of(data->key, data->key_size), record);
        void *copy = value.data != NULL ? malloc(value.size + 1) : NULL;
        if (copy == NULL) {
            data_handle(data, ON_OUTDATED);
            return false;
        }
        result.value = memcpy(copy, value.data, value.size);
        result.value_size = value.size;
    }
    value_read(data, &result);
    cairn_result_free(&result);
    return true;
}

void load_start(struct data *data)
{
    data->task->marker_version = inode_marker_version(data->inode->parent);
    if (data->task->attempts++ == ATTEMPTS_MAX) {
        task_end(data, EBUSY);
    } else if (data->task->attempts > 1 || !read_cache(data)) {
        bool needs_value = !data_is_ready(data) || data_is_blank(data);
        task_submit(data,
                    (struct cairn_request){ .verb = needs_value ? CAIRN_GET : CAIRN_GET_META },
                    needs_value ? value_read : record_read);
    }
}

static void lose(struct data *data)
{
    data_lose_name(data);
    task_end(data, ESTALE);
}

static void located(struct data *data)
{
    (data->task->is_gone ? lose : load_start)(data);
}

/* Writes and unlink do not wait for the task. */
static bool is_overtaken(const struct data *data)
{
    return data_is_local(data) || (data->changes.kind != DATA_CLEAN && !data_is_blank(data));
}

static void adopt(struct data *data)
{
    if (!is_overtaken(data)) {
        CHECK(!data_needs_base(data) || data_is_blank(data)); /* data.c, I3 */
        data_adopt(data);
    }
    task_end(data, 0);
}

/* The first load of a file needs no copy of its cached value. Returns false in all other cases. */
static bool share_value(struct data *data, const struct cairn_result *record)
{
    if (data_is_loaded(data) || data_is_unstored(data) || is_overtaken(data) ||
        !is_found(data, record)) {
        return false;
    }
    struct value_bytes *value = cache_ref_value(
        data->mount->cache, span_of(data->key, data->key_size), record->meta.version);
    if (value == NULL) {
        return false;
    }
    inode_rebind(&data->mount->inodes, data->inode, &record->meta);
    data->task->other_meta = record->meta;
    buffer_share(&data->task->other, value);
    adopt(data);
    return true;
}

/* Another host may have stored the name of a blank file. */
static void check_blank(struct data *data, struct cairn_result *result)
{
    if (result->status != 0 || key_is_marker(&result->meta)) {
        task_end(data, 0);
    } else if (meta_type(&result->meta) != 0 || !data_may_join(data, &result->meta)) {
        data_refuse_creator(data, meta_type(&result->meta) != 0 ? ESTALE : EACCES);
        task_end(data, ESTALE);
    } else {
        data_yield(data, result);
        load_start(data);
    }
}

/* The first open of a name may get the file that has taken it since the lookup. */
static bool may_rebind(const struct data *data, const struct cairn_meta *meta)
{
    return !data->task->has_moved && !data_is_loaded(data) && list_is_empty(&data->descriptions) &&
           data->inode->copies == NULL && !inode_has_locks(data->inode) && !key_is_marker(meta) &&
           inode_may_rebind(data->inode, meta);
}

static void directory_located(struct data *data)
{
    struct task *task = data->task;
    if (task->is_gone || !may_rebind(data, &task->other_meta)) {
        task_locate(data, data->inode, located);
    } else if (task->marker_version != inode_marker_version(data->inode->parent) &&
               task->attempts <= LOCATE_REREADS_MAX) {
        buffer_clear(&task->other);
        load_start(data);
    } else {
        inode_rebind(&data->mount->inodes, data->inode, &task->other_meta);
        adopt(data);
    }
}

/* The record belongs to the name only if no other directory has taken the place of the inode's. */
static void take_successor(struct data *data, struct cairn_result *result)
{
    int error = buffer_take(&data->task->other, result);
    data->task->other_meta = result->meta;
    if (error != 0) {
        task_end(data, error);
    } else {
        task_locate(data, data->inode->parent, directory_located);
    }
}

/* The result has no value if it shows the base or another file. */
static void value_read(void *arg, struct cairn_result *result)
{
    struct data *data = arg;
    if (is_overtaken(data) && !load_must_compare(data)) {
        task_end(data, 0);
    } else if (result->status != 0 && result->status != CAIRN_NOT_FOUND) {
        task_end(data, data_errno(result->status));
    } else if (data_follow_inode(data)) {
        data->task->has_moved = true;
        load_start(data);
    } else if (load_must_compare(data)) {
        if (is_base(data, result) || data->mount->outage.began_us != 0) {
            task_end(data, 0);
        } else {
            data->task->is_refresh = true;
            commit_start(data);
        }
    } else if (data_is_unstored(data)) {
        check_blank(data, result);
    } else if (!is_found(data, result)) {
        if (result->status == 0 && result->value != NULL && may_rebind(data, &result->meta)) {
            take_successor(data, result);
        } else {
            task_locate(data, data->inode, located);
        }
    } else if (data_is_loaded(data) && result->meta.version == data->base_version) {
        data->meta = result->meta;
        data_handle(data, ON_CONFIRMED);
        task_end(data, 0);
    } else if (result->value == NULL) {
        load_start(data); /* the data was abandoned meanwhile */
    } else {
        inode_rebind(&data->mount->inodes, data->inode, &result->meta);
        task_take_version(data, result, adopt);
    }
}
