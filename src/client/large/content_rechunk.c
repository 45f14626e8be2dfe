/* Changes the chunk size of a content. Its state is struct content_rechunker.
 *
 * The next change first copies the value to a *successor*, a content with an upload of its own, and
 * then takes over its cells. They are staged like written ones, so the next store publishes them
 * together with that change. The mount asks for small chunks (content_local_split). A value that
 * outgrows them returns to full ones by itself.
 *
 * Invariants
 * C9  The value does not change while it has a successor, which has its bytes up to `copied`. */
#include "client/large/content_private.h"

#include "base/level.h"

enum { SPLIT_MIN = 8 }; /* larger values would keep their writer waiting for minutes */

/* Beyond this size, the reference of a value with such chunks is larger than a full chunk. */
static uint64_t size_max_for(const struct core *core, uint32_t chunk_bytes)
{
    return (uint64_t)(core->chunk_bytes / REFERENCE_PIECE_BYTES) * chunk_bytes;
}

struct content_chunks core_content_chunks(const struct core_content *content)
{
    const struct core *core = content->core;
    struct content_chunks chunks = { content->chunk_bytes, content->chunk_bytes };
    /* Older nodes would charge quotas for full chunks. */
    if (content_split_of(content) > 1 || !core->topology ||
        core->topology->feature_level < LEVEL_0_5) {
        return chunks;
    }
    for (uint32_t split = SPLIT_MIN; split <= CHUNK_SPLIT_MAX; split *= 2) {
        if (content->size <= size_max_for(core, core->chunk_bytes / split) / 2) { /* it may grow */
            chunks.split_bytes = core->chunk_bytes / split;
        }
    }
    return chunks;
}

static int begin_rechunking(struct core_content *content, uint32_t chunk_bytes)
{
    CHECK(!content->rechunker.successor);
    int status = core_content_open(content->core, buf_span(&content->key), span_of(NULL, 0), false,
                                   &content->rechunker.successor);
    if (status == 0) {
        content->rechunker.successor->chunk_bytes = chunk_bytes;
        content->rechunker.successor->cache.shelf = content->cache.shelf;
        content->rechunker.copied = 0;
        content_begin_upload(content->rechunker.successor);
    }
    return status;
}

void core_content_split(struct core_content *content)
{
    struct content_chunks chunks = core_content_chunks(content);
    if (!content->rechunker.successor && chunks.split_bytes < chunks.bytes) {
        (void)begin_rechunking(content, chunks.split_bytes);
    }
}

/* Copies from `copied` on, at most to the end of that cell. Holes stay holes. */
static int64_t copy_piece(struct core_content *content)
{
    uint8_t piece[CHUNK_BYTES / CHUNK_SPLIT_MAX];
    uint32_t index = (uint32_t)(content->rechunker.copied / content->chunk_bytes);
    const struct cell *cell = &content->cells[index];
    if (cell->stored == 0 && !cell->bytes &&
        !(content_is_last(content, index) && content->tail.size > 0)) {
        return cell->size - (uint32_t)(content->rechunker.copied % content->chunk_bytes);
    }
    int64_t got = content_read_in_order(content, content->rechunker.copied, piece, sizeof piece);
    return got < 0 ? got
                   : core_content_write(content->rechunker.successor, content->rechunker.copied,
                                        piece, (size_t)got);
}

/* Returns 0 when the successor has all bytes, and no request in flight. */
static int fill_successor(struct core_content *content)
{
    struct core_content *next = content->rechunker.successor;
    CHECK(next->size == 0 || next->size == content->size); /* C9 */
    int64_t status = content_grow(next, content->size);
    while (status >= 0 && content->rechunker.copied < content->size) {
        status = copy_piece(content);
        content->rechunker.copied += status > 0 ? (uint64_t)status : 0;
    }
    if (status < 0) {
        return (int)status;
    }
    next->progress.is_called = true;
    content_pump(next);
    next->progress.is_called = false;
    return next->progress.error                       ? content_take_error(next)
           : list_is_empty(&next->progress.transfers) ? 0
                                                      : ERR_BUSY;
}

/* Replaces the cells and the upload by those of the successor. The base stays. */
static void adopt_successor(struct core_content *content)
{
    struct core_content *next = content->rechunker.successor;
    bool may_have_waiter = !list_is_empty(&content->progress.transfers);
    CHECK(!content->publisher.done && next->upload.resend_from == UINT32_MAX &&
          next->tail.size == 0);
    content_abandon_transfers(content);
    content_give_up_upload(content);
    content_free_cells(content);
    buf_clear(&content->tail);
    content->chunk_bytes = next->chunk_bytes;
    content->cells = next->cells;
    content->count = next->count;
    content->capacity = next->capacity;
    content->cache.resident = next->cache.resident;
    content->cache.resident_count = next->cache.resident_count;
    content->cache.resident_capacity = next->cache.resident_capacity;
    content->cache.uses = next->cache.uses;
    content->upload.last_written = content->upload.resend_from = UINT32_MAX;
    content->publisher.base_version = 0; /* the next put is no append */

    memcpy(content->upload.id, next->upload.id, sizeof content->upload.id);
    content->upload.next_number = next->upload.next_number;
    content->upload.granted = next->upload.granted;
    content->upload.granted_time = next->upload.granted_time;
    content->upload.asked_us = next->upload.asked_us;
    buf_fini(&content->inode_key);
    content->inode_key = next->inode_key;

    buf_fini(&next->key);
    mem_free(next);
    content->rechunker.successor = NULL;
    if (may_have_waiter) { /* C2 */
        content_ask_for_numbers(content, content->upload.granted > 0 ? content->upload.granted : 1,
                                true);
    }
}

static void successor_moved(void *content)
{
    content_notify(content);
}

/* Returns 0 when the successor is adopted, ERR_BUSY, or the error for which it is dropped. */
static int continue_rechunking(struct core_content *content)
{
    bool is_renamed =
        !span_equal(buf_span(&content->key), buf_span(&content->rechunker.successor->key));
    int status = is_renamed ? ERR_MOVED : fill_successor(content);
    if (status == ERR_BUSY) {
        core_content_fetch(content->rechunker.successor, successor_moved, content);
    } else if (status == 0) {
        adopt_successor(content);
    } else {
        core_content_close(content->rechunker.successor);
        content->rechunker.successor = NULL;
    }
    return status;
}

static bool outgrows_chunks(const struct core_content *content, uint64_t size)
{
    return content_split_of(content) > 1 && size > content->size && content->key.size > 0 &&
           size > size_max_for(content->core, content->chunk_bytes);
}

int content_rechunk(struct core_content *content, uint64_t size)
{
    int status = content->rechunker.successor ? continue_rechunking(content) : 0;
    if (status == ERR_BUSY || !outgrows_chunks(content, size)) {
        return status == ERR_BUSY ? status : 0;
    }
    if (status == 0 || status == ERR_MOVED) {
        status = begin_rechunking(content, content->core->chunk_bytes);
    }
    return status != 0 ? status : continue_rechunking(content);
}
