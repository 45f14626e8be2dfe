/* Saves the bytes of an open file whose changes can never be stored (fuse/sys/rescuer.h). */
#ifndef FUSE_BYTES_RESCUE_H
#define FUSE_BYTES_RESCUE_H

#include <sys/types.h>

#include "buffer.h"

/* Saves the file as it is now: a small file whole, and of a file in chunks at least what was written
 * since its last store. It neither waits nor changes the buffer, so the caller may drop the changes
 * at once. The outcome is logged with `reason`, which is one word such as "conflict". */
void rescue_buffer(const struct buffer *buffer, const char *path, const char *reason, uid_t user);
/* The same, but leaves the call of rescue_end to the caller. */
struct rescue *rescue_describe(const struct buffer *buffer, const char *path, const char *reason,
                               uid_t user);

#endif
