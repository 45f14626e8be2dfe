/* The texts within HTTP requests and answers: pure functions. */
#ifndef DOOR_HTTP_TEXT_H
#define DOOR_HTTP_TEXT_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"

/* Without blanks and tabs around it. */
struct span http_text_trim(struct span text);
/* Whether they are equal but for the case of ASCII letters. */
bool http_text_equal(struct span text, const char *other);
/* "Not Found" for 404. */
const char *http_text_reason(int status);
enum { HTTP_DATE_BYTES = 30 };
/* "Sun, 06 Nov 1994 08:49:37 GMT" (RFC 9110, 5.6.7). */
void http_text_date(uint64_t seconds, char out[HTTP_DATE_BYTES]);
/* Reads that format and the two obsolete ones, as seconds since 1970. False: it is not a date. */
bool http_text_parse_date(struct span text, int64_t *seconds);

/* The value of a hexadecimal digit in either case, or -1. */
int http_text_hex_digit(uint8_t letter);
/* Appends the bytes that a part of a target stands for (RFC 3986, 2.1). False: a '%' without two digits. */
bool http_text_decode(struct span text, struct buf *out);
/* The same for the value of a query parameter, in which '+' is a space, as form encoders write it. */
bool http_text_decode_query(struct span text, struct buf *out);
/* Appends the bytes so that they are one part of a path or a query; slashes stay. */
void http_text_encode(struct span bytes, struct buf *out);
/* Takes the next parameter from a query, as it stands there; *value: data NULL without a '='. False: there is none. */
bool http_text_next_parameter(struct span *query, struct span *name, struct span *value);
/* The value of a query's parameter, as it stands there; data NULL: there is none. */
struct span http_text_parameter(struct span query, const char *name);
/* A decimal number and nothing else. */
bool http_text_number(struct span text, uint64_t *out);

/* Both alphabets (RFC 4648, 4 and 5), with or without padding. False: no base64. */
bool http_text_base64_decode(struct span text, struct buf *out);
void http_text_base64_encode(struct span bytes, struct buf *out);

/* A list of entity tags (If-Match, If-None-Match), whose tags are versions in quotes. */
struct http_tags {
    bool is_any;      /* '*' */
    size_t count;     /* of tags, */
    uint64_t version; /* the first that is a strong tag of ours; 0: none is */
    bool has_weak;
};
/* False: malformed. */
bool http_text_tags(struct span list, struct http_tags *out);
/* RFC 9110, 8.8.3.2: in a strong comparison, a weak tag matches nothing. */
enum http_comparison { HTTP_STRONG, HTTP_WEAK };
/* Whether one of the list's tags is this version's. */
bool http_text_tags_have(struct span list, uint64_t version, enum http_comparison comparison);

/* One range of bytes (RFC 9110, 14.1.2) of a content of this size. 0: there is none that counts, all is to be sent; 206: *from and
 * *size; 416: it lies outside. */
int http_text_range(struct span value, uint64_t whole, uint64_t *from, uint64_t *size);

#endif
