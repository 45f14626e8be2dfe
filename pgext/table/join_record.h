/* join_record.h: the database's list of its memberships (owned.h), which no dump contains.
 *
 * The list is a security label on the schema pg_catalog, of which pg_dump saves only the privileges.
 * The label is a row in the database's own catalog. So it rolls back, reaches standbys, and is
 * dropped with the database. It outlasts the extension, which pg_restore --clean drops. No provider
 * is registered for it, so SECURITY LABEL cannot set it.
 *
 * A replication origin is not dumped either. But it would outlast DROP DATABASE, and then admit a
 * later database with the same OID. */
#ifndef PGEXT_JOIN_RECORD_H
#define PGEXT_JOIN_RECORD_H

#include "pgext/cairn_fdw.h"

#include "nodes/pg_list.h"

extern bool join_record_has(const char *membership);
/* Excludes other writers until the transaction ends. Readers need no lock. */
extern void join_record_lock(void);
/* Replaces the list with these C strings. The caller must hold the lock. */
extern void join_record_write(const List *memberships);

#endif
