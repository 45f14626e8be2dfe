/* A file of checked blocks, as backups consist of them: bytes go in at the end and come out in order or from any position, and no bit of the file can
 * change unnoticed.
 *
 * All blocks but the last hold STREAM_BLOCK_BYTES, so a position leads to its block:
 *
 *   offset size field
 *        0    4 CRC32C of all that follows
 *        4    4 size of the content; the highest bit: this is the last block
 *        8    8 the file's name for itself, so that a block of another file is none of this one
 *       16    8 number of the block
 *       24      content */
#ifndef TOOLS_BACKUP_STREAM_H
#define TOOLS_BACKUP_STREAM_H

#include "base/bytes.h"
#include "base/err.h"

enum { STREAM_BLOCK_BYTES = 64 << 10, STREAM_HEAD_BYTES = 24 };

/* --- Writing */

struct stream_writer {
    int fd; /* -1: closed */
    char *path;
    uint64_t id, number, size; /* of the block to come; of all that was written */
    size_t filled;
    uint8_t *block;
};

/* A new file; one of this name is replaced. All: 0 or ERR_IO with a text. */
int stream_create(struct stream_writer *writer, const char *path, uint64_t id, struct err *err);
int stream_write(struct stream_writer *writer, const void *data, size_t size, struct err *err);
/* Writes what is left, durably. */
int stream_end(struct stream_writer *writer, struct err *err);
/* Frees; the file stays as it is. Harmless on a zeroed one. */
void stream_writer_fini(struct stream_writer *writer);

/* --- Reading */

struct stream_reader {
    int fd; /* -1: closed */
    char *path;
    uint64_t id, size; /* of the content of all blocks, by the file's size */
    uint64_t position; /* of the next byte */
    uint64_t held;     /* number of the block in `block`; UINT64_MAX: none */
    size_t filled;
    uint8_t *block;
};

/* id 0: any, which is taken from the first block. ERR_NOT_FOUND: no such file; ERR_IO; ERR_CORRUPT, which names file and byte. */
int stream_open(struct stream_reader *reader, const char *path, uint64_t id, struct err *err);
/* All of the bytes, or an error: ERR_CORRUPT also where the file ends before. */
int stream_read(struct stream_reader *reader, void *out, size_t size, struct err *err);
/* The next bytes, at most so many, borrowed until the next call. Empty: the end. */
int stream_peek(struct stream_reader *reader, size_t size_max, struct span *out, struct err *err);
/* Goes there without reading what lies between. */
void stream_seek(struct stream_reader *reader, uint64_t position);
void stream_reader_fini(struct stream_reader *reader);

#endif
