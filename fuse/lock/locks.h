/* File locks that hold between hosts: those that this mount has, waits for, and may lose.
 * docs/internals/safety.md#file-locks explains why a lock has one holder.
 *
 * An uncontended flock takes these steps:
 *
 *   1. file/lock_place.c finds the file's *place*, which gives the key of its lock table.
 *   2. The request joins the queue of that place's *lock object*, and is served (queue.c).
 *   3. The object writes a table that has the lock, on the condition that there was none
 *      (object.c).
 *   4. The handler reloads the file (ops/file_lock.c).
 *   5. If the mount's *session* is confirmed (lock_session.c), the lock is granted and the kernel
 *      gets its reply.
 *
 * A file's table is the key .cairn-locks/HASH/. A mount's session is .cairn-locks/mount-NUMBER/,
 * and has its host and pid. A line of a table counts only while the record of its session exists.
 * A waiter's line names the session `ffffffffffffffff`, which never exists. */
#ifndef FUSE_LOCKS_H
#define FUSE_LOCKS_H

#include "base/list.h"
#include "lock_table.h"
#include "locker.h"
#include "lock_session.h"

/* The directory of all lock records, which listings hide. */
#define LOCKS_FOLDER ".cairn-locks"

struct locks;

/* Where the cluster has the locks of a file (file/lock_place.c). */
struct lock_place {
    char table[INTERNAL_KEY_BYTES]; /* the NUL-terminated key of the table */
    bool is_by_key;                 /* derived from the file's name, and not from its number */
    bool is_local;                  /* nothing is stored: the locks bind only this mount */
};

/* What the locks need from the rest of the mount. A hook may call the functions of this header. */
struct locks_hooks {
    /* Asks for a call of locks_tick at a monotonic time. */
    void (*wake_at)(void *arg, uint64_t us);
    /* No rival can end the session before these times. It precedes any grant that relies on it. */
    void (*confirmed)(void *arg, uint64_t until_boot_us, uint64_t until_nodes_us);
    /* The session has ended. Its lockers become LOCKER_LOST next. */
    void (*lost)(void *arg);
    /* The locker's state or its `holds` may have changed. */
    void (*changed)(void *arg, struct locker *locker);
    /* When the mount last made progress with storing files; monotonic. */
    uint64_t (*stored_us)(void *arg);
};

struct locks *locks_new(struct cairn *cairn, const struct lock_times *times,
                        const struct locks_hooks *hooks, void *arg);
/* Call it after locks_finish has returned false. Accepts NULL. */
void locks_free(struct locks *locks);
/* Does what is due, and returns when the next call is due (monotonic; UINT64_MAX: never). */
uint64_t locks_tick(struct locks *locks, uint64_t now_us);
/* Ends the session before the mount ends. Call it until it returns false. */
bool locks_finish(struct locks *locks);
/* Keeps the tickets of all locked files (client/file_access.h). */
void locks_keep_access(const struct locks *locks);

/* Logs `event` with the host of the mount that has the lock. That takes a read, so it happens at
 * most once in ten seconds for each mount. */
void locks_log_holder(struct locks *locks, const struct lock *lock, const char *event,
                      const char *path);

/* --- Requests */

enum lock_verb {
    LOCK_TAKE,
    LOCK_TEST,
    LOCK_RELEASE, /* a range of one owner */
    LOCK_CLOSE,   /* what ends with the locker's description (grants.h); ignores `lock` */
};

/* queue.c has the diagram. */
enum request_state {
    REQUEST_QUEUED,
    REQUEST_READING,
    REQUEST_BLOCKED,
    REQUEST_POLLING,
    REQUEST_CLAIMING,
    REQUEST_PREPARING,
    REQUEST_PREPARED,
    REQUEST_PUBLISHING,
};

/* The caller owns the memory, zeroes it, and fills in the first part. */
struct lock_request {
    enum lock_verb verb;
    struct locker *locker;
    struct lock lock;     /* without `session` and `via` */
    bool waits;           /* LOCK_TAKE: for other owners' locks */
    uint64_t patience_us; /* for a cluster that does not answer; UINT64_MAX: no limit */
    /* The request has the queue to itself, and must call lock_request_prepared, now or later. A new
     * holder now loads the file, and one that gives a lock up stores it. If the session is lost
     * meanwhile, a LOCK_TAKE may be prepared again. LOCK_TEST is not prepared. */
    void (*prepare)(struct lock_request *request);
    /* A release has run out of patience. It stays in the queue. */
    void (*overdue)(struct lock_request *request);
    /* The request has left the queue. A LOCK_TAKE that fails has changed nothing, except that a
     * downgrade of a suspended lock may be in force after EINTR. The errors:
     * EAGAIN   another owner has a conflicting lock, which is `obstacle`
     * EDEADLK  processes of this mount would wait for each other
     * EINTR    see lock_request_interrupt
     * EIO      the patience has run out, or the locker has lost its locks
     * ENOLCK   the user or the table cannot have more locks
     * EXDEV    the inode's locks are at another place by now; ask there */
    void (*done)(struct lock_request *request, int error);
    struct lock obstacle; /* its pid is -1 if it is on another host */

    /* Private. Times are monotonic, and 0 means none. */
    struct lock_object *object;
    struct list link;
    enum request_state state;
    int error;               /* of `prepare` */
    uint64_t exchange;       /* the object's last exchange before the present state mattered */
    uint64_t since_us;       /* its patience counts from here, or from later progress */
    uint64_t interrupted_us; /* when a signal came */
    uint64_t announce_us;    /* from here on it has a waiter's line */
    uint64_t yield_until_us; /* it lets older waiters go first until then */
};

/* Adds the request to the queue of the place. Nothing is called before locks_run or locks_tick. */
void locks_submit(struct locks *locks, const struct lock_place *place,
                  struct lock_request *request);
/* Takes all steps that are possible now. From within a callback, they follow after its return. */
void locks_run(struct locks *locks);
/* An error withdraws a LOCK_TAKE, and becomes its result. A release cannot fail here. */
void lock_request_prepared(struct lock_request *request, int error);
/* Ends a LOCK_TAKE or LOCK_TEST with EINTR: at once if it waits for another owner, and otherwise
 * after a second, unless it has ended by then. */
void lock_request_interrupt(struct lock_request *request);
/* During `prepare` of a LOCK_TAKE: whether it turns a write lock of its owner into a read lock. */
bool lock_request_downgrades(const struct lock_request *request);

/* --- Granted locks. These accept NULL for the object, except the first and the last. */

const struct lock_place *lock_object_place(const struct lock_object *object);
/* Whether the owner of `range` has a lock on any of its bytes. */
bool lock_object_has(const struct lock_object *object, const struct lock *range);
/* Whether a process has a lock of more than one byte, or a flock(2) lock. */
bool lock_object_has_wide(const struct lock_object *object);
size_t lock_object_count(const struct lock_object *object);
/* Ends all locks that this mount has granted in the object, as if the session were lost. */
void lock_object_forfeit(struct lock_object *object);

#endif
