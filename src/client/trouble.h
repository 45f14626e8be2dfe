/* For programs that report an outage, or read through it, while their requests are still waiting.
 *
 * The mount and the command line use them. client.c implements the functions. */
#ifndef CLIENT_TROUBLE_H
#define CLIENT_TROUBLE_H

#include "client/cairn.h"

/* The last failure on any connection of the handle, such as "db1:7400: Connection refused"; "" if
 * there was none. Valid until the next call on the handle. */
const char *client_trouble(struct cairn *cairn);

/* While this is on, the handle's CAIRN_LINEARIZABLE gets and scans are sent as CAIRN_STALE, including
 * the retries of those that are waiting, and cairn_look is unavailable. */
void client_read_stale(struct cairn *cairn, bool is_on);

#endif
