/* Requests that refill the cache from their replies.
 *
 * The client library drops a name before it sends a write of this mount. The reply carries only the
 * new version and time. If the name was cached when the write was submitted, and nobody else has
 * touched it since, the rest of the new record follows from the old one and the request. Where it
 * does not, the name stays unknown. */
#include "cache_private.h"

#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "base/patch.h"
#include "client/file_access.h"
#include "client/files/record_stamp.h"

enum { RENAME_WRITES_MAX = 3 };

struct refill {
    struct cache *cache;
    struct list link;    /* in cache->marker_writes */
    struct list waiters; /* for the reply to that write */
    cairn_done done;
    cairn_done_transaction done_transaction;
    void *arg;
    enum cairn_verb verb;
    uint64_t replaced;       /* the version that is the condition, or 0 */
    uint64_t turn;           /* 0: the name is not refilled */
    struct cache_name state; /* after the write, except for version and time */
    bool is_new_directory;
    size_t name_size, key_size, value_size;
    bool has_value;
    bool accepts_chunks; /* a GET that returns a large value as its list of chunks */
    uint8_t bytes[]; /* the key, then the value */
};

/* The record that a PUT or SETATTR makes of `old`, which may be NULL, by the rules in cairn.h.
 * Returns false if only the nodes know it. */
static bool predict_record(const struct cairn_request *request, const struct cairn_meta *old,
                           struct cairn_meta *out)
{
    struct cairn_attributes given = request->attributes;
    struct cairn_meta meta = old != NULL ? *old : (struct cairn_meta){ 0 };
    bool is_put = request->verb == CAIRN_PUT;
    if (given.expires_at_us == CAIRN_END_KEPT) {
        given.mask &= ~(uint32_t)CAIRN_ATTR_EXPIRES;
    }
    if (((given.mask | meta.attributes.mask) & (CAIRN_ATTR_EXPIRES | CAIRN_ATTR_TTL)) ||
        ((given.mask & CAIRN_ATTR_MTIME) && given.mtime_us == 0) || given.form != 0 ||
        (!is_put && old == NULL)) {
        return false;
    }
    if (request->id != 0) {
        meta.id = request->id;
    } else if (is_put && (meta_is_plain(&meta) || (given.mask & CAIRN_ATTR_FLAGS))) {
        meta.id = 0;
    } else {
        meta.id = cairn_file_id(request->key, request->key_size, &meta);
    }
    if (is_put) {
        meta.size = request->condition == FILE_ACCESS_PATCH
                        ? patch_new_size(span_of(request->value, request->value_size))
                        : request->value_size;
        meta.attributes.mask &= META_KEPT_BY_PUT;
        meta.attributes.form = 0;
        meta.attributes.mtime_us = 0;
    } else if (!(meta.attributes.mask & CAIRN_ATTR_MTIME)) {
        meta.attributes.mask |= CAIRN_ATTR_MTIME;
        meta.attributes.mtime_us = meta.time_us;
    }
    data_merge_attributes(&meta.attributes, &given);
    if (!record_stamp_predict(request, old, &meta)) {
        return false;
    }
    meta.ctime_us = request->ctime_us;
    *out = meta;
    return true;
}

/* Applies the write to *state. Returns false if the result is not known. */
static bool predict(const struct cairn_request *request, bool is_marker, struct cache_name *state)
{
    if (state->is_partial && !is_marker) {
        return false;
    }
    if (request->verb == CAIRN_DELETE) {
        state->has_value = false;
        return !is_marker; /* other keys may keep the directory */
    }
    bool *exists = is_marker ? &state->has_marker : &state->has_value;
    struct cairn_meta *record = is_marker ? &state->marker : &state->value;
    if ((*exists && record->attributes.form == CAIRN_NAME) ||
        !predict_record(request, *exists ? record : NULL, record)) {
        return false;
    }
    *exists = true;
    state->has_below = state->has_below || is_marker;
    return !is_marker || key_is_marker(record);
}

static struct refill *refill_new(struct cache *cache, const struct cairn_request *request,
                                 void *arg)
{
    bool has_value = request->verb == CAIRN_PUT && request->attributes.form == 0 &&
                     request->condition != FILE_ACCESS_PATCH;
    size_t value_size = has_value ? request->value_size : 0;
    struct refill *refill = mem_alloc(sizeof *refill + request->key_size + value_size);
    *refill = (struct refill){
        .cache = cache,
        .arg = arg,
        .verb = request->verb,
        .replaced = request->condition == CAIRN_IF_VERSION ? request->version : 0,
        .key_size = request->key_size,
        .value_size = value_size,
        .has_value = has_value,
        .accepts_chunks = request->attributes.form == CAIRN_LARGE,
    };
    list_init(&refill->waiters);
    memcpy(refill->bytes, request->key, request->key_size);
    if (value_size > 0) {
        memcpy(refill->bytes + request->key_size, request->value, value_size);
    }
    return refill;
}

static void begin_write(struct refill *refill, const struct cairn_request *request)
{
    struct cache *cache = refill->cache;
    struct span name = cache_name_of_key(span_of(request->key, request->key_size));
    struct cache_entry *old = cache_entry_find(cache, name);
    bool is_marker = name.size < request->key_size;
    if (old == NULL) {
        return;
    }
    refill->state = old->state;
    if (!predict(request, is_marker, &refill->state)) {
        return;
    }
    refill->turn = cairn_keep_turn(cache->keep);
    refill->name_size = name.size;
    refill->is_new_directory = is_marker && !old->state.has_below;
    if (is_marker) {
        list_append(&cache->marker_writes, &refill->link);
    }
}

