/* owned.h: what the catalog says about owned tables.
 *
 * A server with the option `owns` names a directory. Each of its tables is *owned*: it has the
 * subdirectory of its name, fixed options, and a published definition of format 2.
 *
 * I1: A database reaches the cluster through such a server only after it has *joined*. The server's
 *     option `joined` claims a *membership*: the PostgreSQL system, the database, the directory and
 *     the cluster. A dump or a template copies that option, but there it usually names another
 *     database. Machines from one image can have equal identifiers, so the membership must also be
 *     in the database's record (join_record.h). connection_get checks both, once for a connection,
 *     and only joining itself gets a connection in any other way.
 * I2: table_describe refuses a table of such a server that lacks the fixed options. One of them,
 *     `owned`, makes other servers refuse the table, as when it is restored.
 * I3: A copy differs from the published definition only by being outdated (schema/owned_ddl.c).
 * I4: A copy without a published definition is unusable (publish/table_copy.c). */
#ifndef PGEXT_OWNED_H
#define PGEXT_OWNED_H

#include "pgext/cairn_fdw.h"

#include "foreign/foreign.h"

/* Returns the directory in the database's encoding, or NULL if the server owns none. */
extern const char *owned_directory(Oid server_id);
/* Returns true if a server of this database owns a directory. It scans the catalog. */
extern bool owned_has_any_server(void);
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
/* The same by the option alone, which a dump may have brought. */
extern bool owned_claims_membership(Oid server_id, const char *cluster);
/* Records the membership that the server claims. It forgets those that no server claims any longer,
 * so that a dump cannot bring them back. The caller must hold join_record_lock. */
extern void owned_record_membership(Oid server_id);
extern void owned_refuse_unjoined(Oid server_id) pg_attribute_noreturn();
/* Returns the statement that joins the server, for hints. */
extern char *owned_join_sql(Oid server_id);

#endif
