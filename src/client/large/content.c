/* Reads and writes a value by byte ranges. See content.h for the interface, and base/reference.h
 * for chunks, references and uploads.
 *
 * The value is divided into *cells* of one chunk each. A cell passes through these states:
 *
 *   stored ──read, or changed in part──▶ loading ──▶ resident ──written──▶ dirty
 *      ▲                                              │    ▲                 │
 *      └───────────────────evicted────────────────────┘    └──sent as chunk──┘
 *
 * A cell with neither a chunk nor bytes in memory reads as zeroes. The last cell may have a *tail*:
 * bytes after its chunk that are stored in the reference, so an append sends only what it adds.
 *
 * A small value is stored inline, like any other value. For a large one, full cells are sent while
 * the caller writes further ones. Their chunk numbers belong to an upload that is registered with
 * the key's partition (store/large/store_large.c). Finally the reference is put (*published*), which
 * makes the new value visible. Until then the sent cells are *staged*.
 *
 * The nodes abort an upload that is not renewed. A content with a shelf (content_local.h) then
 * begins another, and makes the staged cells dirty again, a few at a time.
 *
 * The nodes abort an upload that has been idle for an hour. A client renews its upload every two
 * minutes while it sends chunks, and the mount also does so for an idle writer.
 *
 * *Rechunking* changes the chunk size. The next change first copies the value to a *successor*, a
 * content with an upload of its own, and then takes over its cells. They are staged like written
 * ones, so the next store publishes them together with that change. The mount asks for small chunks
 * (content_local_split). A value that outgrows them returns to full ones by itself.
 *
 * Invariants
 * C1  A chunk is written once. A cell that changes again gets a new chunk number.
 * C2  ERR_BUSY is returned only while a request is in flight whose completion calls `moved`.
 * C3  A callback may close the content, so the content is not touched after a callback.
 * C4  If a cell has bytes in memory, they are valid. A loading cell gets its buffer only when the
 *     chunk has arrived.
 * C5  A staged cell leaves memory only after the shelf was offered a copy. Only staged cells have
 *     copies.
 * C6  The cells before `resend_from` have no chunk of an aborted upload.
 * C7  While the put is in flight, no other request of its upload is, and only its answer ends the
 *     store.
 * C8  A chunk is sent only within FRESH_US of the cluster's time after an announcement that has
 *     succeeded. The nodes refuse an attempt that is delayed for minutes, and the chunks of an
 *     aborted upload for a day. So no chunk is stored after its upload was freed.
 * C9  The value does not change while it has a successor, which has its bytes up to `copied`. */
#include "client/large/content.h"

#include <stdlib.h>

#include "base/hash.h"
#include "base/hlc.h"
#include "base/level.h"
#include "base/reference.h"
#include "base/upload_id.h"
#include "client/core_private.h"
#include "client/file_access.h"
#include "client/files/names.h"
#include "client/write_guard.h"

/* Counts of cells and numbers are for full chunks; see split_of. */
enum {
    AHEAD_CELLS = 6,     /* read ahead during sequential reads */
    CLEAN_CELLS_MAX = 8, /* clean cells cached for later reads */
    READERS_AHEAD = 8,   /* see is_lean */
    EXTRA_CELLS = 4,     /* dirty cells allowed beyond the size of an inline value */
    NUMBERS_FIRST = 16,  /* chunk numbers that an upload reserves at first; then doubled */
    PATIENCE = 4,        /* timeout factor for chunks, which queue behind much other data */
    RENEW_US = 2 * 60 * 1000 * 1000, /* the nodes wait for an hour */
    ERROR_US = 1000 * 1000,          /* an error that no call has taken by then is out of date */
};

#define FRESH_US (12ull * 3600 * 1000 * 1000) /* C8 */

enum cell_state { CELL_IDLE, CELL_LOADING, CELL_SENDING };

struct cell {
    uint8_t key[CHUNK_KEY_BYTES]; /* of its chunk, if stored > 0 */
    uint32_t stored;              /* bytes of the chunk that are in use; 0 if there is no chunk */
    uint32_t checksum;            /* of the chunk */
    uint32_t size;
    uint8_t *bytes; /* a buffer of chunk_bytes; NULL if not resident */
    uint64_t used;  /* content->uses at the last access, for LRU eviction */
    void *copy;     /* of the chunk, on the shelf; or NULL */
    uint8_t state;
    bool is_dirty;
    bool is_staged; /* it has a chunk that is not published */
};

/* A request in flight: a chunk read or write, a reservation, or a hard link lookup. */
struct transfer {
    struct list link;
    struct core_content *content;
    uint32_t cell, number, checksum, size;
    uint64_t request;
    struct write_guard guard; /* with is_for_upload */
    uint64_t sent_time;       /* of a reservation: the cluster's time at its first attempt */
    bool is_stale_read;
    bool is_for_upload; /* a chunk write or a reservation */
    bool is_optional;   /* its failure is not reported: a renewal, or older than the store */
};

/* Identifies the pieces and the tail of a reference. */
struct body {
    uint32_t count;
    size_t size; /* 0: the value is no reference */
    uint64_t sum;
};

/* Identifies what appends leave unchanged in a reference: the chunks of all cells but the last. */
struct stem {
    uint64_t size; /* of the value; 0: it is no reference, or empty */
    uint64_t sum;
    uint32_t last_index;
    struct reference_piece last; /* of the last cell; not part of `sum` */
};

struct core_content {
    struct core *core;
    uint64_t size;
    struct cell *cells;
    uint32_t chunk_bytes, count;
    size_t capacity;
    struct buf tail;    /* the last cell's bytes after `stored`, unless that cell is resident */
    /* The indexes of the cells that have bytes in memory, oldest first. They are sent in this
     * order, so a file's chunk numbers ascend, and one range of a note frees them all. */
    uint32_t *resident;
    uint32_t resident_count, resident_capacity;
    uint64_t uses, next_read;
    uint64_t run_bytes;             /* that were read in order, up to next_read */
    struct core_content *successor; /* NULL unless the value is being rechunked */
    uint64_t copied;                /* C9 */
    uint32_t last_written;
    uint64_t base_sum,
        sent_sum; /* sum_value of the record that this is based on, and of the last put */
    struct body base_body, sent_body; /* of the same two */
    struct stem base_stem, sent_stem;
    uint64_t base_version;            /* under `key`; 0: unknown */
    bool has_base; /* based on a stored value, so more appends are likely */
    uint8_t upload[REFERENCE_UPLOAD_BYTES];
    uint32_t next_number, granted;
    uint64_t asked_us; /* when the upload was last announced */
    uint64_t granted_time; /* sent_time of the last announcement that has succeeded */
    const struct content_shelf *shelf; /* may be NULL */
    uint32_t resend_from;              /* UINT32_MAX unless an upload is being repeated */
    bool is_asking;
    bool has_restarted;                /* during this store */
    struct list transfers;
    uint32_t sending;
    uint64_t error_us;
    int error;
    bool is_upload_error;
    bool is_lost; /* the cluster has discarded staged chunks; the error is permanent */
    bool is_opening;
    bool is_reader, reads_ahead; /* see is_lean */
    bool is_converting; /* see content_local_convert */
    bool is_called; /* inside a call, which returns errors directly instead of calling back */
    void (*moved)(void *arg);
    void *moved_arg;
    /* Set while a store is in progress. */
    cairn_done done;
    void *done_arg;
    struct cairn_request request;
    struct write_guard *guard; /* of the final put; may be NULL */
    struct buf ancestors; /* a copy of the request's */
    struct buf key;
    struct buf
        inode_key; /* the linked inode's key, if `key` is known to be a hard link */
    char claim[AUTHOR_TEXT_BYTES_MAX + 1];
    bool is_publishing;
    uint64_t publishing; /* request id of the final put */
};

static void pump(struct core_content *content);
static int rechunk(struct core_content *content, uint64_t size);

/* Returns how many of the content's chunks make a full one. */
static uint32_t split_of(const struct core_content *content)
{
    uint32_t split = content->core->chunk_bytes / content->chunk_bytes;
    return split > 1 && split <= CHUNK_SPLIT_MAX ? split : 1;
}

