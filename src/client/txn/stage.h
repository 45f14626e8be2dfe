/* Staging sends a transaction's items to the nodes ahead of the commit. It is used when they exceed
 * one frame, or when the caller does not want to hold them all in memory.
 *
 *   stage_new → { stage_add | stage_status }* → stage_end → stage_name
 *             → a CORE_TXN request that refers to the stage → stage_free
 *
 * Items are grouped by partition as they are added, and sent in pieces (the verb `stage`). The
 * nodes keep the pieces, without taking locks, until the transaction uses them or for one minute.
 * So the client buffers a bounded amount, whatever the size of the transaction. The nodes drop the
 * pieces at once if the transaction fails for lack of space.
 *
 * txn.c is the only caller, and each transaction owns its stage. The first error is permanent:
 * stage_status returns it from then on, and the transaction fails. Staged pieces change no key, so
 * a failure needs no rollback. */
#ifndef CLIENT_STAGE_H
#define CLIENT_STAGE_H

#include "base/batch.h"
#include "client/core.h"

struct stage;

/* Creates a stage. Returns 0 or ERR_NO_MEMORY. `moved` is called from core_step whenever the status
 * may have changed. It may free the stage. Each of its requests may take `timeout_us` or the
 * handle's timeout, whichever is longer. */
int stage_new(struct core *core, uint64_t timeout_us, void (*moved)(void *arg), void *arg,
              struct stage **out);
/* Abandons the pieces in flight and frees the stage. Accepts NULL. */
void stage_free(struct stage *stage);

/* Returns 0 if items may be added, CORE_LOAD_WAITS if the caller must wait for `moved`, or a
 * permanent error. */
int stage_status(const struct stage *stage);
/* Copies an item into the stage. After stage_status has returned 0, up to two items may be added,
 * such as the notes of one move. No key may be written twice. Returns 1 if a piece is ready for
 * core_step to send, 0 if not, or ERR_LIMIT or ERR_NO_MEMORY. */
int stage_add(struct stage *stage, const struct batch_item *item);
/* Sends the remaining items. Returns 0 once the nodes have all of them, or CORE_LOAD_WAITS if it
 * must be called again after `moved`. Returns ERR_ABORTED if staging took so long that the nodes
 * may have discarded pieces, or another error. */
int stage_end(struct stage *stage);
/* Returns whether the nodes may have discarded pieces because they were not used. */
bool stage_is_old(const struct stage *stage);
/* Returns the low half of the id of the session in which the pieces are staged. */
uint64_t stage_session(const struct stage *stage);
/* Like stage_end, but more items may follow. The nodes will prepare their partitions first. */
int stage_flush(struct stage *stage);

/* Appends the value of a CORE_TXN request that commits this stage: its number, and each part's
 * group and number of pieces. The latter has STAGE_EARLY set if the part got an item after
 * stage_flush. Returns false if out of memory. */
bool stage_name(const struct stage *stage, struct buf *out);
/* Returns how many items were added. All items of one range count as one. */
size_t stage_count(const struct stage *stage);
/* Returns the group that decides the transaction. At least one item must have been added. */
uint32_t stage_home(const struct stage *stage);
/* Converts a failed item as the response reports it (group << 32 | index in the group) to its index
 * in the order of stage_add, counted from 0. All items of one range count as one. */
size_t stage_item(const struct stage *stage, uint64_t reported);

#endif
