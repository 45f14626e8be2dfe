/* Parsers for sizes, durations and flags. All options of all programs use them, so every interface
 * accepts the same spellings. Case is ignored, spaces may surround the number and the unit, and a
 * number with a unit may have a fraction: "5s", "5 s", "1.5G", "128 MB", "TRUE".
 *
 * Each parser returns false and leaves *out unchanged if the text is malformed or the value
 * overflows. The caller checks the range. */
#ifndef BASE_UNITS_H
#define BASE_UNITS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Parses an integer without a unit. */
bool units_parse_number(const char *text, uint64_t *out);
/* Parses a size into bytes. The units are B, K, M, G and T, also written as KB or KiB. All are
 * powers of 1024, as in PostgreSQL. */
bool units_parse_bytes(const char *text, uint64_t *out);
/* Parses a duration into milliseconds. The units are ms, s, m, h, d and w, also written as sec,
 * second, seconds, min, minutes and so on. A number without a unit is multiplied by plain_ms (1000
 * for seconds). Several numbers with decreasing units are added: "1h30m", "1 day 12 hours". */
bool units_parse_ms(const char *text, uint64_t plain_ms, uint64_t *out);
/* Returns a static warning if a valid duration probably does not mean what its author thinks, and
 * otherwise NULL. Pass a plain_ms of 0 where the unit of a plain number surprises nobody, as in a
 * TTL or an option whose name ends in -ms. */
const char *units_ms_warning(const char *text, uint64_t plain_ms);
/* Accepts yes, y, true, on and 1, and no, n, false, off and 0. */
bool units_parse_flag(const char *text, bool *out);

/* Examples for error messages, like "such as 500ms, 5s or 2m". */
extern const char units_bytes_examples[], units_ms_examples[];

enum { UNITS_TEXT_BYTES = 16 };
/* Formats a size with about three digits: "512 B", "1.5 KiB", "64 GiB". Returns `out`. */
const char *units_format_bytes(uint64_t bytes, char out[UNITS_TEXT_BYTES]);

#endif
