/* Stores large values in replicas. The key's record holds a reference (base/reference.h), and the
 * bytes are in chunks. Each chunk is part of the state (store_state.c) of the partition to which
 * its own key hashes. No interface lists chunks, but the log, flushes, replica snapshots and scrubs
 * treat them like all other data.
 *
 *   COMMAND_UPLOAD  A client announces chunks for a key. The key's partition records the upload.
 *   COMMAND_CHUNK   Stores one chunk in its partition.
 *   COMMAND_PUT     Stores the reference and ends the upload. This is one entry, so readers see the
 *                   whole value or none of it.
 *   COMMAND_DROP    Removes unreferenced chunks.
 *   COMMAND_FREED   Removes a finished note, or the marker of an ended upload.
 *
 * An entry that removes a reference (a delete, an overwrite or any other change of the record)
 * leaves a "note", which lists the chunks that the new value does not share. The key's primary
 * frees those chunks once the note is old enough that no client still reads them
 * (request/large/verb_large.c). An abandoned upload is aborted by one entry, which leaves a note of all
 * chunks that it may have written. All of this is idempotent, so a new primary can continue where
 * the old one stopped.
 *
 * History keeps the chunks of old versions beyond their note; see store_history_chunks.c.
 *
 * A chunk may still arrive after that, if its client or the network stalled. So a partition that is
 * told to drop a chunk it does not have remembers for a day that the upload has ended, and refuses
 * its chunks.
 *
 * Entries in the replica's state, with sizes in bytes:
 *   kind  meaning       key                           value
 *   'U'   upload        id 16                         limit on chunk numbers 4, the user's key
 *   'V'   note          log index 8, key's hash 8     ranges: upload 16, first number 4, count 4
 *   'X'   wide note     the same as 'V'
 *   'W'   ended upload  id 16                         none
 *   255   chunk         upload 16, number 4           its bytes, or a reference to a file (chunk_files.c)
 *
 * From LEVEL_0_3 on, the ranges of a note end with one whose count is 0, unless history has left the
 * note. Its first 8 bytes are the size of the chunks, and the user's key follows it. Only `cairn du`
 * and quotas need these.
 *
 * store.c passes the commands for uploads and chunks to store_large_apply. For any write that may
 * replace a reference, it calls store_large_plan, which allocates the note and may fail, and then
 * store_large_install, which cannot fail. A refused command, such as a chunk of an ended upload,
 * still counts as applied and reports its error in the result's status. Returned chunks and keys
 * are borrowed from the store.
 *
 * Invariants
 *   L1  A chunk is owned by one reference, one upload or one note, and never by two references. A
 *       new reference may take a chunk only from the upload that it ends, or from the same position
 *       in the value that it replaces. A transaction may move a whole reference to another key if
 *       it deletes the old key on the condition that it holds this reference (request/txn/verb_txn.c).
 *       A standby's restorer may also keep chunks in such a move (tools/standby/standby_large.h).
 *   L2  A chunk gets its new owner and loses its old one in the same entry or transaction.
 *   L3  An aborted upload is never resumed. A client that continues it gets ERR_ABORTED.
 *   L4  The state and replica->txns have the same uploads, notes and ended uploads, except for
 *       those of an entry that ran out of memory and will be applied again.
 *   L5  An entry changes both state and record, or nothing. A partial change made before running
 *       out of memory would be lost at the next flush, which skips replicas that have applied
 *       nothing. */
#include "store/store_private.h"

#include "base/check.h"
#include "base/hash.h"
#include "base/level_stored.h"
#include "base/name.h"
#include "base/upload_id.h"
#include "store/history/history_entry.h"
#include "store/large/chunk_files.h"
#include "store/large/store_freeing.h"

enum {
    KIND_UPLOAD = 'U',
    KIND_NOTE = 'V',
    KIND_ENDED = 'W',
    KIND_WIDE_NOTE = 'X',
    RANGE_BYTES = REFERENCE_UPLOAD_BYTES + 8,
};

