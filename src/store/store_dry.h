/* The store on a dry env (env/env_dry.h), for a dry run of `cairnd recover`.
 *
 * LMDB bypasses the env, so it is opened read-only and without its lock file. The node's lock on
 * the data directory keeps writers out. Jobs that write fail, and nobody hears of it, because the
 * loop of an offline node never runs.
 *
 * A database cannot be created then. In place of a missing one, the store gets LMDB's main
 * database, whose only keys are the names of the others. An offline node asks for no such key: keys
 * of sessions and state begin with a zero byte, those of meta records contain one, indexes are not
 * read, and the only records that are read are the control group's topology and settings. Code
 * that counts or lists a whole database must check for STORE_DRY_MISSING. */
#ifndef STORE_DRY_H
#define STORE_DRY_H

#include <lmdb.h>

#include "env/env_dry.h"

enum { STORE_DRY_MISSING = 1 }; /* LMDB's handle of its main database */

struct store;

/* Sets store->env. A store that does not exist, as after store_set_aside, is created in memory.
 * Returns the errors of store_open. */
int store_dry_open(struct store *store, struct err *err);

/* These two serve the opening of any store and its replicas, and return LMDB's code. */

/* Begins a write transaction, or a read transaction on a dry env. Committing either one keeps the
 * handles that it has opened. */
int store_begin_opening(const struct store *store, MDB_txn **out);
/* Creates the database if it is missing. On a dry env, *out is then STORE_DRY_MISSING. */
int store_open_database(const struct store *store, MDB_txn *txn, const char *name, MDB_dbi *out);

#endif
