/* cluster_lock.h: the transaction's row locks in the cluster, which exclude other PostgreSQL
 * servers. key_lock.c acquires them after the local locks, and commit_locks.c proves that they are
 * still held.
 *
 * An UPDATE by key sends the lock request and the read together. The grant has a *token* and the
 * key's version. If the read saw another version, the wrapper reads again. The release after COMMIT
 * has no response.
 *
 * A bulk write that cannot leave its locks to the commit locks each row before it writes it, and
 * sends up to 1,024 requests together. Each grant has the key's version, so an unchanged row is not
 * read again. After max_locks_per_transaction rows, a statement does that even if the table has
 * BEFORE triggers. A trigger can then run while the statement already holds the locks on later
 * rows.
 *
 * Two kinds of lock are *deferred* to the end of the statement, before its AFTER triggers. TRUNCATE
 * defers all its locks until the end of a scan, and then scans again for rows that have got new
 * keys. If it leaves its locks to the commit, its deletes are conditional, and a conflict starts
 * those steps. A bulk UPDATE of keys or unique columns defers the upgrade from NO KEY UPDATE to
 * UPDATE, because the weaker lock already keeps its rows from changing. */
#ifndef PGEXT_CLUSTER_LOCK_H
#define PGEXT_CLUSTER_LOCK_H

#include "pgext/lock/key_lock.h"

/* Returns KEY_LOCK_KEPT, KEY_LOCK_BUSY unless the policy is LockWaitBlock, or KEY_LOCK_WAS_FREE if
 * the request is left to the commit or deferred. Raises 55P03 at lock_timeout and 40P01 for a
 * deadlock. */
extern enum key_lock_result cluster_lock_acquire(const struct key_lock *lock,
                                                 LockWaitPolicy policy);
/* Completes a KEY_LOCK_PIPELINED request. Returns false if the lock is busy; release it then. */
extern bool cluster_lock_finish(const struct key_lock *lock);
/* Returns true if the last request was granted for this key, and sets *version to the key's version
 * at the grant. Any other acquisition since then makes it return false. */
extern bool cluster_lock_saw(const struct key_lock *lock, uint64 *version);
/* Returns the strength with which the transaction holds the key, or LCS_NONE. */
extern LockClauseStrength cluster_lock_strength(const struct key_lock *lock);
/* Like key_lock_release. */
extern void cluster_lock_release(const struct key_lock *lock);
/* Waits for all KEY_LOCK_DEFERRED locks, and returns true if there were any. The statement that has
 * deferred them must call it before its AFTER triggers run, unless its commit follows at once. */
extern bool cluster_lock_acquire_deferred(void);
/* Replaces the nodes that vouched for the transaction and have been restarted. Call it whenever the
 * backend is active; it does its work at most once a second. */
extern void cluster_lock_renew(void);

/* Returns the number of checks that prove the locks, and stores them unless `checks` is NULL. */
extern size_t cluster_lock_checks(struct connection *connection, struct cairn_check *checks);
/* Returns the number of locks on all connections, including those that are not granted yet. */
extern size_t cluster_lock_count(void);

extern void cluster_lock_subtransaction_end(bool is_commit);
/* Releases all locks. It does not wait, and raises no error. */
extern void cluster_lock_release_all(void);

#endif