_Static_assert(LARGE_ITEM_KEY_BYTES == 1 + REFERENCE_UPLOAD_BYTES &&
                   LARGE_ITEM_KEY_BYTES == 1 + 8 + 8,
               "both kinds of keys");

struct item_key {
    uint8_t bytes[LARGE_ITEM_KEY_BYTES];
};

static struct span id_key(uint8_t kind, const uint8_t *id, struct item_key *room)
{
    room->bytes[0] = kind;
    memcpy(room->bytes + 1, id, REFERENCE_UPLOAD_BYTES);
    return span_of(room->bytes, sizeof room->bytes);
}

static struct span upload_key(const uint8_t *id, struct item_key *room)
{
    return id_key(KIND_UPLOAD, id, room);
}

static struct span note_key(const struct note_name *name, struct item_key *room)
{
    room->bytes[0] = name->is_wide ? KIND_WIDE_NOTE : KIND_NOTE;
    put_u64(room->bytes + 1, name->index);
    put_u64(room->bytes + 9, name->key.size > 0 ? hash_key(0, name->key) : 0);
    return span_of(room->bytes, sizeof room->bytes);
}

static int refuse_starved(struct err *err)
{
    return err_set(err, ERR_NO_MEMORY, "no memory to track the chunks of a large value");
}

/* --- Collecting chunks to free */

void store_large_add_range(struct chunk_ranges *ranges, const uint8_t *upload, uint32_t first,
                           uint32_t count)
{
    uint8_t *last =
        ranges->packed.size > 0 ? ranges->packed.data + ranges->packed.size - RANGE_BYTES : NULL;
    if (count == 0 || ranges->is_starved) {
        return;
    }
    if (last && memcmp(last, upload, REFERENCE_UPLOAD_BYTES) == 0 &&
        get_u32(last + REFERENCE_UPLOAD_BYTES) + get_u32(last + REFERENCE_UPLOAD_BYTES + 4) ==
            first) {
        put_u32(last + REFERENCE_UPLOAD_BYTES + 4,
                get_u32(last + REFERENCE_UPLOAD_BYTES + 4) + count);
        return;
    }
    if (!buf_try_reserve(&ranges->packed, ranges->gate, RANGE_BYTES)) {
        ranges->is_starved = true;
        return;
    }
    uint8_t *at = buf_extend(&ranges->packed, RANGE_BYTES);
    memcpy(at, upload, REFERENCE_UPLOAD_BYTES);
    put_u32(at + REFERENCE_UPLOAD_BYTES, first);
    put_u32(at + REFERENCE_UPLOAD_BYTES + 4, count);
}

static bool is_same_piece(const struct reference *a, const struct reference *b, uint32_t index)
{
    return a && b && index < a->count && index < b->count &&
           memcmp(a->pieces + (size_t)index * REFERENCE_PIECE_BYTES,
                  b->pieces + (size_t)index * REFERENCE_PIECE_BYTES, CHUNK_KEY_BYTES) == 0;
}

/* Adds the chunks of `old` that `new` does not share. `new` may be NULL. */
static void add_replaced(struct chunk_ranges *ranges, const struct reference *old,
                         const struct reference *new)
{
    for (uint32_t i = 0; i < old->count; i++) {
        struct reference_piece piece;
        reference_piece(old, i, &piece);
        if (!reference_piece_is_hole(&piece) && !is_same_piece(old, new, i)) {
            ranges->bytes += piece.size;
            store_large_add_range(ranges, piece.key, get_u32(piece.key + REFERENCE_UPLOAD_BYTES), 1);
        }
    }
}

uint64_t store_large_replaced_bytes(const struct record *old, const struct record *new)
{
    struct reference before, after;
    bool has_before = reference_unpack(old->value, &before);
    bool has_after = new->attributes.form != FORM_INLINE && reference_unpack(new->value, &after);
    uint64_t bytes = 0;
    for (uint32_t i = 0; has_before && i < before.count; i++) {
        struct reference_piece piece;
        reference_piece(&before, i, &piece);
        if (!reference_piece_is_hole(&piece) &&
            !is_same_piece(&before, has_after ? &after : NULL, i)) {
            bytes += piece.size;
        }
    }
    return bytes;
}

