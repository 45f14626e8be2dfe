/* fdw_commit.h: sends the buffered writes before the local commit. commit.h has the internal
 * declarations. */
#ifndef PGEXT_FDW_COMMIT_H
#define PGEXT_FDW_COMMIT_H

#include "cairn_fdw.h"

extern void commit_init(void);
/* Sends the transaction's writes. After a conflict with another client, it reruns the transaction's
 * statement if that is possible (repeat.h), and tries again. Returns the number of blind writes
 * (fdw_direct.c) that found no row. */
extern uint64 commit_writes(void);

#endif
