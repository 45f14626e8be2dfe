/* A node's row locks, indexed by key and by owner, and the rules by which they conflict and queue.
 * The table knows nothing of replicas or time; row_locks.c decides which locks are valid.
 *
 * A request waits for the holders that it conflicts with. It passes waiters, unless one of them
 * conflicts with it and no longer waits for a holder. */
#ifndef REQUEST_LOCK_QUEUE_H
#define REQUEST_LOCK_QUEUE_H

#include "base/bytes.h"
#include "base/hashchain.h"
#include "base/list.h"

enum { LOCK_STRENGTH_MAX = 3 }; /* see RowLock in client.proto */

struct lock_row {
    struct hashchain_node node;
    struct list locks; /* in order of arrival */
    struct span key;   /* follows the struct */
};

struct lock_owner {
    struct hashchain_node node; /* its hash is the owner's id */
    struct list locks;
    bool has_moved; /* other nodes have copies of its locks */
};

/* A granted lock, or a place in the queue for one. An upgrade is a further lock. */
struct row_lock {
    struct list row_link, owner_link, group_link;
    struct list origin_link; /* in its connection's list, or in row_locks->orphans */
    struct lock_row *row;
    struct lock_owner *owner;
    struct account *account; /* NULL without users, and if another node has handed it over */
    uint32_t number, strength, group;
    uint32_t number_max;         /* no lock up to here in the owner's list has a greater number */
    uint64_t term;               /* in which it is valid; it does not affect locks of other terms */
    uint64_t token;              /* 0 while it waits */
    bool is_orphan;              /* has no connection to this node */
    bool is_revocable;           /* an orphan that yields to any conflicting request */
    uint64_t protected_until_us; /* when an orphan becomes revocable */
    /* The request that waits for it, or NULL, and that request's state. */
    struct request *request;
    bool is_queued; /* keeps its place when the request is answered without a grant */
    uint64_t answer_us;
    uint64_t sequence, index; /* R4: the last use and log entry that the grant must follow */
};

struct lock_queues {
    struct hashchain rows, owners;
    size_t count;
};

/* The table must be empty. */
void lock_queue_fini(struct lock_queues *table);
/* Finds the owner's lock with that number, or appends one to the key's queue. Returns 0, ERR_LIMIT
 * or ERR_NO_MEMORY. */
int lock_queue_add(struct lock_queues *table, struct mem_gate *gate, struct span key,
                   uint64_t owner, uint32_t number, struct row_lock **out);
/* Frees the lock, and its row and owner if it was their last. */
void lock_queue_remove(struct lock_queues *table, struct row_lock *lock);
struct lock_row *lock_queue_find_row(const struct lock_queues *table, struct span key);
struct lock_owner *lock_queue_find_owner(const struct lock_queues *table, uint64_t id);

/* Whether two locks on one key exclude each other. */
bool lock_queue_conflict(const struct row_lock *a, const struct row_lock *b);
/* Stores at most `capacity` owners that the lock must wait for, and returns their number. */
size_t lock_queue_blockers(const struct row_lock *lock, uint64_t *owners, size_t capacity);

#endif
