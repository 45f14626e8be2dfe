/* move.h: completes the writes of rows whose keys were changed, at COMMIT. */
#ifndef PGEXT_MOVE_H
#define PGEXT_MOVE_H

#include "pgext/txn/write_buffer.h"

/* Fetches the attributes that rows with changed keys must keep. Call it before anything is sent.
 * Returns NULL, or the origin of such a row that has changed, and then its version in *actual.
 * Raises feature_not_supported (0A000) for changes that do not fit in one transaction. */
extern const struct write_key *move_prepare(struct connection *connection, uint64 *actual);
/* Adds what move_prepare found to the request. key->move must be set. */
extern void move_complete(const struct write_key *key, struct cairn_request *request);
/* Lists the forwarding notes, which descriptors on mounts follow. */
extern void move_list(struct connection *connection, struct cairn_transaction *transaction,
                      MemoryContext context);
/* Returns true if a large value moves away from this key. The key's delete must then directly
 * follow the put that takes over the value. */
extern bool move_is_left_by_large(const struct write_key *key);

#endif