/* Adds the uploaded chunks that the reference does not use, because the client replaced them before
 * publishing the value. `named` has one bit per chunk number. */
static void add_unnamed(struct chunk_ranges *ranges, const struct reference *new, const uint8_t *named)
{
    for (uint32_t i = 0; i < new->used; i++) {
        if (!(named[i / 8] >> (i % 8) & 1)) {
            ranges->bytes += new->chunk_bytes;
            store_large_add_range(ranges, new->upload, i, 1);
        }
    }
}

/* --- A new reference */

/* Whether L1 allows the new reference to own all its chunks. Sets a bit in `named` for each chunk
 * that it takes from the upload. */
static bool is_entitled(const struct reference *new, const struct reference *old, uint8_t *named)
{
    for (uint32_t i = 0; i < new->count; i++) {
        struct reference_piece piece;
        reference_piece(new, i, &piece);
        if (reference_piece_is_hole(&piece) || is_same_piece(old, new, i)) {
            continue;
        }
        uint32_t number = get_u32(piece.key + REFERENCE_UPLOAD_BYTES);
        if (memcmp(piece.key, new->upload, REFERENCE_UPLOAD_BYTES) != 0 || number >= new->used ||
            named[number / 8] >> (number % 8) & 1) {
            return false;
        }
        named[number / 8] |= (uint8_t)(1 << (number % 8));
    }
    return true;
}

/* Returns 0 if the upload is in progress for this key and may use at least `used` chunk numbers.
 * Otherwise returns ERR_NOT_FOUND or another error. */
static int find_upload(struct store_replica *replica, const uint8_t *id, struct span key,
                       uint32_t used, struct span *value, struct err *err)
{
    struct item_key room;
    int rc = store_state_get(replica, upload_key(id, &room), value, err);
    bool fits = rc == 0 && value->size > 4 && used <= get_u32(value->data) &&
                span_equal(span_of(value->data + 4, value->size - 4), key);
    return rc == 0 && !fits ? ERR_NOT_FOUND : rc;
}

/* Adds the chunks that the write releases to `freed`. Sets planned->status to ERR_ABORTED if the
 * new reference may not own its chunks. */
static int judge(struct store_replica *replica, struct store_planned *planned, struct chunk_ranges *freed,
                 struct err *err)
{
    struct reference old, new;
    const struct command *command = &planned->command;
    if (command->type == COMMAND_SETATTR) {
        return 0; /* the value stays */
    }
    bool has_old = planned->was_reference && reference_unpack(planned->value, &old);
    bool has_new = command->type == COMMAND_PUT && command->attributes.form != FORM_INLINE;
    if ((planned->was_reference && !has_old) ||
        (has_new && !reference_unpack(command->value, &new))) {
        return err_set(err, ERR_CORRUPT, "a malformed reference to a large value");
    }
    if (has_old && !planned->is_moved) {
        add_replaced(freed, &old, has_new ? &new : NULL);
    }
    if (!has_new || command->attributes.form == FORM_MOVED) {
        return 0;
    }
    uint8_t *named =
        new.used <= LIMIT_UPLOAD_CHUNKS ? mem_try_zalloc(freed->gate, new.used / 8 + 1) : NULL;
    if (!named) {
        return refuse_starved(err);
    }
    int rc = 0;
    if (!is_entitled(&new, has_old ? &old : NULL, named)) {
        planned->status = ERR_ABORTED;
    } else if (new.used > 0) {
        struct span upload;
        rc = find_upload(replica, new.upload, command->key, new.used, &upload, err);
        planned->status = rc == ERR_NOT_FOUND ? ERR_ABORTED : 0;
        planned->upload = rc == 0 ? upload : (struct span){ 0 };
        rc = rc == ERR_NOT_FOUND ? 0 : rc;
        memcpy(planned->upload_id, new.upload, sizeof planned->upload_id);
        add_unnamed(freed, &new, named);
    }
    mem_free(named);
    return rc;
}

