/* Writes a JSON value as one line, in the same bytes as jansson with JSON_COMPACT. The strings
 * of an object are escaped by base/json_text.h, which is faster. */
#ifndef TOOLS_JSON_LINE_H
#define TOOLS_JSON_LINE_H

#include <jansson.h>

/* Passes the text to `write` in pieces, without a line feed, and ignores its results. */
void json_line_dump(json_t *value, json_dump_callback_t write, void *arg);

#endif
