/* Checks range conditions, and decides when a primary must delay one. See store_range.h.
 *
 * Invariants
 *   R1  The result of a check depends only on the replica's records and locks, not on what is
 *       flushed or on a clock. An expired key counts until COMMAND_EXPIRE has removed it.
 *   R2  A check reads at most one record more than the item announces, and a part's items are
 *       within the limits of base/batch_range.h.
 *   R3  Every record that is read is verified. A replica that meets damage stops, because it cannot
 *       know the result that the other replicas get. */
#include "store/txn/store_range.h"

#include "base/check.h"
#include "store/store_private.h"

bool store_range_conflicts(const struct store_replica *replica, const struct batch_range *range)
{
    return replica->txns->range_count >= STORE_RANGE_LOCKS_MAX ||
           store_range_is_locked(replica, range->from, range->to, UINT64_MAX);
}

/* Summarizes the range's present keys. Stops as soon as they exceed the expected summary (R2). */
static int summarize(struct store_replica *replica, const struct batch_range *range,
                     struct range_summary *found, struct err *err)
{
    struct store_cursor *cursor;
    struct span key;
    struct record record;
    int rc = store_cursor_open(replica, range->from, range->to, false, &cursor, err);
    if (rc != 0) {
        return rc;
    }
    while (found->keys <= range->summary.keys && found->bytes <= range->summary.bytes &&
           (rc = store_cursor_next(cursor, &key, &record, err)) == 1) {
        range_summary_add(found, key, record.version,
                          record.attributes.form == FORM_INLINE ? record.value.size : 0);
    }
    store_cursor_close(cursor);
    return rc < 0 ? rc : 0;
}

int store_range_check(struct store_replica *replica, const struct batch_range *range,
                      struct range_cost *cost, int *status, struct err *err)
{
    /* The client and the coordinator refuse what exceeds the limits. But no node sees all pieces of
     * a staged part before this point. */
    uint64_t partitions = store_partition_count(replica);
    *status = range->group != replica->group                       ? ERR_WRONG_PARTITION
              : store_range_conflicts(replica, range)              ? ERR_LOCKED
              : !range_cost_add(cost, &range->summary, partitions) ? ERR_CONDITION_FAILED
                                                                   : 0;
    if (*status != 0) {
        return 0;
    }
    struct range_summary found = { 0 };
    int rc = summarize(replica, range, &found, err);
    CHECK(found.keys == 0 || found.keys - 1 <= range->summary.keys); /* R2 */
    if (rc == ERR_CORRUPT && !replica->is_stopped) {
        store_judge(replica, rc, true, err->text); /* R3 */
    }
    bool is_same = found.keys == range->summary.keys && found.digest == range->summary.digest &&
                   found.bytes <= range->summary.bytes;
    *status = is_same ? 0 : ERR_CONDITION_FAILED;
    return rc;
}

/* --- Delays at the primary */

void store_range_note_writer(struct store_replica *replica, struct span key)
{
    LIST_FOR(link, &replica->txns->ranges)
    {
        struct txn_range *lock = container_of(link, struct txn_range, link);
        lock->has_waiter = lock->has_waiter || range_contains(lock->from, lock->to, key);
    }
}

static bool overlaps(const struct txn_range *lock, const struct batch_range *range)
{
    return (lock->to.size == 0 || span_compare(range->from, lock->to) < 0) &&
           (range->to.size == 0 || span_compare(lock->from, range->to) < 0);
}

/* Whether a write waits for a range lock that overlaps `range`. Without a range, for any lock. */
static bool has_waiter(const struct store_replica *replica, const struct batch_range *range)
{
    LIST_FOR(link, &replica->txns->ranges)
    {
        const struct txn_range *lock = container_of(link, struct txn_range, link);
        if (lock->has_waiter && (!range || overlaps(lock, range))) {
            return true;
        }
    }
    return false;
}

/* Marks the range locks that overlap `range` as awaited. */
static void wait_for_overlaps(struct store_replica *replica, const struct batch_range *range)
{
    LIST_FOR(link, &replica->txns->ranges)
    {
        struct txn_range *lock = container_of(link, struct txn_range, link);
        lock->has_waiter = lock->has_waiter || overlaps(lock, range);
    }
}

struct delay_search {
    struct store_replica *replica;
    uint64_t now_us;
    bool takes_locks, is_patient;
    struct batch_range range; /* the one being examined */
    enum store_range_delay delay;
};

static bool visit_expired(void *ctx, const struct expiry *expiry)
{
    struct delay_search *search = ctx;
    struct span key = expiry_key(expiry);
    if (!expiry->is_gone && range_contains(search->range.from, search->range.to, key)) {
        search->delay = store_is_locked(search->replica, key, true, UINT64_MAX)
                            ? STORE_RANGE_CONTENDED
                            : STORE_RANGE_EXPIRING;
    }
    return search->delay == STORE_RANGE_READY;
}

static bool is_delayed(void *ctx, const struct batch_item *item)
{
    struct delay_search *search = ctx;
    if (item->kind != BATCH_RANGE) {
        return false;
    }
    search->range = batch_range_unpack(item);
    if (search->takes_locks && search->is_patient) {
        wait_for_overlaps(search->replica, &search->range);
    }
    if (search->takes_locks && has_waiter(search->replica, &search->range)) {
        search->delay = STORE_RANGE_CONTENDED;
    } else {
        expiry_table_visit(search->replica->expiries, search->now_us, visit_expired, search);
    }
    return search->delay != STORE_RANGE_READY;
}

enum store_range_delay store_range_delay(struct store_replica *replica,
                                         const struct command *command, bool is_patient,
                                         uint64_t now_us)
{
    struct delay_search search = { .replica = replica,
                                   .now_us = now_us,
                                   .is_patient = is_patient,
                                   .takes_locks = command->value.data[0] == TXN_PREPARE };
    if (expiry_table_next_us(replica->expiries) <= now_us || has_waiter(replica, NULL) ||
        (is_patient && replica->txns->range_count > 0)) {
        store_txn_find_item(replica, command, is_delayed, &search);
    }
    return search.delay;
}
