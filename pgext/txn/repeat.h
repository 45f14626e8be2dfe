/* repeat.h: retries an autocommit statement whose commit conflicted with another client's write.
 *
 * The scan and modify callbacks report each use of Cairn through the repeat_note functions.
 * Before a statement runs, hooks.c asks repeat_choose how to run it. */
#ifndef PGEXT_REPEAT_H
#define PGEXT_REPEAT_H

#include "pgext/cairn_fdw.h"

#include "executor/executor.h"
#include "utils/portal.h"

/* What can be done again if a statement's writes conflict at the commit. */
enum repeat_scope {
    REPEAT_NOTHING,
    REPEAT_EXPRESSIONS, /* it is so far the only use of Cairn in a longer transaction */
    REPEAT_STATEMENT,   /* it is the whole transaction */
};

/* `count` is ExecutorRun's limit on rows. */
extern enum repeat_scope repeat_choose(const QueryDesc *query, uint64 count);
/* For REPEAT_EXPRESSIONS, after the run: passes the statement to recompute.h if it qualifies. */
extern void repeat_save_expressions(const QueryDesc *query);
/* For REPEAT_STATEMENT, in place of the run: runs and finishes the statement, commits its writes,
 * retries after conflicts, and only then sends the result. It calls `run_next` once. */
extern void repeat_run_and_commit(ExecutorRun_hook_type run_next, COMPAT_RUN_PARAMETERS);
/* Call around each utility command, so that the statement of a client's EXECUTE is recognized. Pass
 * the result of the first to the second, also after an error. */
extern Portal repeat_utility_begin(const PlannedStmt *plan, bool is_top_level);
extern void repeat_utility_end(Portal outer);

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
/* Returns true during each attempt of such a statement. */
extern bool repeat_commits_next(void);
/* Returns true if the transaction consists of the client's utility command, which has this tag. */
extern bool repeat_is_whole_transaction(NodeTag command);

/* For EXPLAIN output, which auto_explain asks for after the statement. The first returns true if the
 * statement has committed, so that its write buffer is gone. The second returns true if it ran in
 * other executors, so that this one's scans have counted nothing. */
extern bool repeat_has_committed(const EState *estate);
extern bool repeat_ran_elsewhere(const EState *estate);

#endif
