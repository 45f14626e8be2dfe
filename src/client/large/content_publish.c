/* Stores a content under its key, and compares other values with its *base*: the value that it was
 * opened from or last stored. Its state is struct content_publisher.
 *
 * A small value is stored inline, like any other value. For a large one, content_upload.c first
 * sends all dirty cells. Then the reference is put (*published*), which makes the new value visible.
 *
 * Invariants
 * C7  While the put is in flight, no other request of its upload is, and only its answer ends the
 *     store. */
#include "client/large/content_private.h"

#include "base/hash.h"
#include "client/file_access.h"
#include "client/files/names.h"

/* --- The base */

/* Returns a hash of a record's value. It is never 0. */
static uint64_t sum_value(struct span value, bool is_reference)
{
    return hash_key(is_reference, value) | 1;
}

/* Looks at the first `size_max` bytes after the head. */
static struct body body_of(struct span value, size_t size_max)
{
    struct reference reference;
    CHECK(reference_unpack(value, &reference));
    size_t size = value.size - REFERENCE_HEAD_BYTES;
    size = size < size_max ? size : size_max;
    return (struct body){ reference.count, size, hash_bytes(reference.pieces, size) };
}

/* A cell that has only a tail has an empty piece. */
static struct reference_piece piece_of(const struct reference *reference, uint32_t index)
{
    struct reference_piece piece = { 0 };
    if (index < reference->count) {
        reference_piece(reference, index, &piece);
    }
    return piece;
}

/* Looks at the first `size_max` bytes of the value that the reference stands for. */
static struct stem stem_of(struct span value, uint64_t size_max)
{
    struct reference reference;
    CHECK(reference_unpack(value, &reference));
    struct stem stem = { .size = reference.size < size_max ? reference.size : size_max,
                         .sum = reference.chunk_bytes };
    stem.last_index = stem.size > 0 ? (uint32_t)((stem.size - 1) / reference.chunk_bytes) : 0;
    stem.last = piece_of(&reference, stem.last_index);
    for (uint32_t i = 0; i < stem.last_index; i++) {
        struct reference_piece piece = piece_of(&reference, i);
        stem.sum = hash_key(stem.sum, span_of(piece.key, sizeof piece.key));
    }
    return stem;
}

void content_note_base(struct core_content *content, struct span value, bool is_reference)
{
    content->publisher.base_sum = sum_value(value, is_reference);
    content->publisher.has_base = is_reference || value.size > 0;
    if (is_reference && content->key.size > 0) {
        content->publisher.base_body = body_of(value, SIZE_MAX);
    }
    if (is_reference) {
        content->publisher.base_stem = stem_of(value, UINT64_MAX);
    }
}

void core_content_note_version(struct core_content *content, uint64_t version)
{
    content->publisher.base_version = version;
}

/* Returns whether the reference `value` is at least as long as the base and has the same chunks in
 * all of the base's cells but the last. The last cell cannot be compared without reading it. The
 * content's own cells say nothing about the base, because they have the unstored changes. */
static bool is_continued(const struct core_content *content, struct span value)
{
    const struct stem *base = &content->publisher.base_stem;
    struct reference reference;
    return base->size > 0 && reference_unpack(value, &reference) && reference.size >= base->size &&
           stem_of(value, base->size).sum == base->sum;
}

int core_content_compare(const struct core_content *content, struct span value, bool is_reference)
{
    uint64_t sum = sum_value(value, is_reference);
    return sum == content->publisher.sent_sum             ? CAIRN_CONTENT_SENT
           : sum == content->publisher.base_sum           ? CAIRN_CONTENT_SAME
           : is_reference && is_continued(content, value) ? CAIRN_CONTENT_GROWN
                                                          : CAIRN_CONTENT_OTHER;
}

