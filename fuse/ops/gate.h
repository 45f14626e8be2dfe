/* The check that every change passes before its handler: whether its caller has lost a lock. */
#ifndef FUSE_GATE_H
#define FUSE_GATE_H

#include "fuse/op/op.h"

/* These take the place of ops_setattr and so on. */
void gate_setattr(fuse_req_t request, fuse_ino_t number, struct stat *stat, int to_set,
                  struct fuse_file_info *file);
void gate_open(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file);
void gate_create(fuse_req_t request, fuse_ino_t parent, const char *name, mode_t mode,
                 struct fuse_file_info *file);
void gate_write(fuse_req_t request, fuse_ino_t number, const char *bytes, size_t size, off_t offset,
                struct fuse_file_info *file);
void gate_fallocate(fuse_req_t request, fuse_ino_t number, int mode, off_t offset, off_t length,
                    struct fuse_file_info *file);

/* For a change that is acknowledged only after a write to the cluster, which its guard holds back.
 * Returns true after it has replied with an error. */
bool gate_refuses(fuse_req_t request);

#endif
