/* See backup_walk.h. A binary heap merges the layers, so a key costs the logarithm of their
 * number. */
#include "tools/backup/backup_walk.h"

#include <stdlib.h>
#include <sys/resource.h>

#include "base/check.h"
#include "base/mem.h"
#include "tools/backup/backup_damage.h"

/* --- The heap */

/* Orders readers by their keys. At the same key, the newer layer comes first. */
static bool is_before(const struct backup_walk *walk, size_t one, size_t other)
{
    int order = span_compare(walk->heads[one].key, walk->heads[other].key);
    return order != 0 ? order < 0 : one > other;
}

static void heap_push(struct backup_walk *walk, size_t reader)
{
    size_t at = walk->heap_count++;
    for (; at > 0 && is_before(walk, reader, walk->heap[(at - 1) / 2]); at = (at - 1) / 2) {
        walk->heap[at] = walk->heap[(at - 1) / 2];
    }
    walk->heap[at] = reader;
}

static size_t heap_pop(struct backup_walk *walk)
{
    size_t *heap = walk->heap;
    size_t top = heap[0], moved = heap[--walk->heap_count], at = 0;
    for (size_t child = 1; child < walk->heap_count; at = child, child = 2 * at + 1) {
        child += child + 1 < walk->heap_count && is_before(walk, heap[child + 1], heap[child]);
        if (!is_before(walk, heap[child], moved)) {
            break;
        }
        heap[at] = heap[child];
    }
    heap[at] = moved;
    return top;
}

/* --- Opening */

/* Raises the open file limit if necessary. A restore has two walks at once. */
static void allow_files(size_t layers)
{
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) == 0 && limit.rlim_cur < 4 * layers + 256) {
        limit.rlim_cur = limit.rlim_max;
        setrlimit(RLIMIT_NOFILE, &limit);
    }
}

/* Moves a reader to its next key, and notes the records without a key on the way. */
static int advance(struct backup_walk *walk, size_t at, struct err *err)
{
    struct layer_record *head = &walk->heads[at];
    struct layer_reader *reader = &walk->readers[at];
    bool is_last = at == walk->count - 1;
    int code;
    reader->has_gap = false;
    while ((code = backup_damage_next(walk->damage, reader, is_last, head, err)) == 1 &&
           head->key.size == 0) {
        if (head->kind == LAYER_ABSORBED) {
            buf_append_span(&walk->absorbed, head->body);
        } else if (is_last && head->kind == LAYER_USERS) {
            buf_append_span(&walk->users, head->body);
        } else if (is_last && head->kind == LAYER_SETTINGS) {
            buf_append_span(&walk->settings, head->body);
        }
    }
    if (code == 1) {
        heap_push(walk, at);
    }
    return code < 0 ? code : 0;
}

int backup_walk_open_range(struct backup_walk *walk, const struct backup_set *set, size_t first,
                           size_t last, struct err *err)
{
    CHECK(first <= last && last < set->count);
    size_t count = last - first + 1;
    int code = 0;
    allow_files(count);
    *walk = (struct backup_walk){ .damage = set->damage,
                                  .is_full = set->layers[first].head.is_full,
                                  .count = count,
                                  .readers = mem_zalloc(count * sizeof *walk->readers),
                                  .heads = mem_zalloc(count * sizeof *walk->heads),
                                  .heap = mem_zalloc(count * sizeof *walk->heap),
                                  .taken = mem_zalloc(count * sizeof *walk->taken) };
    for (size_t i = 0; i < count && code == 0; i++) {
        const struct backup_layer *layer = &set->layers[first + i];
        code = backup_damage_open(&walk->readers[i], set, first + i, err);
        /* --keep of 0.3.0 rewrites a layer as a full one with the same id and no deleted keys. */
        const struct layer_head *head = &walk->readers[i].head;
        if (code == 0 && (head->id != layer->head.id || head->is_full != layer->head.is_full)) {
            code = err_set(err, ERR_CORRUPT, "%s was replaced while it was being read",
                           walk->readers[i].keys.path);
        }
        code = code ? code : advance(walk, i, err);
    }
    return code;
}

int backup_walk_open(struct backup_walk *walk, const struct backup_set *set, size_t last,
                     struct err *err)
{
    size_t first = last;
    *walk = (struct backup_walk){ 0 };
    int code = backup_damage_chain(set, last, &first, err);
    code = code ? code : backup_walk_open_range(walk, set, first, last, err);
    walk->is_full = true; /* even if the full layer is lost */
    return code;
}

/* --- Values */

