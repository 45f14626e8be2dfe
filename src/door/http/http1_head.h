/* Splits the header of an HTTP/1 request into method, target, version and fields.
 *
 * This is the only module that uses a parser library: llhttp if the build defines CAIRN_LLHTTP, and
 * http_parser otherwise. The gateway serves the same requests with both, but may name different
 * defects of a request that it refuses. The results do not depend on how the input is split. The
 * input must have passed http1_framing_head. Bodies never reach this module.
 *
 * For each request: call http1_head_reset, then http1_head_add for each piece of the header, and
 * http1_head_finish after the last. After a failure, only reset and free are allowed. */
#ifndef DOOR_HTTP1_HEAD_H
#define DOOR_HTTP1_HEAD_H

#include <stdbool.h>

#include "base/bytes.h"

struct exchange;
struct http1_head;

struct http1_request {
    const char *method; /* a static string */
    unsigned major, minor;
    bool wants_keep_alive; /* according to the version and the Connection field */
};

enum http1_head_result {
    HTTP1_HEAD_OK,
    HTTP1_HEAD_MALFORMED, /* see http1_head_problem */
    HTTP1_HEAD_TOO_LARGE,
};

/* Returns a parser that stores the target and the fields in `exchange`, which must outlive it, or
 * NULL if memory ran out. The parser is ready for the first request. */
struct http1_head *http1_head_new(struct exchange *exchange);
void http1_head_free(struct http1_head *head);
void http1_head_reset(struct http1_head *head);

enum http1_head_result http1_head_add(struct http1_head *head, struct span bytes);
enum http1_head_result http1_head_finish(struct http1_head *head, struct http1_request *request);
/* Returns why the header is malformed: a static string for the client. */
const char *http1_head_problem(const struct http1_head *head);

#endif
