/* The bytes of open files.
 *
 * A value is read whole and written whole: the cluster never holds half of a change, whatever
 * crashes. Between, the bytes live here, shared by all handles of a file in this mount; data_read.c
 * says which version they are, data_commit.c how they get into the cluster.
 *
 * Only one request per file is under way. Those who want something stand in a queue (first in,
 * first out); pump() looks whether the first has what it wants, or starts the next request for it.
 *
 *            load                      commit
 *   LOADING <----- IDLE --------> COMMITTING ----> RECONCILING --+ the tail is put behind the new value,
 *      |            ^ ^  refresh       |  ^   condition failed   | or what is there is ours
 *      +------------+ +---- CHECKING   |  +----------------------+
 *                   ^------------------+            WAITING (while another client moves the file) --> RECONCILING
 *
 * Memory has one bound for all files. Over it, clean bytes go first, since they can be read again;
 * then those of files that were replaced elsewhere while somebody here reads them: reading on gets
 * ESTALE.
 *
 * Invariants:
 *   I1  state is IDLE exactly when no request is under way; then the queue is empty or being
 *       pumped.
 *   I2  what changes during a commit counts against the value being written: it is never marked
 *       clean by that commit.
 *   I3  a put whose outcome is unknown is remembered; a failed condition after it is first compared
 *       with what was sent, so our own put is never taken for another client's.
 *   I4  bytes that handles for reading only have seen are followed by bytes of the same file, or by
 *       ESTALE.
 */
#include "data_core.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "fuse/sys/host.h"

#define XXH_INLINE_ALL
#include <xxhash.h>

enum {
    CAPACITY_MIN = 4096,
    /* What a busy cluster moves at the least, to disk on a majority. A large value has so much more
     * time: sent again from its beginning it would only take longer. */
    BYTES_PER_MS = 2048,
};

enum want { WANT_LOADED, WANT_NEWEST, WANT_COMMITTED };

struct data_waiter {
    struct data_waiter *next;
    enum want want;
    data_done done;
    void *arg;
};

static void *must(void *memory)
{
    if (memory == NULL) {
        abort();
    }
    return memory;
}

/* --- Memory */

void data_drop_bytes(struct data *data)
{
    data->pool->bytes_total -= data->capacity;
    free(data->bytes);
    cairn_content_close(data->content);
    data->content = NULL;
    data->bytes = NULL;
    data->size = data->capacity = 0;
    data->is_loaded = data->is_outdated = false;
}

/* The file is known again by its mark. */
static void drop_clean(struct data *data)
{
    data->has_mark = (data->readers > 0 || data->writers > 0) && data->content == NULL;
    if (data->has_mark) {
        data->mark_size = data->size;
        data->mark_hash = XXH3_64bits(data->bytes, data->size);
    }
    data_drop_bytes(data);
}

bool data_is_continued(const struct data *data, const struct cairn_result *result)
{
    if (data->content != NULL) {
        return data_compare_large(data, result) >= CAIRN_CONTENT_GROWN;
    }
    if (data->is_loaded) {
        return result->value_size >= data->base_size &&
               memcmp(result->value, data->bytes, data->base_size) == 0;
    }
    return !data->has_mark || (result->value_size >= data->mark_size &&
                               XXH3_64bits(result->value, data->mark_size) == data->mark_hash);
}

bool data_is_base(const struct data *data, const struct cairn_result *result)
{
    if (data->content != NULL || result->meta.attributes.form == CAIRN_LARGE) {
        return data_compare_large(data, result) >= CAIRN_CONTENT_SAME;
    }
    if (!data->is_loaded || result->value_size != data->base_size) {
        return false;
    }
    return data->base_hash.is_known
               ? XXH3_64bits(result->value, result->value_size) == data->base_hash.value
               : memcmp(result->value, data->bytes, result->value_size) == 0;
}

static void keep_hash(const struct data *data, struct data_hash *hash, size_t size, size_t offset)
{
    if (!hash->is_known && offset < size && size <= data->size && data->content == NULL) {
        *hash = (struct data_hash){ true, XXH3_64bits(data->bytes, size) };
    }
}

