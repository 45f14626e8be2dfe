/* repeat.h: reruns a statement that conflicted with another client's write.
 *
 * The scan and modify callbacks report each use of Cairn through the repeat_note functions, because
 * only a transaction's sole Cairn statement may be rerun. commit_writes calls repeat_statement
 * after a conflict, and raises SQLSTATE 40001 if it returns false. repeat_init installs the
 * executor hooks that commit an autocommit statement before its result is sent. The saved plan and
 * parameters last until repeat_transaction_end. repeat.c lists the conditions for a rerun. */
#ifndef PGEXT_REPEAT_H
#define PGEXT_REPEAT_H

#include "cairn_fdw.h"

extern void repeat_init(void);
/* Call repeat_note_use when a statement starts to read from Cairn, repeat_note_modify when it
 * starts to change rows, and repeat_note_end when it has ended. */
extern void repeat_note_use(EState *estate);
extern void repeat_note_modify(EState *estate);
/* Call when a utility command, which has no plan, has read or written. */
extern void repeat_note_command(void);
extern void repeat_note_end(EState *estate);
extern void repeat_transaction_end(void);
/* Returns true if the running statement will be committed before the client receives its row count.
 * If so, this module assumes from then on that the caller relies on it. */
extern bool repeat_commits_first(const EState *estate);
/* Discards the transaction's writes and runs its statement again. Returns false if that is not
 * possible, or if the result differs from what the client has already received. The transaction
 * must then fail. */
extern bool repeat_statement(void);

#endif
