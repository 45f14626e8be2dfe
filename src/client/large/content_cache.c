/* Keeps the bytes of a content's cells in memory or on its shelf (content_local.h). Its state is
 * struct content_cache. It sends no request.
 *
 * Dirty cells stay in memory until they are sent. Clean cells and slices share a budget of a few
 * chunks, and the least recently used ones make room for the next.
 *
 * Invariants
 * C4  If a cell has bytes in memory, they are valid. A loading cell gets its buffer only when the
 *     chunk has arrived.
 * C5  A staged cell leaves memory only after the shelf was offered a copy. Only staged cells have
 *     copies. */
#include "client/large/content_private.h"

/* Counts are for full chunks; see content_split_of. */
enum {
    CLEAN_CELLS_MAX = 8, /* the budget of clean cells and slices */
};

bool content_make_cells(struct core_content *content, uint32_t count)
{
    size_t capacity = mem_try_grow(content->core->gate, &content->cells, content->capacity, count,
                                   sizeof content->cells[0]);
    if (capacity == 0 && count > 0) {
        return false;
    }
    content->capacity = capacity ? capacity : content->capacity;
    if (count > content->count) {
        memset(content->cells + content->count, 0,
               (count - content->count) * sizeof content->cells[0]);
    }
    content->count = count;
    return true;
}

void content_unstage(struct core_content *content, uint32_t first, uint32_t end)
{
    for (uint32_t i = first; i < end; i++) {
        struct cell *cell = &content->cells[i];
        if (cell->copy) {
            content->cache.shelf->drop(cell->copy);
        }
        cell->copy = NULL;
        cell->is_staged = false;
    }
}

static bool is_slice_of(const struct slice *slice, const struct cell *cell)
{
    return memcmp(slice->key, cell->key, sizeof cell->key) == 0;
}

static void free_slice(struct core_content *content, struct slice *slice)
{
    content->cache.slice_bytes -= slice->size;
    list_remove(&slice->link);
    mem_free(slice);
}

/* Frees the slices of a cell's chunk, or all slices if `cell` is NULL. */
static void free_slices(struct core_content *content, const struct cell *cell)
{
    LIST_FOR_SAFE(link, &content->cache.slices)
    {
        struct slice *slice = container_of(link, struct slice, link);
        if (!cell || is_slice_of(slice, cell)) {
            free_slice(content, slice);
        }
    }
}

void content_free_cells(struct core_content *content)
{
    free_slices(content, NULL);
    content_unstage(content, 0, content->count);
    for (uint32_t i = 0; i < content->cache.resident_count; i++) {
        const struct cell *cell = &content->cells[content->cache.resident[i]];
        mem_free(cell->bytes - cell->head);
    }
    mem_free(content->cache.resident);
    mem_free(content->cells);
}

static void free_bytes(struct core_content *content, uint32_t place)
{
    struct cell *cell = &content->cells[content->cache.resident[place]];
    mem_free(cell->bytes - cell->head);
    cell->bytes = NULL;
    content->cache.resident_count--;
    memmove(content->cache.resident + place, content->cache.resident + place + 1,
            (content->cache.resident_count - place) * sizeof content->cache.resident[0]);
}

void content_evict_cell(struct core_content *content, uint32_t place)
{
    struct cell *cell = &content->cells[content->cache.resident[place]];
    if (cell->is_staged && !cell->copy && content->cache.shelf) { /* C5 */
        cell->copy = content->cache.shelf->put(cell->bytes, cell->stored);
    }
    free_bytes(content, place);
}

uint32_t content_place_of(const struct core_content *content, uint32_t index)
{
    uint32_t place = 0;
    while (content->cache.resident[place] != index) {
        place++;
    }
    return place;
}

/* Makes room for `size` bytes, which are at most a chunk. So it evicts at most one cell. */
static void evict_clean(struct core_content *content, size_t size)
{
    uint32_t clean = 0, oldest = 0;
    for (uint32_t i = 0; i < content->cache.resident_count; i++) {
        const struct cell *cell = &content->cells[content->cache.resident[i]];
        if (!cell->is_dirty && cell->state == CELL_IDLE) {
            const struct cell *best = &content->cells[content->cache.resident[oldest]];
            oldest = clean == 0 || cell->used < best->used ? i : oldest;
            clean++;
        }
    }
    size_t budget = (size_t)(content_is_lean(content) ? 1 : CLEAN_CELLS_MAX) *
                    content_split_of(content) * content->chunk_bytes;
    size_t needed = (size_t)clean * content->chunk_bytes + size;
    uint64_t used = clean > 0 ? content->cells[content->cache.resident[oldest]].used : UINT64_MAX;
    struct list *link = content->cache.slices.prev;
    while (needed + content->cache.slice_bytes > budget) {
        if (link == &content->cache.slices || container_of(link, struct slice, link)->used > used) {
            CHECK(clean > 0);
            content_evict_cell(content, oldest);
            return;
        }
        struct slice *slice = container_of(link, struct slice, link);
        link = link->prev;
        free_slice(content, slice);
    }
}

