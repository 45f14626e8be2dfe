/* Run-time checks of the Raft core's invariants, which raft.c lists and numbers.
 * replica/replica_check.c calls raft_check at the end of a replica's turn, its work in one
 * iteration of the event loop. The checks read only that replica's state. The simulator checks the
 * invariants that involve other replicas or history (t/sim/checkers/checker.h): I2, I7, I8, I11 to I13 and
 * I15 to I22.
 *
 * A violation aborts the process. Release builds sample the checks (CHECK_TURN in base/check.h). */
#include "base/check.h"
#include "raft/raft_private.h"

/* I4, I5: messages that are held until the term is durable belong to the current term. */
static void check_held(const struct raft *raft)
{
    const struct raft_private *p = raft->private;
    CHECK(p->held_count == 0 || !p->state_durable);
    for (uint32_t i = 0; i < p->held_count; i++) {
        CHECK(p->held[i].term == raft->term);
    }
}

/* I10. Only the last run needs checking, because each earlier run was checked when it was the
 *      last. */
static void check_runs(const struct raft *raft)
{
    const struct raft_private *p = raft->private;
    CHECK((p->run_count == 0) == (raft->last_index < raft->log_start));
    if (p->run_count == 0) {
        return;
    }
    const struct raft_run *last = &p->runs[p->run_count - 1];
    CHECK(p->runs[0].first == raft->log_start);
    CHECK(last->first <= raft->last_index && last->term <= raft->term);
    CHECK(p->run_count == 1 || (last[-1].first < last->first && last[-1].term < last->term));
}

/* Checks the state diagram of raft.c, I14 and I17. A candidate or leader has voted for itself in
 * this term. */
static void check_role(const struct raft *raft)
{
    bool is_campaigning = raft->role == RAFT_PRE_CANDIDATE || raft->role == RAFT_CANDIDATE;
    bool is_leading = raft->role == RAFT_LEADER;
    CHECK(!raft->is_suspect || raft->role == RAFT_FOLLOWER); /* I14 */
    CHECK(!is_campaigning || !raft_is_short(raft));          /* I17 */
    CHECK(raft->is_suspect == (raft->episode != 0));         /* I14 */
    CHECK((raft->leader == raft->config.self) == is_leading);
    CHECK(raft_is_member(raft) || !(is_leading || is_campaigning)); /* I25 */
    CHECK(raft->vote == raft->config.self || !(is_leading || raft->role == RAFT_CANDIDATE));
    CHECK(!is_leading || (raft->noop_index != 0 && raft->noop_index <= raft->last_index));
}

/* I23 */
static void check_members(const struct raft *raft)
{
    const struct raft_private *p = raft->private;
    const struct raft_members *newest = raft_members_newest(raft);
    CHECK(newest->count == raft->config.replica_count && raft->peer_count >= newest->count);
    CHECK(p->member_count == 1 || newest->index <= raft->last_index);
    CHECK(raft->progress[p->self].id == raft->config.self);
}

void raft_check(const struct raft *raft)
{
    const struct raft_private *p = raft->private;
    CHECK(raft->commit <= raft->last_index && raft->durable_index <= raft->last_index); /* I1 */
    CHECK(raft->log_start <= min_u64(raft->commit, raft->durable_index) + 1);           /* I1 */
    CHECK(p->acked <= p->verified && p->verified <= raft->last_index);                  /* I3 */
    CHECK(raft->cut <= raft->flushed || raft->needs_image);                             /* I9 */
    check_held(raft);
    check_runs(raft);
    check_role(raft);
    check_members(raft);
}