static uint32_t window_of(const struct core_content *content)
{
    return bulk_window(content->core) * split_of(content);
}

/* --- Opening and closing */

/* Returns the key under which the value will be stored. */
static struct span target(const struct core_content *content)
{
    return buf_span(content->inode_key.size > 0 ? &content->inode_key : &content->key);
}

static void end_transfer(struct transfer *transfer)
{
    list_remove(&transfer->link);
    mem_free(transfer);
}

/* Abandons the requests of the previous upload. The cells that they carry become dirty. */
static void begin_upload(struct core_content *content)
{
    struct core *core = content->core;
    uint8_t number[8];
    LIST_FOR_SAFE(link, &content->transfers)
    {
        struct transfer *transfer = container_of(link, struct transfer, link);
        if (!transfer->is_for_upload) {
            continue;
        }
        if (transfer->size == 0) {
            content->is_asking = false;
        } else {
            content->cells[transfer->cell].state = CELL_IDLE;
            content->cells[transfer->cell].is_dirty = true;
            content->sending--;
        }
        core_abandon(core, transfer->request);
        end_transfer(transfer);
    }
    put_u64(number, ++core->uploads);
    put_u64(content->upload, hash_key(core->upload_seed[0], span_of(number, sizeof number)));
    put_u64(content->upload + 8, hash_key(core->upload_seed[1], span_of(number, sizeof number)));
    upload_id_mark(content->upload, split_of(content));
    content->next_number = content->granted = 0;
}

static bool make_cells(struct core_content *content, uint32_t count)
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

static int take_reference(struct core_content *content, struct span value)
{
    struct reference reference;
    if (!reference_unpack(value, &reference)) {
        return ERR_PROTOCOL;
    }
    content->chunk_bytes = reference.chunk_bytes;
    upload_id_mark(content->upload, split_of(content));
    uint64_t count = (reference.size + reference.chunk_bytes - 1) / reference.chunk_bytes;
    if (count > UINT32_MAX || !make_cells(content, (uint32_t)count) ||
        !buf_try_reserve(&content->tail, content->core->gate, reference.tail.size)) {
        return ERR_NO_MEMORY;
    }
    for (uint32_t i = 0; i < content->count; i++) {
        struct cell *cell = &content->cells[i];
        struct reference_piece piece = { 0 };
        if (i < reference.count) {
            reference_piece(&reference, i, &piece);
        }
        bool is_last = i + 1 == content->count;
        cell->size = is_last ? (uint32_t)(reference.size - (uint64_t)i * reference.chunk_bytes)
                             : reference.chunk_bytes;
        if (!reference_piece_is_hole(&piece)) {
            memcpy(cell->key, piece.key, sizeof cell->key);
            cell->stored = piece.size;
            cell->checksum = piece.checksum;
        }
    }
    buf_append_span(&content->tail, reference.tail);
    content->size = reference.size;
    return 0;
}

/* Returns a hash of a record's value. It is never 0. */
static uint64_t sum_value(struct span value, bool is_reference)
{
    return hash_key(is_reference, value) | 1;
}

/* Looks at the first `size_max` bytes after the head. */
static struct body body_of(struct span value, size_t size_max)
{
    struct reference reference;
    CHECK(reference_unpack(value, &reference));
    size_t size = value.size - REFERENCE_HEAD_BYTES;
    size = size < size_max ? size : size_max;
    return (struct body){ reference.count, size, hash_bytes(reference.pieces, size) };
}

/* A cell that has only a tail has an empty piece. */
static struct reference_piece piece_of(const struct reference *reference, uint32_t index)
{
    struct reference_piece piece = { 0 };
    if (index < reference->count) {
        reference_piece(reference, index, &piece);
    }
    return piece;
}

/* Looks at the first `size_max` bytes of the value that the reference stands for. */
static struct stem stem_of(struct span value, uint64_t size_max)
{
    struct reference reference;
    CHECK(reference_unpack(value, &reference));
    struct stem stem = { .size = reference.size < size_max ? reference.size : size_max,
                         .sum = reference.chunk_bytes };
    stem.last_index = stem.size > 0 ? (uint32_t)((stem.size - 1) / reference.chunk_bytes) : 0;
    stem.last = piece_of(&reference, stem.last_index);
    for (uint32_t i = 0; i < stem.last_index; i++) {
        struct reference_piece piece = piece_of(&reference, i);
        stem.sum = hash_key(stem.sum, span_of(piece.key, sizeof piece.key));
    }
    return stem;
}

void core_content_note_version(struct core_content *content, uint64_t version)
{
    content->base_version = version;
}

int core_content_open(struct core *core, struct span key, struct span value, bool is_reference,
                      struct core_content **out)
{
    struct core_content *content = MEM_TRY_NEW(core->gate, struct core_content);
    if (!content) {
        return ERR_NO_MEMORY;
    }
    content->core = core;
    content->is_reader = is_reference && key.size == 0;
    content->chunk_bytes = core->chunk_bytes;
    content->last_written = content->resend_from = UINT32_MAX;
    list_init(&content->transfers);
    begin_upload(content);
    int status = !buf_try_reserve(&content->key, core->gate, key.size) ? ERR_NO_MEMORY
                 : is_reference ? take_reference(content, value)
                                : 0;
    if (status == 0) {
        buf_append_span(&content->key, key);
    }
    content->is_opening = true;
    for (size_t at = 0; status == 0 && !is_reference && at < value.size;) {
        int64_t taken = core_content_write(content, at, value.data + at, value.size - at);
        status = taken > 0 ? 0 : taken == 0 ? ERR_NO_MEMORY : (int)taken;
        at += taken > 0 ? (size_t)taken : 0;
    }
    content->is_opening = false;
    content->base_sum = sum_value(value, is_reference);
    content->has_base = is_reference || value.size > 0;
    if (status != 0) {
        core_content_close(content);
        return status;
    }
    if (is_reference && key.size > 0) {
        content->base_body = body_of(value, SIZE_MAX);
    }
    if (is_reference) {
        content->base_stem = stem_of(value, UINT64_MAX);
    }
    *out = content;
    return 0;
}

/* Asks the cluster to free the upload's unreferenced chunks. If the request is lost, the cluster
 * frees them after an hour. */
static void give_up_upload(struct core_content *content)
{
    uint8_t value[UPLOAD_BYTES] = { 0 };
    if (content->granted == 0 || content->key.size == 0) {
        return;
    }
    memcpy(value, content->upload, sizeof content->upload);
    struct core_question question = { .verb = CAIRN_PUT,
                                      .space = CAIRN__V1__SPACE__UPLOADS,
                                      .key = target(content),
                                      .value = span_of(value, sizeof value) };
    call_submit_question(content->core, &question, NULL, NULL, NULL);
}

/* The chunks of the cells in [first, end) are published, or no longer needed. */
static void unstage(struct core_content *content, uint32_t first, uint32_t end)
{
    for (uint32_t i = first; i < end; i++) {
        struct cell *cell = &content->cells[i];
        if (cell->copy) {
            content->shelf->drop(cell->copy);
        }
        cell->copy = NULL;
        cell->is_staged = false;
    }
}

static void abandon_transfers(struct core_content *content)
{
    struct list *taken;
    while ((taken = list_take_first(&content->transfers))) {
        struct transfer *transfer = container_of(taken, struct transfer, link);
        core_abandon(content->core, transfer->request);
        mem_free(transfer);
    }
    content->sending = 0;
    content->is_asking = false;
}

static void free_cells(struct core_content *content)
{
    unstage(content, 0, content->count);
    for (uint32_t i = 0; i < content->resident_count; i++) {
        mem_free(content->cells[content->resident[i]].bytes);
    }
    mem_free(content->resident);
    mem_free(content->cells);
}

void core_content_close(struct core_content *content)
{
    if (!content) {
        return;
    }
    core_content_close(content->successor);
    abandon_transfers(content);
    if (content->is_publishing) {
        core_abandon(content->core, content->publishing);
    }
    if (content->reads_ahead) {
        content->core->readers_ahead--;
    }
    give_up_upload(content);
    free_cells(content);
    buf_fini(&content->tail);
    buf_fini(&content->key);
    buf_fini(&content->inode_key);
    buf_fini(&content->ancestors);
    mem_free(content);
}

