/* A small write into a large file replaces a whole chunk. Once this mount's commits have wasted as
 * many bytes in that way as the file has, it copies the file into smaller chunks. So copying at most
 * doubles the bytes that are sent, even if every copy fails or loses a conflict.
 *
 * The copy (client/large/content_rechunk.c) is part of a write, and is stored by its commit. It
 * makes no version of its own, which would conflict with other hosts' edits. After a crash, the file
 * has its old chunks, and the nodes free the new ones like those of any unfinished upload. */
#include "rechunk.h"

#include "client/large/content_local.h"
#include "room.h"

enum {
    GAIN_MIN = 4, /* a commit is wasteful if small chunks would make it this many times smaller */
    ROOM_FACTOR = 4, /* the cluster must have room for this many copies */
};

static bool is_in_place(const struct data *data, enum data_change kind)
{
    return data->buffer.content != NULL && (kind == DATA_EDITED || kind == DATA_PATCHED);
}

/* The size of the base's chunks that the changes would replace, with this chunk size. */
static uint64_t replaced_bytes(const struct data *data, uint32_t chunk_bytes)
{
    const struct ranges *ranges = &data->changes.ranges;
    uint64_t count = 0, next = 0, size = data->base.size;
    for (size_t i = 0; i < ranges->count && ranges->items[i].start < size; i++) {
        struct range range = ranges->items[i];
        uint64_t first = range.start / chunk_bytes;
        uint64_t end = ((range.end < size ? range.end : size) + chunk_bytes - 1) / chunk_bytes;
        count += end - (first > next ? first : next);
        next = end;
    }
    return count * chunk_bytes;
}

void rechunk_note_put(struct data *data)
{
    if (data->changes.kind == DATA_REPLACED) {
        data->inode->wasted_bytes = 0;
    } else if (is_in_place(data, data->changes.kind)) {
        struct content_chunks chunks = content_local_chunks(data->buffer.content);
        uint64_t replaced = replaced_bytes(data, chunks.bytes);
        uint64_t needed = replaced_bytes(data, chunks.split_bytes);
        if (needed * GAIN_MIN < replaced) {
            data->inode->wasted_bytes += replaced - needed;
            room_refresh(data->mount);
        }
    }
}

void rechunk_before_write(struct data *data, enum data_change kind)
{
    if (!is_in_place(data, kind) || data->inode->wasted_bytes < data_size(data) ||
        data->task != NULL || data_is_changed(data) || data_is_local(data)) {
        return;
    }
    if (data->mount->capacity.free_bytes / ROOM_FACTOR >= data_size(data) &&
        cairn_content_rename(data->buffer.content, data->key, data->key_size) == 0) {
        data->inode->wasted_bytes = 0;
        content_local_split(data->buffer.content);
    }
}
