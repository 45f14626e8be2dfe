/* index_fit.h: predicts how the nodes would use an index for a query.
 *
 * It asks the function with which the nodes choose (src/query/index_match.h). The headers of src/
 * and of PostgreSQL cannot be included together, so this module uses only the types of cairn.h. */
#ifndef PGEXT_INDEX_FIT_H
#define PGEXT_INDEX_FIT_H

#include "client/cairn.h"

struct index_fit {
    uint32_t score;   /* the nodes prefer the greatest; 0 if the index is of no use */
    uint64_t bounded; /* a bitmap of the query's fields whose conditions narrow the lookup */
    bool is_single;   /* all fields of the index have an equality */
    bool is_ordered;  /* a lookup stops after the query's first N rows */
};

/* The query's steps need no constants. */
extern struct index_fit index_fit_of(const struct cairn_index *index,
                                     const struct cairn_query *query);
/* Whether the index has the rows of a table whose prefix is the index's, followed by `rest`. */
extern bool index_fit_has_rows(const struct cairn_index *index, const char *rest);

#endif
