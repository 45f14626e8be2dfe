/* A temporary second node id for a directory, which lets rename(2) move it (stand_in.c). */
#ifndef FUSE_STAND_IN_H
#define FUSE_STAND_IN_H

#include "fuse/op/op.h"

/* Replies to a LOOKUP with a new stand-in for the directory, and ends the operation. */
void stand_in_reply_entry(struct op *op, const struct inode *directory);
/* Replies to a GETATTR and returns true, if `number` is the stand-in of a known directory. */
bool stand_in_reply_attr(fuse_req_t request, fuse_ino_t number);
/* The directory for which `number` is a stand-in, or NULL. */
struct inode *stand_in_directory(struct mount *mount, fuse_ino_t number);

#endif
