/* Which closes store a file, and whether it is finished then. custody.c has the rules. */
#ifndef FUSE_CUSTODY_H
#define FUSE_CUSTODY_H

#include "description.h"

/* This thread has written through a descriptor of the description. */
void custody_note_write(struct description *description, pid_t thread);
/* This thread closes one. Returns whether that close must store the file. */
bool custody_note_close(struct description *description, pid_t thread);
/* It is synced, unlocked or released, so what it has made counts as complete. */
void custody_finish(struct description *description);
/* Whether a store now would come before the close of the file's writer. */
bool custody_is_unfinished(const struct data *data);

#endif