/* Bytes from `offset` on are about to change. */
static void keep_base(struct data *data, size_t offset)
{
    if (data->state == DATA_COMMITTING) {
        keep_hash(data, &data->sent_base_hash, data->base_size, offset);
        keep_hash(data, &data->base_hash, data->sent_size, offset);
    } else if (data->change != DATA_REPLACED) {
        keep_hash(data, &data->base_hash, data->base_size, offset);
    }
}

static bool is_droppable(const struct data *data)
{
    return data->state == DATA_IDLE && data->is_loaded && !data->is_local && !data_is_dirty(data) &&
           !data->is_conflicted;
}

/* Another file stands under its name, and nobody writes to this one. */
static bool is_losable(const struct data *data)
{
    return data->is_left && data->is_loaded && data->writers == 0 && data->change == DATA_CLEAN;
}

bool data_make_room(struct data *wanted, size_t more)
{
    struct data_pool *pool = wanted->pool;
    for (int is_last = 0; is_last < 2; is_last++) {
        for (struct data *data = pool->all; data != NULL; data = data->next) {
            if (pool->bytes_total + more <= pool->bytes_max) {
                return true;
            }
            if (data != wanted && is_droppable(data) && data->content == NULL) {
                drop_clean(data);
            } else if (data != wanted && is_last && is_losable(data)) {
                data_drop_bytes(data);
            }
        }
    }
    return pool->bytes_total + more <= pool->bytes_max;
}

int data_reserve(struct data *data, size_t size)
{
    if (size <= data->capacity) {
        return 0;
    }
    if (size > CAIRN_VALUE_BYTES_MAX) {
        return EFBIG;
    }
    size_t capacity = data->capacity < CAPACITY_MIN ? CAPACITY_MIN : data->capacity;
    while (capacity < size) {
        capacity *= 2;
    }
    if (!data_make_room(data, capacity - data->capacity)) {
        return ENOSPC;
    }
    uint8_t *bytes = realloc(data->bytes, capacity);
    if (bytes == NULL) {
        return ENOMEM;
    }
    data->pool->bytes_total += capacity - data->capacity;
    data->bytes = bytes;
    data->capacity = capacity;
    return 0;
}

static void tell_changed(struct data *data, bool is_replaced)
{
    if (data->pool->changed != NULL) {
        data->pool->changed(data->pool, data, is_replaced);
    }
}

int data_adopt(struct data *data, struct cairn_result *result)
{
    int error = 0;
    bool is_other = data->base_version != 0 && data->base_version != result->meta.version;
    data_drop_bytes(data);
    if (result->meta.attributes.form == CAIRN_LARGE) {
        error = data_adopt_large(data, result);
        if (error != 0) {
            return error;
        }
    } else {
        data->size = data->capacity = result->value_size;
        data->bytes = cairn_result_take_value(result);
        data->pool->bytes_total += data->capacity;
    }
    data->is_loaded = true;
    data->has_mark = false;
    data->meta = result->meta;
    data->has_meta = true;
    data->base_version = result->meta.version;
    data->base_size = data->size;
    data->base_hash.is_known = false;
    data->changed_us = 0;
    data->unknown_count = 0;
    if (is_other) {
        tell_changed(data, data->writers > 0);
    }
    return 0;
}

bool data_restore(struct data *data, const struct cairn_meta *meta, uint8_t *bytes, size_t size)
{
    bool is_new = data->state == DATA_IDLE && !data->is_loaded && !data->has_mark &&
                  !data->is_local && !data_is_dirty(data) && data->readers + data->writers == 0;
    struct cairn_result result = { .meta = *meta, .value = bytes, .value_size = size };
    return is_new && data_make_room(data, size) && data_adopt(data, &result) == 0;
}

/* --- Life */

static struct data *make(struct data_pool *pool, struct inode *inode, const void *key,
                         size_t key_size)
{
    struct data *data = must(calloc(1, sizeof *data));
    data->pool = pool;
    data->inode = inode_ref(inode);
    data->key_size = key_size;
    memcpy(data->key, key, key_size);
    data->references = 1;
    data->last = &data->first;
    data->next = pool->all;
    data->link = &pool->all;
    if (pool->all != NULL) {
        pool->all->link = &data->next;
    }
    pool->all = data;
    return data;
}

