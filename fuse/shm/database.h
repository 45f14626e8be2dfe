/* SQLite databases in WAL mode: one mount writes, or several read. database.c has the rules.
 *
 * The first INSERT into a database `db` takes these steps:
 *
 *   1. SQLite takes a read lock on `db`. That is an ordinary file lock.
 *   2. It opens `db-wal` and `db-shm`, and tests byte 128 of `db-shm`. The mount *attaches*: it
 *      takes a read lock of its own on `db`, and refreshes `db` and `db-wal`.
 *   3. The bytes and locks of `db-shm` are local from then on. SQLite finds no other connection,
 *      and rebuilds the index from the log.
 *   4. SQLite locks the writer's byte of `db-shm`. Before the mount grants that, it upgrades its
 *      own lock on `db`, and is then the *owner*. It also takes a lock of its own on `db-wal`.
 *   5. SQLite writes a frame and syncs `db-wal`, which is one write to the cluster.
 *
 * If the mount does not recognize the lock of step 4, the write of step 5 takes ownership. Step 4
 * only serves to refuse politely: SQLite reports a failed write as an I/O error, but retries a
 * refused lock under its busy_timeout. A refused opener fails at its first lock on `db`, before it
 * has opened the log. So it cannot checkpoint or remove the log when it closes.
 *
 * A host that has given the database up cannot come back while a connection is open. The owner may
 * have checkpointed and removed the log, and SQLite would then find nothing wrong with its cached
 * pages.
 *
 * A local lock is granted only while the session is confirmed. So a host that is cut off starts no
 * transaction after another host may have committed. A connection that closes removes `db-shm`
 * before `db-wal`, but it does both under its own write lock on `db`. A sync of SQLite's log also
 * refreshes the database, because a commit does not touch that file.
 *
 * The lock on the log (D7) takes three writes for each ownership. A rollback journal would cost as
 * much in each transaction, which is why it gets that lock only if it has hard links. */
#ifndef FUSE_DATABASE_H
#define FUSE_DATABASE_H

#include "ownership.h"

/* Passes a SETLK or GETLK to its handler, once the mount has what that lock needs. Otherwise it
 * replies with an error. */
void database_admit(fuse_req_t request, struct shm_call *call);
/* The ownership that must reach STAGE_OWNING before this file may change (D9), or NULL. Accepts
 * NULL. */
struct ownership *database_find_unowned(const struct data *file);
/* Passes a change to its handler, once the mount is the owner. Otherwise it replies with an error,
 * which is ETXTBSY if another mount has the database open. */
void database_admit_change(fuse_req_t request, struct shm_call *call, struct ownership *ownership);
/* Passes an FSYNC to its handler. For a log, it first stores that and verifies the files (D6). */
void database_admit_sync(fuse_req_t request, struct shm_call *call);
/* Call it before a lock of the description is released or downgraded (D4, D8). */
void database_store_log(const struct description *description);
/* The open journal that must be refreshed before the description gets this lock (D8), or NULL. */
struct data *database_find_journal(const struct description *description, const struct lock *lock);
/* The open file that a directory with this name locks, or NULL. SQLite's VFS `unix-dotfile` makes
 * NAME.lock instead of locking NAME, and then reads through its old descriptor. */
struct inode *database_find_dot_locked(struct mount *mount, uint64_t parent, const char *name);
/* Logs which host has this lock on the database. */
void database_log_rival(const struct data *database, const struct lock *lock);

#endif
