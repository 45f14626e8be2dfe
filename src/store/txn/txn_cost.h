/* Estimates how long a transaction's command keeps a node's event loop busy.
 *
 * The unit is the cost of writing one small key, about 2 µs. The primary uses the estimates to
 * space out large parts (request/txn/verb_txn_step.c). They never affect how an entry is applied.
 *
 * Preparing or settling a part with thousands of keys takes milliseconds on every replica, and a
 * node applies all committed entries in one turn of its event loop. So each node proposes only
 * about 2,048 keys' worth of large parts at a time, over all its groups. Other requests run in
 * between. */
#ifndef STORE_TXN_COST_H
#define STORE_TXN_COST_H

#include "store/txn/txn_table.h"

enum {
    TXN_COST_SMALL = 64,  /* a cheaper command is never delayed */
    TXN_COST_TURN = 2048, /* what one node should apply at a time */
};

/* Returns the cost of checking or writing packed items. */
uint64_t txn_cost_of_items(struct span items);
/* Returns the cost of applying any command to the replica that has this table. */
uint64_t txn_cost_of_command(const struct txn_table *table, const struct command *command);
/* Returns the cost of the staged parts that are not small, whether or not they are prepared. */
uint64_t txn_cost_of_staged(const struct txn_table *table);

#endif