uint64_t core_content_size(const struct core_content *content)
{
    return content->size;
}

/* --- Cells */

static void free_bytes(struct core_content *content, uint32_t place)
{
    struct cell *cell = &content->cells[content->resident[place]];
    mem_free(cell->bytes);
    cell->bytes = NULL;
    content->resident_count--;
    memmove(content->resident + place, content->resident + place + 1,
            (content->resident_count - place) * sizeof content->resident[0]);
}

static void evict_cell(struct core_content *content, uint32_t place)
{
    struct cell *cell = &content->cells[content->resident[place]];
    if (cell->is_staged && !cell->copy && content->shelf) { /* C5 */
        cell->copy = content->shelf->put(cell->bytes, cell->stored);
    }
    free_bytes(content, place);
}

static uint32_t place_of(const struct core_content *content, uint32_t index)
{
    uint32_t place = 0;
    while (content->resident[place] != index) {
        place++;
    }
    return place;
}

/* Of a handle's contents that only read a large value, READERS_AHEAD read ahead and cache. The others
 * hold one chunk, so that a gateway's stalled downloads take little memory. */
static bool is_lean(const struct core_content *content)
{
    return content->is_reader && !content->reads_ahead;
}

/* Evicts the least recently used clean cell if no more of them may be resident. */
static void evict_clean(struct core_content *content)
{
    uint32_t clean = 0, oldest = 0;
    for (uint32_t i = 0; i < content->resident_count; i++) {
        const struct cell *cell = &content->cells[content->resident[i]];
        if (!cell->is_dirty && cell->state == CELL_IDLE) {
            const struct cell *best = &content->cells[content->resident[oldest]];
            oldest = clean == 0 || cell->used < best->used ? i : oldest;
            clean++;
        }
    }
    if (clean >= (is_lean(content) ? 1 : CLEAN_CELLS_MAX) * split_of(content)) {
        evict_cell(content, oldest);
    }
}

/* Gives a cell a zeroed buffer. Returns false if out of memory. */
static bool make_resident(struct core_content *content, uint32_t index)
{
    struct cell *cell = &content->cells[index];
    evict_clean(content);
    size_t capacity =
        mem_try_grow(content->core->gate, &content->resident, content->resident_capacity,
                     content->resident_count + 1, sizeof content->resident[0]);
    uint8_t *bytes =
        capacity > 0 ? mem_try_zalloc(content->core->gate, content->chunk_bytes) : NULL;
    if (!bytes) {
        return false;
    }
    content->resident_capacity = (uint32_t)capacity;
    content->resident[content->resident_count++] = index;
    CHECK(!cell->bytes && cell->state != CELL_LOADING); /* C4 */
    cell->bytes = bytes;
    cell->used = ++content->uses;
    return true;
}

static bool is_last(const struct core_content *content, uint32_t index)
{
    return index + 1 == content->count;
}

/* Makes a cell resident from its copy, if it has one. If that fails, the nodes are asked. */
static void take_from_shelf(struct core_content *content, uint32_t index)
{
    struct cell *cell = &content->cells[index];
    if (!cell->copy || cell->bytes || cell->state != CELL_IDLE || !make_resident(content, index)) {
        return;
    }
    CHECK(cell->bytes);
    if (!content->shelf->get(cell->copy, cell->bytes, cell->stored)) {
        content->shelf->drop(cell->copy);
        cell->copy = NULL;
        free_bytes(content, place_of(content, index));
    } else if (is_last(content, index) && content->tail.size > 0) {
        memcpy(cell->bytes + cell->stored, content->tail.data, content->tail.size);
    }
}

/* Returns whether the value is stored as chunks: it has chunks already, is too large to be inline,
 * or is an existing value of more than one chunk, for which chunks make the next change cheaper. */
static bool is_chunked(const struct core_content *content)
{
    const struct core *core = content->core;
    bool is_known = !core->topology || core->topology->feature_level >= LEVEL_LARGE;
    uint64_t most = content->has_base && is_known ? core->chunk_bytes : core->whole_bytes;
    if (content->size > most || content->is_converting) {
        return true;
    }
    for (uint32_t i = 0; i < content->count; i++) {
        if (content->cells[i].stored > 0) {
            return true;
        }
    }
    return false;
}

/* --- Transfers */

static void fail(struct core_content *content, int status)
{
    /* C2: the nodes stayed busy until the deadline */
    status = status == ERR_BUSY ? ERR_TIMEOUT : status;
    /* A mount would take that for the outcome of the put, which was not sent. */
    status = status == ERR_UNKNOWN_OUTCOME && content->shelf ? ERR_TIMEOUT : status;
    if (content->error == 0) {
        content->error = status;
        content->error_us = content->core->now_us;
        content->is_upload_error = false;
    }
}

/* Begins a call. The cause of an error that nobody was waiting for may be over, so the call tries
 * again. */
static void forget_old_error(struct core_content *content)
{
    if (!content->is_lost && content->core->now_us > content->error_us + ERROR_US) {
        content->error = 0;
    }
}

/* The nodes have aborted the upload. Returns whether another one has begun. A store tries that only
 * once, because it also gets ERR_ABORTED if the base was replaced. */
static bool restart_upload(struct core_content *content)
{
    if (!content->shelf || (content->done && content->has_restarted)) {
        return false;
    }
    content->has_restarted = true;
    give_up_upload(content);
    begin_upload(content);
    content->resend_from = 0; /* C6 */
    return true;
}

/* A chunk write or a reservation has failed. Its transfer has ended. */
static void fail_upload(struct core_content *content, int status, bool is_optional)
{
    if (status == ERR_ABORTED ? !restart_upload(content) : !is_optional) {
        bool is_first = content->error == 0;
        content->is_lost |= status == ERR_ABORTED && !content->shelf;
        fail(content, status);
        content->is_upload_error |= is_first;
    }
}

static const char chunks_limit[] = "1048576 chunks (1 TiB), or the nodes' --value-bytes if less";

static int refuse_size(struct core_content *content, const char *limit)
{
    core_set_error(content->core, ERR_VALUE_TOO_LARGE, limit);
    return ERR_VALUE_TOO_LARGE;
}

static struct transfer *begin_transfer(struct core_content *content, uint32_t cell)
{
    struct transfer *transfer = MEM_TRY_NEW(content->core->gate, struct transfer);
    if (!transfer) {
        fail(content, ERR_NO_MEMORY);
        return NULL;
    }
    transfer->content = content;
    transfer->cell = cell;
    list_append(&content->transfers, &transfer->link);
    return transfer;
}

/* Submits the transfer. On failure, records the error, frees the transfer and returns false. */
static bool submit(struct transfer *transfer, struct core_question *question, cairn_done done)
{
    struct core_content *content = transfer->content;
    uint64_t timeout_ms = (uint64_t)content->core->timeout_ms * PATIENCE;
    bool is_endless = content->done && content->request.timeout_ms == UINT32_MAX;
    question->timeout_ms =
        is_endless || timeout_ms > UINT32_MAX ? UINT32_MAX : (uint32_t)timeout_ms;
    int status = call_submit_question(content->core, question, done, transfer, &transfer->request);
    if (status != 0) {
        fail(content, status);
        end_transfer(transfer);
    } else if (transfer->is_for_upload) {
        core_guard(content->core, transfer->request, &transfer->guard);
    }
    return status == 0;
}

/* Returns the pending error and clears it, unless the upload is lost. A retry then continues where
 * the failed call stopped. */
static int take_error(struct core_content *content)
{
    int error = content->error;
    content->error = content->is_lost ? error : 0;
    if (error == ERR_SNAPSHOT_LOST) {
        const struct topology *topology = core_topology(content->core);
        core_set_error(content->core, error,
                       topology && topology->versions_above != 0
                           ? "the large value was replaced or deleted, or a recovery has lost part "
                             "of it; `cairn check` lists such keys"
                           : "the large value was replaced or deleted, and its chunks have been freed");
    }
    return error;
}

static void finish_store(struct core_content *content, struct cairn_result *result)
{
    cairn_done done = content->done;
    CHECK(done && !content->is_publishing); /* C7 */
    content->done = NULL;
    done(content->done_arg, result);
}

