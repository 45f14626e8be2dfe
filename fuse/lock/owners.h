/* Finds out whether another mount owns a file, before this one changes, moves or removes it.
 * owners.c has the rule; shm/ says how a mount becomes an owner. */
#ifndef FUSE_OWNERS_H
#define FUSE_OWNERS_H

#include "fuse/names/dir_name.h"
#include "locks.h"

/* The bytes of a database that SQLite locks (https://sqlite.org/fileformat.html, section 1.4). */
enum {
    PENDING_BYTE = 0x40000000,
    SHARED_FIRST = PENDING_BYTE + 2,
    SHARED_LAST = SHARED_FIRST + 509,
};

enum owner_scope {
    OWNER_OF_ANY,
    OWNER_OF_REGION, /* SQLite opens its files for writing before it asks for a lock */
};

/* It starts as zeroes, and is empty again after each result except EAGAIN. */
struct owner_check {
    size_t count; /* 0: none of the files can have an owner, which took no request to know */
    /* Private. */
    struct owner_query *queries;
    size_t capacity, next, in_flight;
    struct locks *locks;
    uint64_t since_us; /* monotonic: when it was first started */
    uint32_t timeout_ms;
    int error;
    void (*done)(void *arg, int error);
    void *arg;
    op_step step;
};

/* Where a mount locks a file that it has as a region (shm/region.c). */
void owner_region_place(struct cairn *cairn, uint64_t file_id, uint32_t number,
                        struct lock_place *out);
/* Whether this mount has SQLite's exclusive lock on the inode, which may be NULL. */
bool owner_is_exclusive_here(const struct inode *inode);

/* False for ordinary files, which need no check. */
bool owner_is_possible(struct span key, const struct cairn_meta *meta);
/* Adds the file with this key and record. `path` is its name in the mount, and is copied. */
void owner_check_add(struct owner_check *self, struct mount *mount, struct span key,
                     const struct cairn_meta *meta, const char *path, enum owner_scope scope);
/* The same for the file that was found under the name, if any. */
void owner_check_add_name(struct owner_check *self, struct mount *mount, const struct name *name);
void owner_check_add_inode(struct owner_check *self, struct mount *mount, const struct inode *inode,
                           enum owner_scope scope);

/* `done` gets 0 if no other mount owns any of the files. ETXTBSY means that one does, and the log
 * then names it. After EAGAIN, start the check again a moment later. */
void owner_check_start(struct owner_check *self, struct locks *locks, uint32_t timeout_ms,
                       void (*done)(void *arg, int error), void *arg);
/* The same as a wait of an operation, without EAGAIN. */
void op_await_unowned(struct op *op, struct owner_check *self, struct locks *locks, op_step step);

#endif