static struct chunk_ranges begin_ranges(const struct store_replica *replica)
{
    return (struct chunk_ranges){ .gate = env_gate(replica->store->config.env, MEM_STORE) };
}

/* Returns the ranges of a note, without what may follow them. */
static struct span ranges_of(struct span note)
{
    size_t size = 0;
    while (size + RANGE_BYTES <= note.size &&
           get_u32(note.data + size + REFERENCE_UPLOAD_BYTES + 4) != 0) {
        size += RANGE_BYTES;
    }
    return span_of(note.data, size);
}

/* Adds a note to the table, unless it is there. Returns false if out of memory. */
static bool add_note(struct txn_table *table, struct span key, struct span value)
{
    struct span ranges = ranges_of(value);
    struct large_item *note = txn_table_add_item(table, &table->notes, key);
    if (!note) {
        return false;
    }
    table->noted_bytes -= note->bytes;
    note->chunks = note->bytes = 0;
    for (size_t at = 0; at + RANGE_BYTES <= ranges.size; at += RANGE_BYTES) {
        uint64_t count = get_u32(ranges.data + at + REFERENCE_UPLOAD_BYTES + 4);
        note->chunks += count;
        note->bytes += count * upload_id_chunk_bytes(ranges.data + at);
    }
    table->noted_bytes += note->bytes;
    return true;
}

uint64_t store_replaced_bytes(const struct store *store)
{
    uint64_t bytes = 0, total = store_total_bytes(store);
    LIST_FOR(link, &store->replicas)
    {
        bytes += container_of(link, struct store_replica, link)->txns->noted_bytes;
    }
    return bytes < total ? bytes : total; /* an aborted upload lists chunks that it never wrote */
}

int store_large_plan_note(struct store_replica *replica, const struct note_name *name,
                          struct chunk_ranges *freed, struct blob **note, struct err *err)
{
    struct span value = buf_span(&freed->packed);
    struct item_key room;
    if (!freed->is_starved && value.size > 0) {
        *note = blob_try_new(freed->gate, value.size);
        if (*note) {
            memcpy((*note)->data, value.data, value.size);
        }
        freed->is_starved = !*note || !add_note(replica->txns, note_key(name, &room), value);
    }
    buf_fini(&freed->packed);
    return freed->is_starved ? refuse_starved(err) : 0;
}

void store_large_install_note(struct store_replica *replica, const struct note_name *name,
                              struct blob **note)
{
    struct item_key room;
    if (*note) {
        store_state_replace(replica, note_key(name, &room), NULL, *note);
        *note = NULL;
    }
}

static struct note_name name_note(const struct store_planned *planned)
{
    return (struct note_name){ planned->entry.index, planned->command.key, planned->had_arrival };
}

static int plan_note(struct store_replica *replica, struct store_planned *planned,
                     struct chunk_ranges *freed, struct err *err)
{
    struct note_name name = name_note(planned);
    if (planned->command.feature_level >= LEVEL_0_3 && freed->packed.size > 0) {
        if (buf_try_reserve(&freed->packed, freed->gate, RANGE_BYTES + name.key.size)) {
            put_u64(memset(buf_extend(&freed->packed, RANGE_BYTES), 0, RANGE_BYTES), freed->bytes);
            buf_append_span(&freed->packed, name.key);
        } else {
            freed->is_starved = true;
        }
    }
    return store_large_plan_note(replica, &name, freed, &planned->note, err);
}

/* Finds whether the key's large value came from another key, whose history may name its chunks. */
static int plan_arrival(struct store_replica *replica, struct store_planned *planned,
                        struct err *err)
{
    struct history_key room;
    int rc = store_state_has(replica, history_key_short(HISTORY_ARRIVAL, planned->command.key, &room),
                             err);
    planned->had_arrival = rc == 0;
    planned->has_arrival = planned->command.attributes.form == FORM_MOVED
                               ? store_history_is_on(replica)
                               : planned->had_arrival && planned->attributes.form != FORM_INLINE;
    return rc == ERR_NOT_FOUND ? 0 : rc;
}

