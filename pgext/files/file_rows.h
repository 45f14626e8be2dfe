/* file_rows.h: turns the lines of a file table's files into rows.
 *
 * Scans and ANALYZE call flat_rows_start for each pass, flat_rows_next for each row, and
 * flat_rows_warn at their end. Invalid data raises an error that names the file, the line and the
 * cause, unless the table's option on_invalid turns it into a warning. */
#ifndef PGEXT_FLAT_ROWS_H
#define PGEXT_FLAT_ROWS_H

#include "pgext/cairn_fdw.h"
#include "pgext/files/file_source.h"

struct flat_rows;

/* Allocates in the current memory context. `wanted` lists the attnums of the columns to decode. */
extern struct flat_rows *flat_rows_new(const struct table *table, struct flat_source *source,
                                       TupleDesc desc, const List *wanted);
extern void flat_rows_start(struct flat_rows *rows, const struct flat_pass *pass);
/* Stores the next row as a virtual tuple, which is valid until the next call. Returns false, and
 * leaves the slot empty, after the last row. */
extern bool flat_rows_next(struct flat_rows *rows, TupleTableSlot *slot);
/* Reports what was skipped or read as NULL. */
extern void flat_rows_warn(struct flat_rows *rows);

/* Returns true if the column has the same value in all rows of a file. */
extern bool flat_column_is_of_file(const struct column *column);
/* Sets those columns, and all others to NULL. Returns NULL, or the reason why the path does not fit
 * its column. */
extern const char *flat_file_columns(const struct table *table, const struct flat_file *file,
                                     Datum *values, bool *isnull);

#endif