struct content_last_chunk core_content_last_chunk(const struct core_content *content,
                                                  struct span value)
{
    const struct stem *base = &content->publisher.base_stem;
    struct reference reference;
    CHECK(reference_unpack(value, &reference));
    struct reference_piece theirs = piece_of(&reference, base->last_index);
    uint64_t start = (uint64_t)base->last_index * reference.chunk_bytes;
    uint32_t common = theirs.size < base->last.size ? theirs.size : base->last.size;
    bool is_same = memcmp(theirs.key, base->last.key, sizeof theirs.key) == 0; /* C1 */
    return (struct content_last_chunk){ .start = start,
                                        .end = start + base->last.size,
                                        .same_size = start + (is_same ? common : 0),
                                        .checksum = base->last.checksum };
}

bool core_content_is_base(const struct core_content *content, struct span value, bool is_reference)
{
    return sum_value(value, is_reference) == content->publisher.base_sum;
}

/* --- Storing */

void core_content_prefer_chunks(struct core_content *content)
{
    content->publisher.prefers_chunks = true;
}

bool content_is_chunked(const struct core_content *content)
{
    const struct core *core = content->core;
    bool prefers_chunks = content->publisher.has_base || content->publisher.prefers_chunks;
    uint64_t most = prefers_chunks ? core->chunk_bytes : core->whole_bytes;
    if (content->size > most || content->publisher.is_converting) {
        return true;
    }
    for (uint32_t i = 0; i < content->count; i++) {
        if (content->cells[i].stored > 0) {
            return true;
        }
    }
    return false;
}

void content_finish_store(struct core_content *content, struct cairn_result *result)
{
    cairn_done done = content->publisher.done;
    CHECK(done && !content->publisher.is_publishing); /* C7 */
    content->publisher.done = NULL;
    done(content->publisher.done_arg, result);
}

static uint64_t link_offset(const struct core_content *content)
{
    return name_link_offset(content->core, name_read_number(content_target(content)));
}

static void published(void *arg, struct cairn_result *result)
{
    struct core_content *content = arg;
    content->publisher.is_publishing = false;
    if (result->status == ERR_ABORTED && content->upload.next_number > 0 &&
        content_restart_upload(content)) {
        content_pump(content);
        return;
    }
    if (content->inode_key.size > 0) {
        result->meta.version = name_version_at_link(link_offset(content), result->meta.version);
    }
    if (result->status == 0) {
        content->publisher.has_base = true;
        content->publisher.base_sum = content->publisher.sent_sum;
        content->publisher.base_body = content->publisher.sent_body;
        content->publisher.base_stem = content->publisher.sent_stem;
        content->publisher.base_version = result->meta.version;
        if (!content_is_chunked(content)) {
            content_give_up_upload(content); /* the value was truncated and stored inline */
        }
        content_keep_published(content);
        content_unstage(content, 0, content->count);
        content_begin_upload(content);
    }
    content_finish_store(content, result);
}

/* Turns a short, dirty last cell into the tail, so that it is stored in the reference. */
static void make_tail(struct core_content *content)
{
    struct cell *last = content->count > 0 ? &content->cells[content->count - 1] : NULL;
    if (last && last->is_dirty && last->state == CELL_IDLE && last->stored == 0 &&
        last->size <= REFERENCE_TAIL_MAX && last->size < content->chunk_bytes &&
        buf_try_reserve(&content->tail, content->core->gate, last->size)) {
        buf_append(&content->tail, last->bytes, last->size);
        last->is_dirty = false;
        content_evict_cell(content, content_place_of(content, content->count - 1));
    }
}

bool content_pack_reference(const struct core_content *content, struct buf *out)
{
    const struct cell *last = content->count > 0 ? &content->cells[content->count - 1] : NULL;
    uint32_t count = content->count;
    count -= last && last->stored == 0 && content->tail.size == last->size;
    struct reference reference = { .chunk_bytes = content->chunk_bytes,
                                   .size = content->size,
                                   .upload =
                                       content->upload.next_number ? content->upload.id : NULL,
                                   .used = content->upload.next_number,
                                   .count = count,
                                   .tail = buf_span(&content->tail) };
    size_t size = REFERENCE_HEAD_BYTES + (size_t)count * REFERENCE_PIECE_BYTES + content->tail.size;
    if (!buf_try_reserve(out, content->core->gate, size)) {
        return false;
    }
    CHECK(count == 0 || content->cells);
    reference_pack_head(buf_extend(out, REFERENCE_HEAD_BYTES), &reference);
    for (uint32_t i = 0; i < count; i++) {
        const struct cell *cell = &content->cells[i];
        struct reference_piece piece = { .size = cell->size, .checksum = cell->checksum };
        if (cell->stored > 0) {
            memcpy(piece.key, cell->key, sizeof piece.key);
            piece.size = cell->stored;
        }
        reference_pack_piece(buf_extend(out, REFERENCE_PIECE_BYTES), &piece);
    }
    buf_append_span(out, reference.tail);
    return true;
}

