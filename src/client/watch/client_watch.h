/* What Cairn's own programs may ask of a watch, beyond the functions of cairn.h. */
#ifndef CLIENT_WATCH_CLIENT_WATCH_H
#define CLIENT_WATCH_CLIENT_WATCH_H

#include "client/cairn.h"

/* Whether the key of the change that was returned last is a hard link. The watch will not report
 * writes to its file under this key. */
bool client_watch_is_at_link(const struct cairn_watch *watch);

/* Returns the number of the last change's *batch*. All changes of a batch had been committed when
 * the first of them was returned. Batch 0 has only keys that were written before the watch began. */
uint64_t client_watch_batch(const struct cairn_watch *watch);

/* Lowers CAIRN_CHANGE_VALUE_BYTES_MAX for the values that the watch would have to fetch: those that
 * are stored in chunks, and those of hard links. */
void client_watch_limit_values(struct cairn_watch *watch, size_t bytes_max);
/* Bounds the changes that the watch buffers to about this size, from its next requests on. Each node
 * gets an equal part, and omits the values that are larger than that. */
void client_watch_limit_pages(struct cairn_watch *watch, size_t bytes);
/* Returns the number of watched partitions, or the usual one while the topology is unknown. */
size_t client_watch_partitions(const struct cairn_watch *watch);

/* Makes a watch of one key, which was just opened without `since` and `initial`, begin with the
 * change that has this version. It then fetches one change at a time. */
void client_watch_begin_at(struct cairn_watch *watch, uint64_t version);
/* Returns the previous result of cairn_watch_token, although changes may have been returned since. */
const char *client_watch_last_token(const struct cairn_watch *watch);

#endif
