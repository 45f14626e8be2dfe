/* Fills a successor (content_rechunk.c) in the background, while the value is being changed. See
 * content_local.h for the interface.
 *
 * A copy belongs to no content. It remembers the reference of one stored version, and opens its own
 * source from that while it has work. So it survives the closing of the file, and its reads and
 * errors never reach a writer.
 *
 * To *follow* a content, the copy takes that content's reference, and marks the successor's cells in
 * which the two versions may differ as missing. Chunks with equal keys are equal (C1). Within any
 * other chunk, only the content that has made the change knows the written parts. After another
 * client's change, the whole chunk is copied again.
 *
 * Invariants
 * C10 The successor has only bytes of stored versions. C9 holds with `reference` as the source.
 * C11 If content->followed is a copy's serial, the content differs from that copy's reference only
 *     in the written parts of its cells, and beyond the reference's size. */
#include "client/large/content_private.h"

enum {
    REST_DIVISOR = 4, /* a change waits for at most this fraction of a step, besides the changes */
    COPIES_MAX = 2,   /* a quota refuses uploads once the unfinished ones are 3 times its size */
};

struct content_copy {
    struct content_rechunker rechunker; /* without a successor, the copy has ended */
    struct buf reference;
    uint64_t serial; /* unique in the handle; new whenever a content is followed */
    struct core_content
        *source;            /* NULL while the copy rests, so that it caches and holds nothing */
    uint64_t limit;         /* of rechunker.copied_bytes */
    uint64_t step_bytes;    /* of the last step */
    uint64_t own_bytes;     /* of the cells that the store before that step has changed */
    uint64_t foreign_bytes; /* of those that others have changed since */
    void (*moved)(void *arg);
    void *arg;
};

/* --- Copying */

static void close_source(struct content_copy *copy)
{
    core_content_close(copy->source);
    copy->source = NULL;
}

static void end_copy(struct content_copy *copy)
{
    close_source(copy);
    rechunker_fini(&copy->rechunker);
}

static void on_moved(void *arg);

static void work(struct content_copy *copy)
{
    struct core_content *next = copy->rechunker.successor;
    int status = copy->source ? 0
                              : core_content_open(next->core, buf_span(&next->key),
                                                  buf_span(&copy->reference), true, &copy->source);
    status = status != 0 ? status : rechunker_fill(&copy->rechunker, copy->source, copy->limit);
    core_content_fetch(next, on_moved, copy); /* at rest, for the answer to a renewal */
    bool is_endless = copy->rechunker.copied_bytes > COPIES_MAX * next->size;
    if (is_endless || (status != 0 && status != ERR_BUSY)) {
        end_copy(copy);
    } else if (status == ERR_BUSY) {
        core_content_fetch(copy->source, on_moved, copy);
    } else {
        close_source(copy);
    }
}

static void on_moved(void *arg)
{
    struct content_copy *copy = arg;
    work(copy);
    copy->moved(copy->arg);
}

/* --- Following the versions */

/* Whether a reference can describe the content, and names only published chunks. */
static bool is_stored(const struct core_content *content)
{
    for (uint32_t i = 0; i < content->count; i++) {
        const struct cell *cell = &content->cells[i];
        if (cell->is_dirty || cell->is_staged || cell->state == CELL_SENDING) {
            return false;
        }
    }
    return !content->publisher.done && !content->rechunker.successor;
}

/* Marks ranges in ascending order, and sums the sizes of their cells. */
struct marker {
    struct core_content *successor;
    uint64_t index; /* the cells before it are done */
    uint64_t bytes;
};

static void mark_missing(struct marker *marker, uint64_t start, uint64_t end)
{
    struct core_content *next = marker->successor;
    uint64_t i = start / next->chunk_bytes;
    for (i = i > marker->index ? i : marker->index; i < next->count && i * next->chunk_bytes < end;
         i++) {
        next->cells[i].is_copied = false;
        marker->bytes += next->cells[i].size;
        marker->index = i + 1;
    }
}

static void mark_written(struct marker *marker, const struct core_content *content, uint64_t end)
{
    uint32_t part_bytes = content_part_bytes(content);
    for (uint32_t i = 0; i < content->count; i++) {
        uint64_t at = (uint64_t)i * content->chunk_bytes;
        for (uint32_t bits = content->cells[i].written; bits != 0 && at < end; bits >>= 1) {
            if (bits & 1) {
                mark_missing(marker, at, at + part_bytes);
            }
            at += part_bytes;
        }
    }
}

static void mark_replaced(struct marker *marker, const struct reference *old,
                          const struct reference *new)
{
    for (uint64_t i = 0; i < old->count; i++) {
        size_t at = i * REFERENCE_PIECE_BYTES;
        if (i >= new->count ||
            memcmp(old->pieces + at, new->pieces + at, REFERENCE_PIECE_BYTES) != 0) {
            mark_missing(marker, i * old->chunk_bytes, (i + 1) * old->chunk_bytes);
        }
    }
    if (old->size != new->size || !span_equal(old->tail, new->tail)) {
        mark_missing(marker, old->size - old->tail.size, old->size);
    }
}

