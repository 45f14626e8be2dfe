/* The state that the open files of one mount share. */
#ifndef FUSE_POOL_H
#define FUSE_POOL_H

#include "base/list.h"
#include "buffer.h"

/* writeback.c */
struct writeback {
    bool is_on;
    struct list turns, losses;
    unsigned store_count, loss_count;
    uint64_t store_bytes;
};

struct data_pool {
    struct list all; /* struct data */
    struct buffer_budget budget;
    uint64_t last_serial;
    struct list pauses;        /* struct file_pause */
    uint64_t due_us;           /* no file is due for a commit earlier; monotonic */
    uint64_t check_us;         /* when open files are checked for renames; 0: none is open */
    unsigned background_count; /* commits that no operation waits for */
    struct writeback writeback;
};

void data_pool_init(struct data_pool *pool);

#endif
