/* The HTTP gateway is a client of the nodes. It names the same program in each hello, and keeps its
 * connections after its own clients have gone. */
#ifndef WIRE_GATEWAY_MARK_H
#define WIRE_GATEWAY_MARK_H

#include "base/bytes.h"
#include "wire/bulk_mark.h"

#define GATEWAY_PROGRAM "http"

static inline bool gateway_mark_is_set(struct span program)
{
    return span_equal(program, span_of_string(GATEWAY_PROGRAM)) ||
           span_equal(program, span_of_string(GATEWAY_PROGRAM BULK_SUFFIX));
}

#endif
