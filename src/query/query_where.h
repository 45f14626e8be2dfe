/* Parses the filters of `cairn scan --where` and of HTTP's `?where=` into exact programs.
 *
 *   filter  = term { OR term }
 *   term    = factor { AND factor }
 *   factor  = { NOT } ( "(" filter ")" | member test )
 *   test    = operator literal | [ NOT ] IN "(" literal { "," literal } ")" | IS [ NOT ] NULL
 *   member  = name | '"' any text '"'
 *   literal = JSON number | "'" text "'" | '"' text '"' | TRUE | FALSE
 *
 * Keywords are case-insensitive. A quote inside quotes is doubled. */
#ifndef QUERY_QUERY_WHERE_H
#define QUERY_QUERY_WHERE_H

#include "query/query_program.h"

struct query_where_error {
    const char *message; /* static */
    size_t offset;       /* of the byte in the filter */
};

/* Packs the filter's program into the arena. Returns 0, ERR_NO_MEMORY, or ERR_USAGE and fills in
 * *error. */
int query_where_compile(struct span text, struct arena *arena, struct span *packed,
                        struct query_where_error *error);

#endif
