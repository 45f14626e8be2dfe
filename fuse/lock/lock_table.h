/* The locks on one file, as all mounts share them: in memory, and as text. Pure functions. */
#ifndef FUSE_LOCK_TABLE_H
#define FUSE_LOCK_TABLE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* A lock that is held or requested. */
struct lock {
    uint64_t session;     /* the mount's (lock_session.h) */
    uint64_t owner;       /* the kernel's id of the process, or of the description */
    uint64_t first, last; /* bytes, both included; UINT64_MAX: to the end of the file */
    int32_t pid;          /* on the mount's host */
    bool is_write;        /* excludes all others; else only writers */
    bool is_flock;        /* flock(2) and fcntl(2) locks never conflict, as on a disk */
    const void *via;      /* the locker through which this mount has granted it; not stored */
};

/* The upper half of `owner` for a lock that the mount holds itself. Such a lock conflicts only with
 * other mounts' locks. */
#define LOCK_OWNER_MOUNT ((uint64_t)0xffffffff << 32)

static inline bool lock_is_mounts(const struct lock *lock)
{
    return lock->owner >= LOCK_OWNER_MOUNT;
}

enum { LOCK_TABLE_MAX = 10000 };

struct lock_table {
    struct lock *locks;
    size_t count, capacity;
};

void lock_table_fini(struct lock_table *table);
/* Returns false, with an empty table, if the text is malformed. */
bool lock_table_parse(struct lock_table *table, const char *text, size_t size);
/* The caller frees the text. */
char *lock_table_print(const struct lock_table *table, size_t *size);
void lock_table_copy(struct lock_table *to, const struct lock_table *from);

void lock_table_add(struct lock_table *table, const struct lock *lock);
/* Sorts the locks of one session, forgets their `via`, and joins those that are then alike. */
void lock_table_normalize(struct lock_table *table);
/* Whether each byte that is locked in `part` is locked in `whole`, by the same owner and at least
 * as strongly. Both tables are normalized. */
bool lock_table_covers(const struct lock_table *whole, const struct lock_table *part);

bool lock_is_of_owner(const struct lock *a, const struct lock *b);
/* Whether the two are of one family and have a byte in common. */
bool lock_overlaps(const struct lock *a, const struct lock *b);
/* Whether the two could not be held at once by different owners. */
bool lock_excludes(const struct lock *a, const struct lock *b);

/* The first conflicting lock of another owner, or NULL. */
const struct lock *lock_table_find(const struct lock_table *table, const struct lock *wanted);
/* Locks or unlocks the range for its owner. */
void lock_table_set(struct lock_table *table, const struct lock *lock, bool is_unlock);
/* Removes the locks with this `via`. */
void lock_table_drop(struct lock_table *table, const void *via);

#endif
