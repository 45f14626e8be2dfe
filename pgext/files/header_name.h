/* header_name.h: compares the names in a CSV header with those of columns.
 *
 * Names are in UTF-8. Results are allocated in the current memory context. */
#ifndef PGEXT_HEADER_NAME_H
#define PGEXT_HEADER_NAME_H

#include "pgext/cairn_fdw.h"

/* Sets found[i] to the index in `names` of the closest match for wanted[i], or to -1. Each name is
 * given out once. wanted[i] may be NULL. Returns the number of matches. */
extern int header_name_match(const char *const *wanted, int wanted_count, const char *const *names,
                             int name_count, int *found);
/* Returns only the name's letters and digits, in lower case: "E-Mail" gives email. */
extern char *header_name_letters(const char *name);
/* Returns the name as people would spell its column: "Order Date" gives order_date. It changes only
 * ASCII characters, so the name may also be in the database's encoding. */
extern char *header_name_of_column(const char *name);

#endif
