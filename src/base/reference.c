/* Packs and unpacks references to large values. See reference.h. */
#include "base/reference.h"

#include "base/limits.h"

static const uint8_t magic[4] = { 'C', 'R', 'L', '1' };
static const uint8_t no_upload[REFERENCE_UPLOAD_BYTES];

void reference_piece(const struct reference *reference, uint32_t index, struct reference_piece *out)
{
    const uint8_t *at = reference->pieces + (size_t)index * REFERENCE_PIECE_BYTES;
    memcpy(out->key, at, CHUNK_KEY_BYTES);
    out->size = get_u32(at + CHUNK_KEY_BYTES);
    out->checksum = get_u32(at + CHUNK_KEY_BYTES + 4);
}

void reference_pack_piece(uint8_t *at, const struct reference_piece *piece)
{
    memcpy(at, piece->key, CHUNK_KEY_BYTES);
    put_u32(at + CHUNK_KEY_BYTES, piece->size);
    put_u32(at + CHUNK_KEY_BYTES + 4, piece->checksum);
}

void reference_pack_head(uint8_t *at, const struct reference *reference)
{
    memcpy(at, magic, sizeof magic);
    put_u32(at + 4, reference->chunk_bytes);
    put_u64(at + 8, reference->size);
    memcpy(at + 16, reference->upload ? reference->upload : no_upload, REFERENCE_UPLOAD_BYTES);
    put_u32(at + 32, reference->used);
    put_u32(at + 36, reference->count);
    put_u32(at + 40, (uint32_t)reference->tail.size);
    put_u32(at + 44, 0);
}

bool reference_piece_is_hole(const struct reference_piece *piece)
{
    return memcmp(piece->key, no_upload, sizeof no_upload) == 0;
}

/* Checks that all pieces but the last are full, that pieces and tail add up to the value's size,
 * and that the tail does not cross a chunk boundary. */
static bool pieces_are_sound(const struct reference *reference)
{
    uint64_t sum = 0;
    for (uint32_t i = 0; i < reference->count; i++) {
        struct reference_piece piece;
        reference_piece(reference, i, &piece);
        if (piece.size == 0 || piece.size > reference->chunk_bytes ||
            (i + 1 < reference->count && piece.size != reference->chunk_bytes)) {
            return false;
        }
        sum += piece.size;
    }
    return sum + reference->tail.size == reference->size &&
           sum % reference->chunk_bytes + reference->tail.size <= reference->chunk_bytes;
}

bool reference_unpack(struct span bytes, struct reference *out)
{
    if (bytes.size < REFERENCE_HEAD_BYTES || memcmp(bytes.data, magic, sizeof magic) != 0) {
        return false;
    }
    const uint8_t *at = bytes.data;
    struct reference reference = { .chunk_bytes = get_u32(at + 4),
                                   .size = get_u64(at + 8),
                                   .upload = at + 16,
                                   .used = get_u32(at + 32),
                                   .count = get_u32(at + 36),
                                   .pieces = at + REFERENCE_HEAD_BYTES };
    uint64_t pieces = (uint64_t)reference.count * REFERENCE_PIECE_BYTES, tail = get_u32(at + 40);
    if (get_u32(at + 44) != 0 || REFERENCE_HEAD_BYTES + pieces + tail != bytes.size ||
        reference.chunk_bytes == 0 || reference.chunk_bytes > CHUNK_BYTES_MAX ||
        tail > REFERENCE_TAIL_MAX) {
        return false;
    }
    reference.tail = span_of(reference.pieces + pieces, (size_t)tail);
    *out = reference;
    return pieces_are_sound(out);
}

bool reference_append(struct span old, struct span bytes, uint8_t *out)
{
    struct reference reference;
    if (!reference_unpack(old, &reference) || bytes.size > REFERENCE_TAIL_MAX) {
        return false;
    }
    reference.size += bytes.size;
    reference.tail.size += bytes.size;
    reference.upload = NULL;
    reference.used = 0;
    memcpy(out, old.data, old.size);
    reference_pack_head(out, &reference);
    if (bytes.size > 0) {
        memcpy(out + old.size, bytes.data, bytes.size);
    }
    return reference_unpack(span_of(out, old.size + bytes.size), &reference);
}

uint64_t reference_size(struct span bytes)
{
    return bytes.size < REFERENCE_HEAD_BYTES ? 0 : get_u64(bytes.data + 8);
}
