/* A reference is what a record holds in place of a large value. The value's bytes are stored in
 * *chunks*, each in the partition that its key hashes to. The reference lists one *piece* for each
 * chunk and holds the last few bytes, the *tail*, itself. An *upload* is the set of chunks that a
 * client writes for one new version of the value.
 *
 *   offset size field
 *        0    4 "CRL1"
 *        4    4 chunk size: the value is split at multiples of it
 *        8    8 size of the value
 *       16   16 id of the upload that wrote the newest chunks; zero if there was none
 *       32    4 how many chunk numbers that upload used
 *       36    4 number of pieces
 *       40    4 size of the tail
 *       44    4 zero
 *       48    … pieces: upload id 16, chunk number 4, size 4, CRC32C of the chunk 4
 *        …      tail: the bytes that follow the last piece
 *
 * All pieces but the last have the chunk size. A piece may be shorter than its chunk; the rest of
 * the chunk is then not part of the value, so truncation writes no chunk. A piece with upload id 0
 * is a hole: it has no chunk and reads as zeroes.
 *
 * The tail makes small appends cheap. It is written with the reference, and becomes a chunk when it
 * has grown.
 *
 * A chunk belongs to one reference at a time. store/large/store_large.c describes how it is freed.
 *
 * The client builds references (client/large/content_publish.c). Nodes and clients validate one
 * with reference_unpack before they read its pieces, because reference_piece does not check its
 * index. Nothing here allocates. */
#ifndef BASE_REFERENCE_H
#define BASE_REFERENCE_H

#include <stdbool.h>

#include "base/bytes.h"

enum {
    REFERENCE_HEAD_BYTES = 48,
    REFERENCE_PIECE_BYTES = 28,
    REFERENCE_UPLOAD_BYTES = 16,
    REFERENCE_TAIL_MAX = 64 << 10,
    CHUNK_KEY_BYTES = REFERENCE_UPLOAD_BYTES + 4,
    CHUNK_BYTES_MAX = 4 << 20,
    CHUNK_BYTES = 1 << 20, /* for new values; a change in the middle rewrites this much */
};

/* The size of the message in which a client reserves chunk numbers for an upload. Its fields, with
 * sizes in bytes: the upload id 16, how many numbers the client believes it has 4, the value's
 * current size 8, how many numbers it wants 4 (0 abandons the upload). */
enum { UPLOAD_BYTES = REFERENCE_UPLOAD_BYTES + 16 };

struct reference {
    uint32_t chunk_bytes;
    uint64_t size;
    const uint8_t *upload;
    uint32_t used;
    uint32_t count;
    const uint8_t *pieces; /* packed; borrowed, as is the tail */
    struct span tail;
};

struct reference_piece {
    uint8_t key[CHUNK_KEY_BYTES]; /* the chunk's key: upload id, then chunk number */
    uint32_t size, checksum;
};

/* Returns false if the bytes are not a valid reference. *out borrows from `bytes`. */
bool reference_unpack(struct span bytes, struct reference *out);
void reference_piece(const struct reference *reference, uint32_t index,
                     struct reference_piece *out);
/* Write the head of a reference (reference->upload may be NULL), and one piece, at `at`. */
void reference_pack_head(uint8_t *at, const struct reference *reference);
void reference_pack_piece(uint8_t *at, const struct reference_piece *piece);
/* Writes the reference that results when `bytes` are added to the tail. It names no upload, and has
 * old.size + bytes.size bytes. Returns false if `old` is malformed, or if the tail has no room. */
bool reference_append(struct span old, struct span bytes, uint8_t *out);
/* Returns whether the piece is a hole: zeroes without a chunk. */
bool reference_piece_is_hole(const struct reference_piece *piece);
/* Returns the size of the value. `bytes` must already have been validated as a reference. */
uint64_t reference_size(struct span bytes);

#endif
