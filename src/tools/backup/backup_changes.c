/* See backup_changes.h. */
#include "tools/backup/backup_changes.h"

#include <stdlib.h>

#include "base/mem.h"
#include "base/reference.h"
#include "client/history/raw_log.h"
#include "client/large/shared_piece.h"
#include "tools/watch/ctl_follow.h"

enum {
    KEYS_BYTES_MAX = 256 << 20,
    KEY_OVERHEAD_BYTES = 48, /* its span, the array's spare room, and the allocator's header */
    COMPARED_BYTES = 4096,
};

/* --- Keys */

static int compare_keys(const void *left, const void *right)
{
    return span_compare(*(const struct span *)left, *(const struct span *)right);
}

static void free_key(struct changed_keys *changes, struct span key)
{
    changes->bytes -= key.size + KEY_OVERHEAD_BYTES;
    mem_free((void *)(uintptr_t)key.data);
}

static void sort_unique(struct changed_keys *changes)
{
    size_t kept = 0;
    if (changes->count > 0) {
        qsort(changes->keys, changes->count, sizeof *changes->keys, compare_keys);
    }
    for (size_t i = 0; i < changes->count; i++) {
        if (kept > 0 && span_equal(changes->keys[kept - 1], changes->keys[i])) {
            free_key(changes, changes->keys[i]);
        } else {
            changes->keys[kept++] = changes->keys[i];
        }
    }
    changes->count = kept;
}

/* Under a history rule the journal has every change of a key, so repeats are removed before the
 * array grows. */
static void add_key(struct changed_keys *changes, struct span key)
{
    if (changes->count == changes->capacity) {
        sort_unique(changes);
        changes->capacity = 2 * changes->count + 1024;
        changes->keys = mem_realloc(changes->keys, changes->capacity * sizeof *changes->keys);
    }
    changes->keys[changes->count++] =
        span_of(memcpy(mem_alloc(key.size), key.data, key.size), key.size);
    changes->bytes += key.size + KEY_OVERHEAD_BYTES;
}

int changes_list(struct cairn *cairn, uint64_t since, uint64_t until, struct changed_keys *out)
{
    const struct cairn_log_options options = { .since = since,
                                               .until = until,
                                               .allows_gaps = true };
    struct cairn_log *log;
    struct cairn_log_entry entry;
    int status = raw_log_open(cairn, &options, &log);
    if (status != 0) {
        return status;
    }
    while (status == 0 && (status = cairn_log_next(log, &entry)) == 1) {
        add_key(out, span_of(entry.key, entry.key_size));
        status = follow_is_over() ? CAIRN_CANCELLED : out->bytes > KEYS_BYTES_MAX ? CAIRN_LIMIT : 0;
    }
    cairn_log_close(log);
    sort_unique(out);
    return status;
}

void changes_fini(struct changed_keys *changes)
{
    for (size_t i = 0; i < changes->count; i++) {
        free_key(changes, changes->keys[i]);
    }
    mem_free(changes->keys);
    *changes = (struct changed_keys){ 0 };
}

/* --- Byte ranges */

static void add_range(struct buf *ranges, uint64_t offset, uint64_t size, bool is_hole)
{
    struct layer_range range = { offset, size, is_hole };
    struct layer_range *last =
        ranges->size > 0 ? (void *)(ranges->data + ranges->size - sizeof range) : NULL;
    if (last && last->offset + last->size == offset && last->is_hole == is_hole) {
        last->size += size;
    } else if (size > 0) {
        buf_append(ranges, &range, sizeof range);
    }
}

static size_t share_tail(const struct reference *old, const struct reference *new)
{
    size_t shared = 0;
    if (old->size - old->tail.size != new->size - new->tail.size) {
        return 0;
    }
    while (shared < old->tail.size && shared < new->tail.size &&
           old->tail.data[shared] == new->tail.data[shared]) {
        shared++;
    }
    return shared;
}

bool changes_find_ranges(struct span old_reference, struct span new_reference, struct buf *ranges)
{
    struct reference old, new;
    uint64_t offset = 0, all_shared = 0;
    if (!reference_unpack(old_reference, &old) || !reference_unpack(new_reference, &new) ||
        old.chunk_bytes != new.chunk_bytes) {
        return false;
    }
    for (uint32_t i = 0; i < new.count; i++) {
        struct reference_piece piece;
        reference_piece(&new, i, &piece);
        uint32_t shared = shared_piece_size(&old, i, &piece);
        add_range(ranges, offset + shared, piece.size - shared, false);
        offset += piece.size;
        all_shared += shared;
    }
    size_t shared = share_tail(&old, &new);
    add_range(ranges, offset + shared, new.tail.size - shared, false);
    return all_shared + shared > 0;
}

bool changes_compare_values(struct span old, struct span new, struct buf *ranges)
{
    size_t common = old.size < new.size ? old.size : new.size, shared = 0;
    for (size_t at = 0; at < common; at += COMPARED_BYTES) {
        size_t size = common - at < COMPARED_BYTES ? common - at : COMPARED_BYTES;
        if (memcmp(old.data + at, new.data + at, size) == 0) {
            shared += size;
        } else {
            add_range(ranges, at, size, false);
        }
    }
    add_range(ranges, common, new.size - common, false);
    return shared > 0 && shared >= new.size / 2;
}

bool changes_mark_holes(struct span reference, struct buf *ranges)
{
    struct reference value;
    struct buf split = { 0 };
    bool has_holes = false;
    if (!reference_unpack(reference, &value)) {
        return false;
    }
    const struct layer_range *given = (const void *)ranges->data;
    uint64_t tail_at = value.size - value.tail.size;
    for (size_t i = 0; i < ranges->size / sizeof *given; i++) {
        uint64_t at = given[i].offset, end = at + given[i].size;
        while (at < end && at < tail_at) {
            struct reference_piece piece;
            reference_piece(&value, (uint32_t)(at / value.chunk_bytes), &piece);
            uint64_t left = piece.size - at % value.chunk_bytes;
            uint64_t size = left < end - at ? left : end - at;
            add_range(&split, at, size, reference_piece_is_hole(&piece));
            has_holes |= reference_piece_is_hole(&piece);
            at += size;
        }
        add_range(&split, at, end - at, false);
    }
    buf_fini(ranges);
    *ranges = split;
    return has_holes;
}