int store_large_plan(struct store_replica *replica, struct store_planned *planned, size_t count,
                     struct err *err)
{
    int rc = 0;
    for (size_t i = 0; i < count && rc == 0; i++) {
        bool is_large =
            planned[i].was_reference || planned[i].command.attributes.form != FORM_INLINE;
        if (!planned[i].is_change || planned[i].status != 0 || !is_large) {
            continue;
        }
        struct chunk_ranges freed = begin_ranges(replica);
        rc = replica->history ? plan_arrival(replica, &planned[i], err) : 0;
        rc = rc == 0 ? judge(replica, &planned[i], &freed, err) : rc;
        if (rc == 0 && planned[i].status == 0) {
            rc = plan_note(replica, &planned[i], &freed, err);
        } else {
            buf_fini(&freed.packed);
        }
    }
    return rc;
}

void store_large_install(struct store_replica *replica, struct store_planned *planned)
{
    struct item_key room;
    if (planned->note) {
        struct note_name name = name_note(planned);
        store_large_install_note(replica, &name, &planned->note);
    }
    if (planned->had_arrival != planned->has_arrival) {
        struct history_key arrival;
        struct span key = history_key_short(HISTORY_ARRIVAL, planned->command.key, &arrival);
        (planned->has_arrival ? store_state_add_empty : store_state_remove_empty)(replica, key);
    }
    if (planned->upload.size > 0) {
        struct span key = upload_key(planned->upload_id, &room);
        struct large_item *item = txn_table_find_item(replica->txns, key);
        store_state_replace(replica, key, &planned->upload, NULL);
        planned->upload = (struct span){ 0 };
        if (item) {
            txn_table_remove_item(replica->txns, item);
        }
    }
}

/* --- Uploads */

/* Aborts an upload, and leaves a note of all chunks that it may have written. */
static int give_up(struct store_replica *replica, uint64_t index, const struct command *command,
                   const uint8_t *id, struct err *err)
{
    struct item_key room;
    struct store_planned planned = {
        .command = { .key = command->key, .feature_level = command->feature_level },
        .entry.index = index,
    };
    int rc = store_state_get(replica, upload_key(id, &room), &planned.upload, err);
    if (rc != 0) {
        return rc == ERR_NOT_FOUND ? 0 : rc; /* already published or aborted */
    }
    struct chunk_ranges freed = begin_ranges(replica);
    memcpy(planned.upload_id, id, sizeof planned.upload_id);
    uint32_t count = planned.upload.size >= 4 ? get_u32(planned.upload.data) : 0;
    store_large_add_range(&freed, id, 0, count);
    freed.bytes = (uint64_t)count * CHUNK_BYTES;
    rc = plan_note(replica, &planned, &freed, err);
    rc = rc == 0 && !store_plan_reserve(replica, &planned, 1, 0, 0) ? refuse_starved(err) : rc;
    if (rc == 0) {
        struct note_name name = name_note(&planned);
        struct large_item *note = txn_table_find_item(replica->txns, note_key(&name, &room));
        if (note) {
            note->is_aborted = true;
        }
        store_large_install(replica, &planned);
    }
    store_plan_fini(&planned);
    return rc;
}

