/* fdw_modify.h: checks on a table that is to be written. modify_state.h has the state of a running
 * statement.
 *
 * Code that writes outside fdw_modify.c's callbacks (fdw_direct.c, truncate.c) must call
 * modify_check_allowed before it buffers a write. */
#ifndef PGEXT_FDW_MODIFY_H
#define PGEXT_FDW_MODIFY_H

#include "pgext/cairn_fdw.h"
#include "pgext/table/option.h"

/* Raises read_only_sql_transaction (25006) in a read-only transaction. */
extern void modify_check_allowed(const struct table *table);

/* These fill in the FDW callbacks of fdw_modify.c, fdw_direct.c and truncate.c. */
extern void modify_init(FdwRoutine *routine);
extern void direct_init(FdwRoutine *routine);
extern void truncate_init(FdwRoutine *routine);

/* Call when a commit has found a changed row. If a TRUNCATE has left its locks to that commit, this
 * takes them, completes its deletes, makes them unconditional, and returns true. */
extern bool truncate_lock_rows(void);

#endif
