/* unique_check.h: enforces the cluster's unique indexes for a transaction's writes.
 * docs/internals/safety.md#unique-indexes describes the protocol.
 *
 * The write buffer drives the checks, so they cover every kind of write. Each statement checks its
 * writes when it ends, and COMMIT checks what is left. COMMIT also names the indexes that it has
 * enforced, and the nodes refuse it if another one covers its writes. */
#ifndef PGEXT_UNIQUE_CHECK_H
#define PGEXT_UNIQUE_CHECK_H

#include "pgext/unique/unique_probe.h"

/* Call when a statement begins to write a table. Returns the constraints that can cover its keys, as
 * `struct unique_constraint *`. With `refreshes`, it asks the cluster instead of the cache. */
extern List *unique_begin(struct connection *connection, const struct table *table, bool refreshes);
/* Returns write.unique_settled for a write that replaces a row's document under the same key. If it
 * sets *is_any_changed, the row needs the lock of a DELETE. */
extern uint16 unique_unchanged(const struct connection *connection, const char *key, int key_size,
                               const char *old, int old_size, const char *document, int size,
                               bool *is_any_changed);
/* Records that the newest write has a value which a probe has just found free. */
extern void unique_settle_newest(struct unique_constraint *constraint);
/* Call when the newest write replaces a withdrawn one. If it keeps a value that the transaction has
 * given to another row, COMMIT checks it. */
extern void unique_reopen_newest(const struct connection *connection);
/* Returns true if the index has been dropped. It asks the cluster. */
extern bool unique_is_dropped(struct unique_constraint *constraint);

/* Returns true if one of the columns belongs to the table's key, or to one of its unique indexes.
 * `indexes` are struct table_index. `columns` is offset by FirstLowInvalidHeapAttributeNumber. */
extern bool unique_has_key_column(const struct table *table, const List *indexes,
                                  const Bitmapset *columns);
/* Returns true if a stored row differs in a unique column from its version in the snapshot. */
extern bool unique_changed_since(struct connection *connection, const struct table *table,
                                 const char *key, int size, const struct cairn_snapshot *snapshot);

/* Both raise unique_violation (23505) for a duplicate. The second is a callback for
 * connection_each. */
extern void unique_check_statement(struct connection *connection);
extern void unique_check_commit(struct connection *connection, void *arg);
/* Returns the `value` for the commit's lock checks that names those indexes (cairn.h). */
extern uint64 *unique_declaration(const struct connection *connection, MemoryContext context,
                                  size_t *size);

/* Fetches the definitions, and checks the writes against new ones. Returns false if it finds
 * none. Sets *conflict instead of raising 23505 for a row that ON CONFLICT might have skipped. */
extern bool unique_follow_definitions(struct connection *connection, char **conflict);
/* Returns true if the transaction has locks in the cluster, and all are on unique values. If one of
 * those is lost, unique_check_again can replace them, because no result has depended on them. */
extern bool unique_has_all_locks(struct connection *connection);
extern void unique_check_again(struct connection *connection);

#endif
