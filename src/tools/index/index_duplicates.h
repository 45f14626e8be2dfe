/* Finds the records that have equal values under a unique index. */
#ifndef TOOLS_INDEX_DUPLICATES_H
#define TOOLS_INDEX_DUPLICATES_H

#include "query/index_definition.h"
#include "tools/cli/ctl.h"

/* Prints each set of keys that share a value, adds their number to *sets, and warns of records that
 * it cannot compare. JSON elements are printed with past_json_add. Returns 0 or a status. */
int index_duplicates_print(struct ctl *ctl, const struct index_definition *index, uint64_t *sets);

#endif
