/* move.c: when an UPDATE changes a row's key, preserves the attributes that no column shows, as
 * renaming a file does: type, mode, owner, modification time and extended attributes.
 *
 * In the write buffer such a change is a delete and a put, and the put records the old key as its
 * "origin". At commit, all origins are looked up together and the writes are completed. The scan
 * that read the rows cannot do this: it receives the file that a hard link refers to, and cannot
 * see that the key is a link.
 *
 * client/files/record_move.h builds the writes, and says how large values and hard links move.
 *
 * fdw_commit.c calls move_prepare before it sends anything, and move_complete for the request of
 * each key that is involved. An origin that another client has changed is a conflict. A
 * move that cannot be applied atomically raises SQLSTATE 0A000. The state of each key is allocated
 * in TopTransactionContext.
 *
 * key_note.c tells waiting statements about the moves.
 *
 * I1: The attributes that move belong to the version that the statement read. The origin's write is
 *     conditional on that version. For a hard link, a check on the linked inode does the same.
 * I2: A put keeps the attributes of the record that it replaces. So if a row moves to a key that is
 *     stored, or is inserted at a key that another row has left, its type and extended attributes
 *     are set explicitly. Otherwise two files would share them. */
#include "pgext/txn/move.h"
#include "client/files/record_move.h"
#include "pgext/cluster/connection.h"
#include "pgext/row/segment.h"
#include "pgext/txn/key_note.h"
#include "pgext/txn/load.h"

#include "pgext/invariant.h"
#include "utils/memutils.h"

enum {
    LOOKUP_KEYS = 1024,
    FILE_MODE = 0644, /* the mode that a mount shows by default for a record without one */
};

/* The state of a key that a row moves from or to. */
struct move {
    struct cairn_meta stored;           /* the key's own record; version 0 if there is none */
    struct cairn_attributes attributes; /* for the key's put, except for the expiry */
    uint64 id;                          /* the file id that arrives with the row, or 0 */
    const char *reference; /* if not NULL, sent instead of the value; empty for a hard link */
    size_t reference_size;
    bool is_left_by_link, is_left_by_large;
};

static bool is_arrival(const struct write_key *key)
{
    return key->newest != NULL && write_is_moved(key->newest);
}

static bool is_hard_link(const struct write_key *key)
{
    return key->move->stored.attributes.form == CAIRN_NAME;
}

/* The key's stored record. It has a value only after fetch_reference. */
static struct cairn_entry record_of(const struct write_key *key)
{
    return (struct cairn_entry){ .key = key->bytes,
                                 .key_size = key->size,
                                 .value = key->move->reference,
                                 .value_size = key->move->reference_size,
                                 .meta = key->move->stored };
}

static void pg_attribute_noreturn() refuse(const struct write_key *key, const char *why)
{
    ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                    errmsg("cannot change key %s together with the transaction's other writes",
                           key_quote(key->bytes, key->size)),
                    errdetail("%s", why),
                    errhint("Change the key in a separate transaction, with an UPDATE that sets no "
                            "other column.")));
}

/* --- Reading the stored records */

static void involve(struct write_key *key)
{
    if (key->move == NULL) {
        key->move = MemoryContextAllocZero(TopTransactionContext, sizeof *key->move);
    }
}

static struct cairn_request own_record(enum cairn_verb verb, const struct write_key *key)
{
    return (struct cairn_request){ .verb = verb,
                                   .key = key->bytes,
                                   .key_size = key->size,
                                   .attributes = { .mask = RECORD_STAMP_STATED, .form = CAIRN_NAME } };
}

static void look_up(struct connection *connection)
{
    struct cairn_request *requests = palloc(sizeof *requests * LOOKUP_KEYS);
    struct cairn_result *results = palloc(sizeof *results * LOOKUP_KEYS);
    struct move **moves = palloc(sizeof(struct move *) * LOOKUP_KEYS);
    struct write_key *key = write_buffer_first(connection->buffer);

    while (key != NULL) {
        size_t count = 0;

        for (; key != NULL && count < LOOKUP_KEYS; key = key->next[0]) {
            if (key->move != NULL && write_oldest(key)->condition != CAIRN_IF_ABSENT) {
                moves[count] = key->move;
                requests[count++] = own_record(CAIRN_GET_META, key);
            }
        }
        if (count > 0) {
            connection_call_many(connection, requests, count, results, false);
        }
        for (size_t i = 0; i < count; i++) {
            moves[i]->stored = results[i].status == 0 ? results[i].meta : (struct cairn_meta){ 0 };
            cairn_result_free(&results[i]);
        }
    }
    pfree(requests);
    pfree(results);
    pfree(moves);
}

