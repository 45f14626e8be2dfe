/* The records that a name stands for, in memory, and the writes that move them to another name. */
#ifndef FUSE_TREE_H
#define FUSE_TREE_H

#include <errno.h>

#include "base/bytes.h"
#include "fsformat/mapping.h"
#include "fuse/lock/owners.h"

enum {
    /* Each key takes two writes, and a cluster of one partition accepts 400,000 (txn/stage.c). */
    TREE_KEYS_MAX = 120000,
    TREE_BYTES_MAX = 64 << 20, /* of keys and values */
    TREE_TOO_MANY_BYTES = E2BIG, /* an errno that never reaches the kernel */
    PLAN_SPARE_WRITES = 2,
};

/* Zeroed: empty. */
struct tree {
    struct mapping_target base; /* the name's key, with which all keys begin */
    struct tree_item **items;   /* in key order */
    size_t count, capacity, size;
    bool is_implicit;          /* a directory whose marker was made up */
    bool is_contended;         /* set by the caller: an earlier attempt to move it has failed */
    struct cairn_range *range; /* of a directory: the condition that nothing below it changed */
    struct cairn_scan *scan;
};

void tree_reset(struct tree *tree, const struct mapping_target *base);
void tree_fini(struct tree *tree);
/* Adds the record of the name's own key. Call it first. Returns 0 or an errno. */
int tree_add_value(struct tree *tree, const struct cairn_meta *meta, const void *value,
                   size_t size);
/* Adds everything below the name, and sets `range`. The error is EFBIG for too many keys, or
 * TREE_TOO_MANY_BYTES. With `is_absent`, nothing is read and the range requires that there are no
 * keys. */
void op_read_tree(struct op *op, struct tree *tree, bool is_absent, op_step step);
/* The id of the directory that was read; 0 if it has no marker. */
uint64_t tree_directory_id(const struct tree *tree);

/* Adds the files of a directory, which has this path, to the check. */
void tree_check_owners(const struct tree *tree, struct mount *mount,
                       const struct mapping_path *path, struct owner_check *check);

/* The next open file that a hard link in the tree leads to, or NULL. Start with *cursor 0. */
struct inode *tree_next_open_link(const struct tree *tree, struct mount *mount, size_t *cursor);
/* Logs and returns EIO if a file in the tree, which has this path, has lost bytes. Otherwise 0. */
int tree_check_damage(const struct tree *tree, struct mount *mount,
                      const struct mapping_path *path);

/* Asks other mounts to stay out of the tree's directories and busy files (meta_yield_mark).
 * `marked` gets their keys in place of its contents. */
void op_ask_to_yield(struct op *op, const struct tree *tree, struct buf *marked,
                     op_outcome outcome);
/* Removes those marks in the background. If that fails, they expire. */
void tree_withdraw_marks(struct op *op, const struct buf *marked);

struct plan {
    struct cairn_request *writes; /* with room for PLAN_SPARE_WRITES more */
    struct cairn_move *moves;
    size_t write_count, move_count;
    /* Private. */
    const struct mount *mount;
    struct cairn_result *replaced;
    uint8_t *keys, *next_key;
};

/* Plans a rename or an exchange. The first two writes are for the first record. The plan points
 * into both trees. Returns 0 or an errno; call plan_fini in either case. */
int plan_init(struct plan *plan, const struct mount *mount, const struct tree *from,
              const struct tree *to, bool is_exchange);
void plan_fini(struct plan *plan);

#endif
