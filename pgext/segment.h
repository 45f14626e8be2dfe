/* segment.h: conversion between key columns and keys. A segment is the part of a key that holds one
 * column. */
#ifndef PGEXT_SEGMENT_H
#define PGEXT_SEGMENT_H

#include "cairn_fdw.h"
#include "option.h"

/* Can values of this type stand in a key of this format? */
extern bool segment_type_is_supported(enum table_format format, Oid type);
/* Is `type` one whose values may be compared with a key column of type `column_type` by their
 * segments? */
extern bool segment_types_match(Oid column_type, Oid type);
extern bool segment_type_is_integer(Oid type);
/* Reads a whole number of at most 18 digits, in the form that %d gives it. False: it is another. */
static inline bool read_small_integer(const char *text, int size, int64 *out)
{
    int sign = size > 0 && text[0] == '-';
    int64 value = 0;

    if (size == sign || size > 18 + sign || (text[sign] == '0' && size > 1)) {
        return false;
    }
    for (int i = sign; i < size; i++) {
        if (text[i] < '0' || text[i] > '9') {
            return false;
        }
        value = value * 10 + (text[i] - '0');
    }
    *out = sign ? -value : value;
    return true;
}
/* The shape that keys of the table's rows have (wire/key_shape.h), in KEY_SHAPE_SIZE bytes. False: none
 * says it. */
enum { KEY_SHAPE_SIZE = 33 };
extern bool table_key_shape(const struct table *table, char *out);
/* Json tables: do segments sort as their values do, whatever stands behind them? */
extern bool segment_type_is_ordered(Oid type);
/* Json tables: appends what the segments of all texts that begin so begin with. */
extern void segment_append_beginning(StringInfo out, const char *bytes, int size);
/* Appends the bytes for one key column's value. False: no key can have this value. */
extern bool segment_append(StringInfo out, enum table_format format, Oid type, Datum value);
/* The whole key: prefix, and the columns' segments joined by '/'. values in order of the key
 * columns. False: as segment_append. */
extern bool key_append(StringInfo out, const struct table *table, const Datum *values,
                       const Oid *types, int count);
/* Reads the key's columns. False: the key is not a row of this table, because it has another number
 * of segments (*problem is NULL), or segments that cannot be the columns' (*problem says why). */
extern bool key_decode(const struct table *table, const char *key, int size, Datum *values,
                       const char **problem);
/* A key for people: quoted, bytes outside printable ASCII and valid text as \xNN. palloc'd. */
extern char *key_quote(const char *key, int size);
/* The smallest byte string above all that begin with prefix; size 0: there is none. In place;
 * returns the size. */
extern int prefix_successor(char *prefix, int size);

#endif
