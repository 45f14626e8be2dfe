/* option.h: the options of servers, tables and columns, and the description of a table built from
 * them. */
#ifndef PGEXT_OPTION_H
#define PGEXT_OPTION_H

#include "cairn_fdw.h"

/* Entries of one page, at most. */
enum { FETCH_SIZE_MAX = 4096 };

enum table_format { FORMAT_RAW, FORMAT_JSON };

/* What becomes of what a table can't show: bytes that are no text, values that are no JSON object,
 * members that don't fit their column. Keys that are no row's are left out or an error. */
enum on_invalid {
    INVALID_DEFAULT, /* NULL, but an error for members that don't fit */
    INVALID_IS_NULL,
    INVALID_IS_SKIPPED,
    INVALID_IS_ERROR,
};

enum column_role {
    ROLE_NONE, /* dropped */
    ROLE_KEY,
    ROLE_VALUE,       /* raw: the value */
    ROLE_FIELD,       /* json: a member of the object */
    ROLE_DOCUMENT,    /* json: the whole object */
    ROLE_VERSION,     /* those below are the cluster's, and can only be read but for expires_at */
    ROLE_MODIFIED_AT, /* when the version was written */
    ROLE_EXPIRES_AT,
    ROLE_SIZE,
    ROLE_TYPE, /* cairn_type */
};

struct column {
    enum column_role role;
    const char *name;
    const char *field; /* ROLE_FIELD: the member's name, UTF-8 */
    int field_size;
    bool is_path;   /* ROLE_FIELD: the name has dots, and may lead into objects */
    int key_number; /* ROLE_KEY: index into table.key_attnums */
    Oid type;       /* base type of a domain for keys and values */
    Oid declared;   /* the type as declared */
    int32 typmod;
    Oid collation;
    void *state; /* member.c: cached conversion functions */
};

/* What a foreign table means: made anew per plan and per execution, in the caller's memory context.
 */
struct table {
    Oid relid, server_id;
    const char *name;
    const char *prefix; /* UTF-8 */
    int prefix_size;
    enum table_format format;
    enum on_invalid on_invalid;
    bool ignores_read_only; /* what is written to version, modified_at and size is ignored; else refused */
    bool updatable;
    int fetch_size; /* 0: the library's choice */
    double rows;    /* the option, negative: not set */
    int column_count;
    struct column *columns; /* by attnum - 1 */
    int key_count;
    AttrNumber *key_attnums;    /* in order */
    AttrNumber value_attnum;    /* raw: 0 = none */
    AttrNumber document_attnum; /* json: 0 = none */
};

struct server_options {
    char *endpoints;
    struct cairn_tls tls; /* ca NULL: plain text */
    struct cairn_identity identity;
    int timeout_ms, commit_timeout_ms;
    int fetch_size;
    bool updatable;
    bool keep_connections;
    bool isolation_downgrade;
    enum on_invalid on_invalid;
    bool ignores_read_only;
    int64 write_bytes_max;
};

/* Raises HV0xx when the table's columns and options do not fit together. */
extern struct table *table_describe(Relation relation);
extern void server_options_get(Oid server_id, struct server_options *out);
/* Adds who asks there, by the user's mapping. */
extern void user_options_get(Oid server_id, Oid user_id, struct server_options *out);

static inline struct column *table_column(const struct table *table, AttrNumber attnum)
{
    return &table->columns[attnum - 1];
}

/* Does the column come from the value? */
static inline bool column_is_of_value(const struct column *column)
{
    return column->role == ROLE_VALUE || column->role == ROLE_FIELD ||
           column->role == ROLE_DOCUMENT;
}

#endif