/* Calls the waiting callback, if any. The content may be freed afterwards (C3). */
static void notify(struct core_content *content)
{
    if (content->is_called) {
        return;
    }
    void (*moved)(void *arg) = content->moved;
    content->moved = NULL;
    if (content->done && content->error && !content->is_publishing) { /* C7 */
        struct cairn_result result = { .status = take_error(content) };
        finish_store(content, &result);
    } else if (moved) {
        moved(content->moved_arg);
    }
}

static void load(struct core_content *content, uint32_t index, bool is_stale);

static void loaded(void *arg, struct cairn_result *result)
{
    struct transfer *transfer = arg;
    struct core_content *content = transfer->content;
    uint32_t index = transfer->cell;
    struct cell *cell = &content->cells[index];
    bool is_stale = transfer->is_stale_read;
    uint32_t checksum = transfer->checksum; /* the cell may have another chunk by now */
    end_transfer(transfer);
    cell->state = CELL_IDLE;
    if (result->status == ERR_NOT_FOUND && is_stale) {
        /* that replica does not have the chunk yet */
        load(content, index, false);
        if (cell->state != CELL_LOADING) {
            notify(content);
        }
        return;
    }
    bool is_whole = result->status == 0 && result->value_size >= cell->stored &&
                    hash_crc32c(0, result->value, result->value_size) == checksum;
    if (!is_whole) {
        content->is_lost |= result->status == ERR_NOT_FOUND && cell->is_staged && content->shelf;
        fail(content, result->status == 0               ? ERR_CORRUPT
                      : result->status == ERR_NOT_FOUND ? ERR_SNAPSHOT_LOST
                                                        : result->status);
    } else if (!make_resident(content, index)) {
        fail(content, ERR_NO_MEMORY);
    } else {
        memcpy(cell->bytes, result->value, cell->stored);
        if (is_last(content, index) && content->tail.size > 0) {
            memcpy(cell->bytes + cell->stored, content->tail.data, content->tail.size);
        }
    }
    (content->resend_from != UINT32_MAX ? pump : notify)(content);
}

/* Starts reading a cell's chunk. Chunks never change, so a stale read from any replica is
 * correct. */
static void load(struct core_content *content, uint32_t index, bool is_stale)
{
    struct cell *cell = &content->cells[index];
    CHECK(!cell->bytes && cell->state == CELL_IDLE);
    struct transfer *transfer = begin_transfer(content, index);
    if (!transfer) {
        return;
    }
    transfer->is_stale_read = is_stale;
    transfer->checksum = cell->checksum;
    struct core_question question = { .verb = CAIRN_GET,
                                      .space = CAIRN__V1__SPACE__CHUNKS,
                                      .is_stale_read = is_stale,
                                      .key = span_of(cell->key, sizeof cell->key) };
    cell->state = submit(transfer, &question, loaded) ? CELL_LOADING : CELL_IDLE;
}

/* --- Sending */

static void named(void *arg, struct cairn_result *result)
{
    struct transfer *transfer = arg;
    struct core_content *content = transfer->content;
    char key[CAIRN_CONTENT_KEY_BYTES];
    int status = result->status == ERR_NOT_FOUND ? 0 : result->status;
    end_transfer(transfer);
    content->is_asking = false;
    buf_clear(&content->inode_key);
    if (result->status == 0 && result->meta.attributes.form == CAIRN_NAME) {
        cairn_content_key(&result->meta, key);
        status = buf_try_reserve(&content->inode_key, content->core->gate, strlen(key))
                     ? 0
                     : ERR_NO_MEMORY;
        buf_append(&content->inode_key, key, status == 0 ? strlen(key) : 0);
    }
    if (status == 0) {
        pump(content);
    } else {
        fail(content, status);
        notify(content);
    }
}

/* The key is a hard link (names.c). Looks up its linked inode, to which the upload must belong. */
static void find_inode_key(struct core_content *content)
{
    struct transfer *transfer = begin_transfer(content, 0);
    struct cairn_request ask = { .verb = CAIRN_GET_META,
                                 .key = content->key.data,
                                 .key_size = content->key.size,
                                 .attributes.form = CAIRN_NAME };
    if (!transfer) {
        return;
    }
    content->is_asking = true;
    int status = core_submit(content->core, &ask, named, transfer, content->core->now_us,
                             &transfer->request);
    if (status != 0) {
        content->is_asking = false;
        fail(content, status);
        end_transfer(transfer);
    }
}

static bool is_fresh(const struct core_content *content)
{
    return content->core->time <= content->granted_time + hlc_from_us(FRESH_US); /* C8 */
}

static enum write_verdict ask_for_chunk(struct write_guard *guard, uint64_t *deadline_us)
{
    return is_fresh(container_of(guard, struct transfer, guard)->content) ? WRITE_GO : WRITE_REFUSE;
}

static enum write_verdict ask_for_reservation(struct write_guard *guard, uint64_t *deadline_us)
{
    struct transfer *transfer = container_of(guard, struct transfer, guard);
    transfer->sent_time = transfer->sent_time ? transfer->sent_time : transfer->content->core->time;
    return WRITE_GO;
}

static void granted(void *arg, struct cairn_result *result)
{
    struct transfer *transfer = arg;
    struct core_content *content = transfer->content;
    uint32_t wanted = transfer->number;
    bool is_optional = transfer->is_optional;
    uint64_t sent_time = transfer->sent_time;
    end_transfer(transfer);
    content->is_asking = false;
    if (result->status == 0) {
        content->granted_time = sent_time;
        content->granted = wanted;
        pump(content);
    } else if (result->status == ERR_LINKED) {
        find_inode_key(content);
        if (content->error) {
            notify(content);
        }
    } else {
        fail_upload(content, result->status, is_optional);
        pump(content);
    }
}

/* Reserves chunk numbers, so that the key's partition knows the most chunks to expect. Asking for no
 * more than are granted renews the upload. That names no size, so no quota refuses it. */
static void ask_for_numbers(struct core_content *content, uint32_t wanted, bool is_optional)
{
    uint8_t value[UPLOAD_BYTES];
    struct transfer *transfer = begin_transfer(content, 0);
    if (!transfer) {
        return;
    }
    transfer->number = wanted;
    transfer->is_for_upload = true;
    transfer->is_optional = is_optional;
    transfer->guard.ask = ask_for_reservation;
    content->asked_us = content->core->now_us;
    memcpy(value, content->upload, sizeof content->upload);
    put_u32(value + REFERENCE_UPLOAD_BYTES, content->granted);
    put_u64(value + REFERENCE_UPLOAD_BYTES + 4, wanted == content->granted ? 0 : content->size);
    put_u32(value + REFERENCE_UPLOAD_BYTES + 12, transfer->number);
    struct core_question question = { .verb = CAIRN_PUT,
                                      .space = CAIRN__V1__SPACE__UPLOADS,
                                      .key = target(content),
                                      .value = span_of(value, sizeof value) };
    content->is_asking = submit(transfer, &question, granted);
}

void core_content_renew(struct core_content *content)
{
    if (content->granted > 0 && !content->is_asking && !content->is_publishing &&
        !content->is_lost && content->core->now_us > content->asked_us + RENEW_US) {
        ask_for_numbers(content, content->granted, true);
    }
}

static void sent(void *arg, struct cairn_result *result)
{
    struct transfer *transfer = arg;
    struct core_content *content = transfer->content;
    struct cell *cell = transfer->cell < content->count ? &content->cells[transfer->cell] : NULL;
    bool is_optional = transfer->is_optional;
    content->sending--;
    if (cell && cell->state == CELL_SENDING) {
        cell->state = CELL_IDLE;
        cell->is_dirty = cell->is_dirty || result->status != 0;
        if (!cell->is_dirty && result->status == 0) { /* C1 */
            memcpy(cell->key, content->upload, REFERENCE_UPLOAD_BYTES);
            put_u32(cell->key + REFERENCE_UPLOAD_BYTES, transfer->number);
            cell->stored = transfer->size;
            cell->checksum = transfer->checksum;
            cell->is_staged = true;
            /* A new value that is only being written does not need its full cells again. During a
             * store they stay, which spares their copies. */
            if (!content->has_base && content->next_read == 0 &&
                !is_last(content, transfer->cell) && !(content->done && content->shelf)) {
                evict_cell(content, place_of(content, transfer->cell));
            }
        }
    }
    end_transfer(transfer);
    if (result->status != 0 && result->status != ERR_GUARDED) { /* pump renews the upload */
        fail_upload(content, result->status, is_optional);
    }
    pump(content);
}

