/* The bytes of one open file.
 *
 * Invariants:
 * I1. A buffer has an array or a content, never both.
 * I2. The budget counts exactly the arrays that are in memory.
 * I3. With has_hash, `hash` is the sum of the hashes of the array's blocks. So a change has to read
 *     only the blocks that it touches.
 * I4. A shared array is never changed. I2 counts it too, because the cache may evict its value.
 * I5. Buffers with the same chunks_hash, other than 0, have the same bytes: chunks never change.
 */
#include "buffer.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/reference.h"
#include "client/large/content_local.h"
#include "fuse/names/values.h"
#include "fuse/op/errors.h"
#include "fuse/sys/spill.h"

enum {
    CAPACITY_MIN = 4096,
    SPILL_BYTES_MIN = 64 << 10, /* a process can have only about 65,000 mappings */
    PIECE_BYTES = 64 << 10,
    BLOCK_BYTES = 1024,
};

static size_t memory_of(const struct buffer *buffer)
{
    bool is_on_disk = buffer->shared != NULL ? buffer->shared->is_on_disk : buffer->is_spilled;
    return is_on_disk ? 0 : buffer->capacity;
}

static void free_array(struct buffer *buffer)
{
    struct buffer_budget *budget = buffer->owner->budget;
    CHECK(budget->bytes >= memory_of(buffer)); /* I2 */
    budget->bytes -= memory_of(buffer);
    if (buffer->shared != NULL) {
        values_unref(buffer->shared);
    } else if (buffer->is_spilled) {
        spill_unmap(buffer->bytes, buffer->capacity);
    } else {
        free(buffer->bytes);
    }
    buffer->shared = NULL;
    buffer->bytes = NULL;
    buffer->capacity = 0;
    buffer->is_spilled = false;
}

static void drop_gathered(struct buffer *buffer)
{
    free(buffer->gathered);
    buffer->gathered = NULL;
    buffer->gathered_size = 0;
}

void buffer_clear(struct buffer *buffer)
{
    free_array(buffer);
    drop_gathered(buffer);
    buffer->has_hash = false;
    cairn_content_close(buffer->content);
    buffer->content = NULL;
    buffer->chunks_hash = 0;
    buffer->size = 0;
}

/* Returns false if the array stays where it is. Without room to spill, the budget is exceeded: one
 * program's open files must not make another program fail. */
static bool spill_if_over_budget(struct buffer *buffer, size_t capacity)
{
    const struct buffer_budget *budget = buffer->owner->budget;
    bool is_over =
        buffer->is_spilled || budget->bytes - memory_of(buffer) + capacity > budget->bytes_max;
    uint8_t *bytes = is_over && capacity >= SPILL_BYTES_MIN ? spill_map(capacity) : NULL;
    if (bytes == NULL) {
        return false;
    }
    if (buffer->size > 0) {
        memcpy(bytes, buffer->bytes, buffer->size);
    }
    free_array(buffer);
    buffer->bytes = bytes;
    buffer->capacity = capacity;
    buffer->is_spilled = true;
    return true;
}

static int reserve(struct buffer *buffer, size_t size)
{
    size_t capacity = CAPACITY_MIN;
    while (capacity < size || capacity < buffer->size) {
        capacity *= 2;
    }
    bool is_shared = buffer->shared != NULL; /* I4 */
    if ((size <= buffer->capacity && !is_shared) || spill_if_over_budget(buffer, capacity)) {
        return 0;
    }
    bool must_copy = is_shared || buffer->is_spilled;
    uint8_t *bytes = realloc(must_copy ? NULL : buffer->bytes, capacity);
    if (bytes == NULL) {
        return ENOMEM;
    }
    if (must_copy) {
        memcpy(bytes, buffer->bytes, buffer->size);
        free_array(buffer);
    }
    buffer->owner->budget->bytes += capacity - buffer->capacity;
    buffer->bytes = bytes;
    buffer->capacity = capacity;
    return 0;
}

static void *shelf_put(const void *bytes, size_t size)
{
    return spill_put(bytes, size);
}

static bool shelf_get(void *copy, void *out, size_t size)
{
    return spill_get(copy, out, size);
}

static void shelf_drop(void *copy)
{
    spill_unref(copy);
}

static const struct content_shelf shelf = { shelf_put, shelf_get, shelf_drop };

static int open_content(struct buffer *buffer, const struct cairn_result *from)
{
    const struct buffer_owner *owner = buffer->owner;
    struct cairn_content *content;
    int status = cairn_content_open(owner->cairn, owner->key, *owner->key_size, from, &content);
    if (status == 0) {
        content_local_use_shelf(content, &shelf);
        buffer_clear(buffer);
        buffer->content = content;
        buffer->content_serial = ++owner->budget->last_content_serial;
        buffer->size = cairn_content_size(content);
    }
    return data_errno(status);
}