bool content_keep_slice(struct core_content *content, const uint8_t key[CHUNK_KEY_BYTES],
                        uint32_t offset, struct span bytes)
{
    CHECK(bytes.size > 0 && offset + bytes.size <= content->chunk_bytes);
    evict_clean(content, bytes.size);
    struct slice *slice = mem_try_alloc(content->core->gate, sizeof *slice + bytes.size);
    if (!slice) {
        return false;
    }
    *slice = (struct slice){ .offset = offset,
                             .size = (uint32_t)bytes.size,
                             .used = ++content->cache.uses };
    memcpy(slice->key, key, sizeof slice->key);
    memcpy(slice->bytes, bytes.data, bytes.size);
    list_prepend(&content->cache.slices, &slice->link);
    content->cache.slice_bytes += bytes.size;
    return true;
}

const struct slice *content_find_slice(struct core_content *content, const struct cell *cell,
                                       uint32_t offset)
{
    LIST_FOR(link, &content->cache.slices)
    {
        struct slice *slice = container_of(link, struct slice, link);
        if (offset >= slice->offset && offset < slice->offset + slice->size &&
            is_slice_of(slice, cell)) {
            slice->used = ++content->cache.uses;
            if (link != content->cache.slices.next) {
                list_remove(link);
                list_prepend(&content->cache.slices, link);
            }
            return slice;
        }
    }
    return NULL;
}

uint32_t content_count_slices(const struct core_content *content, const struct cell *cell)
{
    uint32_t count = 0;
    LIST_FOR(link, &content->cache.slices)
    {
        count += is_slice_of(container_of(link, struct slice, link), cell);
    }
    return count;
}

bool content_adopt_bytes(struct core_content *content, uint32_t index, uint8_t *memory,
                         uint32_t head)
{
    struct cell *cell = &content->cells[index];
    free_slices(content, cell);
    evict_clean(content, content->chunk_bytes);
    size_t capacity = mem_try_grow(
        content->core->gate, &content->cache.resident, content->cache.resident_capacity,
        content->cache.resident_count + 1, sizeof content->cache.resident[0]);
    if (capacity == 0) {
        mem_free(memory);
        return false;
    }
    content->cache.resident_capacity = (uint32_t)capacity;
    content->cache.resident[content->cache.resident_count++] = index;
    CHECK(!cell->bytes && cell->state != CELL_LOADING); /* C4 */
    cell->bytes = memory + head;
    cell->head = head;
    cell->used = ++content->cache.uses;
    return true;
}

bool content_make_resident(struct core_content *content, uint32_t index)
{
    uint8_t *bytes = mem_try_zalloc(content->core->gate, content->chunk_bytes);
    return bytes && content_adopt_bytes(content, index, bytes, 0);
}

void content_take_from_shelf(struct core_content *content, uint32_t index)
{
    struct cell *cell = &content->cells[index];
    if (!cell->copy || cell->bytes || cell->state != CELL_IDLE ||
        !content_make_resident(content, index)) {
        return;
    }
    CHECK(cell->bytes);
    if (!content->cache.shelf->get(cell->copy, cell->bytes, cell->stored)) {
        content->cache.shelf->drop(cell->copy);
        cell->copy = NULL;
        free_bytes(content, content_place_of(content, index));
    } else if (content_is_last(content, index) && content->tail.size > 0) {
        memcpy(cell->bytes + cell->stored, content->tail.data, content->tail.size);
    }
}

void core_content_use_shelf(struct core_content *content, const struct content_shelf *shelf)
{
    CHECK(content->upload.next_number == 0);
    content->cache.shelf = shelf;
}

void core_content_visit_local(const struct core_content *content,
                              void (*visit)(void *arg, const struct content_part *part), void *arg)
{
    for (uint32_t i = 0; i < content->count; i++) {
        const struct cell *cell = &content->cells[i];
        uint64_t start = (uint64_t)i * content->chunk_bytes;
        if (cell->bytes) {
            visit(arg, &(struct content_part){ start, cell->size, cell->bytes, NULL });
            continue;
        }
        size_t tail = content_is_last(content, i) ? content->tail.size : 0,
               end = cell->stored + tail;
        if (cell->copy) {
            visit(arg, &(struct content_part){ start, cell->stored, NULL, cell->copy });
        }
        if (tail > 0) {
            visit(arg,
                  &(struct content_part){ start + cell->stored, tail, content->tail.data, NULL });
        }
        if (end < cell->size) {
            visit(arg, &(struct content_part){ start + end, cell->size - end, NULL, NULL });
        }
    }
}
