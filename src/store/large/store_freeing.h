/* The chunks that a partition is going to free (store_large.c). */
#ifndef STORE_FREEING_H
#define STORE_FREEING_H

#include "store/store.h"

/* Joins the ranges of all the replica's notes: upload id 16, first chunk number 4, count 4. Sets
 * *size to their size in bytes, and copies them to `out` unless it is NULL. */
int store_list_freeing(struct store_replica *replica, uint8_t *out, size_t *size, struct err *err);

/* Borrows the ranges of one note from the store. */
struct large_item;
int store_note_ranges(struct store_replica *replica, const struct large_item *note, struct span *out,
                      struct err *err);

#endif
