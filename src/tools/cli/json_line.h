/* Writes a JSON value as one line, in the same bytes as jansson with JSON_COMPACT.
 *
 * jansson calls snprintf and the output function once for each control character, which is slow for
 * a value that is full of zero bytes. So the strings of objects are escaped here. */
#ifndef TOOLS_JSON_LINE_H
#define TOOLS_JSON_LINE_H

#include <jansson.h>

/* Passes the text to `write` in pieces, without a line feed, and ignores its results. */
void json_line_dump(json_t *value, json_dump_callback_t write, void *arg);

#endif
