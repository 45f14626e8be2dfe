/* Reads ranges of a content, and fetches the chunks that they need. Its state is struct
 * content_reader.
 *
 * A chunk, or a slice of it (base/slice.h), is fetched from any replica, checked against the
 * checksum in the reference, and handed to content_cache.c. Holes and the tail need no request.
 *
 * A read fetches what it asks for, aligned to 16 KiB. Read-ahead is *earned*: a reader gets as many
 * bytes ahead as it has read in order, or eight times as many if it began at offset 0. Once that is
 * half a chunk, it gets whole chunks before it needs them. A caller that knows its range announces
 * it instead (content_expect.h).
 *
 * A cell has one request in flight at most, because a node may answer each with the whole chunk. */
#include "client/large/content_private.h"

#include "base/hash.h"
#include "base/slice.h"

/* Counts are for full chunks; see content_split_of. */
enum {
    AHEAD_CELLS = 6,       /* read ahead during sequential reads */
    READERS_AHEAD = 8,     /* see content_is_lean */
    GRAINS_PER_CELL = 64,  /* slices are aligned to grains */
    FROM_START_FACTOR = 8, /* a reader that begins at offset 0 will probably read everything */
    /* Each slice costs a round trip. After this many, the client fetches the chunk. */
    CELL_SLICES_MAX = 16,
};