static int apply_upload(struct store_replica *replica, uint64_t index,
                        const struct command *command, struct store_result *result, struct err *err)
{
    const uint8_t *id = command->value.data;
    uint32_t known = get_u32(id + REFERENCE_UPLOAD_BYTES);
    uint32_t wanted = get_u32(id + UPLOAD_BYTES - 4);
    if (wanted == 0) {
        return give_up(replica, index, command, id, err);
    }
    struct span present;
    struct record record;
    int rc = store_get_to_apply(replica, command->key, &record, err);
    if (rc == 0 && attributes_are_name(&record.attributes)) {
        result->status =
            ERR_LINKED; /* a hard link: the upload must use the linked inode's key */
        return 0;
    }
    if (rc != 0 && rc != ERR_NOT_FOUND) {
        return rc;
    }
    rc = find_upload(replica, id, command->key, known, &present, err);
    if (rc == ERR_NOT_FOUND && known > 0) {
        result->status = ERR_ABORTED; /* L3 */
        return 0;
    }
    if (rc != 0 && rc != ERR_NOT_FOUND) {
        return rc;
    }
    struct item_key room;
    struct span key = upload_key(id, &room);
    struct buf value = { 0 };
    struct large_item *item = txn_table_add_item(replica->txns, &replica->txns->uploads, key);
    if (!item || !buf_try_reserve(&value, env_gate(replica->store->config.env, MEM_STORE),
                                  4 + command->key.size)) {
        return refuse_starved(err);
    }
    item->seen_ms = 0;
    put_u32(buf_extend(&value, 4), wanted);
    buf_append_span(&value, command->key);
    struct span packed = buf_span(&value);
    rc = store_state_set(replica, key, &packed, err);
    buf_fini(&value);
    return rc;
}

/* --- Chunks */

struct chunk_key {
    uint8_t bytes[1 + CHUNK_KEY_BYTES];
};

static struct span chunk_key(struct span key, struct chunk_key *room)
{
    room->bytes[0] = STORE_STATE_CHUNK;
    memcpy(room->bytes + 1, key.data, CHUNK_KEY_BYTES);
    return span_of(room->bytes, sizeof room->bytes);
}

int store_chunk_get(struct store_replica *replica, struct span key, struct record *out,
                    struct err *err)
{
    return store_chunk_get_slice(replica, key, 0, 0, out, err);
}

int store_chunk_get_slice(struct store_replica *replica, struct span key, uint32_t offset,
                          uint32_t size, struct record *out, struct err *err)
{
    struct chunk_key room;
    struct chunk_range slice = { offset, size };
    *out = (struct record){ 0 };
    int rc = key.size == CHUNK_KEY_BYTES
                 ? store_state_get_slice(replica, chunk_key(key, &room), slice, &out->value, err)
                 : ERR_NOT_FOUND;
    return rc == ERR_NOT_FOUND ? err_set(err, rc, "no such chunk of a large value") : rc;
}

/* The state keys of a chunk, and of the marker to store if the chunk is missing. */
struct drop_keys {
    struct chunk_key chunk;
    struct item_key ended;
};

static int apply_drop(struct store_replica *replica, const struct command *command, struct err *err)
{
    size_t most = command->value.size / CHUNK_KEY_BYTES, gone_count = 0, ended_count = 0;
    struct mem_gate *gate = env_gate(replica->store->config.env, MEM_STORE);
    struct drop_keys *rooms = mem_try_alloc(gate, (most + 1) * sizeof *rooms);
    struct span *gone = mem_try_alloc(gate, (2 * most + 1) * sizeof *gone);
    int rc = 0;
    if (!rooms || !gone) {
        mem_free(rooms);
        mem_free(gone);
        return refuse_starved(err);
    }
    struct span *ended = gone + most;
    for (size_t i = 0; i < most && rc == 0; i++) {
        struct span key = span_of(command->value.data + i * CHUNK_KEY_BYTES, CHUNK_KEY_BYTES);
        gone[gone_count] = chunk_key(key, &rooms[i].chunk);
        rc = store_state_has(replica, gone[gone_count], err);
        gone_count += rc == 0;
        if (rc == ERR_NOT_FOUND) { /* it may still arrive, or was dropped before */
            struct span upload = id_key(KIND_ENDED, key.data, &rooms[i].ended);
            bool is_noted = txn_table_add_item(replica->txns, &replica->txns->ended, upload);
            ended[ended_count++] = upload;
            rc = is_noted ? 0 : refuse_starved(err);
        }
    }
    if (rc == 0 && gone_count + ended_count > 0) {
        rc = store_state_exchange(replica, gone, gone_count, ended, ended_count, err);
    }
    mem_free(rooms);
    mem_free(gone);
    return rc;
}

