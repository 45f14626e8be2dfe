/* Files that are written once, in one piece, and never changed: the chunk files of the log and of
 * the store (store/large/chunk_files.h). All calls block, and work with any env. */
#ifndef ENV_WHOLE_FILE_H
#define ENV_WHOLE_FILE_H

#include "env/env.h"

/* This many inodes are left for the node's other files, which have no other place to go. */
enum { WHOLE_FILE_SPARE_INODES = 256 };

/* Whether a file may be added to the file system of `directory`, and `bytes` are free there. */
bool whole_file_has_room(struct env *env, const char *directory, uint64_t bytes);

/* Creates a file and syncs its content, which zeroes may follow to the end of a block. The caller
 * syncs the directory. An existing file is never opened, because it may have another name too.
 *
 * Returns ERR_IO if the disk failed a write or the sync. Any other error means that the file could
 * not be created or had no room. After an error, no new file is left. */
int whole_file_write(struct env *env, const char *path, struct span content, struct err *err);

/* Reads exactly `size` bytes. Returns ERR_CORRUPT if the file is missing, short or unreadable, and
 * ERR_IO if it exists but cannot be opened now, as when the process is out of descriptors. */
int whole_file_read(struct env *env, const char *path, uint64_t offset, void *out, size_t size,
                    struct err *err);

#endif
