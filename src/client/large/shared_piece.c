/* See shared_piece.h. */
#include "client/large/shared_piece.h"

uint32_t shared_piece_size(const struct reference *old, uint32_t index,
                           const struct reference_piece *piece)
{
    struct reference_piece was;
    if (index >= old->count) {
        return 0;
    }
    reference_piece(old, index, &was);
    if (memcmp(was.key, piece->key, sizeof was.key) != 0 || was.checksum != piece->checksum) {
        return 0;
    }
    return was.size < piece->size ? was.size : piece->size;
}
