/* import_flat.h: guesses file tables for a directory of CSV files, JSON lines or logs.
 *
 * import.c is the only caller. Results are allocated in the current memory context, and a failed
 * read raises an error. */
#ifndef PGEXT_IMPORT_FLAT_H
#define PGEXT_IMPORT_FLAT_H

#include "cairn_fdw.h"
#include "connection.h"
#include "flat_option.h"

/* One table. Its strings are in the database's encoding. */
struct flat_guess {
    char *name; /* from its files' names; NULL if it should be named after the directory */
    const char *pattern, *exclude;
    enum flat_format format;
    List *members; /* struct member_guess *: the fields of CSV, or the members of JSON */
    bool has_header;
    char delimiter;
    bool has_invalid_lines; /* some lines of JSON are not objects */
    bool is_legacy_text;    /* the files are not UTF-8 */
};

struct flat_guesses {
    List *tables;    /* struct flat_guess *; NIL if the directory mainly holds other files */
    int other_count; /* files that are in none of the tables, apart from strays */
    char *first_other;
};

/* With is_one_table, the result has only one table, for the most common kind of file. */
extern struct flat_guesses import_flat_guess(struct connection *connection, const char *prefix,
                                             bool is_one_table);

#endif
