/* The table of a commit's steps (pgext/commit/commit_step.h): single cases, whole commits, and the
 * invariants for every outcome in every state. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "pgext/commit/commit_step.h"

#define TRIED(step) (1U << (step))
#define TRIED_REMEDIES                                                                             \
    (TRIED(STEP_LOCK_WRITES) | TRIED(STEP_READ_INDEXES) | TRIED(STEP_READ_DEFINITIONS))

struct rule {
    const char *name;
    enum commit_outcome outcome;
    struct commit_state state;
    enum commit_step step;
};

/* clang-format off */
static const struct rule rules[] = {
    { "a statement is not repeated after one server has applied its part",
      COMMIT_ROW_CHANGED, { .is_partial = true, .can_rerun = true }, STEP_FAIL_PARTIAL },
    { "writes are sent", COMMIT_READY, { 0 }, STEP_SEND },
    { "also to a second server, and late",
      COMMIT_READY, { .is_partial = true, .is_late = true }, STEP_SEND },
    { "a cancel comes too late for a commit",
      COMMIT_COMMITTED, { .is_cancelled = true, .is_partial = true }, STEP_FINISH },

    { "a changed row is recomputed first", COMMIT_ROW_CHANGED, { .can_rerun = true }, STEP_RECOMPUTE },
    { "also in a transaction block", COMMIT_ROW_CHANGED, { 0 }, STEP_RECOMPUTE },
    { "otherwise the statement runs again",
      COMMIT_ROW_CHANGED, { .can_rerun = true, .tried = TRIED(STEP_RECOMPUTE) }, STEP_RERUN },
    { "but not a transaction block", COMMIT_ROW_CHANGED, { .tried = TRIED(STEP_RECOMPUTE) }, STEP_FAIL },
    { "and not after commit_timeout",
      COMMIT_ROW_CHANGED, { .can_rerun = true, .is_late = true }, STEP_FAIL },
    { "an upsert runs again with the new index",
      COMMIT_UPSERT_OUTDATED, { .can_rerun = true }, STEP_RERUN },
    { "contention is a conflict", COMMIT_CONTENDED, { .can_rerun = true }, STEP_RERUN },
    { "a duplicate is final", COMMIT_DUPLICATE, { .can_rerun = true }, STEP_FAIL },
    { "so is any other error", COMMIT_FAILED, { .can_rerun = true }, STEP_FAIL },

    { "an unknown outcome is asked for", COMMIT_UNKNOWN, { 0 }, STEP_ASK },
    { "also after a cancel", COMMIT_UNKNOWN, { .is_cancelled = true }, STEP_ASK },
    { "and reported if there is no answer",
      COMMIT_UNKNOWN, { .can_rerun = true, .tried = TRIED(STEP_ASK) }, STEP_FAIL },
    { "what has not arrived is sent again", COMMIT_UNDELIVERED, { 0 }, STEP_RESEND },
    { "unless the client has cancelled", COMMIT_UNDELIVERED, { .is_cancelled = true }, STEP_FAIL },

    { "a lost lock fails a transaction block", COMMIT_LOCK_LOST, { 0 }, STEP_FAIL },
    { "a statement runs again without its locks",
      COMMIT_LOCK_LOST, { .can_rerun = true }, STEP_RERUN_UNLOCKED },
    { "locks on unique values are replaced",
      COMMIT_LOCK_LOST, { .can_relock = true, .can_rerun = true }, STEP_RELOCK_VALUES },
    { "but not between two servers",
      COMMIT_LOCK_LOST, { .can_relock = true, .is_partial = true }, STEP_FAIL_PARTIAL },
    { "a held lock is waited for", COMMIT_LOCK_HELD, { .is_load = true }, STEP_LOCK_WRITES },
    { "also one that cannot be requested",
      COMMIT_LOCK_HELD, { .tried = TRIED(STEP_LOCK_WRITES) }, STEP_PAUSE },
    { "a new index is read", COMMIT_INDEX_CHANGED, { 0 }, STEP_READ_INDEXES },
    { "also for a second server", COMMIT_INDEX_CHANGED, { .is_partial = true }, STEP_READ_INDEXES },
    { "a new definition is read", COMMIT_DEFINITION_CHANGED, { 0 }, STEP_READ_DEFINITIONS },
    { "a statement gives its locks up for a migration",
      COMMIT_MIGRATING, { .can_rerun = true, .has_locks = true }, STEP_RERUN_UNLOCKED },
    { "without locks it waits", COMMIT_MIGRATING, { .can_rerun = true }, STEP_AWAIT_MIGRATION },
    { "so does a transaction block", COMMIT_MIGRATING, { .has_locks = true }, STEP_AWAIT_MIGRATION },
    { "a node that is behind gets time",
      COMMIT_DEFINITION_CHANGED, { .tried = TRIED(STEP_READ_DEFINITIONS) }, STEP_PAUSE },
    { "until commit_timeout",
      COMMIT_INDEX_CHANGED, { .tried = TRIED(STEP_READ_INDEXES), .is_late = true }, STEP_FAIL },

    { "without a reason, the rows are locked first", COMMIT_LOCK_CHECK_FAILED, { 0 }, STEP_LOCK_WRITES },
    { "a bulk load reads the indexes first",
      COMMIT_LOCK_CHECK_FAILED, { .is_load = true }, STEP_READ_INDEXES },
    { "what remains is a lost lock",
      COMMIT_LOCK_CHECK_FAILED, { .can_rerun = true, .tried = TRIED_REMEDIES }, STEP_RERUN_UNLOCKED },

    { "a load with hard links is sent again", COMMIT_HAS_LINKS, { 0 }, STEP_SEND },
    { "a commit that is too large fails", COMMIT_TOO_LARGE, { .can_rerun = true }, STEP_FAIL },
};
/* clang-format on */

