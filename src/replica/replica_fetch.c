/* Fetches the old records that writes need, so that the loop does not wait for them
 * (store/fetch/store_fetch.h).
 *
 * A primary fetches before it proposes, because a committed entry that cannot be applied would hold
 * up the partition's reads. The writes stay in their queue meanwhile, so their order is kept. Any
 * replica that misses something while applying also fetches for the following entries. */
#include "replica/replica_private.h"

#include "base/check.h"

enum {
    AHEAD_ENTRIES = 256,
    STUCK_US = 100 * 1000,
};

static void on_proposable(struct store_wait *wait)
{
    replica_wake(container_of(wait, struct replica, proposing));
}

static void on_applicable(struct store_wait *wait)
{
    replica_wake(container_of(wait, struct replica, applying));
}

uint32_t replica_fetch_queued(struct replica *replica, uint32_t count_max)
{
    struct store *store = replica->host->store;
    uint32_t count = 0, warm_count = 0;
    if (store_is_awaited(&replica->proposing)) {
        return 0;
    }
    replica->proposing.ready = on_proposable;
    store_fetch_begin(store, &replica->proposing);
    for (struct list *link = replica->queued.next;
         link != &replica->queued && count < count_max && store_fetch_is_wary(store);
         link = link->next, count++) {
        store_fetch_entry(replica->store, container_of(link, struct replica_write, link)->payload);
        warm_count += !store_fetch_has_missed(store);
    }
    if (warm_count > 0) { /* another write is at the front now */
        replica->proposing = (struct store_wait){ .ready = on_proposable };
    }
    if (!store_fetch_end(store)) {
        return count_max;
    }
    if (replica->proposing.tries == 1) {
        replica->cold_since_us = env_now_us(replica->host->env);
    }
    return warm_count;
}

bool replica_fetch_is_stuck(const struct replica *replica, uint64_t now_us)
{
    return store_is_awaited(&replica->proposing) && now_us > replica->cold_since_us + STUCK_US;
}

static void fetch_ahead(struct replica *replica, struct blob *const *payloads, uint32_t count)
{
    uint64_t first = replica->applied + 1;
    for (uint32_t i = 1; i < AHEAD_ENTRIES && first + i <= replica->raft.commit; i++) {
        const struct blob *payload =
            i < count ? payloads[i] : log_peek(replica->host->log, replica->group.group, first + i);
        if (!payload) {
            return;
        }
        store_fetch_entry(replica->store, payload);
    }
}

int replica_apply_cached(struct replica *replica, struct blob *const *payloads, uint32_t count,
                         struct store_result *result, struct err *err)
{
    struct store *store = replica->host->store;
    replica->applying.ready = on_applicable;
    store_fetch_begin(store, &replica->applying);
    store_fetch_entry(replica->store, payloads[0]);
    int status = ERR_COLD;
    if (store_fetch_has_missed(store)) {
        fetch_ahead(replica, payloads, count);
    } else {
        status = store_apply(replica->store, replica->applied + 1, payloads[0], result, err);
    }
    bool waits = store_fetch_end(store);
    CHECK(waits ? status != 0 : status != ERR_COLD); /* F2, F4 */
    return status;
}
