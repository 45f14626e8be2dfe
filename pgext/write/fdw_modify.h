/* fdw_modify.h: checks on a table that is to be written. modify_state.h has the state of a running
 * statement.
 *
 * Code that writes outside fdw_modify.c's callbacks (fdw_direct.c, truncate.c) must call
 * modify_check_allowed before it buffers a write. Hooks and SQL functions can be given any foreign
 * table, so they call modify_is_ours before they interpret its options. */
#ifndef PGEXT_FDW_MODIFY_H
#define PGEXT_FDW_MODIFY_H

#include "pgext/cairn_fdw.h"
#include "pgext/option.h"

/* Returns true if the foreign table belongs to this wrapper. */
extern bool modify_is_ours(Oid relid);
/* Raises read_only_sql_transaction (25006) in a read-only transaction. */
extern void modify_check_allowed(const struct table *table);

#endif