static uint64_t smaller(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static uint64_t round_up(uint64_t value, uint32_t unit)
{
    return (value + unit - 1) / unit * unit;
}

static uint32_t grain_of(const struct core_content *content)
{
    return (content->core->chunk_bytes + GRAINS_PER_CELL - 1) / GRAINS_PER_CELL;
}

bool content_is_lean(const struct core_content *content)
{
    return content->reader.is_reader && !content->reader.reads_ahead;
}

/* Verifies and caches the answer to a read. Returns 0, ERR_CORRUPT or ERR_NO_MEMORY. The cell may
 * have another chunk by now, so the key and the checksum are the transfer's. */
static int keep_answer(const struct transfer *read, struct span answer)
{
    struct core_content *content = read->content;
    struct cell *cell = &content->cells[read->cell];
    if (slice_is_proven(answer, read->slice_offset, read->slice_size, read->checksum)) {
        answer.size = read->slice_size;
        return content_keep_slice(content, read->key, read->slice_offset, answer) ? 0
                                                                                  : ERR_NO_MEMORY;
    }
    if (answer.size < cell->stored || hash_crc32c(0, answer.data, answer.size) != read->checksum) {
        return ERR_CORRUPT;
    }
    /* A full cell needs neither zeroes nor the tail, so its bytes stay where they were received. */
    if (read->keeps_frame && cell->stored == content->chunk_bytes) {
        uint8_t *memory = call_take_memory(content->core, read->request);
        uint32_t head = (uint32_t)(answer.data - memory);
        return content_adopt_bytes(content, read->cell, memory, head) ? 0 : ERR_NO_MEMORY;
    }
    if (!content_make_resident(content, read->cell)) {
        return ERR_NO_MEMORY;
    }
    memcpy(cell->bytes, answer.data, cell->stored);
    if (content_is_last(content, read->cell) && content->tail.size > 0) {
        memcpy(cell->bytes + cell->stored, content->tail.data, content->tail.size);
    }
    return 0;
}

static void load_slice(struct core_content *content, uint32_t index, uint32_t offset, uint32_t size,
                       bool is_stale);

static void loaded(void *arg, struct cairn_result *result)
{
    const struct transfer read = *(struct transfer *)arg;
    struct core_content *content = read.content;
    struct cell *cell = &content->cells[read.cell];
    int status = result->status;
    content_end_transfer(arg);
    cell->state = CELL_IDLE;
    if (status == ERR_NOT_FOUND && read.is_stale_read) {
        /* that replica does not have the chunk yet */
        load_slice(content, read.cell, read.slice_offset, read.slice_size, false);
        if (cell->state != CELL_LOADING) {
            content_notify(content);
        }
        return;
    }
    status = status ? status : keep_answer(&read, span_of(result->value, result->value_size));
    if (status != 0) {
        content->upload.is_lost |=
            status == ERR_NOT_FOUND && cell->is_staged && content->cache.shelf;
        content_fail(content, status == ERR_NOT_FOUND ? ERR_SNAPSHOT_LOST : status);
    }
    (content->upload.resend_from != UINT32_MAX ? content_pump : content_notify)(content);
}

/* A size of 0 asks for the whole chunk. */
static void load_slice(struct core_content *content, uint32_t index, uint32_t offset, uint32_t size,
                       bool is_stale)
{
    struct cell *cell = &content->cells[index];
    CHECK(!cell->bytes && cell->state == CELL_IDLE);
    struct transfer *transfer = content_begin_transfer(content, index);
    if (!transfer) {
        return;
    }
    transfer->is_stale_read = is_stale;
    /* A small chunk may arrive in a much larger buffer. A slice is copied out of its frame. */
    transfer->keeps_frame = content_split_of(content) == 1;
    transfer->checksum = cell->checksum;
    transfer->slice_offset = offset;
    transfer->slice_size = size;
    memcpy(transfer->key, cell->key, sizeof cell->key);
    struct core_question question = { .verb = CAIRN_GET,
                                      .space = CAIRN__V1__SPACE__CHUNKS,
                                      .slice_offset = offset,
                                      .slice_size = size,
                                      .is_stale_read = is_stale,
                                      .keeps_frame = transfer->keeps_frame,
                                      .key = span_of(cell->key, sizeof cell->key) };
    cell->state = content_submit(transfer, &question, loaded) ? CELL_LOADING : CELL_IDLE;
}

void content_load(struct core_content *content, uint32_t index, bool is_stale)
{
    load_slice(content, index, 0, 0, is_stale);
}

/* Returns the first offset in [from, to) of a cell's chunk that no slice has, or else `to`. */
static uint32_t skip_slices(struct core_content *content, const struct cell *cell, uint32_t from,
                            uint32_t to)
{
    const struct slice *slice;
    while (from < to && (slice = content_find_slice(content, cell, from))) {
        from = slice->offset + slice->size;
    }
    return from < to ? from : to;
}

/* Loads the part of the value's range [start, end) that is in a cell's chunk, unless it is cached. */
static void load_part(struct core_content *content, uint32_t index, uint64_t start, uint64_t end)
{
    const struct cell *cell = &content->cells[index];
    uint64_t base = (uint64_t)index * content->chunk_bytes;
    uint32_t grain = grain_of(content);
    uint32_t to = (uint32_t)smaller(round_up(end - base, grain), cell->stored);
    uint32_t from = skip_slices(content, cell, start > base ? (uint32_t)(start - base) : 0, to);
    if (from == to) {
        return;
    }
    from -= from % grain;
    /* Small chunks belong to files that are edited, and an edit needs the whole chunk. */
    if (to - from == cell->stored || content->chunk_bytes <= 2 * grain ||
        content_count_slices(content, cell) >= CELL_SLICES_MAX) {
        content_load(content, index, true);
    } else {
        load_slice(content, index, from, to - from, true);
    }
}

/* Loads as much of [start, end) as the window and the limit on read-ahead allow. */
static void load_range(struct core_content *content, uint64_t start, uint64_t end)
{
    if (content_is_lean(content) && content->core->readers_ahead < READERS_AHEAD) {
        content->reader.reads_ahead = true;
        content->core->readers_ahead++;
    }
    uint32_t first = (uint32_t)(start / content->chunk_bytes), loading = 0;
    uint32_t most = (content_is_lean(content) ? 1 : AHEAD_CELLS) * content_split_of(content);
    uint64_t last = (smaller(end, content->size) - 1) / content->chunk_bytes;
    for (uint32_t i = first; i <= last && i - first < most && content->progress.error == 0; i++) {
        struct cell *cell = &content->cells[i];
        /* Cells that were already read are evicted before these. */
        cell->used = ++content->cache.uses;
        if (!cell->bytes && cell->stored > 0 && cell->state == CELL_IDLE &&
            (!cell->copy || i == first) && loading < content_window_of(content)) {
            load_part(content, i, start, end);
        }
        loading += cell->state == CELL_LOADING;
    }
}

/* Adds a read to its run, and returns the read-ahead that the reads before it have earned. A read
 * counts when it is asked for, because the kernel sends the next ones before it has an answer.
 * Repeating a read, or asking for the rest of it, earns nothing. */
static uint64_t extend_run(struct core_content *content, uint64_t offset, uint64_t end)
{
    struct read_run *runs = content->reader.runs;
    struct read_run run = { .start = offset, .end = end, .last = offset };
    uint32_t at = 0;
    for (; at < READ_RUNS_MAX; at++) {
        struct read_run old = runs[at];
        if (old.start <= offset && offset <= old.end &&
            old.end <= end + content->core->chunk_bytes) {
            run.start = old.start;
            run = end > old.end ? run : old;
            break;
        }
    }
    memmove(runs + 1, runs, smaller(at, READ_RUNS_MAX - 1) * sizeof run);
    runs[0] = run;
    return (smaller(offset, run.last) - run.start) * (run.start == 0 ? FROM_START_FACTOR : 1);
}

/* Whether a read of [offset, end) has all that it needs from its first cell. */
static bool is_cached(struct core_content *content, uint64_t offset, uint64_t end)
{
    const struct cell *cell = &content->cells[offset / content->chunk_bytes];
    uint32_t from = (uint32_t)(offset % content->chunk_bytes);
    uint32_t to = (uint32_t)smaller(from + (end - offset), cell->stored);
    return cell->bytes || skip_slices(content, cell, from, to) == to;
}

/* Returns the offset up to which a read of [offset, end) fetches. */
static uint64_t plan_fetch(struct core_content *content, uint64_t offset, uint64_t end)
{
    uint64_t earned = extend_run(content, offset, end);
    if (offset >= content->reader.expected_start && end <= content->reader.expected_end) {
        return content->reader.expected_end;
    }
    uint64_t ahead = offset + earned > end ? offset + earned : end;
    if (earned >= content->chunk_bytes / 2) {
        return round_up(ahead, content->chunk_bytes);
    }
    /* Otherwise every small read would add a small slice. */
    return is_cached(content, offset, end) ? end : ahead;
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

/* Reads from one cell or slice, and fetches up to the offset `fetch_end`. */
static int64_t read_cell(struct core_content *content, uint64_t offset, void *out, size_t size,
                         uint64_t fetch_end)
{
    CHECK(size > 0 && offset < content->size && offset < fetch_end);
    uint32_t index = (uint32_t)(offset / content->chunk_bytes);
    uint32_t from = (uint32_t)(offset % content->chunk_bytes);
    struct cell *cell = &content->cells[index];
    uint32_t most = cell->size - from;
    most = size < most ? (uint32_t)size : most;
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
    if (needs_chunk) {
        load_range(content, offset, fetch_end);
    }
    if (!needs_chunk || cell->bytes) {
        copy_out(content, index, from, out, most);
        return most;
    }
    const struct slice *slice = content_find_slice(content, cell, from);
    if (!slice) {
        return content->progress.error ? content_take_error(content) : content_busy(content);
    }
    /* A truncation may have cut off the end of the slice. */
    uint64_t end = smaller(slice->offset + slice->size, cell->stored);
    most = (uint32_t)smaller(most, end - from);
    memcpy(out, slice->bytes + (from - slice->offset), most);
    return most;
}

int64_t core_content_read(struct core_content *content, uint64_t offset, void *out, size_t size)
{
    if (offset >= content->size || size == 0) {
        return 0;
    }
    uint64_t end = offset + smaller(size, content->size - offset);
    return read_cell(content, offset, out, size, plan_fetch(content, offset, end));
}

const void *core_content_peek(struct core_content *content, uint64_t offset, size_t size)
{
    if (offset >= content->size || size == 0) {
        return NULL;
    }
    struct cell *cell = &content->cells[offset / content->chunk_bytes];
    uint32_t from = (uint32_t)(offset % content->chunk_bytes);
    if (from >= cell->stored || size > cell->stored - from) {
        return NULL;
    }
    const struct slice *slice = cell->bytes ? NULL : content_find_slice(content, cell, from);
    if (!cell->bytes && (!slice || from + size > slice->offset + slice->size)) {
        return NULL;
    }
    content_forget_old_error(content);
    load_range(content, offset, plan_fetch(content, offset, offset + size));
    cell->used = ++content->cache.uses;
    return slice ? slice->bytes + (from - slice->offset) : cell->bytes + from;
}

int64_t content_read_in_order(struct core_content *content, uint64_t offset, void *out, size_t size,
                              uint64_t end)
{
    return read_cell(content, offset, out, size, end);
}

void core_content_expect(struct core_content *content, uint64_t start, uint64_t end)
{
    content->reader.expected_start = start;
    content->reader.expected_end = smaller(end, content->size);
}
