/* Memory that is backed by private temporary files, for open files beyond the memory budget. */
#ifndef FUSE_SPILL_H
#define FUSE_SPILL_H

#include <stddef.h>

/* Opens $TMPDIR, or /var/tmp. Call it before mounting: if the mount covered that directory, the
 * mount would wait for itself. */
void spill_open(void);
/* Maps a new file of this size, which has no name and whose blocks are reserved. Returns NULL if the
 * directory is unusable or full. */
void *spill_map(size_t size);
void spill_unmap(void *bytes, size_t size);

#endif
