/* commit_step.h: decides what a commit does next.
 *
 * A commit alternates between two things: it takes a step, which has an outcome, and it asks
 * commit_next_step for the step that follows. fdw_commit.c has that loop. This module calls nothing
 * and includes nothing of PostgreSQL, so t/unit/pgext/test_commit_step.c can test every case.
 *
 * I1: Once a write may have been applied, nothing is computed again and no lock is given up. A
 *     failure is then reported as partial.
 * I2: A transaction with an unknown outcome is not sent again until the cluster has said that it
 *     was not committed.
 * I3: Writes that depend on a lost lock are never sent again.
 * I4: After a cancel, the commit only finds out what has happened.
 * I5: A remedy that has not helped is not tried again, and waiting ends at the deadline.
 *
 * To handle a new kind of refusal, add an outcome here, its rule to commit_step.c, and a case to
 * the test. Do not retry anywhere else. */
#ifndef PGEXT_COMMIT_STEP_H
#define PGEXT_COMMIT_STEP_H

#include <stdbool.h>

/* What a step has found. Except for the first two and COMMIT_UNKNOWN, the request was refused. */
enum commit_outcome {
    COMMIT_READY,              /* nothing stands against sending the next server's writes */
    COMMIT_COMMITTED,          /* all servers have applied their writes */
    COMMIT_UNKNOWN,            /* there was no answer, so the writes may have been applied */
    COMMIT_UNDELIVERED,        /* they were not, and there is time to send them again */
    COMMIT_ROW_CHANGED,        /* or a range of keys that the transaction has scanned */
    COMMIT_UPSERT_OUTDATED,    /* ON CONFLICT has overlooked a row, because an index is new */
    COMMIT_CONTENDED,          /* other transactions were in the way until the timeout */
    COMMIT_DUPLICATE,          /* an inserted key exists */
    COMMIT_LOCK_LOST,          /* one of the transaction's locks has ended */
    COMMIT_LOCK_HELD,          /* another transaction has locked a written row */
    COMMIT_INDEX_CHANGED,      /* a unique index that was not enforced covers a write */
    COMMIT_DEFINITION_CHANGED, /* a written table was published again */
    COMMIT_LOCK_CHECK_FAILED,  /* one of the last four; the node has not said which */
    COMMIT_MIGRATING,          /* another transaction is publishing a written table */
    COMMIT_HAS_LINKS,          /* a bulk load has met a hard link, which needs a single request */
    COMMIT_TOO_LARGE,          /* for one transaction */
    COMMIT_FAILED,             /* any other error */
    COMMIT_OUTCOME_COUNT,
};

enum commit_step {
    STEP_SEND,   /* send the current server's writes */
    STEP_RESEND, /* the same, within the time that the first try has left */
    STEP_ASK,    /* ask the cluster for the outcome */

    /* Remedies. One that changes nothing leaves the outcome as it is. */
    STEP_LOCK_WRITES,      /* wait for the locks of all written rows */
    STEP_READ_INDEXES,     /* read the list of indexes, and check the writes against new ones */
    STEP_READ_DEFINITIONS, /* read the published definitions; an error if the writes do not fit */
    STEP_AWAIT_MIGRATION,  /* the same, after waiting for their publishers */
    STEP_RELOCK_VALUES,    /* give up all locks, and lock and check the unique values again */
    STEP_PAUSE,            /* give a node time to catch up, or a lock's holder time to end */
    STEP_RECOMPUTE,        /* compute the writes of the changed rows again, and start over */

    /* These end the commit. */
    STEP_FINISH,
    STEP_RERUN,          /* undo the statement and run it again, with the locks that it has */
    STEP_RERUN_UNLOCKED, /* the same, after giving up all locks */
    STEP_FAIL,           /* raise the outcome's error, or the pending cancel */
    STEP_FAIL_PARTIAL,   /* raise statement_completion_unknown (40003) */
};

struct commit_state {
    bool is_partial;   /* one of several servers has applied its writes, or may have */
    bool is_cancelled; /* an interrupt's error is pending */
    bool is_late;      /* commit_timeout has passed, not counting waits for locks */
    bool is_load;      /* the writes are sent as a bulk load */
    bool has_locks;    /* the transaction has locks in the cluster */
    bool can_relock;   /* all locks are on unique values, so no result has depended on them */
    bool can_rerun;    /* the statement is the whole transaction, and its result is held back */
    unsigned tried;    /* see commit_note_step; 0 at first */
};

extern enum commit_step commit_next_step(enum commit_outcome outcome,
                                         const struct commit_state *state);
/* Returns state.tried after the step. */
extern unsigned commit_note_step(unsigned tried, enum commit_step step);

#endif
