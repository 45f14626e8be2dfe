/* Who serves an exchange: the table of paths, and the limits that hold for all of them. */
#ifndef DOOR_SERVE_H
#define DOOR_SERVE_H

#include "door/http_exchange.h"

/* The header is there. Chooses the handler, or answers why not. length: of the body, as it was announced; 0: none or not known. */
void serve_head(struct exchange *exchange, uint64_t length);
/* More of the body has come. It is discarded if the request has been answered. */
void serve_body(struct exchange *exchange, struct span part);
/* The request is malformed or cannot be received to its end. It is answered with this HTTP status, by
 * its handler if that is running. Does nothing if the answer is complete. */
void serve_reject(struct exchange *exchange, int status, const char *detail);
/* The same, for a header beyond LIMIT_HTTP_HEADER_BYTES or LIMIT_HTTP_FIELDS. */
void serve_reject_large_header(struct exchange *exchange);
/* The body is complete. */
void serve_whole(struct exchange *exchange);

#endif