/* Packs the whole value for an inline put. No cell may have a chunk. False if out of memory. */
static bool pack_whole(const struct core_content *content, struct buf *out)
{
    if (!buf_try_reserve(out, content->core->gate, content->size + 1)) {
        return false;
    }
    for (uint32_t i = 0; i < content->count; i++) {
        const struct cell *cell = &content->cells[i];
        uint8_t *at = buf_extend(out, cell->size);
        if (cell->bytes) {
            memcpy(at, cell->bytes, cell->size);
            continue;
        }
        memset(at, 0, cell->size);
        if (content_is_last(content, i)) {
            memcpy(at, content->tail.data ? content->tail.data : at, content->tail.size);
        }
    }
    return true;
}

/* Returns by how many bytes the put lengthens the tail of the version that it replaces, or 0 if it
 * changes anything else. */
static size_t count_appended(const struct core_content *content, const struct cairn_request *put)
{
    const struct body *base = &content->publisher.base_body;
    if (put->condition != CAIRN_IF_VERSION || put->version != content->publisher.base_version ||
        content->publisher.base_version == 0 || base->size == 0 ||
        content->upload.next_number > 0 || content->publisher.sent_body.size <= base->size) {
        return 0;
    }
    struct body start = body_of(span_of(put->value, put->value_size), base->size);
    bool is_same = start.count == base->count && start.sum == base->sum;
    return is_same ? content->publisher.sent_body.size - base->size : 0;
}

void content_publish(struct core_content *content)
{
    content_hold(content);
    struct buf value = { 0 };
    CHECK(content->upload.resend_from == UINT32_MAX); /* C6 */
    bool has_chunks = content_is_chunked(content);
    if (!(has_chunks ? content_pack_reference : pack_whole)(content, &value)) {
        content_fail(content, ERR_NO_MEMORY);
        buf_fini(&value);
        return;
    }
    struct cairn_request request = content->publisher.request;
    request.key = content_target(content).data;
    request.key_size = content_target(content).size;
    if (content->inode_key.size > 0 && request.condition == CAIRN_ALWAYS) {
        request.condition = CAIRN_IF_PRESENT; /* do not recreate an inode whose last link is gone */
    }
    if (content->inode_key.size > 0) {
        request.version = name_version_at_inode(link_offset(content), request.version);
    }
    request.ancestors = (const uint64_t *)(const void *)content->publisher.ancestors.data;
    request.ancestor_count = content->publisher.ancestors.size / ANCESTOR_BYTES;
    request.value = value.data;
    request.value_size = value.size;
    int status = value.size > LIMIT_VALUE_BYTES
                     ? content_refuse_size(content)
                     : call_submit_put(content->core, &request, has_chunks, published, content,
                                       &content->publisher.publishing);
    content->publisher.is_publishing = status == 0;
    if (status == 0 && content->publisher.guard) {
        core_guard(content->core, content->publisher.publishing, content->publisher.guard);
    }
    content->publisher.sent_sum = sum_value(buf_span(&value), has_chunks);
    content->publisher.sent_body =
        has_chunks ? body_of(buf_span(&value), SIZE_MAX) : (struct body){ 0 };
    content->publisher.sent_stem =
        has_chunks ? stem_of(buf_span(&value), UINT64_MAX) : (struct stem){ 0 };
    size_t appended = status == 0 ? count_appended(content, &request) : 0;
    if (appended > 0) {
        core_note_append(content->core, content->publisher.publishing, appended);
    }
    buf_fini(&value);
    if (status != 0) {
        content_fail(content, status);
    }
}

