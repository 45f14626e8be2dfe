/* A wait queue of operations, for structs that embed one. op.h has its functions. */
#ifndef FUSE_OP_QUEUE_H
#define FUSE_OP_QUEUE_H

/* Operations that wait for the same event, in order of arrival. A zeroed queue is empty. */
struct op_queue {
    struct op *first;
};

#endif
