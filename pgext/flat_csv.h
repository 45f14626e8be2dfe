/* flat_csv.h: splits the text of a CSV file into records and fields.
 *
 * Call flat_csv_open at the start of each file, and then flat_csv_next for each record. Malformed
 * input raises no error: it is reported in the line's `problem`, and reading can continue. */
#ifndef PGEXT_FLAT_CSV_H
#define PGEXT_FLAT_CSV_H

#include "cairn_fdw.h"
#include "flat_text.h"

struct flat_field {
    const char *text; /* inside the quotes, if there are any */
    int size;
    bool is_quoted, has_escapes;
};

struct flat_csv {
    const struct flat_options *options;
    struct flat_text *text;
    char delimiter;
    bool is_padded;     /* spaces at the start of a field are not data; the caller may set this */
    uint8 classes[256]; /* what each byte means to the parser */
    struct flat_field *fields; /* of the last record */
    int count, capacity;
    uint64 reread_bytes; /* of this file: text that was parsed as part of a malformed record */
};

/* Allocates in the current memory context. */
extern void flat_csv_init(struct flat_csv *csv, const struct flat_options *options,
                          struct flat_text *text);
/* Skips what precedes the first record, and sets the delimiter. If neither the options nor the file
 * name one, it parses the first record with each usual delimiter, and takes the first for which
 * `score` is highest. */
extern void flat_csv_open(struct flat_csv *csv, int (*score)(void *arg, const struct flat_csv *csv),
                          void *arg);
/* Reads the next record that is not empty. Returns false at the end of the file. */
extern bool flat_csv_next(struct flat_csv *csv, struct flat_line *record);
/* Returns the field's value. It is a copy in the current memory context if it had escapes. */
extern const char *flat_csv_value(const struct flat_csv *csv, const struct flat_field *field,
                                  int *size);
/* Returns a header's field without surrounding spaces, palloc'd. */
extern char *flat_csv_name(const struct flat_csv *csv, const struct flat_field *field);
/* Returns the name as people would spell its column: "Order Date" gives order_date. */
extern char *flat_csv_fold_name(const char *name);

#endif
