/* Decides when the state of a partition at a commit time is final; see past_read.h.
 *
 * Invariants
 *   P1  Entries have increasing times, so after an entry at or after T, no single write and no
 *       decision gets a commit time at or before T.
 *   P2  A prepared part commits later than its prepare (T4 in store/txn/store_txn.c), so only parts
 *       that were prepared before T can still change the state at T.
 *   P3  A fence gets the node's own time. A reader's time never enters the clock.
 *
 * An idle primary proposes one COMMAND_FENCE for all waiting readers. A primary waits for a T that
 * is up to one second ahead. It refuses a later T with ERR_USAGE after 300 ms, by when it would
 * have heard of another node's clock jump. It keeps waiting while a node is not connected. A
 * starting node advances its clock to the newest entry in its logs, because no other clock may have
 * that time. */
#include "request/history/past_read.h"

#include "store/txn/txn_table.h"

enum {
    /* A time that is at most this far ahead of the node's is awaited, since clocks differ. */
    AHEAD_US_MAX = 1000 * 1000,
    /* A later one may come from a node whose clock has just jumped. This node hears of that within
     * a few heartbeats. */
    FUTURE_AWAITED_US = 300 * 1000,
};

const char past_future_text[] = "the time is in the future";
const char past_waiting_text[] = "the partition has not settled all writes up to that time yet";

/* P2. Returns the index of the last part that may have been prepared before `time`, or 0. */
static uint64_t last_prepared_before(struct store_replica *store, uint64_t time)
{
    uint64_t index = 0;
    LIST_FOR(link, &store_replica_txns(store)->prepared)
    {
        const struct txn_prepared *prepared = container_of(link, struct txn_prepared, link);
        if (prepared->time < time && prepared->index > index) {
            index = prepared->index;
        }
    }
    return index;
}

bool past_is_key_final(struct replica *replica, uint64_t time, struct span key)
{
    struct store_replica *store = replica_store(replica);
    return store_replica_time(store) >= time &&
           !store_is_locked(store, key, false, last_prepared_before(store, time));
}

bool past_is_final(struct replica *replica, uint64_t time, struct span from, struct span to)
{
    struct store_replica *store = replica_store(replica);
    return store_replica_time(store) >= time &&
           !store_range_is_locked(store, from, to, last_prepared_before(store, time));
}

/* A node that is not connected may have given out a later time than any that this node has heard,
 * for example before all nodes restarted. */
static bool has_heard_all_clocks(const struct request_host *host)
{
    const struct topology *topology = host->groups->topology;
    for (size_t i = 0; i < topology->node_count; i++) {
        const struct peer_link *link = peer_links_find(host->links, topology->nodes[i].id);
        if (link && !link->peer.conn) {
            return false;
        }
    }
    return true;
}

int past_advance(const struct request *request, struct replica *replica, uint64_t time)
{
    const struct request_host *host = request->host;
    uint64_t now = request_time(host);
    if (time > now) { /* P3 */
        bool is_far = hlc_to_us(time - now) > AHEAD_US_MAX;
        bool has_waited = env_now_us(host->env) - request->started_us >= FUTURE_AWAITED_US;
        return is_far && has_waited && has_heard_all_clocks(host) ? ERR_USAGE : 0;
    }
    if (store_replica_time(replica_store(replica)) < time &&
        request_has_majority(host, replica_group(replica))) {
        replica_fence(replica);
    }
    return 0;
}
