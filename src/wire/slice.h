/* A *slice* is a part of a chunk (base/reference.h), which a get can ask for.
 *
 * A reference has one checksum for each whole chunk. So the node follows the slice's bytes with a
 * *proof*, from which the client computes that checksum:
 *
 *   offset size field
 *        0    4 number of the chunk's bytes before the slice
 *        4    4 their CRC32C
 *        8    4 number of the chunk's bytes after the slice
 *       12    4 their CRC32C
 *
 * The whole chunk is always a valid answer too. Nodes before 0.6.0 ignore the range, and do not
 * forward it, so slices need no feature level. */
#ifndef WIRE_SLICE_H
#define WIRE_SLICE_H

#include "base/bytes.h"

enum { SLICE_PROOF_BYTES = 16 };

/* Whether the range is inside the chunk, and its answer would be shorter than the chunk. */
bool slice_is_useful(struct span chunk, uint32_t offset, uint32_t size);
/* Writes size + SLICE_PROOF_BYTES bytes. The slice must be useful. */
void slice_pack(struct span chunk, uint32_t offset, uint32_t size, uint8_t *out);
/* Whether `answer` is that slice of a chunk with this checksum. */
bool slice_is_proven(struct span answer, uint32_t offset, uint32_t size, uint32_t checksum);

#endif
