/* Stores what this mount's programs have written below a directory, before a snapshot of it. */
#ifndef FUSE_PAST_FLUSH_H
#define FUSE_PAST_FLUSH_H

#include "past_inode.h"

/* A zeroed struct is empty. */
struct past_flush {
    struct data **files; /* references */
    size_t count, next;
};

/* Notes the open files that have unstored writes now. Files that are opened later are not waited
 * for, so a busy directory cannot delay the snapshot for ever. */
void past_flush_init(struct past_flush *flush, struct mount *mount,
                     const struct past_inode *directory);
/* Starts to store the next file, and then runs `step`. Returns false if none is left. */
bool past_flush_next(struct past_flush *flush, struct op *op, op_step step);
void past_flush_fini(struct past_flush *flush);

#endif
