/* Writes the contents of JSON strings, in the same bytes as jansson. jansson needs a copy of the
 * whole string, and calls snprintf for each control character, which is slow for a value that is
 * full of zero bytes. */
#ifndef BASE_JSON_TEXT_H
#define BASE_JSON_TEXT_H

#include "base/bytes.h"

/* Appends UTF-8 text with JSON's escapes, and without quotes. A text may be split at any byte. */
void json_text_escape(struct span text, struct buf *out);

#endif