struct data *data_open(struct data_pool *pool, struct inode *inode, const void *key,
                       size_t key_size)
{
    if (inode->data != NULL) {
        return data_ref(inode->data);
    }
    inode->data = make(pool, inode, key, key_size);
    return inode->data;
}

struct data *data_open_draft(struct data_pool *pool, struct inode *inode, const void *key,
                             size_t key_size, pid_t author)
{
    struct data *data = make(pool, inode, key, key_size);
    data->is_draft = true;
    data->author = author;
    pool->drafts++;
    return data;
}

void data_become_draft(struct data *data)
{
    data->inode->data = NULL;
    data->is_draft = true;
    data->pool->drafts++;
}

void data_end_draft(struct data *data)
{
    data->pool->drafts -= data->is_draft;
    data->is_draft = false;
}

struct data *data_ref(struct data *data)
{
    data->references++;
    return data;
}

/* What it shows is what the cluster has, or had. */
static bool is_stored(const struct data *data)
{
    return is_droppable(data) && data->content == NULL && !data->is_outdated && data->has_meta &&
           data->base_version > DATA_NO_VERSION && data->meta.version == data->base_version &&
           data->size == data->base_size;
}

void data_close(struct data *data)
{
    if (data == NULL || --data->references > 0) {
        return;
    }
    if (data->pool->closed != NULL && is_stored(data) && data->pool->closed(data->pool, data)) {
        data->pool->bytes_total -= data->capacity;
        data->bytes = NULL;
        data->capacity = 0;
    }
    if (data->owns_xattrs) {
        data->pool->drop_xattrs(data->pool, data);
    }
    *data->link = data->next;
    if (data->next != NULL) {
        data->next->link = data->link;
    }
    data_end_draft(data);
    data_drop_bytes(data);
    if (data->inode->data == data) {
        data->inode->data = NULL;
    }
    inode_unref(data->pool->inodes, data->inode);
    free(data);
}

/* --- The queue */

static void pump(struct data *data);

static void enqueue(struct data *data, enum want want, data_done done, void *arg)
{
    struct data_waiter *waiter = must(calloc(1, sizeof *waiter));
    *waiter = (struct data_waiter){ .want = want, .done = done, .arg = arg };
    *data->last = waiter;
    data->last = &waiter->next;
    pump(data);
}

void data_load(struct data *data, data_done done, void *arg)
{
    enqueue(data, WANT_LOADED, done, arg);
}

void data_refresh(struct data *data, data_done done, void *arg)
{
    enqueue(data, WANT_NEWEST, done, arg);
}

void data_commit(struct data *data, data_done done, void *arg)
{
    enqueue(data, WANT_COMMITTED, done, arg);
}

static void finish(struct data *data, struct data_waiter **at, int error)
{
    struct data_waiter *waiter = *at;
    *at = waiter->next;
    if (*at == NULL) {
        data->last = at;
    }
    waiter->done(waiter->arg, error);
    free(waiter);
}

void data_finish_first(struct data *data, int error)
{
    if (data->first != NULL) {
        finish(data, &data->first, error);
    }
}

void data_cancel(struct data *data, void *arg)
{
    for (struct data_waiter **at = &data->first; *at != NULL; at = &(*at)->next) {
        if ((*at)->arg != arg) {
            continue;
        }
        if (at == &data->first && data->state == DATA_WAITING) {
            data->state = DATA_IDLE;
            finish(data, at, EINTR);
            data_end_request(data);
        } else if (at == &data->first && data->state != DATA_IDLE) {
            cairn_cancel(data->pool->cairn, data->request_id);
        } else {
            finish(data, at, EINTR);
        }
        return;
    }
}

