/* Reads ranges of a content, and fetches the chunks that they need. Its state is struct
 * content_reader.
 *
 * A chunk is fetched whole from any replica, checked against the checksum in the reference, and
 * handed to content_cache.c. Sequential reads also fetch the following chunks. Holes and the tail
 * need no request. */
#include "client/large/content_private.h"

#include "base/hash.h"

/* Counts are for full chunks; see content_split_of. */
enum {
    AHEAD_CELLS = 6,   /* read ahead during sequential reads */
    READERS_AHEAD = 8, /* see content_is_lean */
};

bool content_is_lean(const struct core_content *content)
{
    return content->reader.is_reader && !content->reader.reads_ahead;
}

static void loaded(void *arg, struct cairn_result *result)
{
    struct transfer *transfer = arg;
    struct core_content *content = transfer->content;
    uint32_t index = transfer->cell;
    struct cell *cell = &content->cells[index];
    bool is_stale = transfer->is_stale_read;
    uint32_t checksum = transfer->checksum; /* the cell may have another chunk by now */
    content_end_transfer(transfer);
    cell->state = CELL_IDLE;
    if (result->status == ERR_NOT_FOUND && is_stale) {
        /* that replica does not have the chunk yet */
        content_load(content, index, false);
        if (cell->state != CELL_LOADING) {
            content_notify(content);
        }
        return;
    }
    bool is_whole = result->status == 0 && result->value_size >= cell->stored &&
                    hash_crc32c(0, result->value, result->value_size) == checksum;
    if (!is_whole) {
        content->upload.is_lost |=
            result->status == ERR_NOT_FOUND && cell->is_staged && content->cache.shelf;
        content_fail(content, result->status == 0               ? ERR_CORRUPT
                              : result->status == ERR_NOT_FOUND ? ERR_SNAPSHOT_LOST
                                                                : result->status);
    } else if (!content_make_resident(content, index)) {
        content_fail(content, ERR_NO_MEMORY);
    } else {
        memcpy(cell->bytes, result->value, cell->stored);
        if (content_is_last(content, index) && content->tail.size > 0) {
            memcpy(cell->bytes + cell->stored, content->tail.data, content->tail.size);
        }
    }
    (content->upload.resend_from != UINT32_MAX ? content_pump : content_notify)(content);
}

void content_load(struct core_content *content, uint32_t index, bool is_stale)
{
    struct cell *cell = &content->cells[index];
    CHECK(!cell->bytes && cell->state == CELL_IDLE);
    struct transfer *transfer = content_begin_transfer(content, index);
    if (!transfer) {
        return;
    }
    transfer->is_stale_read = is_stale;
    transfer->checksum = cell->checksum;
    struct core_question question = { .verb = CAIRN_GET,
                                      .space = CAIRN__V1__SPACE__CHUNKS,
                                      .is_stale_read = is_stale,
                                      .key = span_of(cell->key, sizeof cell->key) };
    cell->state = content_submit(transfer, &question, loaded) ? CELL_LOADING : CELL_IDLE;
}

/* Loads the cell at `index` and, during sequential reads, the following ones. */
static void load_ahead(struct core_content *content, uint32_t index, bool is_in_order)
{
    if (content_is_lean(content) && content->core->readers_ahead < READERS_AHEAD) {
        content->reader.reads_ahead = true;
        content->core->readers_ahead++;
    }
    /* A few small reads in order must not fetch megabytes of small chunks. */
    uint32_t first = content_is_lean(content) ? 1 : AHEAD_CELLS,
             most = first * content_split_of(content);
    uint64_t earned = first + content->reader.run_bytes / content->chunk_bytes;
    uint32_t end = index + (!is_in_order ? 1 : earned < most ? (uint32_t)earned : most);
    uint32_t loading = 0;
    for (uint32_t i = index; i < end && i < content->count && content->progress.error == 0; i++) {
        struct cell *cell = &content->cells[i];
        cell->used =
            ++content->cache.uses; /* so that cells already read are evicted before these */
        if (!cell->bytes && cell->stored > 0 && cell->state == CELL_IDLE &&
            (!cell->copy || i == index) && loading < content_window_of(content)) {
            content_load(content, i, true);
        }
        loading += cell->state == CELL_LOADING;
    }
}

static void copy_out(struct core_content *content, uint32_t index, uint32_t from, uint8_t *out,
                     uint32_t size)
{
    struct cell *cell = &content->cells[index];
    cell->used = ++content->cache.uses;
    if (cell->bytes) {
        memcpy(out, cell->bytes + from, size);
        return;
    }
    memset(out, 0, size);
    if (content_is_last(content, index) && content->tail.size > 0) {
        uint32_t behind = from + size - cell->stored; /* end of the range, relative to the tail */
        uint32_t begin = from > cell->stored ? from - cell->stored : 0;
        if (from + size > cell->stored && begin < content->tail.size) {
            uint32_t end = behind < content->tail.size ? behind : (uint32_t)content->tail.size;
            memcpy(out + (cell->stored + begin - from), content->tail.data + begin, end - begin);
        }
    }
}

int64_t core_content_read(struct core_content *content, uint64_t offset, void *out, size_t size)
{
    if (offset >= content->size || size == 0) {
        return 0;
    }
    uint32_t index = (uint32_t)(offset / content->chunk_bytes);
    uint32_t from = (uint32_t)(offset % content->chunk_bytes);
    struct cell *cell = &content->cells[index];
    uint32_t most = cell->size - from;
    most = size < most ? (uint32_t)size : most;
    bool is_in_order = offset == content->reader.next_read;
    bool needs_chunk = cell->stored > 0 && from < cell->stored;
    content_forget_old_error(content);
    if (needs_chunk) {
        content_take_from_shelf(content, index);
    }
    if (needs_chunk && !cell->bytes && content->progress.is_upload_error &&
        !content->upload.is_lost) {
        content->progress.error =
            0; /* a full quota must not fail a read; the writer meets it again */
    }
    if (needs_chunk && (is_in_order || !cell->bytes)) {
        load_ahead(content, index, is_in_order);
    }
    if (needs_chunk && !cell->bytes) {
        return content->progress.error ? content_take_error(content) : content_busy(content);
    }
    copy_out(content, index, from, out, most);
    content->reader.run_bytes = (is_in_order ? content->reader.run_bytes : 0) + most;
    content->reader.next_read = offset + most;
    return most;
}
