/* File locks that hold between hosts: what this mount has, waits for and may lose. */
#ifndef FUSE_LOCKS_H
#define FUSE_LOCKS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "client/cairn.h"
#include "lock_table.h"

/* Where all of it stands: hidden from the listing of the top. */
#define LOCKS_FOLDER ".cairn-locks"

struct locks;

/* Which file: a hash of a key that stands for it (lock_place.c). */
struct lock_id {
    uint64_t low, high;
};
struct lock_id lock_id_of(const void *key, size_t key_size);
bool lock_id_is_same(struct lock_id a, struct lock_id b);
/* The key of the record that exists while somebody has a lock there; it ends in NUL. */
enum { LOCKS_KEY_BYTES = 64 };
void locks_key(struct lock_id id, char key[LOCKS_KEY_BYTES]);

/* How long things take, µs. A mount that can't say that it lives gives its locks up before others may take them. */
struct lock_times {
    uint64_t beat_us, /* between two signs of life */
        lost_us,      /* without one that was confirmed: the locks are lost */
        dead_us,      /* without one that is seen: others take them */
        idle_us;      /* without locks: no signs any more */
};
extern const struct lock_times lock_times_usual;

/* wake_at: locks_tick has something to do then (monotonic). */
struct locks *locks_new(struct cairn *cairn, const struct lock_times *times,
                        void (*wake_at)(void *arg, uint64_t us), void *arg);
/* Before the handle is closed, and after its requests have ended. NULL allowed. */
void locks_free(struct locks *locks);

struct lock_wish {
    struct lock_id file;
    struct lock lock; /* session: filled in */
    enum { LOCK_TAKE, LOCK_RELEASE, LOCK_TEST } verb;
    bool waits;
};
/* error: EAGAIN: somebody else has it; *lock is his then, for LOCK_TEST. ENOLCK: there can't be locks. EINTR: see below.
 * EDEADLK: programs of this mount would wait for each other's fcntl locks. */
typedef void (*lock_done)(void *arg, int error, const struct lock *lock);
/* Calls back, perhaps before it returns. What is to be released will be, whatever the answer: done may be NULL. */
void locks_ask(struct locks *locks, const struct lock_wish *wish, lock_done done, void *arg);
/* The caller got a signal: if he waits for somebody else's lock, done comes at once with EINTR. */
void locks_interrupt(struct locks *locks, const void *arg);

/* How many locks this mount has on a file; owner 0: all together. */
size_t locks_count(const struct locks *locks, struct lock_id file, uint64_t owner);
/* Keeps the tickets of all locked files (client/file_access.h). */
void locks_keep_access(const struct locks *locks);
/* Rises when locks were lost: who got his lock in an earlier one has none any more. */
uint32_t locks_generation(struct locks *locks);

/* Goes on with what waits; returns when the next is due (monotonic, UINT64_MAX: nothing is). */
uint64_t locks_tick(struct locks *locks, uint64_t now_us);
/* The mount ends: others needn't wait until it counts as dead. True while something is under way. */
bool locks_finish(struct locks *locks);

#endif
