/* Protects the gateway against cross-site requests and DNS rebinding.
 *
 * Any web page can make a browser send requests to any address, including loopback. But the browser
 * names the page's site in the Origin header, and the name that it used for this node in the Host
 * header. Both are checked, because a site can point its own DNS name at this node.
 *
 * serve_head calls guard_lacks_certificate and guard_admit before it routes a request, so no
 * handler runs for a refused one. A request without these headers does not come from a web page and
 * is admitted. The module keeps no state, and does not authenticate users (principal.c does). */
#ifndef DOOR_GUARD_H
#define DOOR_GUARD_H

#include "door/http_exchange.h"

/* Sent with every response. They stop a browser from guessing the content type, and stop other
 * sites from loading a response as an image or a script. */
#define GUARD_HEADERS                                                                              \
    "x-content-type-options: nosniff\r\ncross-origin-resource-policy: same-origin\r\n"

/* Checks the Host and Origin headers. Returns false after responding with 403 or 400. */
bool guard_admit(struct exchange *exchange);
/* Returns true if the port requires a client certificate and the connection has none. */
bool guard_lacks_certificate(const struct exchange *exchange);
/* Returns true if the host in "HOST[:PORT]" is acceptable: a loopback name or address, the listen
 * address, or one of `names` ("A,B", or NULL). If the gateway listens on all addresses, any IP
 * address is acceptable, because a site cannot have one as its DNS name. */
bool guard_knows_host(struct span authority, const char *listen, const char *names);

#endif
