/* file_header.h: decides which field of a CSV file's records each column reads.
 *
 * file_rows.c calls file_layout_read at the start of each file, because files of one table may
 * differ in their delimiters and in the number and order of their fields. */
#ifndef PGEXT_FILE_HEADER_H
#define PGEXT_FILE_HEADER_H

#include "pgext/cairn_fdw.h"
#include "pgext/files/file_csv.h"

struct file_layout {
    int *fields; /* by attnum - 1: the index of the column's field; -1 if the file lacks it */
    int count_min, count_max; /* of fields in a record */
    bool is_guessed;          /* the header names no column, so they are taken by position */
    struct file_line header;  /* its text is a copy; NULL if there is no header */
    /* Reasons for warnings, or NULL. */
    const char *skipped;   /* a line above the header looks like a row */
    const char *reordered; /* header 'skip' has skipped the columns' names in another order */
    /* These two last for the whole scan. */
    MemoryContext context;
    List *first_guessed; /* char *: the letters of each name in the first header with is_guessed */
};

/* The current memory context must last for the whole scan. */
extern void file_layout_init(struct file_layout *layout);
/* Chooses the file's delimiter, and consumes its header if the table has that option. Returns NULL,
 * or the reason why the header does not fit the table. Allocates in the current memory context. */
extern const char *file_layout_read(struct file_layout *layout, const struct table *table,
                                    struct file_csv *csv);
/* Returns true if the record repeats the header, as it does in concatenated files. */
extern bool file_layout_is_header(const struct file_layout *layout, const struct file_line *record);

#endif
