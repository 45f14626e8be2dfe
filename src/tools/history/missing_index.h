/* Going back restores keys, but no index that was removed since. This names such indexes. */
#ifndef TOOLS_MISSING_INDEX_H
#define TOOLS_MISSING_INDEX_H

#include "query/index_definition.h"

/* Warns if the old index covers keys with the prefix, and no present one of any name is like it. */
void missing_index_warn(const struct index_list *present, const struct index_definition *old,
                        struct span prefix, const char *remedy);

#endif
