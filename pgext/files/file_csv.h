/* file_csv.h: splits the text of a CSV file into records and fields.
 *
 * Call file_csv_open at the start of each file, and then file_csv_next for each record. Malformed
 * input raises no error: it is reported in the line's `problem`, and reading can continue. */
#ifndef PGEXT_FILE_CSV_H
#define PGEXT_FILE_CSV_H

#include "pgext/cairn_fdw.h"
#include "pgext/files/file_text.h"

/* The delimiters that are detected, in the order of preference. */
#define FILE_CSV_DELIMITERS ",;\t|"
/* A header is looked for in this many records at the start of a file. */
enum { HEADER_RECORDS_MAX = 50 };

struct file_field {
    const char *text; /* inside the quotes, if there are any */
    int size;
    bool is_quoted, has_escapes;
};

struct file_csv {
    const struct file_options *options;
    struct file_text *text;
    char delimiter;
    char fixed_delimiter; /* from the options or a `sep=` line; 0 if it must be detected */
    int width; /* the fields of a record. The caller sets this when the rows begin; until then, 0. */
    bool is_padded;     /* spaces at the start of a field are not data; the caller may set this */
    uint8 classes[256]; /* what each byte means to the parser */
    struct file_field *fields; /* of the last record */
    int count, capacity;
    uint64 reread_bytes; /* of this file: text that was parsed as part of a malformed record */
};

/* Allocates in the current memory context. */
extern void file_csv_init(struct file_csv *csv, const struct file_options *options,
                          struct file_text *text);
/* Skips what precedes the first record, and sets the delimiter. If neither the options nor the file
 * name one, it parses the first record with each usual delimiter, and takes the first for which
 * `score` is highest. */
extern void file_csv_open(struct file_csv *csv, int (*score)(void *arg, const struct file_csv *csv),
                          void *arg);
/* Like file_csv_open, but in the middle of a file. */
extern void file_csv_reopen(struct file_csv *csv,
                            int (*score)(void *arg, const struct file_csv *csv), void *arg);
extern void file_csv_set_delimiter(struct file_csv *csv, char delimiter);
/* Makes `ahead` a reader of the text that `csv` has buffered but not consumed. It uses `text`, does
 * not move `csv`, and is valid until `csv` reads again. Its last record may be cut off. */
extern void file_csv_look_ahead(const struct file_csv *csv, struct file_csv *ahead,
                                struct file_text *text);
/* Reads the next record that is neither empty nor a comment. Until `width` is set, a record of
 * spaces counts as empty. Returns false at the end of the file. */
extern bool file_csv_next(struct file_csv *csv, struct file_line *record);
/* Returns the field's value. It is a copy in the current memory context if it had escapes. */
extern const char *file_csv_value(const struct file_csv *csv, const struct file_field *field,
                                  int *size);
/* Returns a header's field without surrounding spaces, palloc'd. */
extern char *file_csv_name(const struct file_csv *csv, const struct file_field *field);
/* Returns all of a header's names, palloc'd. A field without a name is called columnN. */
extern const char **file_csv_names(const struct file_csv *csv);
/* Returns the number of the last record's fields that have more than spaces. */
extern int file_csv_count_filled(const struct file_csv *csv);
/* Returns true if the last record has `count` fields and then a delimiter. */
extern bool file_csv_has_trailing_delimiter(const struct file_csv *csv, int count);
/* Returns true if a space follows each delimiter of the last record. */
extern bool file_csv_has_padding(const struct file_csv *csv);
/* `record` is the last one read. If its first field with text is a word such as Total, and is not its
 * last field, returns the size of its text up to and including the next delimiter. Otherwise 0. */
extern int file_csv_total_label(const struct file_csv *csv, const struct file_line *record);
/* Returns true if the record starts as comments usually do. */
extern bool file_csv_looks_like_comment(const struct file_line *record);

#endif
