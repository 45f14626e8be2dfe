/* Folders that are listed one after the other: read together, ahead of the process that lists them. */
#ifndef FUSE_WALK_H
#define FUSE_WALK_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "fsformat/mapping.h"
#include "fuse/ops/tree.h"

struct mount;
struct op;

/* A stretch of keys in order, without values, as they were when it was read. */
struct walk_part {
    unsigned references;
    struct tree tree;
    uint64_t began_us;
    bool is_ready, has_failed;
    size_t most; /* keys that it may have; with fewer it goes to the end of what begins with */
    size_t prefix_size; /* so much of `from`, behind which it begins */
    size_t from_size;
    uint8_t from[CAIRN_KEY_BYTES_MAX + 1];
};

/* Processes that are looked after at a time, and folders that this mount has changed since a part was begun: more, and it isn't used. */
enum { WALKERS_MAX = 4, WALK_CHANGED_MAX = 64 };

struct walker {
    pid_t process; /* 0: none */
    uint64_t listed_us, pause_until_us;
    size_t folder_size; /* the path of the folder that it listed last */
    char *folder;
    size_t most; /* entries that its next part may have */
    struct walk_part *part;
    size_t changed_count;
    uint64_t changed[WALK_CHANGED_MAX]; /* hashes of paths */
};

/* The operation begins to list op->inode. True: its keys are being read, and `again` follows. Else *part has them (a reference, for
 * walk_part_unref), or is NULL: then it is listed as ever. */
bool walk_wait(struct op *op, void (*again)(struct op *op, int error), struct walk_part **part);
/* Reads up to `most` keys from a folder on, to the end of what stands below its parent: a reference. NULL: there is no such way, or no memory. */
struct walk_part *walk_part_read(struct cairn *cairn, const struct mapping *mapping,
                                 const char *path, size_t path_size, size_t most);
/* Whether it says all that stands below the target, and its value; once it is_ready. */
bool walk_part_covers(const struct walk_part *part, const struct mapping_target *target);
/* The first key that is `key` or follows it; where none is left: the count. */
size_t walk_part_find(const struct walk_part *part, const void *key, size_t key_size);
/* NULL allowed. */
void walk_part_unref(struct walk_part *part);

/* This mount has changed something of the name, or names have moved (path NULL): what was read before doesn't show it. */
void walk_note_change(struct mount *mount, const char *path, size_t path_size);

#endif
