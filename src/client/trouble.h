/* For programs that report an outage while their requests are still waiting. */
#ifndef CLIENT_TROUBLE_H
#define CLIENT_TROUBLE_H

#include "client/cairn.h"

/* The last failure on any connection of the handle, such as "db1:7400: Connection refused"; "" if
 * there was none. Valid until the next call on the handle. */
const char *client_trouble(struct cairn *cairn);

#endif
