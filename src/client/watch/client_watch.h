/* What the command line may ask of a watch, beyond the functions of cairn.h. */
#ifndef CLIENT_WATCH_CLIENT_WATCH_H
#define CLIENT_WATCH_CLIENT_WATCH_H

#include "client/cairn.h"

/* Whether the key of the change that was returned last is a hard link. The watch will not report
 * writes to its file under this key. */
bool client_watch_is_at_link(const struct cairn_watch *watch);

#endif