/* Fetches the reference to a large value's chunks. The metadata that comes with it replaces that of
 * the earlier lookup, so the version check covers the reference. */
static void fetch_reference(struct connection *connection, struct write_key *origin)
{
    struct cairn_request request = own_record(CAIRN_GET, origin);
    struct cairn_result result;
    struct move *move = origin->move;
    char *copy;

    if (connection_call(connection, &request, &result) != 0) {
        move->stored = (struct cairn_meta){ 0 };
        return;
    }
    copy =
        MemoryContextAllocExtended(TopTransactionContext, result.value_size + 1, MCXT_ALLOC_NO_OOM);
    if (copy != NULL) {
        move->reference = memcpy(copy, result.value, result.value_size);
        move->reference_size = result.value_size;
        move->stored = result.meta;
    }
    cairn_result_free(&result);
    if (copy == NULL) {
        ereport(ERROR, (errcode(ERRCODE_OUT_OF_MEMORY), errmsg("out of memory")));
    }
}

/* --- Completing the writes */

static void take_hard_link(struct connection *connection, struct write_key *key)
{
    struct write_key *origin = key->newest->origin;
    char content[CAIRN_CONTENT_KEY_BYTES];

    if (!key->newest->is_intact || key->newest->expires_at_us != 0) {
        refuse(origin, "The key is a hard link, and the transaction also changes its value or "
                       "expiry.");
    }
    cairn_content_key(&origin->move->stored, content);
    write_buffer_lock(connection, content, (int)strlen(content),
                      write_oldest(origin)->version); /* I1 */
    origin->move->is_left_by_link = true;
    key->move->reference = "";
}

static void take_large(struct connection *connection, struct write_key *key)
{
    struct write_key *origin = key->newest->origin;

    if (origin->newest->kind == WRITE_PUT) {
        refuse(origin, "The key has a large value, and the transaction writes another row to the "
                       "same key.");
    }
    if (load_is_used(connection->buffer)) {
        refuse(origin, "The key has a large value, and the transaction is large enough to be sent "
                       "as a bulk load.");
    }
    CHECK(origin->move->stored.version == write_oldest(origin)->version); /* I1 */
    origin->move->is_left_by_large = true;
    key->move->reference = origin->move->reference;
    key->move->reference_size = origin->move->reference_size;
    key->move->attributes.form = CAIRN_LARGE;
}

/* The value and the expiry come from the row. */
static void take_attributes(struct write_key *key)
{
    struct cairn_entry from = record_of(key->newest->origin);
    struct cairn_attributes *to = &key->move->attributes;

    key->move->id = from.meta.id;
    *to = record_move_put(&from, key->bytes, key->size).attributes;
    to->form = 0;
    to->mask &= CAIRN_ATTR_MODE | CAIRN_ATTR_UID | CAIRN_ATTR_GID | CAIRN_ATTR_FLAGS |
                (key->newest->is_intact ? CAIRN_ATTR_MTIME | RECORD_STAMP_STATED : 0);
}

/* Returns false if the row has changed at its origin. */
static bool arrive(struct connection *connection, struct write_key *key)
{
    struct write_key *origin = key->newest->origin;
    uint64 read = write_oldest(origin)->version;

    if (write_is_carried(key->newest) && !is_hard_link(origin)) {
        fetch_reference(connection, origin);
    }
    take_attributes(key);
    if (is_hard_link(origin)) {
        take_hard_link(connection, key);
    } else if (origin->move->stored.version != read) {
        return false;
    } else if (write_is_carried(key->newest)) {
        take_large(connection, key);
    }
    return true;
}

/* As in any rename that leaves a note, the row stores its file id. */
static void prepare_notes(struct write_key *key)
{
    const struct write_key *origin = key->newest->origin;

    if (!is_hard_link(origin)) {
        key->move->id = cairn_file_id(origin->bytes, origin->size, &origin->move->stored);
    }
}

