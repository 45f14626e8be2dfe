/* Pure functions that parse and format parts of HTTP messages: dates, percent-encoding, query
 * parameters, entity tags and ranges.
 *
 * The protocol modules and the handlers call them on untrusted input. Text is passed as a span and
 * need not end with a NUL. Returned spans point into the input, and other output is appended to a
 * buffer that the caller owns. A function reports malformed text only through its return value; the
 * caller chooses the HTTP error. */
#ifndef DOOR_HTTP_TEXT_H
#define DOOR_HTTP_TEXT_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"

/* Returns the text without leading and trailing spaces and tabs. */
struct span http_text_trim(struct span text);
/* Compares two strings, ignoring the case of ASCII letters. */
bool http_text_equal(struct span text, const char *other);
/* Returns the reason phrase of a status, such as "Not Found" for 404. */
const char *http_text_reason(int status);
enum { HTTP_DATE_BYTES = 30 };
/* Formats seconds since 1970 as "Sun, 06 Nov 1994 08:49:37 GMT" (RFC 9110, 5.6.7). */
void http_text_date(uint64_t seconds, char out[HTTP_DATE_BYTES]);
/* Parses that format or one of the two obsolete ones. Returns false if the text is not a date. */
bool http_text_parse_date(struct span text, int64_t *seconds);

/* Returns the value of an uppercase or lowercase hexadecimal digit, or -1. */
int http_text_hex_digit(uint8_t letter);
/* Percent-decodes the text and appends it to `out` (RFC 3986, 2.1). Returns false if a '%' is not
 * followed by two hexadecimal digits. */
bool http_text_decode(struct span text, struct buf *out);
/* Like http_text_decode, for a query parameter: '+' is a space, as form encoders write it. */
bool http_text_decode_query(struct span text, struct buf *out);
/* Percent-encodes the bytes for a path or a query and appends them. Slashes are not encoded. */
void http_text_encode(struct span bytes, struct buf *out);
/* Removes the next parameter from *query, without decoding it. value->data is NULL if it has no
 * '='. Returns false at the end of the query. */
bool http_text_next_parameter(struct span *query, struct span *name, struct span *value);
/* Returns the undecoded value of a query parameter. Its `data` is NULL if the parameter is
 * absent. */
struct span http_text_parameter(struct span query, const char *name);
/* Returns a boolean parameter. It is false if it is absent or is 0, false, no or off, in any case.
 * Every other value is true. */
bool http_text_flag(struct span query, const char *name);
/* Copies as much of the text as fits. It keeps only ASCII, so that the copy is valid UTF-8. */
void http_text_copy_ascii(char *to, size_t room, const char *text);
/* Parses an unsigned decimal number. Returns false for any other text, or on overflow. */
bool http_text_number(struct span text, uint64_t *out);

/* A parsed list of entity tags (If-Match, If-None-Match). Cairn's tags are quoted versions. */
struct http_tags {
    bool is_any;      /* the list is '*' */
    size_t count;     /* number of tags */
    uint64_t version; /* the first strong tag that is a version, or 0 */
    bool has_weak;
};
/* Parses a list of entity tags. Returns false if it is malformed. */
bool http_text_tags(struct span list, struct http_tags *out);
/* RFC 9110, 8.8.3.2: in a strong comparison, a weak tag matches nothing. */
enum http_comparison { HTTP_STRONG, HTTP_WEAK };
/* Returns true if the list is '*' or has the tag of this version. */
bool http_text_tags_have(struct span list, uint64_t version, enum http_comparison comparison);

/* Evaluates a Range header with one byte range (RFC 9110, 14.1.2) for content of `whole` bytes.
 * Returns 206 and sets *from and *size, 416 if the range is outside the content, or 0 if the header
 * is to be ignored and everything sent. */
int http_text_range(struct span value, uint64_t whole, uint64_t *from, uint64_t *size);

#endif
