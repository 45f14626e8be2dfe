/* Large values in an undo. A chunk has one owner, so an old large value cannot simply be referred
 * to again. It is copied to a temporary key, from which the transaction moves it into place.
 *
 * The temporary key is in the directory of locks, which mounts hide and history never keeps. A user
 * who may not write there gets a key beside the file instead. The key has a TTL, in case the client
 * dies; otherwise the last step deletes the copies that were not used. */
#include <inttypes.h>
#include <stdio.h>

#include "base/hash.h"
#include "base/internal_key.h"
#include "client/history/undo_private.h"

enum { BLOCK_BYTES = 256 << 10 };
enum { ASK, OPEN, STREAM, STORED };
static const uint64_t copy_ttl_us = 6ull * 3600 * 1000 * 1000;

void undo_stream_fini(struct undo_stream *stream)
{
    core_content_close(stream->from);
    core_content_close(stream->to);
    mem_free(stream->bytes);
    *stream = (struct undo_stream){ 0 };
}

static int open_content(struct undo *undo, struct span key, const struct cairn_result *result,
                        struct core_content **out)
{
    return core_content_open(undo->core, key, span_of(result->value, result->value_size),
                             result->meta.attributes.form == CAIRN_LARGE, out);
}

static int open_stream(struct undo *undo, const struct cairn_result *from, struct span to_key,
                       const struct cairn_result *to)
{
    struct undo_stream *stream = &undo->stream;
    stream->bytes = mem_try_alloc(undo->core->gate, 2 * (size_t)BLOCK_BYTES);
    int status =
        stream->bytes ? open_content(undo, span_of(NULL, 0), from, &stream->from) : ERR_NO_MEMORY;
    return status ? status : open_content(undo, to_key, to, &stream->to);
}

/* Converts the result of a content's operation to that of a step. */
static int wait_for(struct undo *undo, struct core_content *content, int64_t result)
{
    if (result != ERR_BUSY) {
        return (int)result;
    }
    core_content_fetch(content, undo_resume, undo);
    return UNDO_WAITS;
}

/* Reads the next block once the last one is handled. At the end, stream->size is 0. */
static int fill_block(struct undo *undo)
{
    struct undo_stream *stream = &undo->stream;
    if (stream->handled < stream->size) {
        return 0;
    }
    stream->offset += stream->size;
    stream->size = stream->handled = 0;
    int64_t got = core_content_read(stream->from, stream->offset, stream->bytes, BLOCK_BYTES);
    stream->size = got > 0 ? (size_t)got : 0;
    return got < 0 ? wait_for(undo, stream->from, got) : 0;
}

/* --- Copying */

static bool is_zero(const uint8_t *bytes, size_t size)
{
    return bytes[0] == 0 && memcmp(bytes, bytes + 1, size - 1) == 0;
}

/* Blocks of zeroes are skipped, so the holes of a sparse file stay holes. */
static int stream_copy(struct undo *undo)
{
    struct undo_stream *stream = &undo->stream;
    int status;
    while ((status = fill_block(undo)) == 0 && stream->size > 0) {
        const uint8_t *rest = stream->bytes + stream->handled;
        size_t size = stream->size - stream->handled;
        int64_t taken =
            is_zero(rest, size)
                ? (int64_t)size
                : core_content_write(stream->to, stream->offset + stream->handled, rest, size);
        if (taken < 0) {
            return wait_for(undo, stream->to, taken);
        }
        stream->handled += (size_t)taken;
        undo_advance(undo, (uint64_t)taken);
    }
    if (status != 0 || core_content_size(stream->to) == stream->offset) {
        return status;
    }
    return wait_for(undo, stream->to, core_content_resize(stream->to, stream->offset));
}

static uint64_t hash_source(struct span source, uint64_t version)
{
    return hash_bytes(source.data, source.size) ^ version;
}

/* Returns a copy that an earlier plan has made and not used, or NULL. */
static struct undo_copy *find_copy(const struct undo *undo, const struct undo_record *record)
{
    struct undo_copy *copy =
        hashtab_find(&undo->copies_by_source, hash_source(record->key, record->old.version));
    return copy && copy->is_stored && !copy->is_used && copy->version == record->old.version &&
                   span_equal(copy->source, record->source) && span_equal(copy->owner, record->key)
               ? copy
               : NULL;
}

