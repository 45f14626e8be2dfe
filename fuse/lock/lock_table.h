/* The locks on one file, as all mounts share them: in memory, and as text. Pure functions. */
#ifndef FUSE_LOCK_TABLE_H
#define FUSE_LOCK_TABLE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* A lock that is held or requested. */
struct lock {
    uint64_t session;     /* the mount's (locks.h) */
    uint64_t owner;       /* the kernel's id of the process, or of the description */
    uint64_t first, last; /* bytes, both included; UINT64_MAX: to the end of the file */
    int32_t pid;          /* on the mount's host */
    bool is_write;        /* excludes all others; else only writers */
    bool is_flock;        /* flock(2) and fcntl(2) locks never conflict, as on a disk */
};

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

/* The first conflicting lock of another owner, or NULL. */
const struct lock *lock_table_find(const struct lock_table *table, const struct lock *wanted);
/* Locks or unlocks the range for its owner. Returns false if nothing changed. */
bool lock_table_set(struct lock_table *table, const struct lock *lock, bool is_unlock);
/* Removes the locks of one owner in a session, or of all its owners if `owner` is 0. */
void lock_table_drop(struct lock_table *table, uint64_t session, uint64_t owner);
/* Counts the same locks. */
size_t lock_table_count(const struct lock_table *table, uint64_t session, uint64_t owner);

#endif
