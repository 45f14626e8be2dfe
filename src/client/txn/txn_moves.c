/* Makes the forwarding notes of a transaction. See txn_moves.h. */
#include "client/txn/txn_moves.h"

#include "base/batch_note.h"
#include "client/core_private.h"
#include "client/txn/key_notes.h"
#include "client/txn/range.h"

_Static_assert(CAIRN_KEY_NOTE == BATCH_KEY_NOTE_ID, "the nodes get the id as it is");
_Static_assert(CAIRN_RANGE_NOTE == BATCH_RANGE_NOTE_ID, "the nodes get the id as it is");

static bool is_key_note(const struct cairn_move *move)
{
    return move->id == CAIRN_KEY_NOTE || move->id == CAIRN_RANGE_NOTE;
}

/* Leaves a note at the old key, and removes the one that the file may have left at the new key. */
static int pack_file(const struct batch_note *note, txn_moves_add *add, void *ctx)
{
    uint8_t room[BATCH_FILE_NOTE_HEAD_BYTES + ANCESTORS_MAX * ANCESTOR_BYTES + LIMIT_KEY_BYTES];
    struct batch_item item = batch_note_pack(note, room);
    int status = add(ctx, &item);
    if (note->is_key_note) {
        return status;
    }
    struct batch_note arrival = { .id = note->id, .from = note->to, .source = note->from };
    item = batch_note_pack(&arrival, room);
    return status != 0 ? status : add(ctx, &item);
}

/* Returns a range of the transaction that contains every key with this prefix, or NULL. */
static const struct cairn_range *find_cover(const struct cairn_transaction *transaction,
                                            struct span prefix)
{
    uint8_t room[LIMIT_KEY_BYTES];
    struct span end = directory_end(prefix, room);
    for (size_t i = 0; i < transaction->range_count; i++) {
        const struct cairn_range *range = transaction->ranges[i];
        if (span_compare(range->from, prefix) <= 0 &&
            (range->to.size == 0 || span_compare(range->to, end) >= 0)) {
            return range;
        }
    }
    return NULL;
}

/* Writes the tokens of the directory and of those below it, at their new keys, and returns their
 * size. A subdirectory may be returning to a key at which it once left a note of its own. */
static size_t list_arrivals(const struct cairn_transaction *transaction,
                            const struct batch_note *note, uint8_t *out)
{
    size_t size = BATCH_NOTE_TOKEN_BYTES;
    put_u64(out, file_id_token(note->to, note->id));
    for (size_t i = 0; i < transaction->write_count; i++) {
        const struct cairn_request *write = &transaction->writes[i];
        struct span key = span_of(write->key, write->key_size);
        if (write->verb == CAIRN_PUT && write->id != 0 && key.size > note->to.size &&
            key_is_directory(key) && span_has_prefix(key, note->to)) {
            put_u64(out + size, file_id_token(key, write->id));
            size += BATCH_NOTE_TOKEN_BYTES;
        }
    }
    return size;
}

/* Leaves the note in every partition. The range has their group numbers. */
static int pack_directory(struct core *core, const struct cairn_transaction *transaction,
                          const struct cairn_range *range, struct batch_note note,
                          txn_moves_add *add, void *ctx)
{
    size_t arrivals_max = (1 + transaction->write_count) * BATCH_NOTE_TOKEN_BYTES;
    uint8_t *room = mem_try_alloc(core->gate, 2 * arrivals_max + batch_note_size(&note));
    if (!room) {
        return ERR_NO_MEMORY;
    }
    note.arrivals = span_of(room, list_arrivals(transaction, &note, room));
    struct batch_item item = batch_note_pack(&note, room + arrivals_max);
    uint8_t group[BATCH_GROUP_BYTES];
    int status = 0;
    item.key = span_of(group, sizeof group);
    for (size_t i = 0; i < range->part_count && status == 0; i++) {
        put_u32(group, range->parts[i].group);
        status = add(ctx, &item);
    }
    mem_free(room);
    return status;
}

static int pack_move(struct core *core, const struct cairn_transaction *transaction,
                     const struct cairn_move *move, txn_moves_add *add, void *ctx,
                     const char **text)
{
    struct batch_note note = { .id = move->id,
                               .from = span_of(move->from, move->from_size),
                               .to = span_of(move->to, move->to_size) };
    size_t count = move->ancestor_count < ANCESTORS_MAX ? move->ancestor_count : ANCESTORS_MAX;
    note.ancestors = span_of(move->ancestors, move->ancestors ? count * ANCESTOR_BYTES : 0);
    if (note.from.size > LIMIT_KEY_BYTES || note.to.size > LIMIT_KEY_BYTES) {
        return ERR_KEY_TOO_LONG;
    }
    if (is_key_note(move)) {
        note.is_key_note = true;
        return pack_file(&note, add, ctx);
    }
    if (note.id == 0 || note.from.size == 0 || note.to.size == 0 ||
        span_equal(note.from, note.to) ||
        key_is_directory(note.from) != key_is_directory(note.to)) {
        *text = "a move needs an id and two different keys, both or neither of which end in '/'";
        return ERR_USAGE;
    }
    if (!key_is_directory(note.from)) {
        return pack_file(&note, add, ctx);
    }
    const struct cairn_range *range = find_cover(transaction, note.from);
    if (!range) {
        *text = "the move of a directory needs a range condition that covers its old prefix";
        return ERR_USAGE;
    }
    return pack_directory(core, transaction, range, note, add, ctx);
}

int txn_moves_pack(struct core *core, const struct cairn_transaction *transaction,
                   txn_moves_add *add, void *ctx)
{
    const char *text = NULL;
    int status = 0;
    for (size_t i = 0, directories = 0; i < transaction->move_count && status == 0; i++) {
        const struct cairn_move *move = &transaction->moves[i];
        status = pack_move(core, transaction, move, add, ctx, &text);
        directories += !is_key_note(move) && key_is_directory(span_of(move->from, move->from_size));
        if (directories > BATCH_DIRECTORY_NOTES_MAX) {
            text = "a transaction can move at most 256 directories";
            status = ERR_LIMIT;
        }
    }
    if (status != 0) {
        core_set_error(core, status, text);
    }
    return status;
}
