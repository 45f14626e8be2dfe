/* Keeps pages of other sites out. A browser sends requests for any page to any address, loopback included; but it says for which
 * page (Origin), and by which name it reached this node (Host): a site can make its own name point here. */
#ifndef DOOR_GUARD_H
#define DOOR_GUARD_H

#include "door/http_exchange.h"

/* In every answer: a browser takes it for what it says that it is, and no other site's page gets it as an image or a script. */
#define GUARD_HEADERS "x-content-type-options: nosniff\r\ncross-origin-resource-policy: same-origin\r\n"

/* False: it is answered, with 403 or 400. */
bool guard_admit(struct exchange *exchange);
/* True if the port requires a client certificate and the connection has none. */
bool guard_lacks_certificate(const struct exchange *exchange);
/* Whether the host of "HOST[:PORT]" is one of ours: a loopback name or address, that on which we listen, one of `names` ("A,B", NULL
 * allowed). Listening on all addresses, any address in numbers is: no site can have one as its name. */
bool guard_knows_host(struct span authority, const char *listen, const char *names);

#endif