static void send(struct core_content *content, uint32_t index)
{
    struct cell *cell = &content->cells[index];
    struct transfer *transfer = begin_transfer(content, index);
    if (!transfer) {
        return;
    }
    uint8_t key[CHUNK_KEY_BYTES];
    memcpy(key, content->upload, REFERENCE_UPLOAD_BYTES);
    CHECK(content->next_number < content->granted); /* C1 */
    transfer->number = content->next_number++;
    put_u32(key + REFERENCE_UPLOAD_BYTES, transfer->number);
    CHECK(cell->size > 0);
    transfer->size = cell->size;
    transfer->is_for_upload = true;
    transfer->guard.ask = ask_for_chunk;
    transfer->checksum = hash_crc32c(0, cell->bytes, cell->size);
    struct core_question question = { .verb = CAIRN_PUT,
                                      .space = CAIRN__V1__SPACE__CHUNKS,
                                      .key = span_of(key, sizeof key),
                                      .value = span_of(cell->bytes, cell->size) };
    if (submit(transfer, &question, sent)) {
        cell->state = CELL_SENDING;
        cell->is_dirty = false;
        content->sending++;
    }
}

/* Returns whether a dirty cell may be sent now. It must be full and not the one being written,
 * except during a store, which sends all cells. */
static bool may_send(const struct core_content *content, uint32_t index)
{
    const struct cell *cell = &content->cells[index];
    return cell->is_dirty && cell->state == CELL_IDLE &&
           (content->done ||
            (cell->size == content->chunk_bytes && index != content->last_written));
}

static int open_cell(struct core_content *content, uint32_t index, bool is_replaced);

/* Makes the cells of an aborted upload dirty, as far as there is room. Returns whether any remain. */
static bool revive_cells(struct core_content *content)
{
    for (; content->resend_from < content->count; content->resend_from++) {
        const struct cell *cell = &content->cells[content->resend_from];
        bool is_aborted =
            cell->is_staged && memcmp(cell->key, content->upload, sizeof content->upload) != 0;
        int status = is_aborted ? open_cell(content, content->resend_from, false) : 0;
        if (status != 0) {
            if (status != ERR_BUSY) {
                fail(content, status);
            }
            return true;
        }
    }
    content->resend_from = UINT32_MAX;
    return false;
}

static void publish(struct core_content *content);

static void pump(struct core_content *content)
{
    bool is_waiting = content->error == 0 && revive_cells(content);
    if (content->error == 0 && content->key.size > 0 && is_chunked(content)) {
        for (uint32_t i = 0; i < content->resident_count; i++) {
            uint32_t index = content->resident[i];
            if (!may_send(content, index) || content->error != 0) {
                continue;
            }
            is_waiting = true;
            bool has_number = content->next_number < content->granted;
            if (!has_number || !is_fresh(content)) {
                /* A quota counts the numbers of an upload whose client has died. */
                uint32_t first = content->is_converting ? content->resident_count
                                                        : NUMBERS_FIRST * split_of(content);
                uint32_t more = content->granted ? content->granted * 2 : first;
                if (!content->is_asking) {
                    ask_for_numbers(content, has_number ? content->granted : more, false);
                }
                break;
            }
            if (content->sending >= window_of(content)) {
                break;
            }
            send(content, index);
            core_content_renew(content);
        }
    }
    if (content->done && content->error == 0 && !is_waiting && content->sending == 0 &&
        !content->is_asking && !content->is_publishing) { /* C7 */
        publish(content);
        if (content->error == 0) {
            return;
        }
    }
    notify(content);
}

/* --- Publishing */

static uint64_t link_offset(const struct core_content *content)
{
    return name_link_offset(content->core, name_read_number(target(content)));
}

static void published(void *arg, struct cairn_result *result)
{
    struct core_content *content = arg;
    content->is_publishing = false;
    if (result->status == ERR_ABORTED && content->next_number > 0 && restart_upload(content)) {
        pump(content);
        return;
    }
    if (content->inode_key.size > 0) {
        result->meta.version = name_version_at_link(link_offset(content), result->meta.version);
    }
    if (result->status == 0) {
        content->has_base = true;
        content->base_sum = content->sent_sum;
        content->base_body = content->sent_body;
        content->base_stem = content->sent_stem;
        content->base_version = result->meta.version;
        if (!is_chunked(content)) {
            give_up_upload(content); /* the value was truncated and stored inline */
        }
        unstage(content, 0, content->count);
        begin_upload(content);
    }
    finish_store(content, result);
}

/* Turns a short, dirty last cell into the tail, so that it is stored in the reference. */
static void make_tail(struct core_content *content)
{
    struct cell *last = content->count > 0 ? &content->cells[content->count - 1] : NULL;
    if (last && last->is_dirty && last->state == CELL_IDLE && last->stored == 0 &&
        last->size <= REFERENCE_TAIL_MAX && last->size < content->chunk_bytes &&
        buf_try_reserve(&content->tail, content->core->gate, last->size)) {
        buf_append(&content->tail, last->bytes, last->size);
        last->is_dirty = false;
        evict_cell(content, place_of(content, content->count - 1));
    }
}

static bool pack_reference(const struct core_content *content, struct buf *out)
{
    const struct cell *last = content->count > 0 ? &content->cells[content->count - 1] : NULL;
    uint32_t count = content->count;
    count -= last && last->stored == 0 && content->tail.size == last->size;
    struct reference reference = { .chunk_bytes = content->chunk_bytes,
                                   .size = content->size,
                                   .upload = content->next_number ? content->upload : NULL,
                                   .used = content->next_number,
                                   .count = count,
                                   .tail = buf_span(&content->tail) };
    size_t size = REFERENCE_HEAD_BYTES + (size_t)count * REFERENCE_PIECE_BYTES + content->tail.size;
    if (!buf_try_reserve(out, content->core->gate, size)) {
        return false;
    }
    CHECK(count == 0 || content->cells);
    reference_pack_head(buf_extend(out, REFERENCE_HEAD_BYTES), &reference);
    for (uint32_t i = 0; i < count; i++) {
        const struct cell *cell = &content->cells[i];
        struct reference_piece piece = { .size = cell->size, .checksum = cell->checksum };
        if (cell->stored > 0) {
            memcpy(piece.key, cell->key, sizeof piece.key);
            piece.size = cell->stored;
        }
        reference_pack_piece(buf_extend(out, REFERENCE_PIECE_BYTES), &piece);
    }
    buf_append_span(out, reference.tail);
    return true;
}

/* Packs the whole value for an inline put. No cell may have a chunk. False if out of memory. */
static bool pack_whole(const struct core_content *content, struct buf *out)
{
    if (!buf_try_reserve(out, content->core->gate, content->size + 1)) {
        return false;
    }
    for (uint32_t i = 0; i < content->count; i++) {
        const struct cell *cell = &content->cells[i];
        uint8_t *at = buf_extend(out, cell->size);
        if (cell->bytes) {
            memcpy(at, cell->bytes, cell->size);
            continue;
        }
        memset(at, 0, cell->size);
        if (is_last(content, i)) {
            memcpy(at, content->tail.data ? content->tail.data : at, content->tail.size);
        }
    }
    return true;
}

/* Returns by how many bytes the put lengthens the tail of the version that it replaces, or 0 if it
 * changes anything else. */
static size_t count_appended(const struct core_content *content, const struct cairn_request *put)
{
    const struct body *base = &content->base_body;
    if (put->condition != CAIRN_IF_VERSION || put->version != content->base_version ||
        content->base_version == 0 || base->size == 0 || content->next_number > 0 ||
        content->sent_body.size <= base->size) {
        return 0;
    }
    struct body start = body_of(span_of(put->value, put->value_size), base->size);
    bool is_same = start.count == base->count && start.sum == base->sum;
    return is_same ? content->sent_body.size - base->size : 0;
}

