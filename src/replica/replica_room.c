/* Decides whether this node has room for more data of a new replica.
 *
 * A move must not stop users' writes. So a *learner*, a replica that is not yet a member of its
 * group, takes neither entries nor snapshot pieces once the node is close to refusing writes.
 * Members are exempt, because a majority may need them. A replica that is behind cannot know whether
 * it has become a member, so the primary says that in each append and offer. */
#include "replica/replica_private.h"

enum { STORE_MARGIN_PART = 32 }; /* this part of the store's limit is left to users' writes */

uint64_t replica_host_room(const struct replica_host *host)
{
    /* Free pages that neither the new replica nor an ordinary write can use are no margin. */
    uint64_t stranded = store_stage_stranded_bytes(host->store, ORDINARY_WRITE_BYTES);
    if (disk_reserve_spare_stranded(host->reserve, stranded) == 0) {
        return 0;
    }
    uint64_t quota = store_counters(host->store)->quota_bytes;
    uint64_t taken = store_stored_bytes(host->store) + store_unflushed_bytes(host->store) +
                     quota / STORE_MARGIN_PART;
    uint64_t in_store = quota > taken ? quota - taken : 0;
    uint64_t on_disk = disk_reserve_spare(host->reserve);
    return in_store < on_disk ? in_store : on_disk;
}

bool replica_is_learner(const struct replica *replica)
{
    return replica->is_learner;
}

bool replica_lacks_room(const struct replica *replica)
{
    return replica->is_learner && replica_host_room(replica->host) == 0;
}

enum raft_room replica_room_for_entries(const struct replica *replica)
{
    /* Entries also fill the log, which cannot use the store's free pages. */
    bool awaits_flush = replica->is_learner && disk_reserve_wants_flush(replica->host->reserve);
    return awaits_flush || replica_lacks_room(replica)
               ? RAFT_ROOM_NONE
               : log_budget_room(replica->host->budget, replica->is_damaged);
}
