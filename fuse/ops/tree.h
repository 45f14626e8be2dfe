/* All that stands below a key, read into memory: what a folder takes along to its new name. */
#ifndef FUSE_TREE_H
#define FUSE_TREE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "client/cairn.h"

enum {
    TREE_KEYS_MAX = 32768,
    TREE_BYTES_MAX = 64 << 20, /* of keys and values */
    /* Of a value in a transaction: what is packed around it has to fit, too. */
    TREE_VALUE_MAX = CAIRN_VALUE_BYTES_MAX - 1024,
};

struct tree_item {
    struct cairn_meta meta;
    size_t key_size, value_size;
    uint8_t bytes[]; /* the key, then the value */
};

/* Zeroed: empty. */
struct tree {
    struct tree_item **items; /* in the order of keys */
    size_t count, capacity, size;
    struct cairn_scan *scan;
    void (*done)(void *arg, int error);
    void *arg;
};

/* Drops what was there. done may be called before it returns; error: EXDEV when it is too much, or another errno. Without an
 * answer for as long as the handle waits: EIO. */
void tree_read(struct tree *tree, struct cairn *cairn, const void *prefix, size_t prefix_size,
               void (*done)(void *arg, int error), void *arg);
/* The same for any scan. */
void tree_scan(struct tree *tree, struct cairn *cairn, const struct cairn_scan_options *options,
               void (*done)(void *arg, int error), void *arg);
/* Copies one more entry. 0, EXDEV, ENOMEM. */
int tree_add(struct tree *tree, const struct cairn_entry *entry);
/* Ends it: done comes at once, with EINTR. Nothing happens when it isn't running. */
void tree_cancel(struct tree *tree);
void tree_fini(struct tree *tree);

#endif
