/* Removes the uncommitted index of an SQL session that has died (pgext/index/index_txn.h). */
#ifndef CLIENT_INDEX_SWEEP_H
#define CLIENT_INDEX_SWEEP_H

#include "client/cairn.h"

/* Stores the key of the row lock under which the prefix's indexes change, and returns its size. */
size_t cairn_index_lock_key(const void *prefix, size_t prefix_size, char key[CAIRN_KEY_BYTES_MAX]);
/* Blocking. Discards the uncommitted index if that lock is free. Returns 0 also if it is not. The
 * handle must hold no row locks. */
int cairn_index_sweep(struct cairn *cairn, const struct cairn_index *index);

#endif