static void add_piece(struct backup_walk *walk, struct backup_piece piece)
{
    if (walk->piece_count == walk->piece_capacity) {
        walk->piece_capacity = 2 * walk->piece_capacity + 8;
        walk->pieces = mem_realloc(walk->pieces, walk->piece_capacity * sizeof *walk->pieces);
    }
    walk->pieces[walk->piece_count++] = piece;
}

static int compare_pieces(const void *left, const void *right)
{
    const struct backup_piece *a = left, *b = right;
    return (a->offset > b->offset) - (a->offset < b->offset);
}

/* Adds the bytes below `limit` that a layer's record stores and that no piece has yet. Returns how
 * many those are. */
static uint64_t fill_gaps(struct backup_walk *walk, size_t layer, const struct layer_record *record,
                          uint64_t limit)
{
    size_t known = walk->piece_count, next = 0;
    uint64_t value_at = record->value_at, filled = 0;
    for (size_t i = 0; i < layer_range_count(record); i++) {
        struct layer_range range = layer_range_at(record, i);
        uint64_t at = range.offset, end = at + range.size < limit ? at + range.size : limit;
        while (at < end) {
            const struct backup_piece *newer = next < known ? &walk->pieces[next] : NULL;
            if (newer && newer->offset + newer->size <= at) {
                next++;
            } else if (newer && newer->offset <= at) {
                at = newer->offset + newer->size;
            } else {
                uint64_t size = (newer && newer->offset < end ? newer->offset : end) - at;
                add_piece(walk, (struct backup_piece){ .offset = at,
                                                       .size = size,
                                                       .value_at = value_at + at - range.offset,
                                                       .layer = layer,
                                                       .is_hole = range.is_hole });
                filled += size;
                at += size;
            }
        }
        value_at += range.is_hole ? 0 : range.size;
    }
    if (known > 0 && filled > 0) {
        qsort(walk->pieces, walk->piece_count, sizeof *walk->pieces, compare_pieces);
    }
    return filled;
}

/* Whether damage may hide a record of the current key between those of two layers. */
static bool has_gap_between(const struct backup_walk *walk, size_t older, size_t newer)
{
    const struct layer_reader *readers = walk->readers;
    for (size_t i = older + 1; walk->damage && i <= newer; i++) {
        if (readers[i].head.before != readers[i - 1].head.id || (i < newer && readers[i].has_gap)) {
            return true;
        }
    }
    return false;
}

/* Finds the pieces of the value in the record of taken[walk->newest], and sets record->is_patch.
 * Returns false if damage may hide a change that a patch builds on. It has then moved walk->newest
 * to the record before that damage. */
static bool find_pieces(struct backup_walk *walk, struct layer_record *record)
{
    uint64_t missing = record->meta.size, limit = missing;
    bool has_base = true; /* the missing bytes may be in a layer before the first */
    walk->piece_count = 0;
    for (size_t i = walk->newest; i < walk->taken_count && missing > 0 && has_base; i++) {
        const struct layer_record *older = &walk->heads[walk->taken[i]];
        if (i > walk->newest && has_gap_between(walk, walk->taken[i], walk->taken[i - 1])) {
            walk->newest = i;
            return false;
        }
        limit = older->meta.size < limit ? older->meta.size : limit;
        missing -= older->kind == LAYER_VALUE ? fill_gaps(walk, walk->taken[i], older, limit) : 0;
        has_base = older->is_patch;
    }
    record->is_patch = missing > 0 && !walk->is_full && has_base;
    if (missing > 0 && !record->is_patch) {
        walk->piece_count = 0;
        add_piece(walk, (struct backup_piece){ .size = record->meta.size,
                                               .layer = walk->taken[walk->newest],
                                               .is_lost = true });
    }
    return true;
}

int backup_walk_next(struct backup_walk *walk, struct layer_record *record, struct err *err)
{
    do {
        while (walk->taken_count > 0) {
            int code = advance(walk, walk->taken[--walk->taken_count], err);
            if (code != 0) {
                return code;
            }
        }
        if (walk->heap_count == 0) {
            return 0;
        }
        struct span key = walk->heads[walk->heap[0]].key;
        while (walk->heap_count > 0 && span_equal(walk->heads[walk->heap[0]].key, key)) {
            walk->taken[walk->taken_count++] = heap_pop(walk);
        }
        walk->newest = 0;
        do {
            *record = walk->heads[walk->taken[walk->newest]];
        } while (!find_pieces(walk, record));
    } while (walk->is_full && !layer_is_key(record));
    bool is_lost = walk->piece_count > 0 && walk->pieces[0].is_lost;
    return is_lost && !walk->damage ? backup_walk_check_value(walk, err) : 1;
}