/* Resets the mode and flags that the put would inherit from the stored record (I2). An owner cannot
 * be removed, so the stored one stays if the row has none. */
static void cover_stored(struct write_key *key)
{
    struct cairn_attributes *to = &key->move->attributes;
    uint32_t left = key->move->stored.attributes.mask & ~to->mask;

    if (is_hard_link(key)) {
        ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                        errmsg("cannot reuse key %s for another row in this transaction",
                               key_quote(key->bytes, key->size)),
                        errdetail("The key is a hard link."),
                        errhint("Delete the existing row or change its key, and commit that "
                                "first.")));
    }
    to->mode = left & CAIRN_ATTR_MODE ? FILE_MODE : to->mode;
    to->flags = left & CAIRN_ATTR_FLAGS ? 0 : to->flags;
    to->mask |= left & (CAIRN_ATTR_MODE | CAIRN_ATTR_FLAGS);
    /* Only a put that sets flags drops the stored file id, which may have moved to another key. */
    to->mask |= key->move->stored.id != 0 ? CAIRN_ATTR_FLAGS : 0;
}

const struct write_key *move_prepare(struct connection *connection, uint64 *actual)
{
    struct write_key *first;
    uint64 count = 0;
    bool is_bulk;

    if (connection->buffer == NULL || !write_buffer_has_moves(connection->buffer)) {
        return NULL;
    }
    first = write_buffer_first(connection->buffer);
    for (struct write_key *key = first; key != NULL; key = key->next[0]) {
        if (is_arrival(key)) {
            involve(key);
            involve(key->newest->origin);
            count++;
        }
    }
    look_up(connection);
    is_bulk = count > KEY_NOTES_MAX || load_is_used(connection->buffer);
    for (struct write_key *key = first; key != NULL; key = key->next[0]) {
        if (is_arrival(key) && !arrive(connection, key)) {
            *actual = key->newest->origin->move->stored.version;
            return key->newest->origin;
        }
        if (is_arrival(key) && !is_bulk) {
            prepare_notes(key);
        }
        if (key->move != NULL && key->newest->kind == WRITE_PUT) {
            cover_stored(key);
        }
    }
    return NULL;
}

void move_complete(const struct write_key *key, struct cairn_request *request)
{
    const struct move *move = key->move;
    struct cairn_attributes end = request->attributes;

    if (request->verb == CAIRN_DELETE && (move->is_left_by_large || move->is_left_by_link)) {
        struct cairn_entry from = record_of(key); /* has a link's own version, not its file's */
        struct cairn_request removal = record_move_delete(&from);

        removal.condition = request->condition;
        removal.timeout_ms = request->timeout_ms;
        *request = removal;
        return;
    }
    if (request->verb == CAIRN_PUT) {
        request->id = move->id;
        request->attributes = move->attributes;
        request->attributes.mask |= end.mask;
        request->attributes.expires_at_us = end.expires_at_us;
    }
    if (move->reference != NULL) {
        request->value = move->reference;
        request->value_size = move->reference_size;
    }
}

static bool leaves_note(const struct write_key *key)
{
    struct cairn_entry from;

    if (key->move == NULL || key->move->id == 0) {
        return false;
    }
    from = record_of(key->newest->origin);
    return record_move_has_note(&from, key->bytes, key->size, false);
}

void move_list(struct connection *connection, struct cairn_transaction *transaction,
               MemoryContext context)
{
    struct write_key *first = write_buffer_first(connection->buffer);
    struct cairn_move *moves;
    size_t count = 0;

    if (!write_buffer_has_moves(connection->buffer)) {
        return;
    }
    for (struct write_key *key = first; key != NULL; key = key->next[0]) {
        count += leaves_note(key);
    }
    moves = MemoryContextAllocHuge(context, sizeof *moves * (count + 1));
    transaction->moves = moves;
    for (struct write_key *key = first; key != NULL; key = key->next[0]) {
        const struct write_key *origin = leaves_note(key) ? key->newest->origin : NULL;

        if (origin != NULL) {
            struct cairn_entry from = record_of(origin);

            *moves++ = record_move_note(&from, key->bytes, key->size);
        }
    }
    transaction->move_count = moves - transaction->moves;
}

bool move_is_left_by_large(const struct write_key *key)
{
    return key->move != NULL && key->move->is_left_by_large;
}