/* Gives the first in the queue what it wants, or starts what it takes. */
static void pump(struct data *data)
{
    data_ref(data);
    while (data->state == DATA_IDLE && data->first != NULL) {
        enum want want = data->first->want;
        bool is_ours_alone = data->is_local || data->is_created || data->change != DATA_CLEAN;
        if (want == WANT_COMMITTED) {
            if (data->is_local || !data_is_dirty(data)) {
                data_finish_first(data, data->is_lost ? ESTALE : 0);
            } else if (data->torn_error != 0) {
                data_finish_first(data, data->torn_error);
            } else if (data->is_conflicted && data->change != DATA_REPLACED) {
                data_finish_first(data, ESTALE);
            } else if (!data_hold_back(data)) {
                data->attempts = 0;
                data->has_searched = data->has_place = false;
                data_start_commit(data);
            }
        } else if (data->is_loaded &&
                   ((want == WANT_LOADED && !data->is_outdated) || is_ours_alone)) {
            data_finish_first(data, 0);
        } else if (data->is_local) {
            data_finish_first(data, ESTALE);
        } else if (data_hold_back(data)) {
            break;
        } else if (data->is_loaded) {
            data_start_check(data);
        } else {
            data_start_load(data);
        }
    }
    data_close(data);
}

static uint32_t timeout_ms(const struct data *data, const struct cairn_request *request)
{
    uint64_t bytes = request->verb == CAIRN_PUT   ? request->value_size
                     : request->verb == CAIRN_GET ? data->meta.size
                                                  : 0;
    uint32_t least = data->pool->timeout_ms;
    return least > 0 ? least + (uint32_t)(bytes / BYTES_PER_MS) : 0;
}

void data_submit(struct data *data, const struct cairn_request *request, enum data_state state,
                 cairn_done done)
{
    struct cairn_request copy = *request;
    copy.key = data->key;
    copy.key_size = data->key_size;
    copy.timeout_ms = timeout_ms(data, request);
    uint32_t least = data->pool->timeout_ms;
    int status;
    if (request->verb == CAIRN_PUT && data->content != NULL) {
        data->request_id =
            0; /* it can't be given up: nobody would know what became of its chunks */
        copy.value = NULL;
        copy.value_size = 0;
        copy.timeout_ms = least;
        status = cairn_content_rename(data->content, data->key, data->key_size);
        status = status == 0 ? cairn_content_submit(data->content, &copy, done, data) : status;
    } else {
        status = cairn_submit(data->pool->cairn, &copy, done, data, &data->request_id);
    }
    if (status != 0) {
        data_finish_first(data, data_errno(status));
        return;
    }
    data->state = state;
    data_ref(data);
}

/* The end of every request: the next one in the queue gets its turn. */
void data_end_request(struct data *data)
{
    pump(data);
    data_close(data);
}

/* --- Changes */

static enum data_change merge_change(enum data_change older, enum data_change newer)
{
    return older > newer ? older : newer;
}

static void changed(struct data *data, enum data_change change, uint64_t now_us)
{
    data->change = merge_change(data->change, change);
    data->is_unwritten = false;
    data->changed_us = now_us;
    data->change_count++;
    tell_changed(data, false);
    /* A written file is of now, whatever time was asked for before. */
    data->attributes.mask &= ~(uint32_t)CAIRN_ATTR_MTIME;
}

/* What fails to be written to a replacement leaves it torn, until the same place is written. */
int data_refuse_write(struct data *data, size_t offset, size_t size, int error)
{
    if (data->change == DATA_REPLACED && !data->is_local && size > 0) {
        data->torn_error = error;
        data->torn_offset = offset;
    }
    return error;
}

int data_write(struct data *data, size_t offset, const void *bytes, size_t size, uint64_t now_us)
{
    if (data->is_conflicted || data->is_overtaken) {
        return ESTALE;
    }
    uint64_t most = data_bytes_max(data->pool->cairn);
    if (offset > most || size > most - offset) {
        return data_refuse_write(data, offset, size, EFBIG);
    }
    if (data_is_large(data, offset + size)) {
        int status = data->content == NULL ? data_make_large(data) : 0;
        if (status != 0) {
            return data_refuse_write(data, offset, size, status);
        }
        data->size = offset + size > data->size ? offset + size : data->size;
        changed(data, DATA_CHANGED, now_us);
        return 0; /* the caller writes: data_write_large */
    }
    int error = data_reserve(data, offset + size);
    if (error != 0) {
        return data_refuse_write(data, offset, size, error);
    }
    keep_base(data, offset);
    if (offset > data->size) {
        memset(data->bytes + data->size, 0, offset - data->size);
    }
    if (size > 0) {
        memcpy(data->bytes + offset, bytes, size);
    }
    if (offset + size > data->size) {
        data->size = offset + size;
    }
    if (offset <= data->torn_offset && data->torn_offset < offset + size) {
        data->torn_error = 0;
    }
    changed(data, DATA_CHANGED, now_us);
    return 0;
}

