/* Copies one version of a large value (base/reference.h) to a local file, one piece at a time. It
 * fetches only the pieces that an earlier copy, the *old file*, lacks. Holes stay holes.
 *
 * A piece is taken from the old file if two things hold. The reference from which that file was
 * written, its *base*, names the same chunk, and the file's bytes still have the chunk's checksum.
 * A checksum alone would not do: data with embedded checksums can change and keep its CRC.
 *
 * Chunks never change, so the result is that version, even if the key is written meanwhile. */
#ifndef TOOLS_LARGE_COPY_H
#define TOOLS_LARGE_COPY_H

#include "base/reference.h"
#include "client/cairn.h"

struct large_copy {
    struct span reference; /* packed, and borrowed from the result of the get */
    /* The first error of the cluster, or CAIRN_CANCELLED after a signal. CAIRN_SNAPSHOT_LOST means
     * that the chunks are gone. */
    int status;

    /* Private. */
    struct cairn_content *content;
    struct reference value, base; /* the base has no pieces if it is unknown */
    int old_fd;
    uint32_t expected_end; /* the piece before which read-ahead stops */
    struct buf local, fetched;
};

/* `found` is the result of a get with the form CAIRN_LARGE, and must outlive the copy. Returns 0 or
 * a status. Call large_copy_close in either case. */
int large_copy_open(struct large_copy *copy, struct cairn *cairn, const struct cairn_result *found);
void large_copy_close(struct large_copy *copy);

/* Borrows the old file and its base, which may be empty or invalid. */
void large_copy_use_old(struct large_copy *copy, int fd, struct span base);

/* Blocking. Returns whether the old file, which must have the value's size, has its bytes. Returns
 * false also after an error. */
bool large_copy_is_equal(struct large_copy *copy);

/* Blocking. Writes the value to an empty file. On failure, returns false and sets either
 * copy->status or errno. */
bool large_copy_write(struct large_copy *copy, int fd);

#endif
