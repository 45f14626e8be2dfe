/* What Cairn's own programs may ask of a watch, beyond the functions of cairn.h. */
#ifndef CLIENT_WATCH_CLIENT_WATCH_H
#define CLIENT_WATCH_CLIENT_WATCH_H

#include "client/cairn.h"

/* Whether the key of the change that was returned last is a hard link. The watch will not report
 * writes to its file under this key. */
bool client_watch_is_at_link(const struct cairn_watch *watch);

/* Lowers CAIRN_CHANGE_VALUE_BYTES_MAX for the values that the watch would have to fetch: those that
 * are stored in chunks, and those of hard links. */
void client_watch_limit_values(struct cairn_watch *watch, size_t bytes_max);

#endif
