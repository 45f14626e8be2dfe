/* Changes the chunk size of a content. Its state is struct content_rechunker.
 *
 * The value is copied from a *source* to a *successor*, a content with an upload of its own. When a
 * content has a successor, its next change first copies what is missing, and then takes over the
 * successor's cells. They are staged like written ones, so the next store publishes them together
 * with that change.
 *
 * A mount fills the successor in the background (content_copy.c), so that little is missing then.
 * Without that help, a value that outgrows small chunks returns to full ones in a single change.
 *
 * Invariants
 * C9  A successor has the size of its source, and the source's bytes in each cell with is_copied. A
 *     content does not change while it has a successor. */
#include "client/large/content_private.h"

enum {
    SPLIT_MIN = 8,    /* so the copy of a split takes at most 2.2 GiB on the shelf */
    MOUNT_SLACK = 6,  /* a mount's value may outgrow its chunks so many times during their copy */
    AHEAD_CHUNKS = 4, /* full ones; they must fit into the source's cache */
};

_Static_assert((MOUNT_SLACK + 1) * CHUNK_BYTES <= LIMIT_VALUE_BYTES, "the reference must fit");

/* Beyond this size, the reference of a value with such chunks is larger than a full chunk. */
static uint64_t size_max_for(const struct core *core, uint32_t chunk_bytes)
{
    return (uint64_t)(core->chunk_bytes / REFERENCE_PIECE_BYTES) * chunk_bytes;
}

struct content_chunks core_content_chunks(const struct core_content *content)
{
    const struct core *core = content->core;
    struct content_chunks chunks = { content->chunk_bytes, content->chunk_bytes };
    if (content_split_of(content) > 1 && content->size > size_max_for(core, content->chunk_bytes)) {
        chunks.better_bytes = core->chunk_bytes;
    }
    if (content_split_of(content) > 1) {
        return chunks;
    }
    for (uint32_t split = SPLIT_MIN; split <= CHUNK_SPLIT_MAX; split *= 2) {
        if (content->size <= size_max_for(core, core->chunk_bytes / split) / 2) { /* it may grow */
            chunks.better_bytes = core->chunk_bytes / split;
        }
    }
    return chunks;
}

/* --- Filling a successor */

int rechunker_init(struct content_rechunker *rechunker, const struct core_content *content,
                   uint32_t chunk_bytes)
{
    CHECK(!rechunker->successor);
    int status = core_content_open(content->core, buf_span(&content->key), span_of(NULL, 0), false,
                                   &rechunker->successor);
    if (status != 0) {
        return status;
    }
    rechunker->successor->chunk_bytes = chunk_bytes;
    rechunker->successor->cache.shelf = content->cache.shelf;
    content_begin_upload(rechunker->successor);
    status = buf_try_reserve(&rechunker->gathered, content->core->gate, chunk_bytes)
                 ? content_grow(rechunker->successor, content->size)
                 : ERR_NO_MEMORY;
    if (status != 0) {
        rechunker_fini(rechunker);
    }
    return status;
}

void rechunker_fini(struct content_rechunker *rechunker)
{
    core_content_close(rechunker->successor);
    buf_fini(&rechunker->gathered);
    *rechunker = (struct content_rechunker){ 0 };
}

static bool is_hole(const struct core_content *content, uint64_t start, uint64_t end)
{
    for (uint64_t i = start / content->chunk_bytes; i * content->chunk_bytes < end; i++) {
        if (content->cells[i].stored > 0 || content->cells[i].bytes) {
            return false;
        }
    }
    return end <= content->size - content->tail.size;
}

/* Holes stay holes. */
static bool is_missing(const struct core_content *next, const struct core_content *source,
                       uint32_t index)
{
    uint64_t start = (uint64_t)index * next->chunk_bytes, end = start + next->cells[index].size;
    return !next->cells[index].is_copied &&
           !(is_hole(source, start, end) && is_hole(next, start, end));
}

/* Returns the successor's first missing cell from `index` on, or else its count. */
static uint32_t find_missing(const struct core_content *next, const struct core_content *source,
                             uint32_t index)
{
    while (index < next->count && !is_missing(next, source, index)) {
        index++;
    }
    return index;
}

uint64_t rechunker_missing_bytes(const struct content_rechunker *rechunker,
                                 const struct core_content *source)
{
    const struct core_content *next = rechunker->successor;
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < next->count; i++) {
        bytes += is_missing(next, source, i) ? next->cells[i].size : 0;
    }
    return bytes;
}

/* The missing cells within one full chunk are fetched together. */
struct stretch {
    uint64_t start, end;
    uint64_t missing_bytes;
    uint32_t end_index;
};

static struct stretch stretch_at(const struct core_content *next, const struct core_content *source,
                                 uint32_t first)
{
    struct stretch stretch = { .start = (uint64_t)first * next->chunk_bytes };
    uint32_t split = content_split_of(next);
    for (uint32_t i = first; i < next->count && i / split == first / split; i++) {
        if (is_missing(next, source, i)) {
            stretch.end = (uint64_t)i * next->chunk_bytes + next->cells[i].size;
            stretch.missing_bytes += next->cells[i].size;
            stretch.end_index = i + 1;
        }
    }
    CHECK(stretch.end > stretch.start);
    return stretch;
}

