/* Reading and changing the record of an inode, never that of a file which took its name. */
#ifndef FUSE_REFRESH_H
#define FUSE_REFRESH_H

#include "dir_name.h"

/* Embed it in an operation's zeroed state. */
struct refresh {
    struct inode *inode; /* set by the caller; the kernel holds it */
    uint64_t changed_version; /* the version that op_change_inode has replaced; 0: unknown */
    uint64_t written_version; /* the version that it has made; 0: unknown */
    /* Private. */
    struct name name;
    struct cairn_attributes set;
    struct cairn_meta result;
    uint64_t modified_us;
    op_step refreshed, changed;
    unsigned attempts;
    bool is_strict;
};

/* Makes inode->meta current. Open files and directories are followed to their new names. A closed
 * file is rebound to the file that has its name (inode.c). The error is ENOENT if the file is gone,
 * and ESTALE if it is no longer under its name. */
void op_refresh_inode(struct op *op, struct refresh *refresh, op_step step);
/* Sets attributes, with the same errors; inode->meta has the result. An implicit directory gets a
 * marker. If `is_strict`, the record must still be inode->meta, or the error is EAGAIN. */
void op_change_inode(struct op *op, struct refresh *refresh, const struct cairn_attributes *set,
                     bool is_strict, op_step step);

#endif
