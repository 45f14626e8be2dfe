/* index_lock.h: the row lock under which a transaction changes the indexes of a prefix.
 *
 * The creator of an uncommitted index holds it. So whoever gets the lock knows that other
 * transactions have left the prefix's uncommitted indexes behind, and removes them.
 *
 * The lock is exclusive, and also orders the migrations of several servers. It is taken by
 *
 *   - a statement that changes an index;
 *   - a writer that has found a duplicate under an uncommitted index, and has waited for the lock;
 *   - the *sweep*, which tries the lock at the end of any transaction that has read a list with
 *     one.
 *
 * The lock only avoids needless failures. The list decides: a node discards an index only while it
 * has its provisional name, and refuses the edits of COMMIT as a whole if an index is gone. So a
 * lost lock can fail a transaction, but never removes a committed index. */
#ifndef PGEXT_INDEX_LOCK_H
#define PGEXT_INDEX_LOCK_H

#include "pgext/cluster/connection.h"

/* Both wait for the lock as for any row, and leave the current list in the cache of indexes. They use
 * only the table's name and prefix. The first keeps the lock until its subtransaction ends. */
extern void index_lock_acquire(struct connection *connection, const struct table *table);
extern void index_lock_await(struct connection *connection, const struct table *table);

#endif
