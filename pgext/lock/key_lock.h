/* key_lock.h: locks on keys, first in PostgreSQL's lock manager and then in the cluster.
 *
 * The local locks order the sessions of one PostgreSQL server, in all its databases, and those of
 * cluster_lock.h order the servers. The version conditions at COMMIT protect against writers that
 * take no lock. A lock lasts until the transaction ends or its subtransaction is rolled back. */
#ifndef PGEXT_KEY_LOCK_H
#define PGEXT_KEY_LOCK_H

#include "pgext/cairn_fdw.h"
#include "pgext/cluster/connection.h"
#include "pgext/table/option.h"

#include "nodes/lockoptions.h"

/* When the cluster's lock is acquired. */
enum key_lock_timing {
    KEY_LOCK_AT_ONCE,
    KEY_LOCK_PIPELINED, /* asked for with the next round trip; cluster_lock_finish must follow */
    KEY_LOCK_DEFERRED,  /* by cluster_lock_acquire_deferred, or else like KEY_LOCK_AT_COMMIT */
    KEY_LOCK_AT_COMMIT, /* only if COMMIT finds a written key locked */
};

/* A lock to acquire. The strengths conflict as they do for rows of local tables. */
struct key_lock {
    struct connection *connection;
    const struct table *table; /* for messages */
    const char *key;
    int key_size;
    LockClauseStrength strength;
    enum key_lock_timing timing;
    uint64 rows_written; /* by the statement so far; many make it a bulk write */
    bool is_new_key;     /* of an INSERT that changes no existing row */
    /* It is on a published definition. With LCS_FORUPDATE, the transaction is a migration, and
     * others become the victims of its deadlocks. */
    bool is_definition;
    /* NULL, or a function that takes one round trip, and no lock. After a wait for another session
     * of this server, it runs while the request for the cluster's lock is under way. */
    void (*beside_request)(void *arg);
    void *arg;
    bool has_waited; /* for the local lock; set by key_lock.c */
};

enum key_lock_result {
    KEY_LOCK_BUSY, /* another session has it; only with LockWaitSkip */
    KEY_LOCK_KEPT,
    /* The transaction has too many locks to keep this one. It was free, or became free. */
    KEY_LOCK_WAS_FREE,
    KEY_LOCK_BECAME_FREE,
};

/* Returns true if a statement that has written so many rows is a bulk write. */
extern bool key_lock_is_bulk(uint64 rows_written);
/* Acquires the lock. Raises lock_not_available (55P03) for LockWaitError and for lock_timeout, and
 * deadlock_detected (40P01). */
extern enum key_lock_result key_lock_acquire(const struct key_lock *lock, LockWaitPolicy policy);
/* Undoes one key_lock_acquire that returned KEY_LOCK_KEPT, for a row that turned out not to need
 * it. The lock stays if it has been acquired more often. */
extern void key_lock_release(const struct key_lock *lock);
/* Records that another client has changed the key. This session will keep a lock on it even in a
 * transaction that has too many. */
extern void key_lock_note_conflict(const char *key, int size);
/* These release the cluster's locks. PostgreSQL releases or passes on the local ones itself. */
extern void key_lock_subtransaction_end(bool is_commit);
extern void key_lock_transaction_end(void);

/* Raises serialization_failure (40001) for a row that has changed since the snapshot. */
extern void key_lock_refuse_change(bool is_deleted) pg_attribute_noreturn();

#endif
