/* Evaluates a transaction's value conditions on large values.
 *
 * The record of a large value holds only a reference to chunks in other partitions, so a node
 * cannot compare it. If the sizes are equal, the node refuses the attempt and says so
 * (store/txn/store_txn_result.h). The client then reads and compares the value. If it is equal, the
 * next attempt requires the version that was read: the condition is *resolved*. If a resolved condition
 * fails, the key may still have the same value, so the client compares again.
 *
 * txn.c is the only caller. A comparison only reads, so a failure leaves nothing to undo. It needs
 * no further rights, because a value condition already requires the right to read its key. */
#ifndef CLIENT_TXN_VALUES_H
#define CLIENT_TXN_VALUES_H

#include "base/bytes.h"
#include "client/core.h"

struct txn_values;

/* Receives 0 if txn_values_batch is ready to be sent, ERR_CONDITION_FAILED if the value of item
 * `failed` differs, or the error of a read. It may free the comparison. */
typedef void txn_values_done(void *arg, int status, size_t failed);

/* Starts comparing all value conditions of `batch`, which must stay valid until txn_values_free.
 * Hard links are not followed: txn_names.c rewrites the batch first. If this returns 0, `done` is
 * called once, from core_step. Reads that last beyond the deadline end in ERR_TIMEOUT. */
int txn_values_compare(struct core *core, struct span batch, uint64_t deadline_us,
                       txn_values_done *done, void *arg, struct txn_values **out);
/* Abandons the reads and frees the comparison and its batch. Accepts NULL. */
void txn_values_free(struct txn_values *values);

/* Returns the batch with the equal conditions resolved. All items keep their indexes. */
struct span txn_values_batch(const struct txn_values *values);
bool txn_values_is_resolved(const struct txn_values *values, size_t index);
/* Returns whether item `index` of the batch has a value condition. The move of a reference does
 * not count: it is meant to compare the reference. */
bool txn_values_has_condition(struct span batch, size_t index);

#endif
