/* Finds the key under which the cluster has a file's locks. */
#ifndef FUSE_LOCK_PLACE_H
#define FUSE_LOCK_PLACE_H

#include "data.h"
#include "fuse/lock/locks.h"
#include "fuse/names/locate.h"

/* The beginning of the state of an operation that needs a place. */
struct placing {
    struct op op;
    struct inode *inode;
    struct data *data;       /* a reference */
    struct lock_place place; /* the result */
    /* Private. */
    struct locate locate;
    op_step placed;
    unsigned attempts; /* to give the file a number */
    uint32_t number;   /* drawn last */
    bool may_give_number;
    bool is_number_taken; /* the one that is derived from the file id */
    bool is_mark_stored;
};

/* A place with is_by_key must be found again once the lock is stored. While the mount holds a lock
 * on the inode, the result is that lock's place, and no request is needed. */
void op_find_lock_place(struct placing *self, bool may_give_number, op_step placed);
/* For any other place, once the lock is stored. Fails with ENOLCK if another host may be using
 * another place for the file. */
void op_confirm_lock_place(struct placing *self, op_step confirmed);

#endif
