/* alter.h: what other modules need of the event triggers that follow a migration. */
#ifndef PGEXT_ALTER_H
#define PGEXT_ALTER_H

#include "pgext/cairn_fdw.h"

/* While this is true, statements change only the catalog: no row is checked or filled, and no
 * option is set. Only alter_run_locally sets it. */
extern bool alter_is_suspended;
/* Runs a statement in that way. */
extern void alter_run_locally(const char *statement);
/* The SQL function cairn_refresh (table_refresh.c). */
extern PGDLLEXPORT Datum cairn_fdw_refresh(PG_FUNCTION_ARGS);

/* Returns the utility statement that PostgreSQL should run: this one, or a changed copy
 * (alter_prepare.c). Raises an error for a USING clause that a Cairn table cannot follow. */
extern PlannedStmt *alter_prepare(PlannedStmt *plan);

#endif