static int apply_chunk(struct store_replica *replica, uint64_t index, const struct command *command,
                       struct blob *payload, struct store_result *result, struct err *err)
{
    struct item_key ended;
    struct chunk_key room;
    if (txn_table_find_item(replica->txns, id_key(KIND_ENDED, command->key.data, &ended))) {
        result->status = ERR_ABORTED; /* L3 */
        return 0;
    }
    /* The state key is the command's key after one more byte, so the chunk is not read again. */
    struct span key = chunk_key(command->key, &room);
    uint32_t checksum = hash_crc32c_join(hash_crc32c(0, key.data, 1), command->checksum,
                                         command->key.size + command->value.size);
    int rc = store_state_hold(replica, key, command->value, checksum, payload, index, err);
    replica->store->active->chunk_bytes += rc == 0 ? command->value.size : 0;
    return rc;
}

static int apply_freed(struct store_replica *replica, const struct command *command,
                       struct err *err)
{
    if (command->value.size != LARGE_ITEM_KEY_BYTES) {
        return err_set(err, ERR_CORRUPT, "malformed command to free a large value");
    }
    struct large_item *item = txn_table_find_item(replica->txns, command->value);
    int rc = item ? store_state_set(replica, command->value, NULL, err) : 0;
    if (item && rc == 0) {
        txn_table_remove_item(replica->txns, item);
    }
    return rc;
}

int store_large_apply(struct store_replica *replica, uint64_t index, const struct command *command,
                      struct blob *payload, struct store_result *result, struct err *err)
{
    if (command_has_key(command->type) && !store_owns_key(replica, command->key)) {
        result->status = ERR_WRONG_PARTITION;
        result->version = 0;
        return 0;
    }
    switch (command->type) {
    case COMMAND_CHUNK:
        return apply_chunk(replica, index, command, payload, result, err);
    case COMMAND_UPLOAD:
        return apply_upload(replica, index, command, result, err);
    case COMMAND_DROP:
        return apply_drop(replica, command, err);
    default:
        CHECK(command->type == COMMAND_FREED);
        return apply_freed(replica, command, err);
    }
}

/* --- Loading, and queries for request/large/verb_large.c */

bool store_large_load(struct txn_table *table, struct span key, struct span value)
{
    uint8_t kind = key.data[0];
    if (key.size != LARGE_ITEM_KEY_BYTES) {
        return true;
    }
    if (kind == KIND_NOTE || kind == KIND_WIDE_NOTE) {
        return add_note(table, key, value);
    }
    struct list *list = kind == KIND_UPLOAD  ? &table->uploads
                        : kind == KIND_ENDED ? &table->ended
                                             : NULL;
    return !list || txn_table_add_item(table, list, key);
}

int store_upload_key(struct store_replica *replica, const struct large_item *upload,
                     struct span *key, struct err *err)
{
    struct span value;
    int rc = store_state_get(replica, span_of(upload->key, sizeof upload->key), &value, err);
    if (rc == 0) {
        *key = span_of(value.data + 4, value.size - 4);
    }
    return rc;
}

int store_large_usage(struct store_replica *replica, const struct large_item *item,
                      struct span *key, uint64_t *bytes, struct err *err)
{
    struct span value;
    int rc = store_state_get(replica, span_of(item->key, sizeof item->key), &value, err);
    if (rc != 0) {
        return rc;
    }
    if (item->key[0] == KIND_UPLOAD) {
        *key = span_of(value.data + 4, value.size - 4);
        *bytes = get_u32(value.data) * upload_id_chunk_bytes(item->key + 1);
        return 0;
    }
    size_t end = ranges_of(value).size, key_at = end + RANGE_BYTES;
    bool has_key = key_at < value.size;
    *key = has_key ? span_of(value.data + key_at, value.size - key_at) : span_of(NULL, 0);
    /* Every release must store the same note, so give_up assumes chunks of CHUNK_BYTES. */
    uint64_t stated = has_key ? get_u64(value.data + end) : UINT64_MAX;
    *bytes = stated < item->bytes ? stated : item->bytes;
    return 0;
}

