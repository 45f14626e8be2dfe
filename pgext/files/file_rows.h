/* file_rows.h: turns the lines of a file table's files into rows.
 *
 * Scans and ANALYZE call file_rows_start for each pass, file_rows_next for each row, and
 * file_rows_warn at their end. Invalid data raises an error that names the file, the line and the
 * cause, unless the table's option on_invalid turns it into a warning. */
#ifndef PGEXT_FILE_ROWS_H
#define PGEXT_FILE_ROWS_H

#include "pgext/cairn_fdw.h"
#include "pgext/files/file_source.h"

struct file_rows;

/* Allocates in the current memory context. `wanted` lists the attnums of the columns to decode. */
extern struct file_rows *file_rows_new(const struct table *table, struct file_source *source,
                                       TupleDesc desc, const List *wanted);
extern void file_rows_start(struct file_rows *rows, const struct file_pass *pass);
/* Stores the next row as a virtual tuple, which is valid until the next call. Returns false, and
 * leaves the slot empty, after the last row. */
extern bool file_rows_next(struct file_rows *rows, TupleTableSlot *slot);
/* Reports what was skipped or read as NULL. */
extern void file_rows_warn(struct file_rows *rows);

/* Returns true if the column has the same value in all rows of a file. */
extern bool file_column_is_metadata(const struct column *column);
/* Sets those columns, and all others to NULL. Returns NULL, or the reason why the path does not fit
 * its column. */
extern const char *file_metadata_columns(const struct table *table, const struct listed_file *file,
                                         Datum *values, bool *isnull);

#endif
