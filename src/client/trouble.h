/* For programs that report an outage while their requests are still waiting.
 *
 * The mount and the command line put this text into their messages. client.c implements the
 * function. */
#ifndef CLIENT_TROUBLE_H
#define CLIENT_TROUBLE_H

#include "client/cairn.h"

/* The last failure on any connection of the handle, such as "db1:7400: Connection refused"; "" if
 * there was none. Valid until the next call on the handle. */
const char *client_trouble(struct cairn *cairn);

#endif
