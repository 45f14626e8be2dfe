/* The unstored changes of processes that have lost a lock (op/fence.h). */
#ifndef FUSE_FORMER_H
#define FUSE_FORMER_H

#include "fuse/op/op.h"

/* Call it before the thread changes the inode's data. If the change must wait, also set the
 * operation's `changing`. */
void former_note_writer(struct mount *mount, struct inode *inode, pid_t thread);

/* Saves and drops the unstored changes of former holders. Returns true while a request for one of
 * their files has not ended. */
bool former_sweep(struct mount *mount);

/* Whether a file that the tenure's holders have changed is closed, but not stored yet. */
bool former_has_unstored(struct mount *mount, const struct tenure *tenure);

/* A fence_opener_test. */
bool former_is_opener(struct mount *mount, const struct shown_numbers *shown, pid_t pid);

#endif
