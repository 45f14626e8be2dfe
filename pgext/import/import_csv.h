/* import_csv.h: guesses where the rows of CSV files begin, and whether they have a header.
 *
 * import_files.c reads a series of files twice. It calls import_csv_read_head for the first few, and
 * then import_csv_sample for all. Both take a file that has just been opened, and may leave garbage
 * in the current memory context. */
#ifndef PGEXT_IMPORT_CSV_H
#define PGEXT_IMPORT_CSV_H

#include "pgext/cairn_fdw.h"
#include "pgext/files/file_csv.h"
#include "pgext/import/import_files.h"

enum first_record { FIRST_UNKNOWN, MAYBE_ROW, MAYBE_HEADER, SURELY_ROW, SURELY_HEADER };

struct csv_sample {
    MemoryContext context; /* of all that follows; the caller sets it, and zeroes the rest */
    enum first_record first;
    const char *first_example;
    List *first_names;            /* char *: the first record of the first file */
    char delimiter;               /* of the first file */
    List *columns;                /* struct column_sample * */
    const char *trailing_example; /* of a file whose rows end with a delimiter, unlike its header */
    bool has_other_delimiters;
    /* The lines above the first record. */
    int file_count, title_lines;
    bool has_other_title_sizes, has_other_than_comments;
    const char *title_example;
};

extern void import_csv_read_head(struct csv_sample *sample, struct file_csv *csv, const char *file);
/* Reads records until `bytes` of the file's text are consumed. */
extern void import_csv_sample(struct csv_sample *sample, struct file_csv *csv, const char *file,
                              uint64 bytes);
extern bool import_csv_has_header(const struct csv_sample *sample);
/* Returns the number of columns that both samples have. */
extern int import_csv_count_shared(const struct csv_sample *a, const struct csv_sample *b);
extern void import_csv_merge(struct csv_sample *sample, const struct csv_sample *other);
/* Sets the table's members, options and remarks. `given` are the statement's options. */
extern void import_csv_decide(struct file_guess *guess, const struct csv_sample *sample,
                              const struct file_options *given);

#endif
