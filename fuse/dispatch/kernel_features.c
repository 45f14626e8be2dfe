/* FUSE_PARALLEL_DIROPS allows concurrent lookups in one directory. Each lookup waits for the cluster,
 * so with the flag the threads of a program wait at the same time. Creating or removing a name still
 * excludes lookups. With FUSE_ATOMIC_O_TRUNC, O_TRUNC comes with the OPEN. Without it, the
 * truncation would arrive with no handle, and could not wait for that description's close.
 *
 * FUSE_DIRECT_IO_ALLOW_MMAP (Linux 6.6) allows MAP_SHARED on a file that bypasses the page cache.
 * The kernel cuts reads from the page cache to its own size of the file, which lags behind other
 * hosts' changes (file/pages.c). Most reads must not depend on that size, so they use direct_io.
 *
 * These flags are left out on purpose:
 *
 *   FUSE_WRITEBACK_CACHE    it shows a value that another host has changed, cut at its old size
 *   FUSE_READDIRPLUS_AUTO   its guess of when a listing needs attributes overlooks known names
 *   FUSE_HANDLE_KILLPRIV    without it, the kernel clears the set-user-ID bit itself */
#include "kernel_features.h"

#include <linux/fuse.h>

uint64_t kernel_features_choose(uint64_t offered)
{
    uint64_t wanted = FUSE_ASYNC_READ | FUSE_ASYNC_DIO | FUSE_BIG_WRITES | FUSE_MAX_PAGES |
                      FUSE_ATOMIC_O_TRUNC | FUSE_DO_READDIRPLUS | FUSE_PARALLEL_DIROPS |
                      FUSE_POSIX_LOCKS | FUSE_FLOCK_LOCKS | FUSE_INIT_EXT | FEATURE_MAPS_DIRECT;
    /* Pages are dropped at open, so the kernel need not ask for attributes at every read. But before
     * Linux 6.6, descriptors use the pages more often, and a direct write does not invalidate them.
     * The kernel must then notice the new modification time. */
    if (!(offered & FEATURE_MAPS_DIRECT)) {
        wanted |= FUSE_AUTO_INVAL_DATA;
    }
    return offered & wanted;
}
