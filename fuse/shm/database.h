/* SQLite databases in WAL mode: one mount writes, or several read. database.c has the rules. */
#ifndef FUSE_DATABASE_H
#define FUSE_DATABASE_H

#include "ownership.h"

/* Passes a SETLK or GETLK to its handler, once the mount has what that lock needs. Otherwise it
 * replies with an error. */
void database_admit(fuse_req_t request, struct shm_call *call);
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