int backup_walk_read(struct backup_walk *walk, const struct backup_piece *piece, uint64_t skip,
                     void *out, size_t size, struct err *err)
{
    CHECK(skip <= piece->size && size <= piece->size - skip);
    struct layer_reader *reader = &walk->readers[piece->layer];
    if (piece->is_lost) {
        return err_set(err, ERR_CORRUPT, "%s changes a value that is missing or damaged",
                       reader->keys.path);
    }
    if (piece->is_hole) {
        memset(out, 0, size);
        return 0;
    }
    stream_seek(&reader->values, piece->value_at + skip);
    return stream_read(&reader->values, out, size, err);
}

int backup_walk_check_value(struct backup_walk *walk, struct err *err)
{
    uint8_t part[STREAM_BLOCK_BYTES];
    int code = 0;
    for (size_t i = 0; i < walk->piece_count; i++) {
        const struct backup_piece *piece = &walk->pieces[i];
        for (uint64_t at = 0; at < piece->size && !piece->is_hole && code == 0; at += sizeof part) {
            size_t size = piece->size - at < sizeof part ? piece->size - at : sizeof part;
            code = backup_walk_read(walk, piece, at, part, size, err);
        }
    }
    return code;
}

/* Returns the index of the last piece that begins at or before `offset`. */
static size_t find_piece(const struct backup_walk *walk, uint64_t offset)
{
    size_t low = 0, high = walk->piece_count;
    while (low + 1 < high) {
        size_t middle = low + (high - low) / 2;
        if (walk->pieces[middle].offset <= offset) {
            low = middle;
        } else {
            high = middle;
        }
    }
    return low;
}

int backup_walk_read_range(struct backup_walk *walk, uint64_t offset, void *out, size_t size,
                           struct err *err)
{
    size_t done = 0;
    int code = 0;
    for (size_t i = find_piece(walk, offset); i < walk->piece_count && done < size && code == 0;
         i++) {
        const struct backup_piece *piece = &walk->pieces[i];
        uint64_t at = offset + done, end = piece->offset + piece->size;
        if (at < end) {
            size_t part = end - at < size - done ? end - at : size - done;
            code =
                backup_walk_read(walk, piece, at - piece->offset, (uint8_t *)out + done, part, err);
            done += part;
        }
    }
    CHECK(code != 0 || done == size);
    return code;
}

int backup_walk_value(struct backup_walk *walk, const struct layer_record *record,
                      struct buf *value, struct err *err)
{
    CHECK(!record->is_patch);
    size_t size = record->meta.size;
    return size ? backup_walk_read_range(walk, 0, buf_extend(value, size), size, err) : 0;
}

void backup_walk_fini(struct backup_walk *walk)
{
    for (size_t i = 0; i < walk->count; i++) {
        layer_reader_fini(&walk->readers[i]);
    }
    mem_free(walk->readers);
    mem_free(walk->heads);
    mem_free(walk->heap);
    mem_free(walk->taken);
    mem_free(walk->pieces);
    buf_fini(&walk->users);
    buf_fini(&walk->settings);
    buf_fini(&walk->absorbed);
    *walk = (struct backup_walk){ 0 };
}

/* --- Marks */

struct backup_mark backup_walk_mark(const struct backup_walk *walk)
{
    CHECK(walk->is_full && walk->taken_count > 0);
    const struct layer_record *newest = &walk->heads[walk->taken[walk->newest]];
    struct backup_mark mark = { .at = newest->at, .layer = (uint32_t)walk->taken[walk->newest] };
    if (newest->is_patch && walk->piece_count > 0) {
        size_t size = walk->piece_count * sizeof *walk->pieces;
        mark.pieces = memcpy(mem_alloc(size), walk->pieces, size);
        mark.piece_count = (uint32_t)walk->piece_count;
    }
    return mark;
}

int backup_walk_return(struct backup_walk *walk, const struct backup_mark *mark,
                       struct layer_record *record, struct err *err)
{
    layer_seek(&walk->readers[mark->layer], mark->at);
    int code = layer_next(&walk->readers[mark->layer], record, err);
    if (code < 0) {
        return code;
    }
    walk->piece_count = 0;
    for (size_t i = 0; i < mark->piece_count; i++) {
        add_piece(walk, mark->pieces[i]);
    }
    if (!record->is_patch) {
        fill_gaps(walk, mark->layer, record, record->meta.size);
    }
    record->is_patch = false;
    return 0;
}

void backup_mark_fini(struct backup_mark *mark)
{
    mem_free(mark->pieces);
    *mark = (struct backup_mark){ 0 };
}
