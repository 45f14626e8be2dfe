/* Turns the moves of a transaction (struct cairn_move) into the items that leave and remove
 * forwarding notes (base/batch_note.h). */
#ifndef CLIENT_TXN_MOVES_H
#define CLIENT_TXN_MOVES_H

#include "base/batch.h"
#include "client/cairn.h"
#include "client/core.h"

/* Adds an item, which is borrowed for the call. Returns 0 or an error. */
typedef int txn_moves_add(void *ctx, const struct batch_item *item);

/* Calls `add` for each item that the transaction's moves need. Returns 0, ERR_USAGE, ERR_LIMIT,
 * ERR_KEY_TOO_LONG, ERR_NO_MEMORY or the error of `add`, and sets the handle's error. */
int txn_moves_pack(struct core *core, const struct cairn_transaction *transaction,
                   txn_moves_add *add, void *ctx);

#endif
