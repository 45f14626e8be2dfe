/* read_set.h: the rows that a statement has read in order to change them. */
#ifndef PGEXT_READ_SET_H
#define PGEXT_READ_SET_H

#include "cairn_fdw.h"
#include "row.h"

/* What a scan of the target table read, for the UPDATE or DELETE above it: rows carry a handle (in
 * ctid) to it. */
struct read_row {
    char *key;
    int key_size;
    uint64_t version;
    char *value; /* kept for UPDATE: members and values that the table does not declare */
    int value_size;
    uint64_t expires_at_us; /* 0: never */
    Bitmapset *refused; /* attnums of columns that were NULL because nobody could read them */
};
extern void read_set_add(EState *estate, const struct stored_row *row, bool keep_value,
                         const Bitmapset *refused, ItemPointer handle);
extern struct read_row *read_set_get(EState *estate, ItemPointer handle);

#endif
