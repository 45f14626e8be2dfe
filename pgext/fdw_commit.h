/* fdw_commit.h: sends the buffered writes before the local commit. commit.h has the internal
 * declarations.
 *
 * commit_init registers the transaction callbacks, which call commit_writes at PRE_COMMIT. repeat.c
 * calls it earlier for an autocommit statement. A failure raises an error and so aborts the local
 * transaction; a conflict that no rerun resolves is SQLSTATE 40001. The reverse does not hold: the
 * local commit can still fail after Cairn has applied the writes. */
#ifndef PGEXT_FDW_COMMIT_H
#define PGEXT_FDW_COMMIT_H

#include "cairn_fdw.h"

extern void commit_init(void);
/* Sends the transaction's writes, and forgets them. After a conflict with another client, it reruns the transaction's
 * statement if that is possible (repeat.h), and tries again. Returns the number of writes that were
 * made without reading their row (fdw_direct.c) and found none. */
extern uint64 commit_writes(void);

#endif
