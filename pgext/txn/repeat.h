/* repeat.h: retries an autocommit statement whose commit conflicted with another client's write.
 *
 * The scan and modify callbacks report each use of Cairn through the repeat_note functions.
 * repeat_init installs the executor hooks that run such a statement and commit it before its result
 * is sent. In a transaction block, they pass the only Cairn statement to recompute.h instead. */
#ifndef PGEXT_REPEAT_H
#define PGEXT_REPEAT_H

#include "pgext/cairn_fdw.h"

extern void repeat_init(void);
/* Call when a statement starts to use Cairn. */
extern void repeat_note_use(EState *estate);
/* Call when it starts to update, delete or upsert rows. `has_effects` says that its functions or
 * this table's triggers may change something else too. */
extern void repeat_note_modify(EState *estate, bool has_effects);
/* Call when a utility command, which has no plan, has read or written. */
extern void repeat_note_command(void);
extern void repeat_transaction_end(void);
/* Returns true if nothing runs between this statement and its commit, and the client receives the
 * row count only afterwards. */
extern bool repeat_commits_first(const EState *estate);

/* For EXPLAIN output, which auto_explain asks for after the statement. The first returns true if the
 * statement has committed, so that its write buffer is gone. The second returns true if it ran in
 * other executors, so that this one's scans have counted nothing. */
extern bool repeat_has_committed(const EState *estate);
extern bool repeat_ran_elsewhere(const EState *estate);

#endif
