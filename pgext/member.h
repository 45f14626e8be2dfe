/* member.h: conversion between one column's value and the text of a JSON member. */
#ifndef PGEXT_MEMBER_H
#define PGEXT_MEMBER_H

#include "cairn_fdw.h"
#include "option.h"

/* The column's value for a valid JSON value in UTF-8. *problem: the column can't show it. Raises
 * when it does not fit the column's type, unless the table's on_invalid makes that a problem, too. */
extern Datum member_decode(const struct table *table, struct column *column, const char *json,
                           int size, bool *isnull, const char **problem);
/* Appends a value that is not NULL, in UTF-8; between enter and leave, which set what output
 * functions look at. */
extern void member_append(StringInfo out, const struct table *table, struct column *column,
                          Datum value);
extern int member_modes_enter(const struct table *table);
extern void member_modes_leave(int nest_level);
/* What stands between the quotes of a valid JSON string, as UTF-8. NULL and *problem: no text can
 * hold it. */
extern const char *json_unescape(const char *text, int size, int *out_size, const char **problem);

#endif
