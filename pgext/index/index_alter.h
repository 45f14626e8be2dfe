/* index_alter.h: warns when ALTER TABLE has detached a column from an index.
 *
 * An index names members and types, not columns, and other servers may still use it. So ALTER TABLE
 * never changes one. These functions stay silent if the cluster does not answer. */
#ifndef PGEXT_INDEX_ALTER_H
#define PGEXT_INDEX_ALTER_H

#include "pgext/cairn_fdw.h"

/* Call when a column has stopped showing this member. */
extern void index_alter_member_lost(Oid relid, const char *member);
/* Call when a column has got another type. */
extern void index_alter_retyped(Oid relid, AttrNumber attnum);

#endif
