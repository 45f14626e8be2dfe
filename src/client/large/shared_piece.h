/* Finds what two versions of a large value have in common, without reading a chunk. The backup and
 * `cairn sync` use it to fetch only the rest. Not part of the public interface. */
#ifndef CLIENT_SHARED_PIECE_H
#define CLIENT_SHARED_PIECE_H

#include "base/reference.h"

/* Returns how many bytes at the start of piece `index` of a new version are those of `old` at the
 * same offset. Both must have the same chunk size. It relies on the identity of the chunk, and
 * never on a checksum alone. */
uint32_t shared_piece_size(const struct reference *old, uint32_t index,
                           const struct reference_piece *piece);

#endif
