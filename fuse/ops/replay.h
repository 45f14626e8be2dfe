/* Keeps the size of an open file right although notify/ answers its child from memory (replay.c). */
#ifndef FUSE_REPLAY_H
#define FUSE_REPLAY_H

#include "fuse/op/op.h"

/* The child is about to get this size for the knode. */
void replay_note_size(struct knode *knode, uint64_t size);
/* That reply was to a SETATTR, and the kernel may not have taken it until the child has ended. */
void replay_begin_setattr(struct knode *knode);
void replay_end_setattr(struct knode *knode);

/* Call this before the reply to a GETATTR that shows `data`, which may be NULL. If it returns false,
 * poll and call it again. Otherwise the kernel has the size once the inode's page_drops have ended. */
bool replay_correct_size(const struct op *op, struct knode *knode);

#endif
