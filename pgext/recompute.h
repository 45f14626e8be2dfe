/* recompute.h: computes a transaction's only write again, if its row has changed before COMMIT.
 *
 * repeat.c saves the statement and withdraws it, and commit_writes calls recompute_write after a
 * conflict. */
#ifndef PGEXT_RECOMPUTE_H
#define PGEXT_RECOMPUTE_H

#include "cairn_fdw.h"

#include "executor/execdesc.h"

/* Saves what recompute_write needs of a statement that has just run, if the statement qualifies.
 * It must be the transaction's first use of Cairn, and its table must have no triggers. */
extern void recompute_save(const QueryDesc *query);
/* Call when another statement uses Cairn, and when the transaction ends. */
extern void recompute_forget(void);
/* Replaces the buffered write by one for the row's current version. Returns false if that is not
 * possible. The transaction must then fail. */
extern bool recompute_write(void);

#endif
