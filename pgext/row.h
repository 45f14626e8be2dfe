/* row.h: conversion between stored keys and values and the executor's tuple slots. */
#ifndef PGEXT_ROW_H
#define PGEXT_ROW_H

#include "cairn_fdw.h"
#include "key_filter.h"
#include "option.h"

/* One row as it stands in the store or in the transaction's buffer. */
struct stored_row {
    const char *key;
    int key_size;
    const char *value;
    int value_size;
    const struct cairn_meta *meta; /* NULL: an own write, not yet committed */
    uint64_t size;
    uint64_t expires_at_us; /* of an own write; 0: it stays */
};

/* What a scan met and could not show; told once, at its end. [0]: values that are NULL instead, [1]:
 * records that are left out. */
struct oddities {
    uint64 count[2];
    char *key[2], *reason[2]; /* of the first */
    MemoryContext context;    /* of the texts */
    Bitmapset *refused;       /* of the last row: attnums of values that are NULL instead */
};

/* Fills the slot (virtual). False: the key is not a row of this table, fails the filter, or is left out
 * as the table's on_invalid says. Only columns in `wanted` (by attnum - 1) are converted. */
extern bool row_store(const struct table *table, const struct stored_row *row, const bool *wanted,
                      const struct key_filter *filter, TupleTableSlot *slot,
                      struct oddities *oddities);
/* A time of the cluster, in µs since 1970, as timestamptz. */
extern Datum row_time(uint64_t us);
/* When the row ends, in µs since 1970; 0: never. */
extern uint64_t row_stored_end(const struct stored_row *row);
/* When the slot's row ends; `otherwise` if the table has no column for that. */
extern uint64_t row_end(const struct table *table, TupleTableSlot *slot, uint64_t otherwise);
extern void oddities_warn(const struct table *table, struct oddities *oddities);
/* The key of a slot's row; raises 23502 for NULLs, 54000 when too long, 22023 when empty. */
extern void row_key(const struct table *table, TupleTableSlot *slot, StringInfo out);
/* What the raw format stores for a value of its value column. */
extern char *raw_value(const struct table *table, Datum value, bool isnull, int *size);
/* The value of a new row. */
extern char *row_value(const struct table *table, TupleTableSlot *slot, int *size);
/* The value of a changed row: `previous` with the columns in is_set (by attnum - 1) changed. */
extern char *row_value_changed(const struct table *table, TupleTableSlot *slot, const bool *is_set,
                               const char *previous, int previous_size, int *size);
/* Sets the slot's columns that come from the value anew: where one is the whole document, a change of
 * one is a change of others. */
extern void row_refresh(const struct table *table, TupleTableSlot *slot, const char *value,
                        int size);
/* "(id)=(42)", for messages about duplicates. */
extern char *row_key_detail(const struct table *table, const char *key, int size);

#endif