void core_content_guard(struct core_content *content, struct write_guard *guard)
{
    content->publisher.guard =
        content->publisher.done ? content->publisher.guard : guard; /* a second store is refused */
}

int core_content_store(struct core_content *content, const struct cairn_request *request,
                       cairn_done done, void *arg)
{
    struct span key = span_of(request->key, request->key_size);
    if (request->verb != CAIRN_PUT || request->condition == FILE_ACCESS_PATCH ||
        content->publisher.done || content->key.size == 0 || !identity_is_sound(request) ||
        (key.size > 0 && !span_equal(key, buf_span(&content->key)))) {
        return ERR_USAGE;
    }
    if (!core_check_claim(content->core, request->claim)) {
        return ERR_USAGE;
    }
    struct span ancestors = ancestors_of_caller(request);
    buf_clear(&content->publisher.ancestors);
    if (ancestors.size > 0 &&
        !buf_try_reserve(&content->publisher.ancestors, content->core->gate, ancestors.size)) {
        return ERR_NO_MEMORY;
    }
    buf_append_span(&content->publisher.ancestors, ancestors);
    core_copy_claim(content->core, request->claim, content->publisher.claim);
    content->publisher.request = *request;
    content->publisher.request.claim = content->publisher.claim;
    content->publisher.done = done;
    content->publisher.done_arg = arg;
    content->upload.has_restarted = false;
    /* The store repeats whatever has failed before it, or fails by an earlier deadline. */
    content->progress.error = content->upload.is_lost ? content->progress.error : 0;
    LIST_FOR(link, &content->progress.transfers)
    {
        container_of(link, struct transfer, link)->is_optional = content->cache.shelf != NULL;
    }
    content->upload.last_written = UINT32_MAX;
    if (content_is_chunked(content) && !content->publisher.is_converting) {
        make_tail(content);
    }
    content->progress.is_called = true;
    content_pump(content);
    content->progress.is_called = false;
    if (content->progress.error) {
        content->publisher.done = NULL;
        return content_take_error(content);
    }
    return 0;
}

void core_content_forget(struct core_content *content)
{
    if (content->publisher.is_publishing) {
        core_abandon(content->core, content->publisher.publishing);
        content->publisher.is_publishing = false;
    }
    content->publisher.done = NULL;
}

/* --- Conversions */

enum { MARK_AT = REFERENCE_UPLOAD_BYTES / 2 };

/* The second half of a conversion's upload id names the record that it replaces. */
static uint64_t conversion_mark(const struct core_content *content, const uint8_t *upload)
{
    return hash_key(content->publisher.base_sum, span_of(upload, MARK_AT));
}

int core_content_convert(struct core_content *content)
{
    CHECK(content->upload.granted == 0 && !content->upload.is_asking && !content->publisher.done);
    int status = content->progress.error  ? content_take_error(content)
                 : content->tail.size > 0 ? content_open_cell(content, content->count - 1, false)
                                          : 0;
    if (status == 0) {
        content->publisher.is_converting = true;
        put_u64(content->upload.id + MARK_AT, conversion_mark(content, content->upload.id));
    }
    return status;
}

void core_content_follow_conversion(struct core_content *content, struct span value)
{
    struct reference reference;
    if (!reference_unpack(value, &reference) || reference.count == 0 ||
        get_u64(reference.upload + MARK_AT) != conversion_mark(content, reference.upload)) {
        return;
    }
    /* The new last chunk begins with the bytes of the one that it has replaced. */
    uint32_t last = reference.count - 1;
    struct cell *cell = last < content->count ? &content->cells[last] : NULL;
    if (cell && cell->stored > 0 && !cell->is_staged) {
        struct reference_piece piece;
        reference_piece(&reference, last, &piece);
        memcpy(cell->key, piece.key, sizeof cell->key);
        cell->checksum = piece.checksum;
    }
    content->publisher.base_sum = sum_value(value, true);
}
