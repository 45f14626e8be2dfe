/* document.h: conversion between a row's columns and one JSON object. */
#ifndef PGEXT_DOCUMENT_H
#define PGEXT_DOCUMENT_H

#include "cairn_fdw.h"
#include "option.h"

/* Fills values and isnull of the ROLE_FIELD columns in `wanted` (NULL: all) from a JSON object;
 * columns without a member are left alone. NULL, or why the bytes are no JSON object or a text in it
 * is none in this database: then the others are filled, and *refused has the attnums of those that are
 * not. Raises when a member does not fit its column, which *current names meanwhile. */
extern const char *document_decode(const struct table *table, const char *text, int size,
                                   const bool *wanted, Datum *values, bool *isnull,
                                   const struct column **current, Bitmapset **refused);
/* Visits the members of a JSON object: names without quotes, still escaped. NULL, or why it is none. */
extern const char *document_each(const char *text, int size,
                                 void (*visit)(void *arg, const char *name, int name_size,
                                               const char *value, int value_size),
                                 void *arg);
/* The text behind the byte order mark that editors on Windows begin files with, if there is one. */
extern const char *text_skip_mark(const char *text, int *size);
/* Valid UTF-8 is given, without a mark. */
extern bool text_is_json(const char *text, int size);
/* The object for a new row. */
extern char *document_new(const struct table *table, const Datum *values, const bool *isnull,
                          int *size);
/* The previous object with the members of the columns in `is_set` changed and no other byte. Raises
 * 22P02 if it is no object and columns would be lost. */
extern char *document_update(const struct table *table, const Datum *values, const bool *isnull,
                             const bool *is_set, const char *previous, int previous_size,
                             int *size);

#endif
