/* The process that opened a file. */
#ifndef FUSE_OPENER_H
#define FUSE_OPENER_H

#include "fuse/op/creator.h"
#include "fuse/op/op.h"

struct data;

struct opener {
    struct creator process; /* `mode` is unused */
    /* The rights by which the kernel has allowed the open. */
    mode_t mode;
    uid_t uid;
    gid_t gid;
    struct label label; /* of all changes through its description */
};

/* The caller of the operation, which has opened the file with this record. If it creates or
 * truncates the file, it is recorded as a writer (former.h). */
struct opener opener_of(struct op *op, int flags, struct inode *inode,
                        const struct cairn_meta *checked);

/* Whether it may also open the file whose record the data has now. */
bool opener_may_open(const struct opener *opener, const struct data *data);

/* The new file has changes by this opener, which has no description of it any more. */
void openers_note_absent(struct data *data, const struct opener *opener);
/* Those changes are stored or dropped. */
void openers_clear_absent(struct data *data);

/* Whether all processes that have the new file open, or have unstored changes in it, may open
 * the file that has this record. */
bool openers_may_follow(const struct data *data, const struct cairn_meta *first);

#endif
