/* owned.h: what the catalog says about owned tables.
 *
 * A server with the option `owns` names a directory. Each of its tables is *owned*: it has the
 * subdirectory of its name, fixed options, and a published definition of format 2.
 *
 * I1: A database reaches the cluster through such a server only after it has *joined*. The server's
 *     option `joined` names the PostgreSQL system, the database, the cluster and the directory. A
 *     dump or a template copies that option, but there it names another database. connection_get
 *     compares it, and only joining itself gets a connection in any other way.
 * I2: table_describe refuses a table of such a server that lacks the fixed options. One of them,
 *     `owned`, makes other servers and older extensions refuse the table, as when it is restored.
 * I3: A copy differs from the published definition only by being outdated (schema/owned_ddl.c).
 * I4: A copy without a published definition is unusable (publish/table_copy.c). */
#ifndef PGEXT_OWNED_H
#define PGEXT_OWNED_H

#include "pgext/cairn_fdw.h"

#include "foreign/foreign.h"

/* Returns the directory in the database's encoding, or NULL if the server owns none. */
extern const char *owned_directory(Oid server_id);
/* Accepts any relation, and InvalidOid. */
extern bool owned_is_table(Oid relid);
/* Returns the fixed options of the table with this name, as DefElem *. */
extern List *owned_fixed_options(const char *directory, const char *name);
/* Whether each database sets this table option for itself, so that it is not published. */
extern bool owned_is_local_option(const char *name);
/* I2. `directory` is the server's, or NULL. */
extern void owned_check_table(const ForeignTable *foreign, const char *name, const char *directory);
/* The validator's part for any server's options. */
extern void owned_validate_server(const List *options);

/* Returns the value of `joined` for this database and the cluster with this id. */
extern char *owned_membership(Oid server_id, const char *cluster);
/* With a `cluster` of "", any cluster will do. */
extern bool owned_has_joined(Oid server_id, const char *cluster);
extern void owned_refuse_unjoined(Oid server_id) pg_attribute_noreturn();
/* Returns the statement that joins the server, for hints. */
extern char *owned_join_sql(Oid server_id);

#endif