static void publish(struct core_content *content)
{
    struct buf value = { 0 };
    CHECK(content->resend_from == UINT32_MAX); /* C6 */
    bool has_chunks = is_chunked(content);
    if (!(has_chunks ? pack_reference : pack_whole)(content, &value)) {
        fail(content, ERR_NO_MEMORY);
        buf_fini(&value);
        return;
    }
    struct cairn_request request = content->request;
    request.key = target(content).data;
    request.key_size = target(content).size;
    if (content->inode_key.size > 0 && request.condition == CAIRN_ALWAYS) {
        request.condition = CAIRN_IF_PRESENT; /* do not recreate an inode whose last link is gone */
    }
    if (content->inode_key.size > 0) {
        request.version = name_version_at_inode(link_offset(content), request.version);
    }
    request.ancestors = (const uint64_t *)(const void *)content->ancestors.data;
    request.ancestor_count = content->ancestors.size / ANCESTOR_BYTES;
    request.value = value.data;
    request.value_size = value.size;
    int status = value.size > LIMIT_VALUE_BYTES
                     ? refuse_size(content, "8 MiB for the value, or for the list of its chunks")
                     : call_submit_put(content->core, &request, has_chunks, published, content,
                                       &content->publishing);
    content->is_publishing = status == 0;
    if (status == 0 && content->guard) {
        core_guard(content->core, content->publishing, content->guard);
    }
    content->sent_sum = sum_value(buf_span(&value), has_chunks);
    content->sent_body = has_chunks ? body_of(buf_span(&value), SIZE_MAX) : (struct body){ 0 };
    content->sent_stem = has_chunks ? stem_of(buf_span(&value), UINT64_MAX) : (struct stem){ 0 };
    size_t appended = status == 0 ? count_appended(content, &request) : 0;
    if (appended > 0) {
        core_note_append(content->core, content->publishing, appended);
    }
    buf_fini(&value);
    if (status != 0) {
        fail(content, status);
    }
}

void core_content_guard(struct core_content *content, struct write_guard *guard)
{
    content->guard = content->done ? content->guard : guard; /* a second store is refused */
}

int core_content_store(struct core_content *content, const struct cairn_request *request,
                       cairn_done done, void *arg)
{
    struct span key = span_of(request->key, request->key_size);
    if (request->verb != CAIRN_PUT || request->condition == FILE_ACCESS_PATCH || content->done ||
        content->key.size == 0 || !identity_is_sound(request) ||
        (key.size > 0 && !span_equal(key, buf_span(&content->key)))) {
        return ERR_USAGE;
    }
    if (!core_check_claim(content->core, request->claim)) {
        return ERR_USAGE;
    }
    struct span ancestors = ancestors_of_caller(request);
    buf_clear(&content->ancestors);
    if (ancestors.size > 0 &&
        !buf_try_reserve(&content->ancestors, content->core->gate, ancestors.size)) {
        return ERR_NO_MEMORY;
    }
    buf_append_span(&content->ancestors, ancestors);
    core_copy_claim(content->core, request->claim, content->claim);
    content->request = *request;
    content->request.claim = content->claim;
    content->done = done;
    content->done_arg = arg;
    content->has_restarted = false;
    /* The store repeats whatever has failed before it, or fails by an earlier deadline. */
    content->error = content->is_lost ? content->error : 0;
    LIST_FOR(link, &content->transfers)
    {
        container_of(link, struct transfer, link)->is_optional = content->shelf != NULL;
    }
    content->last_written = UINT32_MAX;
    if (is_chunked(content) && !content->is_converting) {
        make_tail(content);
    }
    content->is_called = true;
    pump(content);
    content->is_called = false;
    if (content->error) {
        content->done = NULL;
        return take_error(content);
    }
    return 0;
}

/* Returns whether the reference `value` is at least as long as the base and has the same chunks in
 * all of the base's cells but the last. The last cell cannot be compared without reading it. The
 * content's own cells say nothing about the base, because they have the unstored changes. */
static bool is_continued(const struct core_content *content, struct span value)
{
    const struct stem *base = &content->base_stem;
    struct reference reference;
    return base->size > 0 && reference_unpack(value, &reference) && reference.size >= base->size &&
           stem_of(value, base->size).sum == base->sum;
}

int core_content_compare(const struct core_content *content, struct span value, bool is_reference)
{
    uint64_t sum = sum_value(value, is_reference);
    return sum == content->sent_sum                       ? CAIRN_CONTENT_SENT
           : sum == content->base_sum                     ? CAIRN_CONTENT_SAME
           : is_reference && is_continued(content, value) ? CAIRN_CONTENT_GROWN
                                                          : CAIRN_CONTENT_OTHER;
}

struct content_last_chunk core_content_last_chunk(const struct core_content *content,
                                                  struct span value)
{
    const struct stem *base = &content->base_stem;
    struct reference reference;
    CHECK(reference_unpack(value, &reference));
    struct reference_piece theirs = piece_of(&reference, base->last_index);
    uint64_t start = (uint64_t)base->last_index * reference.chunk_bytes;
    uint32_t common = theirs.size < base->last.size ? theirs.size : base->last.size;
    bool is_same = memcmp(theirs.key, base->last.key, sizeof theirs.key) == 0; /* C1 */
    return (struct content_last_chunk){ .start = start,
                                        .end = start + base->last.size,
                                        .same_size = start + (is_same ? common : 0),
                                        .checksum = base->last.checksum };
}

bool core_content_is_base(const struct core_content *content, struct span value, bool is_reference)
{
    return sum_value(value, is_reference) == content->base_sum;
}

int core_content_rename(struct core_content *content, struct span key)
{
    if (span_equal(buf_span(&content->key), key)) {
        return 0;
    }
    if (content->granted > 0 || content->is_asking || content->done) {
        return ERR_BUSY;
    }
    content->base_version = 0;
    buf_clear(&content->key);
    buf_clear(&content->inode_key);
    if (!buf_try_reserve(&content->key, content->core->gate, key.size)) {
        return ERR_NO_MEMORY;
    }
    buf_append_span(&content->key, key);
    return 0;
}

void core_content_forget(struct core_content *content)
{
    if (content->is_publishing) {
        core_abandon(content->core, content->publishing);
        content->is_publishing = false;
    }
    content->done = NULL;
}

/* --- Reading */

static int busy(const struct core_content *content)
{
    CHECK(!list_is_empty(&content->transfers) || content->is_publishing); /* C2 */
    return ERR_BUSY;
}

/* Loads the cell at `index` and, during sequential reads, the following ones. */
static void load_ahead(struct core_content *content, uint32_t index, bool is_in_order)
{
    if (is_lean(content) && content->core->readers_ahead < READERS_AHEAD) {
        content->reads_ahead = true;
        content->core->readers_ahead++;
    }
    /* A few small reads in order must not fetch megabytes of small chunks. */
    uint32_t first = is_lean(content) ? 1 : AHEAD_CELLS, most = first * split_of(content);
    uint64_t earned = first + content->run_bytes / content->chunk_bytes;
    uint32_t end = index + (!is_in_order ? 1 : earned < most ? (uint32_t)earned : most);
    uint32_t loading = 0;
    for (uint32_t i = index; i < end && i < content->count && content->error == 0; i++) {
        struct cell *cell = &content->cells[i];
        cell->used = ++content->uses; /* so that cells already read are evicted before these */
        if (!cell->bytes && cell->stored > 0 && cell->state == CELL_IDLE &&
            (!cell->copy || i == index) && loading < window_of(content)) {
            load(content, i, true);
        }
        loading += cell->state == CELL_LOADING;
    }
}

