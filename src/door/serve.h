/* Routes an exchange to its handler and enforces the limits that apply to all requests. The
 * carriers (http1.c, http2.c) call these functions as a request arrives.
 *
 * An exchange is one request and its response (http_exchange.h). The order of the calls is
 * serve_head, serve_body for each part of the body, then serve_whole. None of them returns an
 * error: a refused request gets its error response here, and the remaining calls for it do nothing.
 * The carrier still owns the exchange. */
#ifndef DOOR_SERVE_H
#define DOOR_SERVE_H

#include "door/http/http_exchange.h"

/* Call when the header is complete. Chooses the handler or sends an error. `length` is the
 * Content-Length, or 0 if there is no body or its length is unknown. */
void serve_head(struct exchange *exchange, uint64_t length);
/* Passes on a part of the body. The part is discarded if the request has been answered. */
void serve_body(struct exchange *exchange, struct span part);
/* Call when the request is malformed or cannot be received to its end. Responds with this HTTP
 * status, through the handler if one is running. Does nothing if the response is complete. */
void serve_reject(struct exchange *exchange, int status, const char *detail);
/* Like serve_reject, for a header that exceeds LIMIT_HTTP_HEADER_BYTES or LIMIT_HTTP_FIELDS. */
void serve_reject_large_header(struct exchange *exchange);
/* Call when the body is complete. Runs the handler, or notifies it if it is already running. */
void serve_whole(struct exchange *exchange);
/* Like serve_reject, but may take the place of serve_head: gRPC clients get a gRPC status. */
void serve_reject_head(struct exchange *exchange, int status, const char *detail);

#endif