static int add_copy(struct undo *undo, struct undo_record *record)
{
    const struct undo_record *name = record;
    while (name->role != UNDO_KEY && name->referrer) {
        name = name->referrer;
    }
    struct span base = undo->copies_beside ? name->key : span_of_string(INTERNAL_LOCKS);
    char key[LIMIT_KEY_BYTES + 1];
    size_t most = LIMIT_KEY_BYTES - UNDO_COPY_SUFFIX_BYTES;
    size_t size = base.size < most ? base.size : most;
    memcpy(key, base.data, size);
    snprintf(key + size, sizeof key - size, UNDO_COPY_MARK "%016" PRIx64, core_random(undo->core));
    size += UNDO_COPY_SUFFIX_BYTES;

    struct undo_copy *copy = arena_try_alloc(&undo->arena, sizeof *copy);
    const char *kept = undo_dup(&undo->arena, span_of(key, size));
    const char *source = undo_dup(&undo->arena, record->source);
    const char *owner = undo_dup(&undo->arena, record->key);
    if (!copy || !kept || !source || !owner ||
        !hashtab_try_reserve(&undo->copies_by_source, undo->core->gate)) {
        return ERR_NO_MEMORY;
    }
    *copy = (struct undo_copy){ .next = undo->copies,
                                .key = span_of(kept, size),
                                .source = span_of(source, record->source.size),
                                .owner = span_of(owner, record->key.size),
                                .version = record->old.version };
    hashtab_put(&undo->copies_by_source, hash_source(record->key, copy->version), copy);
    undo->copies = record->copy = copy;
    return 0;
}

static void on_stored(void *arg, struct cairn_result *result)
{
    struct undo *undo = arg;
    /* The undo has changed nothing yet, whatever became of the copy. */
    undo->store_status = result->status == ERR_UNKNOWN_OUTCOME ? ERR_TIMEOUT : result->status;
    undo_resume(undo);
}

static int store_copy(struct undo *undo, struct undo_copy *copy)
{
    struct cairn_request put = {
        .verb = CAIRN_PUT,
        .attributes = { .mask = CAIRN_ATTR_TTL, .expires_at_us = copy_ttl_us },
        .timeout_ms = undo->options.timeout_ms,
        .claim = undo->options.claim,
    };
    copy->may_exist = true;
    undo->stage = STORED;
    int status = core_content_store(undo->stream.to, &put, on_stored, undo);
    return status ? status : UNDO_WAITS;
}

static int copy_value(struct undo *undo, struct undo_record *record)
{
    static const struct cairn_result empty;
    int status = 0;
    if (undo->stage == ASK) {
        struct cairn_snapshot snapshot;
        struct cairn_request get =
            undo_get(undo, CAIRN_GET, record->source, record->time, &snapshot);
        undo->stage = OPEN;
        return undo_ask(undo, &get, 1);
    }
    if (undo->stage == OPEN) {
        status = undo_check_source(undo, record, &undo->results[0]);
        status = status ? status : add_copy(undo, record);
        status = status ? status : open_stream(undo, &undo->results[0], record->copy->key, &empty);
        undo->stage = STREAM;
    }
    if (undo->stage == STREAM) {
        status = status ? status : stream_copy(undo);
        return status ? status : store_copy(undo, record->copy);
    }
    record->copy->is_stored = undo->store_status == 0;
    return undo->store_status;
}

int undo_copy_values(struct undo *undo)
{
    while (undo->at < undo->plan.count) {
        struct undo_record *record = undo->plan.records[undo->at];
        bool is_due = record->write == UNDO_PUT && record->old.attributes.form == CAIRN_LARGE;
        if (is_due && undo->stage == ASK && (record->copy = find_copy(undo, record))) {
            undo_advance(undo, record->old.size);
            is_due = false;
        }
        int status = is_due ? copy_value(undo, record) : 0;
        bool goes_beside = status == ERR_DENIED && !undo->copies_beside;
        if (status != 0 && !goes_beside) {
            return status == UNDO_WAITS ? status : undo_fail(undo, status, record->key);
        }
        if (goes_beside && (status = undo_limit_to_frames(undo)) != 0) {
            return status;
        }
        undo_stream_fini(&undo->stream);
        undo->stage = ASK;
        undo->copies_beside |= goes_beside;
        undo->at += !goes_beside;
    }
    return 0;
}

/* A failed delete is ignored, because the copy expires. If a transaction with an unknown outcome
 * is still on its way, the delete at worst makes it fail. */
int undo_drop_copies(struct undo *undo)
{
    struct cairn_request deletes[16];
    size_t count = 0;
    for (; undo->copies && count < sizeof deletes / sizeof *deletes;
         undo->copies = undo->copies->next) {
        const struct undo_copy *copy = undo->copies;
        if (copy->may_exist && !copy->is_used) {
            deletes[count++] = (struct cairn_request){ .verb = CAIRN_DELETE,
                                                       .key = copy->key.data,
                                                       .key_size = copy->key.size,
                                                       .timeout_ms = undo->options.timeout_ms,
                                                       .claim = undo->options.claim };
        }
    }
    return count > 0 ? undo_ask(undo, deletes, count) : 0;
}
