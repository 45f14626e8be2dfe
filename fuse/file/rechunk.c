/* Chooses the size of a file's chunks, and paces the copy that changes it.
 *
 * A small write into a large file replaces a whole chunk. Once this mount's commits have wasted as
 * many bytes in that way as the file has, it *splits* the chunks: after each further commit, it
 * copies as many bytes in the background as that commit has wasted (client/large/content_copy.c).
 * So the cost of a commit does not depend on the size of the file. A file that was overwritten in
 * place while it was small begins with small chunks, and needs no such copy.
 *
 * When a file outgrows small chunks, the mount *joins* them in the same way. A writer could outrun
 * that copy, so while it is at work, each write waits for a few of its chunks.
 *
 * A write takes the finished copy, and its commit stores it. The copy makes no version of its own,
 * which would conflict with other hosts' edits. After a crash, the file has its old chunks, and the
 * nodes free the new ones like those of any unfinished upload. */
#include "rechunk.h"

#include <errno.h>

#include "base/mem.h"
#include "client/large/content_local.h"
#include "room.h"

enum {
    GAIN_MIN = 4, /* a commit is wasteful if small chunks would make it this many times smaller */
    ROOM_FACTOR = 4, /* at the start, the cluster must have room for this many copies; later, one */
    JOIN_PACE = 4,   /* a join is this many times faster than the file grows */
    JUMP_FACTOR = 8, /* a small file that grows by more at once may be meant to become huge */
    REVIEW_EVERY_US = 20 * 1000 * 1000,
    CLOSED_REVIEWS_MAX = 180, /* the copy of a closed file is kept for an hour */
};

/* Unfinished splits share the shelf of 4 GiB with unstored data (sys/spill.c). */
#define SPLITTING_BYTES_MAX (3ull << 30)

/* It belongs to the inode, so that it goes on if a program reopens the file for each commit. */
struct rechunking {
    struct list link; /* in the pool */
    struct mount *mount;
    struct inode *inode; /* a reference */
    struct content_copy *copy;
    uint64_t pace_bytes; /* of a join: what is copied between two writes; 0 for a split */
    uint64_t due_bytes;  /* the next write waits until so much is copied */
    uint64_t review_us;
    unsigned closed_reviews; /* since the last commit */
};

/* --- Life cycle */

static void wake_writers(const struct rechunking *rechunking)
{
    if (rechunking->pace_bytes > 0 && rechunking->inode->data != NULL) {
        op_queue_wake(&rechunking->inode->data->progress);
    }
}

static void stop(struct rechunking *rechunking)
{
    rechunking->inode->rechunking = NULL;
    list_remove(&rechunking->link);
    content_copy_close(rechunking->copy, rechunking->mount->cairn);
    wake_writers(rechunking);
    inode_unref(&rechunking->mount->inodes, rechunking->inode);
    mem_free(rechunking);
}

static void copy_moved(void *arg)
{
    struct rechunking *rechunking = arg;
    if (content_copy_state(rechunking->copy).has_ended) {
        stop(rechunking);
    } else {
        wake_writers(rechunking);
    }
}

static void start(struct data *data, struct content_chunks chunks)
{
    struct rechunking *rechunking = mem_zalloc(sizeof *rechunking);
    rechunking->copy = content_copy_open(data->buffer.content, copy_moved, rechunking);
    if (rechunking->copy == NULL) {
        mem_free(rechunking);
        return;
    }
    rechunking->mount = data->mount;
    rechunking->inode = inode_ref(data->inode);
    if (chunks.better_bytes > chunks.bytes) {
        rechunking->pace_bytes = (uint64_t)JOIN_PACE * chunks.better_bytes;
    }
    rechunking->review_us = clock_now_us() + REVIEW_EVERY_US;
    mount_tick_at(data->mount, rechunking->review_us);
    list_append(&data->mount->pool.rechunkings, &rechunking->link);
    data->inode->rechunking = rechunking;
    data->inode->wasted_bytes = 0;
}

static bool lacks_room(const struct rechunking *rechunking)
{
    return rechunking->mount->capacity.free_bytes < rechunking->inode->meta.size;
}

static void review(struct rechunking *rechunking)
{
    rechunking->closed_reviews += rechunking->inode->data == NULL;
    if (rechunking->closed_reviews > CLOSED_REVIEWS_MAX || lacks_room(rechunking) ||
        inode_path_error(rechunking->inode) != 0) {
        stop(rechunking);
    } else {
        content_copy_renew(rechunking->copy, rechunking->mount->cairn);
        room_refresh(rechunking->mount);
    }
}