static void take_array(struct buffer *buffer, uint8_t *bytes, size_t size)
{
    buffer_clear(buffer);
    buffer->size = buffer->capacity = size;
    buffer->bytes = bytes;
    buffer->owner->budget->bytes += buffer->capacity;
    spill_if_over_budget(buffer, buffer->capacity);
}

/* Hashes the pieces and the tail of a reference. Returns 0 for anything else. */
static uint64_t hash_chunks(struct span value)
{
    struct reference reference;
    if (!reference_unpack(value, &reference)) {
        return 0;
    }
    return hash_key(reference.count, span_of(reference.pieces, value.size - REFERENCE_HEAD_BYTES));
}

int buffer_take(struct buffer *buffer, struct cairn_result *result)
{
    if (result->meta.attributes.form == CAIRN_LARGE) {
        int error = open_content(buffer, result);
        if (error == 0) {
            buffer->chunks_hash = hash_chunks(span_of(result->value, result->value_size));
        }
        return error;
    }
    size_t size = result->value_size;
    take_array(buffer, cairn_result_take_value(result), size);
    return 0;
}

void buffer_share(struct buffer *buffer, struct value_bytes *value)
{
    buffer_clear(buffer);
    buffer->shared = value;
    buffer->bytes = value->data;
    buffer->size = buffer->capacity = value->size;
    buffer->owner->budget->bytes += memory_of(buffer);
    if (!value->is_on_disk) {
        spill_if_over_budget(buffer, buffer->capacity);
    }
}

void buffer_move(struct buffer *to, struct buffer *from)
{
    struct buffer_owner *owner = to->owner;
    buffer_clear(to);
    *to = *from;
    to->owner = owner;
    *from = (struct buffer){ .owner = from->owner };
    if (to->content != NULL) {
        cairn_content_fetch(to->content, owner->on_progress, owner); /* replaces a pending one */
    }
}

int buffer_make_large(struct buffer *buffer)
{
    CHECK(buffer->content == NULL); /* I1 */
    struct cairn_result whole = { .value = buffer->bytes, .value_size = buffer->size };
    return open_content(buffer, buffer->size > 0 ? &whole : NULL);
}

int buffer_make_small(struct buffer *buffer)
{
    CHECK(buffer->size <= CAIRN_VALUE_BYTES_MAX);
    if (buffer->content == NULL) {
        return 0;
    }
    uint8_t *bytes = buffer->gathered != NULL ? buffer->gathered : malloc(buffer->size + 1);
    if (bytes == NULL) {
        return ENOMEM;
    }
    buffer->gathered = bytes;
    int error = buffer_read(buffer, 0, bytes, buffer->size, &buffer->gathered_size);
    if (error == 0) {
        buffer->gathered = NULL;
        take_array(buffer, bytes, buffer->size);
    }
    return error;
}

void buffer_renew(struct buffer *buffer)
{
    if (buffer->content != NULL) {
        content_local_renew(buffer->content);
    }
}

bool buffer_is_lost(const struct buffer *buffer)
{
    return buffer->content != NULL && content_local_is_lost(buffer->content);
}

/* Ends a call on the content, which returned a count or an error. */
static int content_result(struct buffer *buffer, int64_t status)
{
    buffer->size = cairn_content_size(buffer->content);
    if (status == CAIRN_BUSY) {
        cairn_content_fetch(buffer->content, buffer->owner->on_progress, buffer->owner);
        return EAGAIN;
    }
    return status < 0 ? data_errno((int)status) : 0;
}

int buffer_read(struct buffer *buffer, uint64_t offset, void *out, size_t size, size_t *done)
{
    uint64_t available = offset < buffer->size ? buffer->size - offset : 0;
    size = size < available ? size : (size_t)available;
    if (buffer->content == NULL) {
        if (*done < size) {
            memcpy((uint8_t *)out + *done, buffer->bytes + offset + *done, size - *done);
            *done = size;
        }
        return 0;
    }
    int64_t count = 1;
    while (*done < size && count > 0) {
        count = cairn_content_try_read(buffer->content, offset + *done, (uint8_t *)out + *done,
                                       size - *done);
        *done += count > 0 ? (size_t)count : 0;
    }
    return content_result(buffer, count);
}

/* Sums the hashes of the blocks that begin before `end`, from the one that contains `start`. */
static uint64_t hash_blocks(const uint8_t *bytes, uint64_t size, uint64_t start, uint64_t end)
{
    uint64_t sum = 0;
    for (uint64_t at = start - start % BLOCK_BYTES; at < end && at < size; at += BLOCK_BYTES) {
        sum += hash_key(at, span_of(bytes + at, size - at < BLOCK_BYTES ? size - at : BLOCK_BYTES));
    }
    return sum;
}

