/* Run-time checks of the invariants of a replica (replica.c) and of the log budget (log_budget.c).
 * replica_turn calls replica_check when the replica has done its work for one iteration of the
 * event loop. That includes the checks of its Raft core and of its part of the log and the store.
 * The simulator checks the invariants that span several replicas or turns (t/sim/checkers/checker.h).
 *
 * The checks change nothing. A violation aborts the process. Release builds sample them (CHECK_TURN
 * in base/check.h). */
#include "base/check.h"
#include "replica/replica_private.h"

/* I2. Only the ends of the list need checking, because every write was at the end once. */
static void check_inflight(const struct replica *replica)
{
    const struct raft *raft = &replica->raft;
    const struct list *list = &replica->inflight;
    if (list_is_empty(list)) {
        return;
    }
    const struct replica_write *first = container_of(list->next, struct replica_write, link);
    const struct replica_write *last = container_of(list->prev, struct replica_write, link);
    CHECK(first->index > replica->applied && last->index <= raft->last_index);
    CHECK(raft_term_at(raft, first->index) == first->term);
    CHECK(raft_term_at(raft, last->index) == last->term);
    if (first != last) {
        const struct replica_write *before =
            container_of(last->link.prev, struct replica_write, link);
        CHECK(before->index < last->index);
    }
}

/* Checks that no request waits for a turn that is not scheduled. */
static void check_waiting(const struct replica *replica)
{
    const struct raft *raft = &replica->raft;
    bool may_propose = raft->transfer_to == 0 && replica->applied >= raft->noop_index && /* I3 */
                       !replica->is_paused && !store_is_awaited(&replica->proposing);
    bool is_kept = raft->role == RAFT_LEADER && (!may_propose || replica->is_held);    /* I8 */
    CHECK(list_is_empty(&replica->queued) || is_kept || replica->is_awake);
    CHECK(list_is_empty(&replica->done_writes) || replica->is_awake);
    CHECK(list_is_empty(&replica->done_reads) || replica->is_awake);
}

void replica_check(const struct replica *replica)
{
    const struct raft *raft = &replica->raft;
    if (replica->failed || replica->is_closing) {
        return;
    }
    raft_check(raft);
    CHECK(replica->group.replica_count == raft->config.replica_count);               /* I9 */
    CHECK(!raft->out.append && !raft->out.persist_state && !raft->out.heal);         /* I1 */
    log_check_group(replica->host->log, raft, raft_term_at(raft, raft->last_index)); /* I1 */
    check_inflight(replica);
    CHECK(store_replica_applied(replica->store) == replica->applied ||
          replica->is_installing); /* I4 */
    store_check_replica(replica->store);
    check_waiting(replica);
    CHECK(replica->unapplied <= replica->host->budget->unapplied); /* B2 */
}