void rechunk_tick(struct mount *mount, uint64_t now_us)
{
    LIST_FOR_SAFE(link, &mount->pool.rechunkings)
    {
        struct rechunking *rechunking = container_of(link, struct rechunking, link);
        bool is_due = now_us >= rechunking->review_us;
        rechunking->review_us = is_due ? now_us + REVIEW_EVERY_US : rechunking->review_us;
        mount_tick_at(mount, rechunking->review_us);
        if (is_due) {
            review(rechunking);
        }
    }
}

bool rechunk_stop_all(struct mount *mount)
{
    bool had_any = !list_is_empty(&mount->pool.rechunkings);
    LIST_FOR_SAFE(link, &mount->pool.rechunkings)
    {
        stop(container_of(link, struct rechunking, link));
        mount_tick_at(mount, 0);
    }
    return had_any;
}

/* --- Commits */

static bool is_in_place(enum data_change kind)
{
    return kind == DATA_EDITED || kind == DATA_PATCHED;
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

/* How far the commit lets a copy advance. For a split, that is what it has wasted. */
static uint64_t step_bytes(const struct data *data, struct content_chunks chunks)
{
    uint64_t replaced = replaced_bytes(data, chunks.bytes);
    uint64_t needed = replaced_bytes(data, chunks.better_bytes);
    if (chunks.better_bytes > chunks.bytes) {
        uint64_t size = data_size(data);
        return needed + JOIN_PACE * (size > data->base.size ? size - data->base.size : 0);
    }
    return is_in_place(data->changes.kind) && needed * GAIN_MIN < replaced ? replaced - needed : 0;
}

static bool may_start(const struct data *data, struct content_chunks chunks)
{
    uint64_t size = data_size(data), total = size;
    LIST_FOR(link, &data->mount->pool.rechunkings)
    {
        total += container_of(link, struct rechunking, link)->inode->meta.size;
    }
    return data->mount->capacity.free_bytes / ROOM_FACTOR >= size &&
           (chunks.better_bytes > chunks.bytes ||
            (data->inode->wasted_bytes >= size && total <= SPLITTING_BYTES_MAX));
}

void rechunk_note_put(struct data *data)
{
    struct inode *inode = data->inode;
    inode->has_overwrites &= data->changes.kind != DATA_REPLACED;
    if (data->changes.kind == DATA_REPLACED || data->buffer.content == NULL) {
        inode->wasted_bytes = 0;
        if (inode->rechunking != NULL) {
            stop(inode->rechunking);
        }
        return;
    }
    struct content_chunks chunks = content_local_chunks(data->buffer.content);
    uint64_t step = step_bytes(data, chunks);
    if (step > 0) {
        room_refresh(data->mount);
    }
    if (step > 0 && inode->rechunking == NULL) {
        inode->wasted_bytes += step;
        if (may_start(data, chunks)) {
            start(data, chunks);
        }
    }
    struct rechunking *rechunking = inode->rechunking;
    if (rechunking == NULL) {
        return;
    }
    if (lacks_room(rechunking) || chunks.better_bytes == chunks.bytes) {
        stop(rechunking);
        return;
    }
    rechunking->closed_reviews = 0;
    content_copy_step(rechunking->copy, data->buffer.content, step);
    copy_moved(rechunking);
}

/* --- Changes */

/* inode->is_edited alone would include a slow download, which is committed while it is small. */
static void choose_first_chunks(struct data *data, enum data_change kind, uint64_t end)
{
    struct inode *inode = data->inode;
    struct buffer *buffer = &data->buffer;
    if (!inode->is_edited || data->changes.kind == DATA_REPLACED) {
        return;
    }
    inode->has_overwrites |= is_in_place(kind) && end <= data->base.size;
    if (inode->has_overwrites && !buffer_fits_array(buffer, end) &&
        buffer_fits_array(buffer, end / JUMP_FACTOR) && buffer_make_large(buffer) == 0) {
        content_local_split(buffer->content);
    }
}

int rechunk_before_change(struct data *data, enum data_change kind, uint64_t end)
{
    struct rechunking *rechunking = data->inode->rechunking;
    if (data->role != DATA_WORKING_COPY || data_is_local(data)) {
        return 0;
    }
    if (data->buffer.content == NULL) {
        choose_first_chunks(data, kind, end);
        return 0;
    }
    /* An append takes no split copy, because readers that follow the file would see an edit. */
    if (rechunking == NULL || (rechunking->pace_bytes == 0 && !is_in_place(kind))) {
        return 0;
    }
    struct content_copy_state state = content_copy_state(rechunking->copy);
    if (state.is_working && state.copied_bytes < rechunking->due_bytes) {
        return EAGAIN;
    }
    rechunking->due_bytes = state.copied_bytes + rechunking->pace_bytes;
    if (data->task == NULL && data->changes.kind == DATA_CLEAN &&
        cairn_content_rename(data->buffer.content, data->key, data->key_size) == 0) {
        content_copy_offer(rechunking->copy, data->buffer.content);
        copy_moved(rechunking);
    }
    return 0;
}
