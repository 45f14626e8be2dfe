/* Which closes store a file. custody.c has the rules. */
#ifndef FUSE_CUSTODY_H
#define FUSE_CUSTODY_H

#include "description.h"

/* This thread has written through a descriptor of the description. */
void custody_note_write(struct description *description, pid_t thread);
/* This thread closes one. Returns whether that close must store the file. */
bool custody_note_close(struct description *description, pid_t thread);

#endif