/* Restores C9 for the content's version, whose reference is `value`. Returns the size of the cells
 * that have changed, or an error if the successor is of no use for that version. */
static int64_t mark_changes(struct content_copy *copy, const struct core_content *content,
                            struct span value)
{
    struct marker marker = { .successor = copy->rechunker.successor };
    struct reference old, new;
    if (!reference_unpack(buf_span(&copy->reference), &old) || !reference_unpack(value, &new) ||
        new.size < old.size || new.chunk_bytes != old.chunk_bytes ||
        !span_equal(buf_span(&content->key), buf_span(&marker.successor->key))) {
        return ERR_ABORTED;
    }
    /* This need not wait: a successor's short last cell is a hole or dirty. */
    int status = content_grow(marker.successor, new.size);
    if (status != 0) {
        return status;
    }
    if (content->followed == copy->serial) {
        mark_written(&marker, content, old.size);
    } else {
        mark_replaced(&marker, &old, &new);
    }
    if (new.size > old.size) {
        mark_missing(&marker, old.size, new.size);
    }
    return (int64_t)marker.bytes;
}

/* C11 */
static void track_writes(struct content_copy *copy, struct core_content *content)
{
    content->followed = copy->serial = ++content->core->uploads;
    for (uint32_t i = 0; i < content->count; i++) {
        content->cells[i].written = 0;
    }
}

/* Returns false if the content has unstored chunks, or if the copy has ended. */
static bool follow(struct content_copy *copy, struct core_content *content, uint64_t *changed_bytes)
{
    struct buf value = { 0 };
    if (!copy->rechunker.successor || !is_stored(content) ||
        !content_pack_reference(content, &value)) {
        return false;
    }
    int64_t changed = mark_changes(copy, content, buf_span(&value));
    buf_fini(&copy->reference);
    copy->reference = value;
    if (changed < 0) {
        end_copy(copy);
        return false;
    }
    if (changed > 0) {
        close_source(copy);
        buf_clear(&copy->rechunker.gathered);
    }
    track_writes(copy, content);
    *changed_bytes = (uint64_t)changed;
    return true;
}

/* How much is copied again for the sake of recent changes. Other clients may have changed the whole
 * value, so their share is limited. */
static uint64_t repeated_bytes(const struct content_copy *copy)
{
    uint64_t most = copy->own_bytes + copy->step_bytes;
    return copy->own_bytes + (copy->foreign_bytes < most ? copy->foreign_bytes : most);
}

/* --- The interface */

struct content_copy *core_copy_open(struct core_content *content, void (*moved)(void *arg),
                                    void *arg)
{
    struct content_chunks chunks = core_content_chunks(content);
    struct content_copy *copy = chunks.better_bytes != chunks.bytes && is_stored(content)
                                    ? MEM_TRY_NEW(content->core->gate, struct content_copy)
                                    : NULL;
    if (!copy) {
        return NULL;
    }
    if (!content_pack_reference(content, &copy->reference) ||
        rechunker_init(&copy->rechunker, content, chunks.better_bytes) != 0) {
        core_copy_close(copy);
        return NULL;
    }
    copy->rechunker.is_gradual = true;
    copy->moved = moved;
    copy->arg = arg;
    track_writes(copy, content);
    return copy;
}

void core_copy_close(struct content_copy *copy)
{
    end_copy(copy);
    buf_fini(&copy->reference);
    mem_free(copy);
}

void core_copy_step(struct content_copy *copy, struct core_content *content, uint64_t step_bytes)
{
    uint64_t changed_bytes;
    if (!follow(copy, content, &changed_bytes)) {
        return;
    }
    if (step_bytes > 0) {
        copy->step_bytes = step_bytes;
        copy->own_bytes = changed_bytes;
        /* Steps do not add up, or one store could have to compete with many of them. */
        uint64_t limit = copy->rechunker.copied_bytes + step_bytes + repeated_bytes(copy);
        copy->limit = limit > copy->limit ? limit : copy->limit;
        copy->foreign_bytes = 0;
    }
    work(copy);
}

void core_copy_offer(struct content_copy *copy, struct core_content *content)
{
    uint64_t changed_bytes;
    if (!follow(copy, content, &changed_bytes)) {
        return;
    }
    copy->foreign_bytes += changed_bytes;
    /* With one store right after another, there is never a moment when nothing is missing. */
    if (rechunker_missing_bytes(&copy->rechunker, content) >
        repeated_bytes(copy) + copy->step_bytes / REST_DIVISOR) {
        work(copy);
        return;
    }
    core_content_fetch(copy->rechunker.successor, NULL, NULL);
    content->rechunker = copy->rechunker;
    copy->rechunker = (struct content_rechunker){ 0 };
    close_source(copy);
}

void core_copy_renew(struct content_copy *copy)
{
    if (copy->rechunker.successor) {
        core_content_renew(copy->rechunker.successor);
    }
}

struct content_copy_state content_copy_state(const struct content_copy *copy)
{
    return (struct content_copy_state){ .has_ended = !copy->rechunker.successor,
                                        .is_working = copy->source != NULL,
                                        .copied_bytes = copy->rechunker.copied_bytes };
}
