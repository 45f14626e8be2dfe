/* import_type.h: guesses the types of CSV columns, and the notation of their numbers and dates.
 *
 * import_csv.c calls import_type_add for each sampled value. import_files.c merges the columns of
 * series that become one table, and then calls import_type_decide. */
#ifndef PGEXT_IMPORT_TYPE_H
#define PGEXT_IMPORT_TYPE_H

#include "pgext/cairn_fdw.h"
#include "pgext/import/import_files.h"

/* The types that accept a value. Text accepts any, and has no bit. */
enum {
    KIND_BOOLEAN = 1 << 0,
    KIND_BIGINT = 1 << 1,
    KIND_NUMERIC = 1 << 2,
    KIND_UUID = 1 << 3,
    KIND_DATE = 1 << 4,
    KIND_TIMESTAMP = 1 << 5,
    KIND_TIMESTAMPTZ = 1 << 6,
};

/* How a value, or all values of a column, can be read. */
struct readings {
    unsigned kinds;
    unsigned styles; /* the settings of decimal_separator or date_order that accept it */
};

/* What the sample shows of one column. The examples say where a value is, and quote it. */
struct column_sample {
    const char *name;         /* UTF-8 */
    struct readings readings; /* of all values but those that only text accepts */
    uint64 typed_count, text_count;
    const char *text_example;
    const char *styled_example;    /* needs an option; the one that allows the fewest */
    const char *ambiguous_example; /* such as 1.234, whose value an option changes */
};

/* Where a value is. */
struct place {
    const char *file; /* quoted */
    uint64 line;
};

/* Returns a text such as: line 2 of file "a.csv" has "n/a". */
extern char *import_example(struct place place, const char *text, int size);
/* `text` is in UTF-8. */
extern struct readings import_type_read(const char *text);
/* Returns true for a text that usually stands for a missing value, such as n/a. */
extern bool import_type_is_placeholder(const char *text);

extern struct column_sample *import_type_new_column(const char *name);
/* Notes a value that is not NULL. Examples are allocated in the column's memory context. */
extern void import_type_add(struct column_sample *column, const char *text, struct place place);
extern void import_type_merge(struct column_sample *column, const struct column_sample *other);
/* Sets the table's members, and adds the options and remarks that concern their types. `given` are
 * the statement's options, and `delimiter` is that of the files, or 0 if they differ. */
extern void import_type_decide(struct file_guess *guess, const List *columns,
                               const struct file_options *given, char delimiter);
/* For JSON lines, whose members are set: gives a type to strings that are all dates or times. */
extern void import_type_decide_strings(struct file_guess *guess, const struct file_options *given);

#endif