/* `arg` is a span of ranges. */
static bool names_chunk_of(const void *arg, const struct record *record)
{
    const struct span *ranges = arg;
    struct reference reference;
    if (record->attributes.form == FORM_INLINE || !reference_unpack(record->value, &reference)) {
        return false;
    }
    for (uint32_t i = 0; i < reference.count; i++) {
        struct reference_piece piece;
        reference_piece(&reference, i, &piece);
        uint32_t number = get_u32(piece.key + REFERENCE_UPLOAD_BYTES);
        for (size_t at = 0; at < ranges->size; at += RANGE_BYTES) {
            const uint8_t *range = ranges->data + at;
            uint32_t first = get_u32(range + REFERENCE_UPLOAD_BYTES);
            if (number >= first && number - first < get_u32(range + REFERENCE_UPLOAD_BYTES + 4) &&
                memcmp(range, piece.key, REFERENCE_UPLOAD_BYTES) == 0) {
                return true;
            }
        }
    }
    return false;
}

bool store_note_is_in_snapshot(struct store_replica *replica, const struct large_item *note)
{
    struct span value;
    struct err err;
    if (list_is_empty(&replica->moments) ||
        store_state_get(replica, span_of(note->key, sizeof note->key), &value, &err) != 0) {
        return false;
    }
    struct span ranges = ranges_of(value);
    size_t key_at = ranges.size + RANGE_BYTES;
    return key_at < value.size &&
           store_snapshots_have_saved(replica, span_of(value.data + key_at, value.size - key_at),
                                      names_chunk_of, &ranges);
}

int store_list_freeing(struct store_replica *replica, uint8_t *out, size_t *size, struct err *err)
{
    *size = 0;
    LIST_FOR(link, &replica->txns->notes)
    {
        const struct large_item *note = container_of(link, struct large_item, link);
        struct span value;
        int rc = store_state_get(replica, span_of(note->key, sizeof note->key), &value, err);
        if (rc != 0 && rc != ERR_NOT_FOUND) { /* L4 */
            return rc;
        }
        value = rc == 0 ? ranges_of(value) : span_of(NULL, 0);
        if (out && value.size > 0) {
            memcpy(out + *size, value.data, value.size);
        }
        *size += value.size;
    }
    return 0;
}

int store_note_ranges(struct store_replica *replica, const struct large_item *note, struct span *out,
                      struct err *err)
{
    struct span value;
    int rc = store_state_get(replica, span_of(note->key, sizeof note->key), &value, err);
    if (rc == 0) {
        *out = ranges_of(value);
    }
    return rc;
}

bool store_note_is_wide(const struct large_item *note)
{
    return note->key[0] == KIND_WIDE_NOTE;
}

int store_note_chunks(struct store_replica *replica, const struct large_item *note, uint32_t from,
                      uint8_t *keys, uint32_t most, struct err *err)
{
    struct span value;
    uint32_t at = 0, count = 0;
    int rc = store_state_get(replica, span_of(note->key, sizeof note->key), &value, err);
    if (rc != 0) {
        return rc;
    }
    value = ranges_of(value);
    for (size_t i = 0; i + RANGE_BYTES <= value.size && count < most; i += RANGE_BYTES) {
        const uint8_t *range = value.data + i;
        uint32_t first = get_u32(range + REFERENCE_UPLOAD_BYTES);
        uint32_t size = get_u32(range + REFERENCE_UPLOAD_BYTES + 4);
        for (uint32_t j = from > at ? from - at : 0; j < size && count < most; j++, count++) {
            uint8_t *key = keys + (size_t)count * CHUNK_KEY_BYTES;
            memcpy(key, range, REFERENCE_UPLOAD_BYTES);
            put_u32(key + REFERENCE_UPLOAD_BYTES, first + j);
        }
        at += size;
    }
    return (int)count;
}
