/* Range conditions of transactions (base/batch_range.h) in one replica.
 *
 * store_txn.c calls store_range_check for each range when it applies a transaction's part. A
 * prepared part then holds a shared lock on the range (txn_table.h) until it is settled.
 *
 * Shared locks that overlap in time could keep a writer out for ever. So the primary marks the
 * range locks for which a write waits, and proposes no further lock on such a range
 * (request/txn/verb_txn_step.c). The marks are local to a node and never affect how an entry is
 * applied.
 *
 * A first attempt that meets such a mark aborts, and the client's next attempt waits in line. Such
 * attempts share no range, so they queue at their first partition instead of waiting for each other
 * with locks. A first attempt can still enter the log just ahead of a waiting one. The partition
 * does not remember that conflict, so the waiting attempt keeps its place in the queue.
 *
 * The lock is stored with the prepared part, so restarts, replica snapshots and moves need nothing
 * more. A write compares its key with the replica's range locks only if the replica has locks at
 * all. A replica with 1,024 range locks grants no more. The primary delays an entry until the
 * expired keys of its range are removed. */
#ifndef STORE_STORE_RANGE_H
#define STORE_STORE_RANGE_H

#include "base/batch_range.h"
#include "store/store.h"

/* A replica that has this many range locks grants no more, as if the ranges were locked. It bounds
 * the cost of a write, whose key is compared with all of them. */
enum { STORE_RANGE_LOCKS_MAX = 1024 };

/* Whether the range cannot be checked now, because a prepared transaction will write into it or the
 * replica has too many range locks. */
bool store_range_conflicts(const struct store_replica *replica, const struct batch_range *range);

/* Checks a range condition, and adds it to *cost, which starts zeroed for each part. Sets *status
 * to 0, ERR_CONDITION_FAILED, ERR_LOCKED or ERR_WRONG_PARTITION. Returns 0, or an error that
 * prevents applying the entry. */
int store_range_check(struct store_replica *replica, const struct batch_range *range,
                      struct range_cost *cost, int *status, struct err *err);

/* Records that a write of `key` is waiting for locks. */
void store_range_note_writer(struct store_replica *replica, struct span key);

/* What the primary must do before it proposes a part with range conditions. */
enum store_range_delay {
    STORE_RANGE_READY,
    /* Wait until expired keys in a range are removed. That depends on no other transaction. */
    STORE_RANGE_EXPIRING,
    /* Wait until other transactions are settled, or abort. Their locks are keeping a write or the
     * removal of an expired key out of a range. */
    STORE_RANGE_CONTENDED,
};
/* `command` is a COMMAND_TXN that is not prepared here yet.
 *
 * A patient prepare shares no range with others, so patient transactions queue at their first
 * partition, where they hold nothing. Otherwise they would wait for each other halfway, until their
 * locks count as abandoned and all of them are aborted. */
enum store_range_delay store_range_delay(struct store_replica *replica,
                                         const struct command *command, bool is_patient,
                                         uint64_t now_us);

#endif
