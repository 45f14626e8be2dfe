/* Key shapes. A shape is a pattern for the syntax of a key. A client that only needs the number of
 * keys sends a shape with its scan (ScanRequest.shape). Nodes then count the keys that match and
 * return only the others.
 *
 * A shape has one letter for each slash-separated part of the key:
 *
 *   s i l  a decimal integer of at most 4, 9 or 18 digits, without leading zeros and not "-0"
 *   t      text without control characters or '%', and not empty, "." or ".."
 *   b      t or f
 *   h      one or more bytes in lower-case hexadecimal
 *   g      a UUID in lower case
 *   d      a date in the years 0001 to 9999: 2026-11-20
 *   z      a time in UTC: 2026-11-20T22:44:41.000000Z
 *
 * Or it is one of these letters, which describe the whole key including its slashes:
 *
 *   U      non-empty UTF-8 without zero bytes
 *   A      any non-empty bytes
 *
 * Clients and nodes check a shape with key_shape_is_valid, and request/scan/count_page.c tests each key
 * with key_has_shape. A key must never match wrongly, because the client does not see the keys that
 * were counted. Neither function allocates. */
#ifndef WIRE_KEY_SHAPE_H
#define WIRE_KEY_SHAPE_H

#include <stdbool.h>

#include "base/bytes.h"

enum { KEY_SHAPE_MAX = 32 };

/* Whether `shape` is well formed. */
bool key_shape_is_valid(const char *shape);
/* Whether the key certainly has this shape, which must be valid. There are false negatives, such as
 * 29 February. */
bool key_has_shape(struct span key, const char *shape);

#endif
