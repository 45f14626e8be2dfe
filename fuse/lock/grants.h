/* The locks on one file that this mount has granted to its processes. No cluster is involved. */
#ifndef FUSE_GRANTS_H
#define FUSE_GRANTS_H

#include "lock_table.h"
#include "locker.h"

/* An owner has locked through this locker, and has had some lock ever since. */
struct tie {
    struct locker *locker;
    struct lock owner; /* only `session`, `owner` and `is_flock` count */
};

struct grants {
    struct lock_object *object;
    void (*changed)(struct lock_object *object, struct locker *locker);
    struct lock_table table; /* each lock has its `via` */
    struct tie *ties;        /* the latest last */
    size_t tie_count;
};

void grants_fini(struct grants *grants);

/* These four bring all lockers up to date, and then call `changed` for each. */

void grants_take(struct grants *grants, struct locker *locker, const struct lock *lock);
void grants_release(struct grants *grants, const struct lock *range);
/* The description is gone, so each process that has locked through it has closed it at some time.
 * That has ended the locks that the process had then, but the kernel does not report the close of a
 * read-only descriptor. These locks are certainly older than that close: those that were taken
 * through this locker, and all locks of an owner that has used no other locker since. */
void grants_close(struct grants *grants, struct locker *locker);
void grants_lose(struct grants *grants);

/* The first lock of the range's owner within the range, or NULL. With `is_write`, only write locks
 * count. `range->session` is ignored. */
const struct lock *grants_find_own(const struct grants *grants, const struct lock *range,
                                   bool is_write);

#endif