int data_append(struct data *data, const void *bytes, size_t size, uint64_t now_us)
{
    enum data_change before = data->change;
    int error = data_write(data, data->size, bytes, size, now_us);
    if (error == 0) {
        data->change = merge_change(before, DATA_APPENDED);
    }
    return error;
}

int data_truncate(struct data *data, size_t size, uint64_t now_us)
{
    if (size == 0) {
        data_replace(data, now_us);
        return 0;
    }
    if (data_is_large(data, size)) {
        int status = data->content == NULL ? data_make_large(data) : 0;
        status = status != 0 ? status : cairn_content_try_resize(data->content, size);
        if (status == CAIRN_BUSY) {
            return EAGAIN;
        }
        if (status == 0) {
            data->size = size;
            changed(data, DATA_CHANGED, now_us);
        }
        return status < 0 ? data_errno(status) : status;
    }
    if (size > data->size) {
        return data_write(data, size, NULL, 0, now_us);
    }
    keep_base(data, size);
    data->size = size;
    changed(data, DATA_CHANGED, now_us);
    return 0;
}

void data_replace(struct data *data, uint64_t now_us)
{
    cairn_content_close(data->content);
    data->content = NULL;
    data->size = 0;
    data->is_loaded = true;
    data->base_hash.is_known = false;
    data->is_outdated = data->is_conflicted = data->is_overtaken = false;
    data->torn_error = 0;
    changed(data, DATA_REPLACED, now_us);
}

void data_create(struct data *data, const struct cairn_attributes *attributes, bool truncates,
                 uint64_t now_us)
{
    data_replace(data, now_us);
    data->change = truncates ? DATA_REPLACED : DATA_CLEAN;
    data->is_created = data->is_new = data->has_meta = true;
    data->is_local = data->is_left = data->is_lost = data->has_mark = false;
    data->base_version = data->base_size = 0;
    data->meta = (struct cairn_meta){ .time_us = now_us, .attributes = *attributes };
}

void data_set_attributes(struct data *data, const struct cairn_attributes *attributes)
{
    data_merge_attributes(&data->attributes, attributes);
}

void data_make_local(struct data *data)
{
    data_end_draft(data);
    data->is_local = true;
    data->is_outdated = false;
    /* Who is about to read it hears that it is gone, not that it is empty. */
    if (!data->is_loaded && data->writers > 0) {
        data->is_loaded = true;
        data->size = 0;
    }
}

void data_take_created(struct data *data, const struct cairn_meta *meta)
{
    data_replace(data, 0);
    data->change = DATA_CLEAN;
    data->attributes = (struct cairn_attributes){ 0 };
    data->is_new = data->has_meta = true;
    data->is_created = data->is_local = data->is_left = data->is_lost = data->has_mark = false;
    data->is_unwritten = true;
    data->base_size = 0;
    data->base_version = meta->version;
    data->meta = *meta;
}

void data_leave(struct data *data)
{
    data->is_local = data->is_left = true;
    data->is_outdated = false;
    inode_detach(data->pool->inodes, data->inode);
}

void data_abandon(struct data *data)
{
    if (data->state != DATA_IDLE || data->is_local) {
        return;
    }
    bool was_created = data->is_created;
    data_end_draft(data);
    data->change = DATA_CLEAN;
    data->attributes = (struct cairn_attributes){ 0 };
    data->is_created = data->is_conflicted = data->has_mark = false;
    data->torn_error = 0;
    data->changed_us = data->unknown_count = 0;
    if (was_created) {
        data_leave(data);
    } else {
        data_drop_bytes(data);
    }
}

void data_note_version(struct data *data, uint64_t version)
{
    if (!is_droppable(data) || data_is_held(data) || version == data->base_version) {
        return;
    }
    if (data->readers > 0) {
        data->is_outdated = true;
    } else {
        drop_clean(data);
    }
}