/* I3. What the range adds to `hash`. A change subtracts that first, and adds it afterwards. */
static uint64_t share_of_hash(const struct buffer *buffer, uint64_t start, uint64_t end)
{
    return buffer->has_hash ? hash_blocks(buffer->bytes, buffer->size, start, end) : 0;
}

/* Prepares a change, and makes room for a file of this size. */
static int prepare(struct buffer *buffer, uint64_t size)
{
    if (buffer->content != NULL) {
        buffer->chunks_hash = 0; /* I5 */
        drop_gathered(buffer);
        return 0;
    }
    return buffer_fits_array(buffer, size) ? reserve(buffer, size) : buffer_make_large(buffer);
}

int buffer_resize(struct buffer *buffer, uint64_t size)
{
    int error = prepare(buffer, size);
    if (error != 0) {
        return error;
    }
    if (buffer->content != NULL) {
        return content_result(buffer, cairn_content_try_resize(buffer->content, size));
    }
    uint64_t start = size < buffer->size ? size : buffer->size;
    buffer->hash -= share_of_hash(buffer, start, UINT64_MAX);
    if (size > buffer->size) {
        CHECK(buffer->bytes != NULL);
        memset(buffer->bytes + buffer->size, 0, size - buffer->size);
    }
    buffer->size = size;
    buffer->hash += share_of_hash(buffer, start, UINT64_MAX);
    return 0;
}

int buffer_write(struct buffer *buffer, uint64_t offset, const void *bytes, size_t size,
                 size_t *done)
{
    int error = prepare(buffer, offset + size);
    if (error != 0 || *done == size) {
        return error;
    }
    if (buffer->content == NULL) {
        CHECK(buffer->bytes != NULL);
        uint64_t start = offset < buffer->size ? offset : buffer->size;
        buffer->hash -= share_of_hash(buffer, start, offset + size);
        if (offset > buffer->size) {
            memset(buffer->bytes + buffer->size, 0, offset - buffer->size);
        }
        memcpy(buffer->bytes + offset + *done, (const uint8_t *)bytes + *done, size - *done);
        buffer->size = offset + size > buffer->size ? offset + size : buffer->size;
        buffer->hash += share_of_hash(buffer, start, offset + size);
        *done = size;
        return 0;
    }
    int64_t count = 1;
    while (*done < size && count > 0) {
        count = cairn_content_try_write(buffer->content, offset + *done,
                                        (const uint8_t *)bytes + *done, size - *done);
        *done += count > 0 ? (size_t)count : 0;
    }
    return content_result(buffer, count);
}

static size_t piece_size(uint64_t offset, uint64_t end)
{
    return end - offset < PIECE_BYTES ? (size_t)(end - offset) : PIECE_BYTES;
}

int buffer_copy(struct buffer *to, struct buffer *from, uint64_t *offset, uint64_t end,
                uint64_t shift)
{
    uint8_t piece[PIECE_BYTES];
    int error = 0;
    CHECK(end <= from->size);
    while (error == 0 && *offset < end) {
        size_t got = 0, written = 0;
        error = buffer_read(from, *offset, piece, piece_size(*offset, end), &got);
        error = error != 0 ? error : buffer_write(to, *offset + shift, piece, got, &written);
        *offset += written;
    }
    return error;
}

int buffer_compare(struct buffer *a, struct buffer *b, uint64_t *offset, uint64_t end)
{
    uint8_t of_a[PIECE_BYTES], of_b[PIECE_BYTES];
    while (*offset < end && end <= a->size && end <= b->size) {
        size_t size = piece_size(*offset, end), got_a = 0, got_b = 0;
        int error = buffer_read(a, *offset, of_a, size, &got_a);
        error = error != 0 ? error : buffer_read(b, *offset, of_b, size, &got_b);
        if (error != 0 || memcmp(of_a, of_b, size) != 0) {
            return error;
        }
        *offset += size;
    }
    return 0;
}

int buffer_checksum(struct buffer *buffer, uint64_t *offset, uint64_t end, uint32_t *checksum)
{
    uint8_t piece[PIECE_BYTES];
    int error = 0;
    CHECK(end <= buffer->size);
    while (error == 0 && *offset < end) {
        size_t got = 0;
        error = buffer_read(buffer, *offset, piece, piece_size(*offset, end), &got);
        *checksum = hash_crc32c(*checksum, piece, got);
        *offset += got;
    }
    return error;
}

struct buffer_digest buffer_fingerprint(struct buffer *buffer)
{
    if (buffer->content == NULL && !buffer->has_hash) {
        buffer->has_hash = true;
        buffer->hash = share_of_hash(buffer, 0, buffer->size);
    }
    return (struct buffer_digest){ buffer->has_hash, buffer->size, buffer->hash, 0 };
}

bool fingerprint_matches(const struct buffer_digest *fingerprint, const void *bytes, size_t size)
{
    return fingerprint->is_known && fingerprint->size == size &&
           hash_blocks(bytes, size, 0, size) == fingerprint->hash;
}