static void test_rules(void **unused)
{
    for (size_t i = 0; i < sizeof rules / sizeof *rules; i++) {
        enum commit_step step = commit_next_step(rules[i].outcome, &rules[i].state);
        if (step != rules[i].step) {
            fail_msg("%s: step %d instead of %d", rules[i].name, step, rules[i].step);
        }
    }
}

static void expect(struct commit_state *state, enum commit_outcome outcome, enum commit_step step)
{
    assert_int_equal(commit_next_step(outcome, state), step);
    state->tried = commit_note_step(state->tried, step);
}

static void test_each_lost_answer_is_asked_for(void **unused)
{
    struct commit_state state = { 0 };
    expect(&state, COMMIT_READY, STEP_SEND);
    expect(&state, COMMIT_UNKNOWN, STEP_ASK);
    expect(&state, COMMIT_UNDELIVERED, STEP_RESEND);
    expect(&state, COMMIT_UNKNOWN, STEP_ASK);
    expect(&state, COMMIT_UNKNOWN, STEP_FAIL);
}

/* The nodes name no reason. The commit meets a lock, two new indexes, and then loses a lock. */
static void test_refusals_without_a_reason(void **unused)
{
    struct commit_state state = { .can_relock = true };
    expect(&state, COMMIT_LOCK_CHECK_FAILED, STEP_LOCK_WRITES);
    for (int i = 0; i < 3; i++) {
        expect(&state, COMMIT_READY, STEP_SEND);
        expect(&state, COMMIT_LOCK_CHECK_FAILED, STEP_READ_INDEXES);
    }
    expect(&state, COMMIT_LOCK_CHECK_FAILED, STEP_READ_DEFINITIONS);
    expect(&state, COMMIT_LOCK_CHECK_FAILED, STEP_RELOCK_VALUES);
    expect(&state, COMMIT_READY, STEP_SEND);
    expect(&state, COMMIT_LOCK_CHECK_FAILED, STEP_LOCK_WRITES);
}

static void check_invariants(enum commit_outcome outcome, const struct commit_state *state)
{
    enum commit_step step = commit_next_step(outcome, state);
    bool is_failure = step == STEP_FAIL || step == STEP_FAIL_PARTIAL;
    bool is_rerun = step == STEP_RERUN || step == STEP_RERUN_UNLOCKED;
    bool starts_over = is_rerun || step == STEP_RECOMPUTE;
    bool is_once = step == STEP_ASK || step == STEP_RECOMPUTE || step == STEP_AWAIT_MIGRATION ||
                   (TRIED(step) & TRIED_REMEDIES) != 0;

    assert_int_equal(step == STEP_FINISH, outcome == COMMIT_COMMITTED);
    assert_true(!is_rerun || state->can_rerun);
    if (state->is_partial) { /* I1 */
        assert_false(starts_over || step == STEP_RELOCK_VALUES);
        assert_true(step != STEP_FAIL || state->is_cancelled);
    }
    if (outcome == COMMIT_UNKNOWN) { /* I2 */
        assert_true(step == STEP_ASK || is_failure);
    }
    if (outcome == COMMIT_LOCK_LOST) { /* I3 */
        assert_true(step == STEP_RERUN_UNLOCKED || is_failure ||
                    (step == STEP_RELOCK_VALUES && state->can_relock));
    }
    if (state->is_cancelled) { /* I4 */
        assert_true(step == STEP_ASK || step == STEP_FINISH || step == STEP_FAIL);
    }
    assert_false(is_once && (state->tried & TRIED(step)) != 0); /* I5 */
    assert_false(state->is_late && (starts_over || step == STEP_PAUSE));
}

static void test_invariants(void **unused)
{
    for (unsigned flags = 0; flags < 1U << 7; flags++) {
        for (unsigned tried = 0; tried < TRIED(STEP_FINISH); tried++) {
            struct commit_state state = { .is_partial = flags & 1,
                                          .is_cancelled = flags & 2,
                                          .is_late = flags & 4,
                                          .is_load = flags & 8,
                                          .can_relock = flags & 16,
                                          .can_rerun = flags & 32,
                                          .has_locks = flags & 64,
                                          .tried = tried };
            for (int outcome = 0; outcome < COMMIT_OUTCOME_COUNT; outcome++) {
                check_invariants(outcome, &state);
            }
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_rules),
        cmocka_unit_test(test_each_lost_answer_is_asked_for),
        cmocka_unit_test(test_refusals_without_a_reason),
        cmocka_unit_test(test_invariants),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
