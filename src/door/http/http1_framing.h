/* Finds where the header and the body of an HTTP/1 request end, by the grammar of RFC 9112.
 *
 * http_parser, as distributions build it, accepts malformed field names, line ends and chunks. A
 * proxy that reads such a request differently could be made to pass a second request inside the
 * first. So http1_head.c sees only header bytes that passed this module, and never a body.
 *
 * The functions do no I/O, and their results do not depend on how the input is split. For each
 * request: zero the struct, call http1_framing_head until it is done, then one of the
 * http1_framing_expect functions and http1_framing_body if there is a body.
 *
 * http1.c is the caller. The module allocates nothing, and the spans that it returns point into the
 * caller's input. After HTTP1_FRAMING_MALFORMED or HTTP1_FRAMING_TOO_LARGE the next request cannot
 * be found, so the caller must close the connection. */
#ifndef DOOR_HTTP1_FRAMING_H
#define DOOR_HTTP1_FRAMING_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"

enum http1_framing_result {
    HTTP1_FRAMING_MORE,
    HTTP1_FRAMING_DONE,
    HTTP1_FRAMING_MALFORMED, /* see `problem` */
    HTTP1_FRAMING_TOO_LARGE, /* a chunk size line or the trailer exceeds LIMIT_HTTP_HEADER_BYTES */
};

struct http1_framing {
    int state;           /* private */
    bool has_cr;         /* the last byte was a CR */
    bool has_bare_lf;    /* a line of the header ended without CR, which RFC 9112, 2.2 tolerates */
    bool is_chunked;     /* the body uses chunked encoding */
    uint64_t left;       /* bytes remaining in the body or in the current chunk */
    size_t line_bytes;   /* framing bytes read since the last chunk data */
    const char *problem; /* why the request is malformed: a static string for the client */
};

/* Moves the well-formed header bytes at the front of *data to *head. */
enum http1_framing_result http1_framing_head(struct http1_framing *framing, struct span *data,
                                             struct span *head);
/* Selects how the body is delimited: by a length of at least 1, or by chunked encoding. */
void http1_framing_expect_length(struct http1_framing *framing, uint64_t length);
void http1_framing_expect_chunks(struct http1_framing *framing);
/* Consumes bytes at the front of *data. *part is the body data among them, and may be empty. */
enum http1_framing_result http1_framing_body(struct http1_framing *framing, struct span *data,
                                             struct span *part);

#endif
