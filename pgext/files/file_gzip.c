/* file_gzip.c: decompresses a gzip file (RFC 1952) with zlib, while it is read.
 *
 * A file may have several members, as `cat a.gz b.gz` gives, and zero bytes after them. A member's
 * checksum is at its end, so damage may be found only after its text has been returned.
 *
 * I1: Memory is bounded by one block and zlib's window, whatever the size of the text. */
#include "pgext/files/file_gzip.h"

#include <zlib.h>

#include "miscadmin.h"

enum { GZIP_ONLY = 16 }; /* added to inflateInit2's window bits */

struct file_gzip {
    struct file_source *source;
    z_stream stream;
    bool is_between_members;
    Bytef input[FILE_BLOCK_BYTES];
};

/* An error must not jump across zlib's frames. */
static voidpf allocate(voidpf context, uInt count, uInt size)
{
    return MemoryContextAllocExtended(context, (Size)count * size, MCXT_ALLOC_NO_OOM);
}

static void release(voidpf context, voidpf memory)
{
    pfree(memory);
}

static void check_status(int status)
{
    if (status != Z_OK && status != Z_STREAM_END && status != Z_DATA_ERROR) {
        ereport(ERROR,
                (errcode(status == Z_MEM_ERROR ? ERRCODE_OUT_OF_MEMORY : ERRCODE_INTERNAL_ERROR),
                 errmsg("could not decompress a file: %s", zError(status))));
    }
}

struct file_gzip *file_gzip_new(struct file_source *source, MemoryContext context)
{
    struct file_gzip *gzip = MemoryContextAlloc(context, sizeof *gzip);

    gzip->source = source;
    gzip->stream = (z_stream){ .zalloc = allocate, .zfree = release, .opaque = context };
    check_status(inflateInit2(&gzip->stream, MAX_WBITS + GZIP_ONLY));
    return gzip;
}

void file_gzip_start(struct file_gzip *gzip, const char *head, int size)
{
    CHECK(size <= FILE_BLOCK_BYTES);
    gzip->stream.next_in = memcpy(gzip->input, head, size);
    gzip->stream.avail_in = size;
    gzip->is_between_members = true;
}

/* Returns false at the end of the file. */
static bool has_input(struct file_gzip *gzip)
{
    if (gzip->stream.avail_in == 0) {
        gzip->stream.next_in = gzip->input;
        gzip->stream.avail_in =
            file_source_read(gzip->source, (char *)gzip->input, FILE_BLOCK_BYTES);
    }
    return gzip->stream.avail_in > 0;
}

int file_gzip_read(struct file_gzip *gzip, char *out, int size, const char **failure)
{
    z_stream *stream = &gzip->stream;

    stream->next_out = (Bytef *)out;
    stream->avail_out = size;
    while (stream->avail_out > 0) {
        int status;

        CHECK_FOR_INTERRUPTS();
        if (!has_input(gzip) && gzip->is_between_members) {
            break;
        }
        if (gzip->is_between_members && *stream->next_in == 0) {
            stream->next_in++;
            stream->avail_in--;
            continue;
        }
        if (gzip->is_between_members) {
            check_status(inflateReset(stream));
        }
        status = inflate(stream, Z_NO_FLUSH);
        if (status == Z_BUF_ERROR || status == Z_DATA_ERROR) {
            *failure =
                status == Z_BUF_ERROR ? "its gzip data is cut off" : "its gzip data is damaged";
            break;
        }
        check_status(status);
        gzip->is_between_members = status == Z_STREAM_END;
    }
    return size - (int)stream->avail_out;
}
