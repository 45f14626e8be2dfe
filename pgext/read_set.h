/* read_set.h: the rows that a statement has read in order to change them.
 *
 * fdw_scan.c calls read_set_add, which copies the row and returns a handle (an index, encoded as a
 * ctid). fdw_modify.c and row_lock.c pass the handle to read_set_get, which raises an error if this
 * statement has no such row. The set is freed with the statement. A returned pointer is valid only
 * until the next read_set_add, which may move the rows. */
#ifndef PGEXT_READ_SET_H
#define PGEXT_READ_SET_H

#include "cairn_fdw.h"
#include "row.h"

/* A row that the scan of the target table has read, saved for the UPDATE or DELETE above the scan.
 * The tuple's ctid carries a handle that refers to it. */
struct read_row {
    char *key;
    int key_size;
    uint64_t version;
    char *value; /* saved for UPDATE, which must preserve what the table has no column for */
    int value_size;
    uint64_t expires_at_us; /* 0 if the row does not expire */
    Bitmapset *refused; /* attnums of the columns that were NULL because they were unreadable */
};
extern void read_set_add(EState *estate, const struct stored_row *row, bool keep_value,
                         const Bitmapset *refused, ItemPointer handle);
extern struct read_row *read_set_get(EState *estate, ItemPointer handle);

#endif
