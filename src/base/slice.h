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
 * The whole chunk is always a valid answer too. */
#ifndef BASE_SLICE_H
#define BASE_SLICE_H

#include "base/bytes.h"

enum { SLICE_PROOF_BYTES = 16 };

struct slice_proof {
    uint32_t before_size, before_sum, after_size, after_sum;
};

/* Whether the range is inside the chunk, and its answer would be shorter than the chunk. */
bool slice_is_useful(size_t chunk_size, uint32_t offset, uint32_t size);
/* Writes SLICE_PROOF_BYTES bytes. */
void slice_pack_proof(struct slice_proof proof, uint8_t *out);
/* Writes size + SLICE_PROOF_BYTES bytes. The slice must be useful. */
void slice_pack(struct span chunk, uint32_t offset, uint32_t size, uint8_t *out);
/* Whether `answer` is that slice of a chunk with this checksum. */
bool slice_is_proven(struct span answer, uint32_t offset, uint32_t size, uint32_t checksum);

#endif
