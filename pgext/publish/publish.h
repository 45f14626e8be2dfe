/* publish.h: stores table definitions in the cluster (publish/published.h), and lists them. */
#ifndef PGEXT_PUBLISH_H
#define PGEXT_PUBLISH_H

#include "pgext/cluster/connection.h"
#include "pgext/publish/definition.h"

struct publish_entry {
    const char *name;
    const char *prefix;  /* UTF-8 */
    const char *command; /* CREATE FOREIGN TABLE; NULL if the statement does not want the table */
};

struct publication {
    const char *key;              /* UTF-8 */
    const struct definition *old; /* NULL if it was absent or equal, or is replaced by force */
    const struct definition *new;
};

/* Stores the table's definition when the transaction commits. Until then, the writers of all other
 * copies wait. The caller must check the rows that they have written by the old definition. */
extern struct publication publish_table(Oid relid, bool is_forced);
/* Call when ALTER has completed its change of a copy. If the copy could no longer be used by the
 * published definition, this sets *is_needed and publishes it as publish_table does, but without
 * the defaults and constraints that cannot be published. Otherwise the result's key is NULL, and an
 * outdated copy that has come to equal the published definition becomes current. */
extern struct publication publish_altered(Oid relid, bool *is_needed);
/* Returns a struct publish_entry for each table that has this prefix or lies directly below it. The
 * prefix is in UTF-8, and is empty or ends with a slash. */
extern List *publish_list(struct connection *connection, const char *prefix,
                          ImportForeignSchemaStmt *statement);
/* Call when ALTER has changed a table, before any of its rows are read. If the table is a current
 * copy of a published definition that the user may replace, the writers of all other copies wait
 * until the transaction ends. Returns the stamp that the caller must give the table, or NULL if it
 * is no copy. */
extern const char *publish_lock(Oid relid);

/* --- Owned tables */

enum publish_state { PUBLISH_ABSENT, PUBLISH_OUTDATED, PUBLISH_CURRENT };

/* Reads the definition as this transaction sees it, and compares the table's stamp with it. */
extern enum publish_state publish_state_of(const struct table *table);
/* Makes the writers of all other copies wait until the transaction ends, or raises an error. */
extern void publish_hold_writers(const struct table *table);
/* Stores the whole definition when the transaction commits, or raises an error. Returns the stamp
 * that the caller must give the table. */
extern const char *publish_owned(Oid relid);

#endif
