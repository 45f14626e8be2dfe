/* Who has locked what of one file, as all mounts share it: entries in memory, and as text. Pure functions. */
#ifndef FUSE_LOCK_TABLE_H
#define FUSE_LOCK_TABLE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* A lock, or what somebody wants to have. */
struct lock {
    uint64_t session; /* the mount's (locks.h) */
    uint64_t owner;   /* the kernel's name of the program, or of the descriptor */
    uint64_t first, last; /* bytes, both included; UINT64_MAX: whatever comes behind */
    int32_t pid;          /* on the mount's host */
    bool is_write;        /* keeps everybody else out; else only writers */
    bool is_flock;        /* flock(2) and fcntl(2) don't see each other, as on a disk */
};

enum { LOCK_TABLE_MAX = 10000 };

struct lock_table {
    struct lock *locks;
    size_t count, capacity;
};

void lock_table_fini(struct lock_table *table);
/* False: malformed, and the table is empty. */
bool lock_table_parse(struct lock_table *table, const char *text, size_t size);
/* A line for each lock; to be freed. */
char *lock_table_print(const struct lock_table *table, size_t *size);
void lock_table_copy(struct lock_table *to, const struct lock_table *from);

/* The first lock of somebody else that keeps this one out; NULL: it can be had. */
const struct lock *lock_table_find(const struct lock_table *table, const struct lock *wanted);
/* The owner's locks become what he says: `lock` in its range, or none there (is_unlock). False: they were so already. */
bool lock_table_set(struct lock_table *table, const struct lock *lock, bool is_unlock);
/* Takes out all of a session, or of one of its owners (0: all). */
void lock_table_drop(struct lock_table *table, uint64_t session, uint64_t owner);
/* How many the session has; owner 0: all together. */
size_t lock_table_count(const struct lock_table *table, uint64_t session, uint64_t owner);

#endif
