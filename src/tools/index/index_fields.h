/* An index's fields as the command line writes them: MEMBER, or MEMBER:TYPE with the name of a
 * PostgreSQL type. A part of the key, which only SQL can index, is shown as "key part N". */
#ifndef TOOLS_INDEX_FIELDS_H
#define TOOLS_INDEX_FIELDS_H

#include "query/index_definition.h"

/* The field borrows from `text`. Without a known type after its last colon, all of it is the member,
 * and the field has QUERY_TYPE_ANY. */
struct query_field index_field_parse(const char *text);
void index_field_format(const struct query_field *field, struct buf *out);

#endif
