/* repeat.h: reruns a statement that conflicted with another client's write. */
#ifndef PGEXT_REPEAT_H
#define PGEXT_REPEAT_H

#include "cairn_fdw.h"

extern void repeat_init(void);
/* A statement begins to read Cairn; to change rows; has ended. */
extern void repeat_note_use(EState *estate);
extern void repeat_note_modify(EState *estate);
/* A command that is no plan has read or written. */
extern void repeat_note_command(void);
extern void repeat_note_end(EState *estate);
extern void repeat_transaction_end(void);
/* Will the running statement be committed before the client hears how many rows it changed? Who is told so
 * relies on it. */
extern bool repeat_commits_first(const EState *estate);
/* Forgets the transaction's writes and runs its statement again. False: it cannot, or the outcome
 * differs from what the client was told; the transaction must fail. */
extern bool repeat_statement(void);

#endif
