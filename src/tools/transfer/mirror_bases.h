/* Records the base (large_copy.h) of each large file of a mirror, so that this process and later
 * ones fetch only the chunks that the file lacks.
 *
 * The records are files in the private directory ".cairn-sync-chunks%+", named by a hash of the
 * path. Each has the inode number, size and modification time of its file, and then the reference.
 * It is ignored if the file no longer matches. The change time is not compared, because the --exec
 * command may set owners or modes.
 *
 * A record only saves traffic, so it is not synced, and no function here reports a failure. */
#ifndef TOOLS_MIRROR_BASES_H
#define TOOLS_MIRROR_BASES_H

#include <sys/stat.h>

#include "base/bytes.h"

/* `root` is a descriptor of the mirror's directory, and `path` is relative to it. */

/* Returns the base of the file, which points into `memory`, or an empty span. */
struct span mirror_bases_find(int root, const char *path, const struct stat *file,
                              struct buf *memory);
void mirror_bases_store(int root, const char *path, const struct stat *file, struct span reference);
void mirror_bases_forget(int root, const char *path);

#endif
