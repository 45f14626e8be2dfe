/* fdw_modify.h: checks on a table that is to be written. modify_state.h has the state of a running
 * statement. */
#ifndef PGEXT_FDW_MODIFY_H
#define PGEXT_FDW_MODIFY_H

#include "cairn_fdw.h"
#include "option.h"

/* Returns true if the foreign table belongs to this wrapper. */
extern bool modify_is_ours(Oid relid);
/* Raises read_only_sql_transaction (25006) in a read-only transaction. */
extern void modify_check_allowed(const struct table *table);

#endif
