/* Keeps a directory in existence when its last entry is removed or renamed away. */
#ifndef FUSE_PARENT_H
#define FUSE_PARENT_H

#include "fuse/names/dir_name.h"

struct parent {
    /* The key that goes is the file "%E", the last one: it must become the marker instead. */
    bool needs_marker;
    /* Private. */
    const struct name *name;
    struct mapping_target marker;
    struct probe probe;
    op_step step;
};

/* Call it before the name goes. It sends nothing if the directory has a marker. */
void op_keep_parent(struct op *op, struct parent *parent, const struct name *name, op_step step);
/* Turns the DELETE of the name's key into the put of a marker, if that is needed. */
void parent_adjust(const struct parent *parent, const struct mount *mount,
                   struct cairn_request *deletion);
/* Call it after the name has gone. */
void parent_left(struct op *op, const struct name *name);

#endif