/* Asks for the next stretches while the cursor's cell waits. Returns ERR_BUSY or another error. */
static int read_ahead(const struct content_rechunker *rechunker, struct core_content *source,
                      uint64_t limit)
{
    const struct core_content *next = rechunker->successor;
    struct stretch stretch = stretch_at(next, source, rechunker->cursor);
    uint64_t planned = rechunker->copied_bytes;
    for (uint32_t i = 1; i < AHEAD_CHUNKS && i < bulk_window(source->core); i++) {
        uint32_t first = find_missing(next, source, stretch.end_index);
        planned += stretch.missing_bytes;
        if (first == next->count || planned >= limit) {
            break;
        }
        uint8_t byte;
        stretch = stretch_at(next, source, first);
        int64_t got = content_read_in_order(source, stretch.start, &byte, 1, stretch.end);
        if (got < 0 && got != ERR_BUSY) {
            return (int)got;
        }
    }
    return ERR_BUSY;
}

/* Copies the cursor's cell. It is written in one piece, so an outdated chunk is not fetched. */
static int copy_cell(struct content_rechunker *rechunker, struct core_content *source)
{
    struct core_content *next = rechunker->successor;
    struct buf *bytes = &rechunker->gathered;
    struct stretch stretch = stretch_at(next, source, rechunker->cursor);
    uint32_t size = next->cells[rechunker->cursor].size;
    while (bytes->size < size) {
        int64_t got =
            content_read_in_order(source, stretch.start + bytes->size, bytes->data + bytes->size,
                                  size - bytes->size, stretch.end);
        if (got < 0) {
            return (int)got;
        }
        buf_extend(bytes, (size_t)got);
    }
    int64_t taken = core_content_write(next, stretch.start, bytes->data, size);
    if (taken < 0) {
        return (int)taken;
    }
    CHECK(taken == size);
    buf_clear(bytes);
    next->cells[rechunker->cursor++].is_copied = true;
    rechunker->copied_bytes += size;
    return 0;
}

/* The cursor wraps around only at the end, so a busy cell is not copied after each of its changes.
 * Returns false if no cell is missing. */
static bool move_cursor(struct content_rechunker *rechunker, const struct core_content *source)
{
    const struct core_content *next = rechunker->successor;
    uint32_t index = find_missing(next, source, rechunker->cursor);
    index = index < next->count ? index : find_missing(next, source, 0);
    CHECK(index == rechunker->cursor || rechunker->gathered.size == 0);
    rechunker->cursor = index;
    return index < next->count;
}

int rechunker_fill(struct content_rechunker *rechunker, struct core_content *source, uint64_t limit)
{
    struct core_content *next = rechunker->successor;
    CHECK(next->size == source->size); /* C9 */
    if (rechunker->is_gradual && next->upload.has_restarted) {
        return ERR_ABORTED; /* all of it would be sent again at once */
    }
    int status = 0;
    while (status == 0 && rechunker->copied_bytes < limit && move_cursor(rechunker, source)) {
        status = copy_cell(rechunker, source);
    }
    status = status == ERR_BUSY ? read_ahead(rechunker, source, limit) : status;
    if (status != 0 && status != ERR_BUSY) {
        return status;
    }
    next->progress.is_called = true;
    content_pump(next);
    next->progress.is_called = false;
    return next->progress.error                       ? content_take_error(next)
           : list_is_empty(&next->progress.transfers) ? status
                                                      : ERR_BUSY;
}

/* --- Adopting it */

void core_content_split(struct core_content *content)
{
    struct content_chunks chunks = core_content_chunks(content);
    if (!content->rechunker.successor && chunks.better_bytes < chunks.bytes) {
        (void)rechunker_init(&content->rechunker, content, chunks.better_bytes);
    }
}

/* The nodes may have aborted the upload of an old successor, for example while the host slept. */
static int confirm_upload(struct content_rechunker *rechunker)
{
    struct core_content *next = rechunker->successor;
    if (!rechunker->is_gradual || rechunker->is_confirmed || next->upload.granted == 0) {
        return 0;
    }
    rechunker->is_confirmed = true;
    content_ask_for_numbers(next, next->upload.granted, false);
    return next->progress.error ? content_take_error(next) : content_busy(next);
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
    content->followed = 0;               /* C11 */

    memcpy(content->upload.id, next->upload.id, sizeof content->upload.id);
    content->upload.next_number = next->upload.next_number;
    content->upload.granted = next->upload.granted;
    content->upload.granted_time = next->upload.granted_time;
    content->upload.asked_us = next->upload.asked_us;
    buf_fini(&content->inode_key);
    content->inode_key = next->inode_key;

    next->cells = NULL;
    next->cache.resident = NULL;
    next->count = next->cache.resident_count = next->upload.granted = 0;
    next->inode_key = (struct buf){ 0 };
    rechunker_fini(&content->rechunker);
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
    int status = is_renamed ? ERR_MOVED : rechunker_fill(&content->rechunker, content, UINT64_MAX);
    status = status == 0 ? confirm_upload(&content->rechunker) : status;
    if (status == ERR_BUSY) {
        core_content_fetch(content->rechunker.successor, successor_moved, content);
    } else if (status == 0) {
        adopt_successor(content);
    } else {
        rechunker_fini(&content->rechunker);
    }
    return status;
}

static bool outgrows_chunks(const struct core_content *content, uint64_t size)
{
    uint64_t slack = content->cache.shelf ? MOUNT_SLACK : 1;
    return content_split_of(content) > 1 && size > content->size && content->key.size > 0 &&
           size > slack * size_max_for(content->core, content->chunk_bytes);
}

int content_rechunk(struct core_content *content, uint64_t size)
{
    bool was_gradual = content->rechunker.is_gradual;
    int status = content->rechunker.successor ? continue_rechunking(content) : 0;
    if (status == ERR_BUSY || !outgrows_chunks(content, size)) {
        return status == ERR_BUSY ? status : 0;
    }
    if (status == 0 || status == ERR_MOVED || was_gradual) {
        status = rechunker_init(&content->rechunker, content, content->core->chunk_bytes);
    }
    return status != 0 ? status : continue_rechunking(content);
}
