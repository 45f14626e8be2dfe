/* Packs and unpacks the forwarding notes of a transaction. See batch_note.h. */
#include "base/batch_note.h"

#include "base/check.h"
#include "base/file_id.h"

enum { FORM_AT = 8, FORM_KEY_NOTE = 2 };

static bool is_of_directory(const struct batch_note *note)
{
    return !note->is_key_note && key_is_directory(note->from);
}

size_t batch_note_size(const struct batch_note *note)
{
    size_t size = note->ancestors.size + note->to.size;
    return is_of_directory(note)
               ? BATCH_DIRECTORY_NOTE_HEAD_BYTES + size + note->from.size + note->arrivals.size
               : BATCH_FILE_NOTE_HEAD_BYTES + size + note->source.size;
}

static uint8_t *pack_bytes(uint8_t *at, struct span bytes)
{
    if (bytes.size > 0) {
        memcpy(at, bytes.data, bytes.size);
    }
    return at + bytes.size;
}

struct batch_item batch_note_pack(const struct batch_note *note, uint8_t *room)
{
    CHECK(note->from.size <= LIMIT_KEY_BYTES && note->to.size <= LIMIT_KEY_BYTES);
    CHECK(ancestors_are_sound(note->ancestors));
    struct span value = span_of(room, batch_note_size(note));
    put_u64(room, note->id);
    if (!is_of_directory(note)) {
        CHECK(note->to.size == 0 || note->source.size == 0);
        room[FORM_AT] = note->is_key_note ? FORM_KEY_NOTE : note->to.size == 0;
        put_u16(room + 9, (uint16_t)note->ancestors.size);
        uint8_t *at = pack_bytes(room + BATCH_FILE_NOTE_HEAD_BYTES, note->ancestors);
        pack_bytes(pack_bytes(at, note->to), note->source);
        return (struct batch_item){ .kind = BATCH_FILE_NOTE, .key = note->from, .value = value };
    }
    put_u16(room + 8, (uint16_t)note->from.size);
    put_u16(room + 10, (uint16_t)note->to.size);
    put_u16(room + 12, (uint16_t)note->ancestors.size);
    uint8_t *at = pack_bytes(room + BATCH_DIRECTORY_NOTE_HEAD_BYTES, note->ancestors);
    pack_bytes(pack_bytes(pack_bytes(at, note->from), note->to), note->arrivals);
    return (struct batch_item){ .kind = BATCH_DIRECTORY_NOTE, .value = value };
}

bool batch_is_key_note(const struct batch_item *item)
{
    return item->kind == BATCH_FILE_NOTE && item->value.size > BATCH_FILE_NOTE_HEAD_BYTES &&
           item->value.data[FORM_AT] == FORM_KEY_NOTE;
}

static bool unpack_key_note(struct reader *reader, struct batch_note *out)
{
    out->is_key_note = reader_u8(reader) == FORM_KEY_NOTE;
    out->ancestors = reader_span(reader, reader_u16(reader));
    out->to = reader_span(reader, reader->left);
    return !reader->bad && out->ancestors.size == 0 && out->from.size > 0 &&
           out->from.size <= LIMIT_KEY_BYTES && out->to.size <= LIMIT_KEY_BYTES &&
           (out->id == BATCH_KEY_NOTE_ID ||
            (out->id == BATCH_RANGE_NOTE_ID && span_compare(out->from, out->to) <= 0));
}

bool batch_note_unpack(const struct batch_item *item, struct batch_note *out)
{
    struct reader reader = reader_of(item->value);
    bool is_directory = item->kind == BATCH_DIRECTORY_NOTE;
    *out = (struct batch_note){ .id = reader_u64(&reader), .from = item->key };
    if (batch_is_key_note(item)) {
        return unpack_key_note(&reader, out);
    }
    if (is_directory) {
        size_t from_size = reader_u16(&reader);
        size_t to_size = reader_u16(&reader);
        out->ancestors = reader_span(&reader, reader_u16(&reader));
        out->from = reader_span(&reader, from_size);
        out->to = reader_span(&reader, to_size);
        out->arrivals = reader_span(&reader, reader.left);
    } else {
        uint8_t is_arrival = reader_u8(&reader);
        out->ancestors = reader_span(&reader, reader_u16(&reader));
        *(is_arrival ? &out->source : &out->to) = reader_span(&reader, reader.left);
        reader.bad = reader.bad || is_arrival != (out->to.size == 0);
    }
    return !reader.bad && out->id != 0 && (!is_directory || item->key.size == BATCH_GROUP_BYTES) &&
           out->from.size <= LIMIT_KEY_BYTES && out->to.size <= LIMIT_KEY_BYTES &&
           out->source.size <= LIMIT_KEY_BYTES && !key_is_directory(out->source) &&
           key_is_directory(out->from) == is_directory &&
           key_is_directory(out->to) == is_directory && !span_equal(out->from, out->to) &&
           ancestors_are_sound(out->ancestors) && out->arrivals.size % BATCH_NOTE_TOKEN_BYTES == 0;
}
