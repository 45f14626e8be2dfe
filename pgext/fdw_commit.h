/* fdw_commit.h: sends the buffered writes before the local commit. commit.h has the internal
 * declarations. */
#ifndef PGEXT_FDW_COMMIT_H
#define PGEXT_FDW_COMMIT_H

#include "cairn_fdw.h"

extern void commit_init(void);
/* Sends the transaction's writes; repeats its statement as long as others are faster. Returns how many
 * writes that did not ask first found nothing. */
extern uint64 commit_writes(void);

#endif
