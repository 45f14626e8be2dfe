/* File locks that hold between hosts: those that this mount has, waits for, and may lose. */
#ifndef FUSE_LOCKS_H
#define FUSE_LOCKS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "client/cairn.h"
#include "lock_table.h"

/* The directory of all lock records, which listings hide. */
#define LOCKS_FOLDER ".cairn-locks"

struct locks;

/* A file's place: the hash of a key that stands for it (ops/file_lock.c). */
struct lock_id {
    uint64_t low, high;
};
struct lock_id lock_id_of(const void *key, size_t key_size);
bool lock_id_is_same(struct lock_id a, struct lock_id b);
/* The NUL-terminated key of the table, which exists while the place has locks. */
enum { LOCKS_KEY_BYTES = 64 };
void locks_key(struct lock_id id, char key[LOCKS_KEY_BYTES]);

/* A mount gives its locks up (lost_us) before others may take them (dead_us). */
struct lock_times {
    uint64_t beat_us, /* between heartbeats */
        lost_us,      /* without a confirmed heartbeat, until the locks are lost */
        dead_us,      /* without a visible heartbeat, until others take the locks */
        idle_us;      /* without locks, until the session ends */
};
extern const struct lock_times lock_times_usual;

/* `wake_at` asks for a call of locks_tick at a monotonic time. */
struct locks *locks_new(struct cairn *cairn, const struct lock_times *times,
                        void (*wake_at)(void *arg, uint64_t us), void *arg);
/* Call it after all requests have ended and before the handle is closed. Accepts NULL. */
void locks_free(struct locks *locks);

struct lock_wish {
    struct lock_id file;
    struct lock lock; /* session: filled in */
    enum { LOCK_TAKE, LOCK_RELEASE, LOCK_TEST } verb;
    bool waits;
};
/* EAGAIN: another owner has a conflicting lock, which is *lock. ENOLCK: the user or the table cannot
 * have more locks. EDEADLK: processes of this mount would wait for each other. EINTR: see below. */
typedef void (*lock_done)(void *arg, int error, const struct lock *lock);
/* May call `done` before it returns. A release is retried until it succeeds, so `done` may be NULL. */
void locks_ask(struct locks *locks, const struct lock_wish *wish, lock_done done, void *arg);
/* Ends a wait for another owner's lock with EINTR. */
void locks_interrupt(struct locks *locks, const void *arg);

/* How many locks an owner on this mount has on the file; all owners if it is 0. */
size_t locks_count(const struct locks *locks, struct lock_id file, uint64_t owner);
/* Whether two locks of this mount have the same owner and a byte in common. */
bool lock_overlaps_own(const struct lock *a, const struct lock *b);
/* Whether the owner already has a lock in the range that it asks for. */
bool locks_holds_part(const struct locks *locks, const struct lock_wish *wish);
/* Keeps the tickets of all locked files (client/file_access.h). */
void locks_keep_access(const struct locks *locks);
/* Rises when locks are lost. A lock from an earlier generation is no longer held. */
uint32_t locks_generation(struct locks *locks);

/* Does what is due, and returns when the next call is due (monotonic; UINT64_MAX: never). */
uint64_t locks_tick(struct locks *locks, uint64_t now_us);
/* Ends the session before the mount ends. Returns true while requests are in flight. */
bool locks_finish(struct locks *locks);

#endif
