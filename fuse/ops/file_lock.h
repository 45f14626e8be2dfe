/* What closing a file and the passing of time mean for its locks. */
#ifndef FUSE_OPS_LOCK_H
#define FUSE_OPS_LOCK_H

#include "fuse/op/op.h"

/* For FLUSH. If the closing process has byte-range locks on the file, ends them, takes over the
 * request and returns true. */
bool lock_flush(fuse_req_t request, const struct fuse_file_info *file);
/* For RELEASE, before description_close: ends its locks once its changes are stored. */
void lock_release(const struct fuse_file_info *file);
/* Renews the locks, and moves their requests on. */
void lock_tick(struct mount *mount, uint64_t now_us);

#endif
