/* Finds the lists of extended attributes that a transaction leaves unreachable, so that txn.c can
 * remove them after the commit (files/side_records.h).
 *
 * The search reads each key that the transaction deletes or gives other flags. A list is not
 * unreachable if another write refers to it, as in a rename. For the other lists, the next attempt
 * must check that the key still has the same file; otherwise a concurrent rename would lose its
 * attributes. Keys that the user may not read are skipped. */
#ifndef CLIENT_TXN_XATTRS_H
#define CLIENT_TXN_XATTRS_H

#include "base/batch.h"
#include "client/core.h"

struct txn_xattrs;

/* Whether the search needs this item. It never needs the item's values. */
bool txn_xattrs_needs(const struct batch_item *item);
/* Starts the search. If this returns 0, `done` is called once, from a later step, and may free the
 * search. `batch` is borrowed until then. The timeout applies to each round of reads. */
int txn_xattrs_find(struct core *core, struct span batch, uint32_t timeout_ms,
                    void (*done)(void *arg, int status), void *arg, struct txn_xattrs **out);
/* The results, borrowed: packed conditions to append to the batch, and the lists' numbers. */
struct span txn_xattrs_checks(const struct txn_xattrs *search);
const uint32_t *txn_xattrs_numbers(const struct txn_xattrs *search, size_t *count);
/* May be called at any time. Accepts NULL. */
void txn_xattrs_free(struct txn_xattrs *search);

#endif
