/* Holds back the requests of open files while this mount changes their keys. */
#ifndef FUSE_PAUSE_H
#define FUSE_PAUSE_H

#include "data.h"

/* Zeroed: nothing is paused. */
struct file_pause {
    struct list link;    /* in the pool */
    struct inode *inode; /* a reference */
    struct data *data;   /* a reference, while it is committed */
    uint64_t cursor, serial; /* the first and last entry of the backlog that are left */
    struct op *op;
    op_step step;
    struct op_queue idle;
    bool is_holding;
    bool is_for_closed; /* file_store_closed */
};

/* Stores the file, and the closed files at or below the inode. Then
 * waits until no request for any file there is in flight, and holds new ones back until
 * file_resume. An operation may have several pauses, but must begin them one after the other. */
void file_pause(struct op *op, struct file_pause *pause, struct inode *inode, op_step step);
/* Only stores the closed files, and holds nothing back. It needs a file_resume too. */
void file_store_closed(struct op *op, struct file_pause *pause, struct inode *inode, op_step step);
void file_resume(struct mount *mount, struct file_pause *pause);
/* Whether some pause holds the file's requests back. */
bool pause_covers(const struct data *data);

#endif
