/* Records in the ledger which files have acknowledged changes that a crash would take
 * (keeper/README.md). Without a ledger, these functions do nothing. */
#ifndef FUSE_UNSTORED_H
#define FUSE_UNSTORED_H

#include "description.h"

/* LEDGER_UNSTORED and LEDGER_UNLINK. The key is the number of a recorded inode. */
struct unstored_record {
    pid_t thread;   /* the last writer, for the log; or 0 */
    bool is_blank;  /* no bytes are at stake: the file is empty, and is stored so or not at all */
    bool is_new;    /* the cluster may not have it */
    bool has_edits; /* changes that its readers can have seen, unlike appends */
};

/* The inode's changes or version may differ from their records now. */
void unstored_touch(struct mount *mount, const struct inode *inode);
/* The same for the state of a description. */
void unstored_touch_description(const struct description *description);
/* Brings the records of the changes up to date (recovery/handles.c). */
void unstored_settle(struct mount *mount);

/* The caller's unlink is about to return before its delete is stored. */
void unstored_begin_unlink(const struct op *op, struct inode *inode);
void unstored_end_unlink(struct mount *mount, const struct inode *inode);

#endif
