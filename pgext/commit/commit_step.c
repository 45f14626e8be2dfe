/* commit_step.c: see commit_step.h.
 *
 *   outcome                  next step                              if that does not help
 *   ready                    send the next server's writes
 *   committed                finish
 *   unknown                  ask the cluster for the outcome        08007, or 40003 for a part
 *   undelivered              send again
 *   row changed              recompute the changed rows' writes     run the statement again
 *   upsert outdated          run the statement again
 *   contended                run the statement again
 *   duplicate                23505
 *   lock lost                replace the locks, if all are on       release all locks, and run the
 *                            unique values                          statement again
 *   lock held                wait for all written rows' locks       pause
 *   index changed            check the writes against new indexes   pause
 *   definition changed       read the published definitions; an     pause
 *                            error if the writes do not fit
 *   lock check failed        the three remedies above, in turn      as for a lost lock
 *   migrating                release all locks and run again, if    wait for the publisher
 *                            the statement has locks and can
 *   has links                resend a bulk load as one request
 *   too large                54000
 *   failed                   the outcome's error
 *
 * After a remedy or a pause of 20 ms, the writes are sent again. Only an autocommit statement in
 * READ COMMITTED can run again; any other transaction fails with 40001 instead. Recomputing,
 * running again and pausing end at commit_timeout, also with 40001. Waits for row locks do not
 * count towards it.
 *
 * One lock condition stands for four tests. The primary names the first that fails, in the field
 * `refusal` of its response:
 *
 *   1. A token is no longer valid: lock lost.
 *   2. A unique index that the writer has not declared covers a put: index changed.
 *   3. The writer has declared an outdated generation of a published definition: definition
 *      changed.
 *   4. Another owner has locked a written key: lock held.
 *
 * The reason is not in the log or the session table, and no guarantee depends on it. A resent
 * request may get none. The outcome is then "lock check failed". */
#include "pgext/commit/commit_step.h"

unsigned commit_note_step(unsigned tried, enum commit_step step)
{
    if (step == STEP_RELOCK_VALUES) {
        return 0;
    }
    /* A new refusal may have a new cause, but the written rows stay locked. */
    if (step == STEP_SEND || step == STEP_RESEND) {
        return tried & 1U << STEP_LOCK_WRITES;
    }
    return tried | 1U << step;
}

static bool is_untried(const struct commit_state *state, enum commit_step step)
{
    return (state->tried & 1U << step) == 0;
}

static enum commit_step fail(const struct commit_state *state)
{
    return state->is_partial ? STEP_FAIL_PARTIAL : STEP_FAIL;
}

static bool may_start_over(const struct commit_state *state)
{
    return !state->is_partial && !state->is_late; /* I1, I5 */
}

static enum commit_step rerun(const struct commit_state *state, enum commit_step how)
{
    return state->can_rerun && may_start_over(state) ? how : fail(state);
}

static enum commit_step replace_locks(const struct commit_state *state)
{
    return state->can_relock && !state->is_partial ? STEP_RELOCK_VALUES /* I1, I3 */
                                                   : rerun(state, STEP_RERUN_UNLOCKED);
}

static enum commit_step remedy_or_pause(const struct commit_state *state, enum commit_step remedy)
{
    if (is_untried(state, remedy)) {
        return remedy;
    }
    return state->is_late ? fail(state) : STEP_PAUSE; /* I5 */
}

/* Tries the remedies in turn. Those that cost a bulk load little come first for it. */
static enum commit_step guess(const struct commit_state *state)
{
    static const enum commit_step remedies[2][3] = {
        { STEP_LOCK_WRITES, STEP_READ_INDEXES, STEP_READ_DEFINITIONS },
        { STEP_READ_INDEXES, STEP_READ_DEFINITIONS, STEP_LOCK_WRITES },
    };

    for (int i = 0; i < 3; i++) {
        if (is_untried(state, remedies[state->is_load][i])) {
            return remedies[state->is_load][i];
        }
    }
    return replace_locks(state);
}

enum commit_step commit_next_step(enum commit_outcome outcome, const struct commit_state *state)
{
    bool must_ask = outcome == COMMIT_UNKNOWN && is_untried(state, STEP_ASK);

    if (state->is_cancelled && outcome != COMMIT_COMMITTED && !must_ask) {
        return STEP_FAIL; /* I4 */
    }
    switch (outcome) {
    case COMMIT_READY:
    case COMMIT_HAS_LINKS:
        return STEP_SEND;
    case COMMIT_COMMITTED:
        return STEP_FINISH;
    case COMMIT_UNKNOWN:
        return must_ask ? STEP_ASK : fail(state); /* I2 */
    case COMMIT_UNDELIVERED:
        return STEP_RESEND;
    case COMMIT_ROW_CHANGED:
        return may_start_over(state) && is_untried(state, STEP_RECOMPUTE)
                   ? STEP_RECOMPUTE
                   : rerun(state, STEP_RERUN);
    case COMMIT_UPSERT_OUTDATED:
    case COMMIT_CONTENDED:
        return rerun(state, STEP_RERUN);
    case COMMIT_LOCK_LOST:
        return replace_locks(state);
    case COMMIT_LOCK_HELD:
        return remedy_or_pause(state, STEP_LOCK_WRITES);
    case COMMIT_INDEX_CHANGED:
        return remedy_or_pause(state, STEP_READ_INDEXES);
    case COMMIT_DEFINITION_CHANGED:
        return remedy_or_pause(state, STEP_READ_DEFINITIONS);
    case COMMIT_LOCK_CHECK_FAILED:
        return guess(state);
    case COMMIT_MIGRATING:
        /* The migration may need the locked rows. The statement waits for it at its next start. */
        return state->has_locks && rerun(state, STEP_RERUN_UNLOCKED) == STEP_RERUN_UNLOCKED
                   ? STEP_RERUN_UNLOCKED
                   : remedy_or_pause(state, STEP_AWAIT_MIGRATION);
    case COMMIT_TOO_LARGE:
    case COMMIT_DUPLICATE:
    case COMMIT_FAILED:
    case COMMIT_OUTCOME_COUNT:
        break;
    }
    return fail(state);
}
