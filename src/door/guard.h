/* Protects the gateway against cross-site requests and DNS rebinding.
 *
 * Any web page can make a browser send requests to any address, including loopback. But the browser
 * names the page's site in the Origin header, and the name that it used for this node in the Host
 * header. Both are checked, because a site can point its own DNS name at this node.
 *
 * Pages of the sites that --http-names lists may call the node. Their browsers need CORS headers
 * for that (https://fetch.spec.whatwg.org/#http-cors-protocol), which no other site gets.
 *
 * serve_head calls guard_admit_client and guard_admit before it routes a request, so no
 * handler runs for a refused one. A request without these headers does not come from a web page and
 * is admitted. The module keeps no state, and does not authenticate users (principal.c does). */
#ifndef DOOR_GUARD_H
#define DOOR_GUARD_H

#include "door/http/http_exchange.h"

/* Sent with every response. They stop a browser from guessing the content type, and stop other
 * sites from loading a response as an image or a script. */
#define GUARD_HEADERS                                                                              \
    "x-content-type-options: nosniff\r\ncross-origin-resource-policy: same-origin\r\n"

/* Sets exchange->listed_origin. Call it before any response, so that a page can also read errors. */
void guard_note_origin(struct exchange *exchange);
/* Returns true if the request is a listed site's CORS preflight. Browsers send it without any
 * credentials, also without a client certificate. */
bool guard_is_preflight(const struct exchange *exchange);
void guard_answer_preflight(struct exchange *exchange);
/* Adds the CORS headers, if any, to a response. */
void guard_add_cors(struct exchange *exchange);
/* Checks the Host and Origin headers. Returns false after responding with 403 or 400. */
bool guard_admit(struct exchange *exchange);
/* Checks that the client has a certificate if the port requires one, or else credentials that may
 * replace it. In that case it sets exchange->is_token_only, and principal_check tests them. Returns
 * false after responding with 401. */
bool guard_admit_client(struct exchange *exchange);
/* Returns true if the port requires a client certificate and the connection has none. */
bool guard_lacks_certificate(const struct exchange *exchange);
/* Returns true if the host in "HOST[:PORT]" is acceptable: a loopback name or address, the listen
 * address, or one of `names` ("A,B", or NULL). If the gateway listens on all addresses, any IP
 * address is acceptable, because a site cannot have one as its DNS name. */
bool guard_knows_host(struct span authority, const char *listen, const char *names);

#endif
