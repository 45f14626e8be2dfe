/* The value that a repeated open falls back on if its file is replaced again (spare_value.c). */
#ifndef FUSE_SPARE_VALUE_H
#define FUSE_SPARE_VALUE_H

#include "fuse/names/dir_name.h"

/* Zero it before its first use, and end with spare_fetch_clear. All members are private. */
struct spare_fetch {
    char key[CAIRN_KEY_BYTES_MAX];
    size_t key_size;
    uint64_t id; /* of the file in `result`; 0: none */
    struct cairn_result result;
    unsigned count;
    op_step again;
};

/* For the lookup of an open that the kernel will not repeat again. Returns true if it has begun to
 * read the file that was found. `again` must then find the name again, and repeat this call. */
bool spare_value_fetch(struct op *op, struct spare_fetch *fetch, const struct name *name,
                       op_step again);
void spare_fetch_clear(struct spare_fetch *fetch);
/* For every lookup that finds an inode; `fetch` may be NULL. Replaces the caller's value for that
 * inode by what was read. The kernel gets no timeout meanwhile, so a caller that has a value has
 * found the inode in its present call. */
void spare_value_keep(struct op *op, struct spare_fetch *fetch, struct inode *inode);

/* Moves the caller's value for the inode to *out, or returns false. Free it with cairn_result_free. */
bool spare_value_take(struct op *op, const struct inode *inode, struct cairn_result *out);
/* Frees the values of callers that have not come back. */
void spare_value_tick(struct mount *mount, uint64_t now_us);

#endif