static void end_write(struct refill *refill, const struct cairn_meta *reply)
{
    struct cache *cache = refill->cache;
    struct span key = span_of(refill->bytes, refill->key_size);
    struct cairn_meta *record =
        refill->name_size < key.size ? &refill->state.marker : &refill->state.value;
    record->version = reply->version;
    record->time_us = reply->time_us;
    struct cache_entry *entry = cache_fill(cache, span_of(key.data, refill->name_size),
                                           &refill->state, refill->turn, CAIRN_KEEP_WRITTEN);
    if (entry != NULL && refill->is_new_directory) {
        cache_complete(cache, key, refill->turn);
    }
    if (refill->has_value) {
        values_put(&cache->values, key, reply->version,
                   span_of(key.data + key.size, refill->value_size));
    } else if (refill->verb != CAIRN_SETATTR) {
        values_drop(&cache->values, key);
    } else if (refill->replaced != 0) {
        values_renew(&cache->values, key, refill->replaced, reply->version);
    }
}

static void refill_free(struct refill *refill)
{
    struct list *link;
    list_remove(&refill->link);
    while ((link = list_take_first(&refill->waiters)) != NULL) {
        cache_wait_end(container_of(link, struct cache_wait, link));
    }
    free(refill);
}

static void request_done(void *arg, struct cairn_result *result)
{
    struct refill *refill = arg;
    if (result->status == 0 && refill->verb != CAIRN_GET) {
        end_write(refill, &result->meta);
    } else if (result->status == 0 && result->meta.attributes.form == 0) {
        prefetch_note_fetched(refill->cache, result->value_size);
        values_put(&refill->cache->values, span_of(refill->bytes, refill->key_size),
                   result->meta.version, span_of(result->value, result->value_size));
    } else if (result->status == 0 && result->meta.attributes.form == CAIRN_LARGE &&
               refill->accepts_chunks) {
        values_put_chunks(&refill->cache->values, span_of(refill->bytes, refill->key_size),
                          result->meta.version, span_of(result->value, result->value_size));
    }
    list_remove(&refill->link);
    refill->done(refill->arg, result);
    refill_free(refill);
}

int cache_submit(struct cache *cache, const struct cairn_request *request, cairn_done done,
                 void *arg, uint64_t *id)
{
    if (cache->keep == NULL || request->verb == CAIRN_GET_META || request->verb == CAIRN_FOLLOW) {
        return cairn_submit(cache->cairn, request, done, arg, id);
    }
    struct refill *refill = refill_new(cache, request, arg);
    refill->done = done;
    if (request->verb != CAIRN_GET) {
        begin_write(refill, request);
    }
    int status = cairn_submit(cache->cairn, request, request_done, refill, id);
    if (status != 0) {
        refill_free(refill);
    } else if (request->verb == CAIRN_GET) {
        prefetch_note_miss(cache, span_of(refill->bytes, refill->key_size));
    }
    return status;
}

void cache_keep_value(struct cache *cache, struct span key, uint64_t version, struct span bytes)
{
    if (cache->keep != NULL) {
        values_put(&cache->values, key, version, bytes);
    }
}

/* The reply to a transaction has no versions, so only the old name of a renamed file is refilled. */
static const struct cairn_request *find_deletion(const struct cairn_transaction *transaction)
{
    const struct cairn_request *deletion = NULL;
    if (transaction->write_count > RENAME_WRITES_MAX) {
        return NULL;
    }
    for (size_t i = 0; i < transaction->write_count; i++) {
        deletion = transaction->writes[i].verb == CAIRN_DELETE ? &transaction->writes[i] : deletion;
    }
    for (size_t i = 0; deletion != NULL && i < transaction->write_count; i++) {
        const struct cairn_request *other = &transaction->writes[i];
        if (other->key_size > deletion->key_size &&
            ((const char *)other->key)[deletion->key_size] == '/' &&
            memcmp(other->key, deletion->key, deletion->key_size) == 0) {
            return NULL;
        }
    }
    return deletion;
}

static void transaction_done(void *arg, struct cairn_outcome *outcome)
{
    struct refill *refill = arg;
    if (outcome->status == 0) {
        end_write(refill, &(struct cairn_meta){ 0 });
    }
    refill->done_transaction(refill->arg, outcome);
    refill_free(refill);
}

int cache_submit_transaction(struct cache *cache, const struct cairn_transaction *transaction,
                             cairn_done_transaction done, void *arg)
{
    const struct cairn_request *deletion = cache->keep != NULL ? find_deletion(transaction) : NULL;
    if (deletion == NULL) {
        return cairn_submit_transaction(cache->cairn, transaction, done, arg);
    }
    struct refill *refill = refill_new(cache, deletion, arg);
    refill->done_transaction = done;
    begin_write(refill, deletion);
    int status = cairn_submit_transaction(cache->cairn, transaction, transaction_done, refill);
    if (status != 0) {
        refill_free(refill);
    }
    return status;
}

struct cache_wait *refill_await(struct cache *cache, struct span name,
                                void (*done)(void *arg, int error), void *arg)
{
    LIST_FOR(link, &cache->marker_writes)
    {
        struct refill *refill = container_of(link, struct refill, link);
        if (span_equal(name, span_of(refill->bytes, refill->name_size))) {
            struct cache_wait *wait = cache_wait_new(done, arg);
            list_append(&refill->waiters, &wait->link);
            return wait;
        }
    }
    return NULL;
}
