/* Closes a replica when its node stops, and removes a replica that has left its group or whose
 * group was deleted.
 *
 * replica_close frees the replica and leaves its data on disk. To remove a replica,
 * node/membership/node_follow.c calls replica_retire and later replica_forget, which drops the data
 * and frees the replica. replica_forget returns false while the log or the store is still
 * busy, and is then called again at a later tick. Both paths first answer every waiting read and
 * write. */
#include "replica/replica_private.h"

#include "base/check.h"

/* Fails all waiting reads and writes with `status`. Writes that were already proposed get
 * ERR_UNKNOWN_OUTCOME. */
static void finish_all(struct replica *replica, int status)
{
    replica_finish_all_writes(replica, &replica->queued, status);
    replica_finish_all_writes(replica, &replica->inflight, ERR_UNKNOWN_OUTCOME);
    replica_finish_all_writes(replica, &replica->acking, ERR_UNKNOWN_OUTCOME);
    replica_finish_all_reads(replica, &replica->early, status);
    replica_finish_all_reads(replica, &replica->reads, status);
    replica_finish_all_reads(replica, &replica->follows.waiting, status);
    replica_finish_all_reads(replica, &replica->follows.asked, status);
    replica_finish_all_reads(replica, &replica->follows.granted, status);
    replica_tell_done(replica);
}

void replica_close(struct replica *replica)
{
    replica->is_closing = true;
    lease_gate_fini(&replica->gate, replica->host->cache_leases);
    replica_note_behind(replica, true);
    finish_all(replica, ERR_SHUTDOWN);
    store_wait_cancel(&replica->proposing);
    store_wait_cancel(&replica->applying);
    raft_fini(&replica->raft);
    mem_free(replica);
}

void replica_retire(struct replica *replica)
{
    replica->is_closing = true;
    ++*replica->host->changes; /* voids earlier read confirmations */
    replica_note_behind(replica, true);
    replica_count_unapplied(replica, 0, replica->unapplied);
    finish_all(replica, ERR_NOT_PRIMARY);
    store_wait_cancel(&replica->proposing);
    store_wait_cancel(&replica->applying);
    lease_gate_fini(&replica->gate, replica->host->cache_leases);
}

bool replica_may_stay_readable(const struct replica *replica)
{
    return replica->raft.durable_index >= store_replica_applied(replica->store) &&
           !replica->is_installing;
}

/* The rest of the log always matches the store. After a crash the node therefore finds an ordinary
 * replica, which asks its group again whether it may end. */
void replica_free_log(struct replica *replica)
{
    struct raft *raft = &replica->raft;
    uint64_t flushed = store_replica_flushed(replica->store);
    CHECK(replica->is_closing);
    if (flushed >= raft->log_start && !store_replica_is_damaged(replica->store)) {
        replica_keep_members(replica);
        log_cut(replica->host->log, replica->group.group, flushed + 1, raft_term_at(raft, flushed));
        raft_log_cut(raft, flushed + 1);
    }
}

static bool is_reading_log(const struct replica *replica)
{
    for (int i = 0; i < LIMIT_RAFT_PEERS; i++) {
        if (replica->fetches[i].is_active) {
            return true;
        }
    }
    return replica->apply_is_reading;
}

/* Returns whether the log durably says that the replica has ended. If the store dropped its data
 * before that, a crash could bring the replica back as a damaged one. */
static bool end_log(struct replica *replica)
{
    bool is_over;
    log_group_replica(replica->host->log, replica->group.group, &is_over);
    if (!is_over) {
        log_group_end(replica->host->log, replica->group.group);
    }
    return log_group_has_ended(replica->host->log, replica->group.group);
}

bool replica_forget(struct replica *replica)
{
    CHECK(replica->is_closing);
    if (is_reading_log(replica) || !end_log(replica) || !store_replica_drop(replica->store)) {
        return false;
    }
    replica_close(replica);
    return true;
}
