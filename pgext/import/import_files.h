/* import_files.h: guesses file tables for a directory of CSV files, JSON lines or logs.
 *
 * import.c calls import_flat_guess. Results are allocated in the current memory context, and a failed
 * read raises an error. */
#ifndef PGEXT_IMPORT_FLAT_H
#define PGEXT_IMPORT_FLAT_H

#include "pgext/cairn_fdw.h"
#include "pgext/connection.h"
#include "pgext/files/file_option.h"

/* Something that the user should know about a guess. */
struct flat_remark {
    int level;                 /* NOTICE or WARNING */
    const char *message;       /* follows the table's name */
    const char *detail, *hint; /* the hint may be NULL */
};

/* One table. Its strings are in the database's encoding. */
struct flat_guess {
    char *name; /* from its files' names; NULL if it should be named after the directory */
    enum flat_format format;
    List *members; /* struct member_guess *: the fields of CSV, or the members of JSON */
    List *options; /* DefElem *: all but prefix and format */
    List *remarks; /* struct flat_remark * */
};

struct flat_guesses {
    List *tables;    /* struct flat_guess *; NIL if the directory mainly holds other files */
    int other_count; /* files that are in none of the tables, apart from strays */
    char *first_other;
};

/* With is_one_table, the result has only one table, for the most common kind of file. `given` lists
 * valid options of file tables (DefElem *). They replace the guesses in each table that takes them. */
extern struct flat_guesses import_flat_guess(struct connection *connection, const char *prefix,
                                             bool is_one_table, List *given);
/* Parses those of the options that the format takes. Raises an error for an invalid value. */
extern struct flat_options *import_flat_options(List *given, enum flat_format format);

/* Adds an option, unless the table has it already. */
extern void flat_guess_set(struct flat_guess *guess, const char *name, const char *value);
extern void flat_guess_remark(struct flat_guess *guess, int level, const char *message,
                              const char *detail, const char *hint);

#endif
