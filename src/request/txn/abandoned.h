/* Decides when the coordinator of a prepared part is presumed dead.
 *
 * A part waits for the other parts of its transaction, so its own size and age say little. A node
 * therefore judges a transaction by all parts that its replicas hold. Each newly prepared part shows
 * that the coordinator is alive. The transaction is *abandoned* when there has been none for as long
 * as its largest part may take, whether that one is prepared or only staged.
 *
 * The wait is a second, or up to 20 seconds if a part is large. A retry prepares one partition at a
 * time, so range locks count as abandoned later than other locks: 10 ms more for each partition of
 * the cluster, and 1 ms for every four keys.
 *
 * Beside slow disks, a live coordinator can need more than a second between two parts that one node
 * sees. Every attempt would then be aborted. So after a node has abandoned two attempts of a session
 * in a row, it waits two seconds for the next one, and three for those after that. An election
 * ends the row, because the coordinator may have died. Transactions that were prepared at the same
 * time count as one attempt, because one coordinator's death leaves them all.
 *
 * Each node measures by its own clock, as a follower too. A wrong verdict is safe: it only leads to
 * an abort at the transaction's home, which is refused after a commit (verb_txn_settle.c). */
#ifndef REQUEST_ABANDONED_H
#define REQUEST_ABANDONED_H

#include "store/txn/txn_table.h"

enum { TXN_SETBACK_SLOTS = 64 };

/* The sessions whose attempts a node has abandoned lately, by their id. Zeroed, it has none. */
struct txn_setbacks {
    struct txn_setback {
        struct txn_id id; /* of the latest such attempt */
        uint64_t abandoned_ms, changes;
        uint32_t count;
    } of[TXN_SETBACK_SLOTS];
};

/* The tables of one node's replicas. `at` returns NULL for a partition without a replica here. */
struct txn_tables {
    struct txn_table *(*at)(const void *ctx, size_t partition);
    const void *ctx;
    size_t partition_count;
    struct txn_setbacks *setbacks;
    uint64_t changes; /* counts the elections that this node has seen (raft_config) */
};

/* Call it periodically for every prepared part. Once true, it stays true. */
bool txn_is_abandoned(const struct txn_tables *tables, struct txn_prepared *prepared,
                      uint64_t now_ms);

#endif
