/* Finds out whether another mount owns a file, before this one changes, moves or removes it.
 * owners.c has the rule; shm/ says how a mount becomes an owner. */
#ifndef FUSE_OWNERS_H
#define FUSE_OWNERS_H

#include "fuse/names/dir_name.h"
#include "link_tag.h"
#include "locks.h"

/* The locks that count as a sign of an owner, and those that count for each kind of call. */
enum owner_scope {
    OWNER_BY_EXCLUSIVE = 1 << 0, /* SQLite's exclusive lock on the file's database */
    OWNER_BY_RESERVED = 1 << 1,  /* also its reserved lock, under which it writes the journal */
    OWNER_BY_REGION = 1 << 2,
    OWNER_BY_LOG = 1 << 3,
    OWNER_BY_SELF = 1 << 4, /* also if this mount has the lock */
    OWNER_BY_SQLITE = OWNER_BY_EXCLUSIVE | OWNER_BY_RESERVED,

    OWNER_FOR_CHANGE = OWNER_BY_SQLITE | OWNER_BY_REGION | OWNER_BY_LOG,
    OWNER_FOR_O_RDWR = OWNER_BY_REGION, /* SQLite opens its files before it asks for a lock */
    /* SQLite may close a journal after another host has begun the next transaction. */
    OWNER_FOR_LOCKED_STORE = OWNER_BY_EXCLUSIVE | OWNER_BY_LOG,
    OWNER_FOR_STORE = OWNER_FOR_LOCKED_STORE | OWNER_BY_REGION,
    OWNER_FOR_JOURNAL_LINK = OWNER_BY_SQLITE | OWNER_BY_SELF,
};

struct owner_name {
    const struct cairn_meta *directory; /* its marker, or NULL */
    bool has_other_links;               /* the file outlives this name */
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

/* Where a mount locks its regions (shm/region.c) and its logs (shm/database.c). */
void owner_region_place(struct cairn *cairn, uint64_t file_id, uint32_t number,
                        struct lock_place *out);
/* Whether a local process has SQLite's exclusive lock on the inode, which may be NULL. */
bool owner_is_exclusive_here(const struct inode *inode);

/* False for ordinary files, which need no check. */
bool owner_is_possible(struct span key, const struct cairn_meta *meta);
/* Adds a file whose name is to go. `path` is that name in the mount, and is copied. */
void owner_check_add(struct owner_check *self, struct mount *mount, struct span key,
                     const struct cairn_meta *meta, const char *path, struct owner_name name);
/* The same for the file that was found under the name, if any. */
void owner_check_add_name(struct owner_check *self, struct mount *mount, const struct name *name);
/* Adds a file whose bytes are to change. */
void owner_check_add_inode(struct owner_check *self, struct mount *mount, const struct inode *inode,
                           enum owner_scope scope);
/* Adds a file that is about to get a hard link, if that would hide its owner. */
void owner_check_add_link(struct owner_check *self, struct mount *mount, const struct inode *inode);

/* `done` gets 0 if no other mount owns any of the files. ETXTBSY means that one does, and the log
 * then names it. After EAGAIN, start the check again a moment later. */
void owner_check_start(struct owner_check *self, struct locks *locks, uint32_t timeout_ms,
                       void (*done)(void *arg, int error), void *arg);
/* The same as a wait of an operation, without EAGAIN. */
void op_await_unowned(struct op *op, struct owner_check *self, struct locks *locks, op_step step);

#endif
