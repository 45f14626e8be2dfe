/* What an open file description has to do with locks. It gets this with its first lock request. */
#ifndef FUSE_LOCKER_H
#define FUSE_LOCKER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct locker {
    unsigned requests; /* that are not answered yet */
    bool has_shared_flock;
    bool has_several_owners;  /* of byte-range locks, ever */
    uint64_t serial;          /* the owner of its flock lock */
    uint32_t lock_generation; /* 0: it holds no lock */
    uint64_t lock_owner;      /* of its latest byte-range lock; 0: it has never had one */
    uint64_t *range_owners;   /* those whose latest byte-range lock on the file came through it */
    size_t range_owner_count;
};

#endif