static void copy_out(struct core_content *content, uint32_t index, uint32_t from, uint8_t *out,
                     uint32_t size)
{
    struct cell *cell = &content->cells[index];
    cell->used = ++content->uses;
    if (cell->bytes) {
        memcpy(out, cell->bytes + from, size);
        return;
    }
    memset(out, 0, size);
    if (is_last(content, index) && content->tail.size > 0) {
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
    bool is_in_order = offset == content->next_read;
    bool needs_chunk = cell->stored > 0 && from < cell->stored;
    forget_old_error(content);
    if (needs_chunk) {
        take_from_shelf(content, index);
    }
    if (needs_chunk && !cell->bytes && content->is_upload_error && !content->is_lost) {
        content->error = 0; /* a full quota must not fail a read; the writer meets it again */
    }
    if (needs_chunk && (is_in_order || !cell->bytes)) {
        load_ahead(content, index, is_in_order);
    }
    if (needs_chunk && !cell->bytes) {
        return content->error ? take_error(content) : busy(content);
    }
    copy_out(content, index, from, out, most);
    content->run_bytes = (is_in_order ? content->run_bytes : 0) + most;
    content->next_read = offset + most;
    return most;
}

void core_content_fetch(struct core_content *content, void (*moved)(void *arg), void *arg)
{
    content->moved = moved;
    content->moved_arg = arg;
}

/* --- What is known without the cluster */

void core_content_use_shelf(struct core_content *content, const struct content_shelf *shelf)
{
    CHECK(content->next_number == 0);
    content->shelf = shelf;
}

bool core_content_is_lost(const struct core_content *content)
{
    return content->is_lost;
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
        size_t tail = is_last(content, i) ? content->tail.size : 0, end = cell->stored + tail;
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

/* --- Writing */

/* Returns whether this write can go into the tail, after the last cell's chunk. */
static bool may_be_tail(const struct core_content *content, uint32_t index, uint32_t from,
                        uint32_t size)
{
    const struct cell *cell = &content->cells[index];
    return is_last(content, index) && !cell->is_dirty && cell->state == CELL_IDLE &&
           from >= cell->stored && from + size - cell->stored <= REFERENCE_TAIL_MAX &&
           content->tail.size == cell->size - cell->stored;
}

static bool write_tail(struct core_content *content, uint32_t index, uint32_t from,
                       const uint8_t *data, uint32_t size)
{
    struct cell *cell = &content->cells[index];
    size_t at = from - cell->stored, end = at + size;
    if (end > content->tail.size) {
        size_t more = end - content->tail.size;
        if (!buf_try_reserve(&content->tail, content->core->gate, more)) {
            return false;
        }
        memset(buf_extend(&content->tail, more), 0, more);
    }
    memcpy(content->tail.data + at, data, size);
    if (cell->bytes) {
        evict_cell(content, place_of(content, index));
    }
    cell->size = from + size > cell->size ? from + size : cell->size;
    return true;
}

/* Returns whether too many written cells are waiting to be sent. */
static bool is_crowded(const struct core_content *content)
{
    uint32_t dirty = 0;
    uint32_t most =
        content->core->whole_bytes / content->chunk_bytes + EXTRA_CELLS * split_of(content);
    for (uint32_t i = 0; i < content->resident_count; i++) {
        const struct cell *cell = &content->cells[content->resident[i]];
        dirty += cell->is_dirty || cell->state == CELL_SENDING;
    }
    return dirty >= most && !content->is_opening;
}

/* Makes a cell resident and dirty so that it can be changed. is_replaced means that all its bytes
 * will be overwritten. Returns 0, ERR_BUSY or another error. */
static int open_cell(struct core_content *content, uint32_t index, bool is_replaced)
{
    struct cell *cell = &content->cells[index];
    if (!cell->is_dirty && is_crowded(content)) {
        content->last_written = UINT32_MAX;
        return ERR_BUSY; /* the caller calls pump */
    }
    if (cell->state == CELL_LOADING) {
        return ERR_BUSY;
    }
    if (!is_replaced) {
        take_from_shelf(content, index);
    }
    if (!cell->bytes && cell->stored > 0 && !is_replaced) {
        load(content, index, true);
        return content->error ? take_error(content) : ERR_BUSY;
    }
    if (!cell->bytes) {
        if (!make_resident(content, index)) {
            return ERR_NO_MEMORY;
        }
        CHECK(cell->bytes);
        if (is_last(content, index) && content->tail.size > 0) {
            memcpy(cell->bytes + cell->stored, content->tail.data, content->tail.size);
        }
    }
    if (is_last(content, index)) {
        buf_clear(&content->tail);
    }
    unstage(content, index, index + 1);
    cell->is_dirty = true;
    cell->stored = 0;
    cell->used = ++content->uses;
    return 0;
}

/* Sends what can be sent while a write waits for a cell to load or for dirty cells to drain.
 * Returns ERR_BUSY, or a pending error. */
static int wait_for_room(struct core_content *content)
{
    content->is_called = true;
    pump(content);
    content->is_called = false;
    return content->error ? take_error(content) : busy(content);
}

/* Pads the last cell with zeroes to the full chunk size, before cells are added after it. */
static int fill_last(struct core_content *content)
{
    struct cell *last = content->count > 0 ? &content->cells[content->count - 1] : NULL;
    if (!last || (last->size == content->chunk_bytes && content->tail.size == 0)) {
        return 0;
    }
    bool is_hole = last->stored == 0 && !last->bytes && content->tail.size == 0;
    int status = is_hole ? 0 : open_cell(content, content->count - 1, false);
    if (status == 0) {
        content->size += content->chunk_bytes - last->size;
        last->size = content->chunk_bytes;
    }
    return status;
}

static int grow(struct core_content *content, uint64_t size)
{
    uint64_t count = (size + content->chunk_bytes - 1) / content->chunk_bytes;
    if (count > LIMIT_UPLOAD_CHUNKS) {
        return refuse_size(content, chunks_limit);
    }
    while (content->size < size) {
        if (content->count < count) {
            int status = fill_last(content);
            uint32_t old = content->count;
            if (status != 0) {
                return status;
            }
            if (!make_cells(content, (uint32_t)count)) {
                return ERR_NO_MEMORY;
            }
            for (uint32_t i = old; i < content->count; i++) {
                content->cells[i].size = content->chunk_bytes;
            }
            content->cells[content->count - 1].size =
                (uint32_t)(size - (count - 1) * content->chunk_bytes);
            content->size = size;
        } else {
            struct cell *last = &content->cells[content->count - 1];
            bool is_hole = last->stored == 0 && !last->bytes && content->tail.size == 0;
            int status = is_hole ? 0 : open_cell(content, content->count - 1, false);
            if (status != 0) {
                return status;
            }
            last->size += (uint32_t)(size - content->size);
            content->size = size;
        }
    }
    return 0;
}

static void cut(struct core_content *content, uint64_t size)
{
    uint32_t count = (uint32_t)((size + content->chunk_bytes - 1) / content->chunk_bytes);
    if (count < content->count) {
        buf_clear(&content->tail);
    }
    unstage(content, count, content->count);
    for (uint32_t i = content->resident_count; i > 0; i--) {
        if (content->resident[i - 1] >= count) {
            evict_cell(content, i - 1);
        }
    }
    content->count = count;
    content->size = size;
    struct cell *last = count > 0 ? &content->cells[count - 1] : NULL;
    if (!last) {
        return;
    }
    last->size = (uint32_t)(size - (uint64_t)(count - 1) * content->chunk_bytes);
    if (last->bytes) {
        memset(last->bytes + last->size, 0, content->chunk_bytes - last->size);
    }
    last->stored = last->stored < last->size ? last->stored : last->size;
    size_t behind = last->size - last->stored;
    content->tail.size = content->tail.size < behind ? content->tail.size : behind;
}

int core_content_resize(struct core_content *content, uint64_t size)
{
    if (content->done) {
        return busy(content);
    }
    forget_old_error(content);
    int status = rechunk(content, size);
    if (status != 0) {
        return status;
    }
    if (size < content->size) {
        uint64_t count = (size + content->chunk_bytes - 1) / content->chunk_bytes;
        for (uint32_t i = count > 0 ? (uint32_t)count - 1 : 0; i < content->count; i++) {
            if (content->cells[i].state != CELL_IDLE) {
                return busy(content); /* the transfer's callback still needs this cell */
            }
        }
        cut(content, size);
        return 0;
    }
    status = grow(content, size);
    return status == ERR_BUSY ? wait_for_room(content) : status;
}

int64_t core_content_write(struct core_content *content, uint64_t offset, const void *data,
                           size_t size)
{
    if (content->done) {
        return busy(content);
    }
    if (content->key.size == 0 && !content->is_opening) {
        return ERR_USAGE;
    }
    forget_old_error(content);
    int status = size > 0 ? rechunk(content, offset + size) : 0;
    if (status != 0) {
        return status;
    }
    uint32_t from = (uint32_t)(offset % content->chunk_bytes);
    uint32_t most = content->chunk_bytes - from;
    most = size < most ? (uint32_t)size : most;
    if (most == 0) {
        return 0;
    }
    /* A write that starts beyond the end first extends the value with zeroes. */
    status = offset > content->size ? core_content_resize(content, offset) : 0;
    uint32_t index = (uint32_t)(offset / content->chunk_bytes);
    if (status == 0 && index == content->count) {
        status = fill_last(content);
        if (status == ERR_BUSY) {
            return wait_for_room(content);
        }
        status = status != 0                       ? status
                 : index >= LIMIT_UPLOAD_CHUNKS    ? refuse_size(content, chunks_limit)
                 : !make_cells(content, index + 1) ? ERR_NO_MEMORY
                                                   : 0;
    }
    if (status != 0) {
        return status;
    }
    struct cell *cell = &content->cells[index];
    if (may_be_tail(content, index, from, most)) {
        if (!write_tail(content, index, from, data, most)) {
            return ERR_NO_MEMORY;
        }
    } else {
        status = open_cell(content, index, from == 0 && most >= cell->size);
        if (status == ERR_BUSY && cell->state == CELL_LOADING && split_of(content) > 1) {
            return status; /* small chunks are sent together, so that they share the nodes' syncs */
        }
        if (status != 0) {
            return status == ERR_BUSY ? wait_for_room(content) : status;
        }
        memcpy(cell->bytes + from, data, most);
        cell->size = from + most > cell->size ? from + most : cell->size;
        content->last_written = index;
    }
    content->size = offset + most > content->size ? offset + most : content->size;
    return most;
}

/* --- Rechunking */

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
    if (split_of(content) > 1 || !core->topology || core->topology->feature_level < LEVEL_0_5) {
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
    CHECK(!content->successor);
    int status = core_content_open(content->core, buf_span(&content->key), span_of(NULL, 0), false,
                                   &content->successor);
    if (status == 0) {
        content->successor->chunk_bytes = chunk_bytes;
        content->successor->shelf = content->shelf;
        content->copied = 0;
        begin_upload(content->successor);
    }
    return status;
}

void core_content_split(struct core_content *content)
{
    struct content_chunks chunks = core_content_chunks(content);
    if (!content->successor && chunks.split_bytes < chunks.bytes) {
        (void)begin_rechunking(content, chunks.split_bytes);
    }
}

/* Copies from `copied` on, at most to the end of that cell. Holes stay holes. */
static int64_t copy_piece(struct core_content *content)
{
    uint8_t piece[CHUNK_BYTES / CHUNK_SPLIT_MAX];
    uint32_t index = (uint32_t)(content->copied / content->chunk_bytes);
    const struct cell *cell = &content->cells[index];
    if (cell->stored == 0 && !cell->bytes && !(is_last(content, index) && content->tail.size > 0)) {
        return cell->size - (uint32_t)(content->copied % content->chunk_bytes);
    }
    content->next_read = content->copied; /* reads ahead, whatever other readers do */
    int64_t got = core_content_read(content, content->copied, piece, sizeof piece);
    return got < 0 ? got
                   : core_content_write(content->successor, content->copied, piece, (size_t)got);
}

/* Returns 0 when the successor has all bytes, and no request in flight. */
static int fill_successor(struct core_content *content)
{
    struct core_content *next = content->successor;
    CHECK(next->size == 0 || next->size == content->size); /* C9 */
    int64_t status = grow(next, content->size);
    while (status >= 0 && content->copied < content->size) {
        status = copy_piece(content);
        content->copied += status > 0 ? (uint64_t)status : 0;
    }
    if (status < 0) {
        return (int)status;
    }
    next->is_called = true;
    pump(next);
    next->is_called = false;
    return next->error ? take_error(next) : list_is_empty(&next->transfers) ? 0 : ERR_BUSY;
}

/* Replaces the cells and the upload by those of the successor. The base stays. */
static void adopt_successor(struct core_content *content)
{
    struct core_content *next = content->successor;
    bool may_have_waiter = !list_is_empty(&content->transfers);
    CHECK(!content->done && next->resend_from == UINT32_MAX && next->tail.size == 0);
    abandon_transfers(content);
    give_up_upload(content);
    free_cells(content);
    buf_clear(&content->tail);
    content->chunk_bytes = next->chunk_bytes;
    content->cells = next->cells;
    content->count = next->count;
    content->capacity = next->capacity;
    content->resident = next->resident;
    content->resident_count = next->resident_count;
    content->resident_capacity = next->resident_capacity;
    content->uses = next->uses;
    content->last_written = content->resend_from = UINT32_MAX;
    content->base_version = 0; /* the next put is no append */

    memcpy(content->upload, next->upload, sizeof content->upload);
    content->next_number = next->next_number;
    content->granted = next->granted;
    content->granted_time = next->granted_time;
    content->asked_us = next->asked_us;
    buf_fini(&content->inode_key);
    content->inode_key = next->inode_key;

    buf_fini(&next->key);
    mem_free(next);
    content->successor = NULL;
    if (may_have_waiter) { /* C2 */
        ask_for_numbers(content, content->granted > 0 ? content->granted : 1, true);
    }
}

static void successor_moved(void *content)
{
    notify(content);
}

/* Returns 0 when the successor is adopted, ERR_BUSY, or the error for which it is dropped. */
static int continue_rechunking(struct core_content *content)
{
    bool is_renamed = !span_equal(buf_span(&content->key), buf_span(&content->successor->key));
    int status = is_renamed ? ERR_MOVED : fill_successor(content);
    if (status == ERR_BUSY) {
        core_content_fetch(content->successor, successor_moved, content);
    } else if (status == 0) {
        adopt_successor(content);
    } else {
        core_content_close(content->successor);
        content->successor = NULL;
    }
    return status;
}

static bool outgrows_chunks(const struct core_content *content, uint64_t size)
{
    return split_of(content) > 1 && size > content->size && content->key.size > 0 &&
           size > size_max_for(content->core, content->chunk_bytes);
}

/* Precedes a change that reaches up to `size`. An error fails the change only if it cannot be made
 * with the present chunks. */
static int rechunk(struct core_content *content, uint64_t size)
{
    int status = content->successor ? continue_rechunking(content) : 0;
    if (status == ERR_BUSY || !outgrows_chunks(content, size)) {
        return status == ERR_BUSY ? status : 0;
    }
    if (status == 0 || status == ERR_MOVED) {
        status = begin_rechunking(content, content->core->chunk_bytes);
    }
    return status != 0 ? status : continue_rechunking(content);
}

/* --- Conversions */

enum { MARK_AT = REFERENCE_UPLOAD_BYTES / 2 };

/* The second half of a conversion's upload id names the record that it replaces. */
static uint64_t conversion_mark(const struct core_content *content, const uint8_t *upload)
{
    return hash_key(content->base_sum, span_of(upload, MARK_AT));
}

int core_content_convert(struct core_content *content)
{
    CHECK(content->granted == 0 && !content->is_asking && !content->done);
    int status = content->error          ? take_error(content)
                 : content->tail.size > 0 ? open_cell(content, content->count - 1, false)
                                          : 0;
    if (status == 0) {
        content->is_converting = true;
        put_u64(content->upload + MARK_AT, conversion_mark(content, content->upload));
    }
    return status;
}

void core_content_follow_conversion(struct core_content *content, struct span value)
{
    struct reference reference;
    if (!reference_unpack(value, &reference) || reference.count == 0 ||
        get_u64(reference.upload + MARK_AT) != conversion_mark(content, reference.upload)) {
        return;
    }
    /* The new last chunk begins with the bytes of the one that it has replaced. */
    uint32_t last = reference.count - 1;
    struct cell *cell = last < content->count ? &content->cells[last] : NULL;
    if (cell && cell->stored > 0 && !cell->is_staged) {
        struct reference_piece piece;
        reference_piece(&reference, last, &piece);
        memcpy(cell->key, piece.key, sizeof cell->key);
        cell->checksum = piece.checksum;
    }
    content->base_sum = sum_value(value, true);
}
