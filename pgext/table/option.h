/* option.h: the options of servers, tables and columns, and the description of a table built from
 * them.
 *
 * The planner and the executor call table_describe whenever they start on a table, and connection.c
 * calls server_options_get when it opens a handle. Both allocate in the current memory context.
 * Unknown options are refused when the object is defined. Errors that depend on the columns, such
 * as a missing key column, are raised only when the table is used. */
#ifndef PGEXT_OPTION_H
#define PGEXT_OPTION_H

#include "pgext/cairn_fdw.h"
#include "pgext/row/table_layout.h"

#include "foreign/foreign.h"

/* The largest number of entries in one page of a scan. */
enum { FETCH_SIZE_MAX = 4096 };

struct server_options {
    char *endpoints;
    const char *owns;     /* NULL if it is not set, and in a connection */
    struct cairn_tls tls; /* tls.ca is NULL for unencrypted connections */
    struct cairn_identity identity;
    int timeout_ms, commit_timeout_ms;
    int fetch_size;
    bool updatable;
    bool keep_connections;
    enum on_invalid on_invalid;
    bool ignores_read_only;
    int64 write_bytes_max;
};

/* Builds the table's description. Raises an FDW error (HV0xx) if its columns and options are
 * inconsistent. */
extern struct table *table_describe(Relation relation);
/* The same for a definition that need not be the catalog's present one. `column_options` is indexed
 * by attnum - 1; NULL takes them from the catalog. */
extern struct table *table_describe_as(const ForeignTable *foreign, const char *name,
                                       TupleDesc desc, List *const *column_options);
/* Returns the members in the table option dropped_fields, as char * in the database's encoding. */
extern List *option_dropped_fields(const List *table_options);
extern void server_options_get(Oid server_id, struct server_options *out);
/* Adds the credentials from the user's mapping for this server to *out. */
extern void user_options_get(Oid server_id, Oid user_id, struct server_options *out);

#endif
