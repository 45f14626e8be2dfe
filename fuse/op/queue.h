/* The type of a wait queue, for headers that embed one. Its functions are in op.h. */
#ifndef FUSE_QUEUE_H
#define FUSE_QUEUE_H

/* Operations that wait for the same event, in order of arrival. A zeroed queue is empty. */
struct op_queue {
    struct op *first;
};

#endif
