/* shape.h: a table's definition as one catalog snapshot shows it.
 *
 * A migration compares the shapes before and after a statement. Unlike table_describe, these
 * functions accept a table that is only half defined. Results are allocated in the current memory
 * context. */
#ifndef PGEXT_SHAPE_H
#define PGEXT_SHAPE_H

#include "pgext/cairn_fdw.h"
#include "pgext/table/option.h"

struct shape_check {
    Oid id;
    const char *name;
    Node *condition;
};

/* The arrays are indexed by attnum - 1. */
struct shape {
    ForeignTable foreign;
    const char *name;
    TupleDesc desc;      /* a type that no longer exists is shown as text */
    List **options;      /* of the columns */
    Node **defaults;     /* also the expressions of generated columns; NULL if there is none */
    Bitmapset *not_null; /* the attnums with a validated NOT NULL */
    List *checks;        /* struct shape_check *: the validated CHECK constraints */
    List *bounds;        /* Oid: the partitions whose bounds limit this table's rows */
};

static inline AttrNumber shape_last(const struct shape *shape)
{
    return (AttrNumber)shape->desc->natts;
}

/* Returns NULL if the snapshot has no such foreign table. */
extern struct shape *shape_read(Oid relid, Snapshot snapshot);
/* Returns true if `new` has a partition bound that `old` lacks. */
extern bool shape_has_new_bounds(const struct shape *old, const struct shape *new);
/* Returns NULL if the column is dropped, or does not exist yet. */
extern Form_pg_attribute shape_column(const struct shape *shape, AttrNumber attnum);
/* Returns an option of the column, or of the table if `attnum` is 0. NULL if it is not set. */
extern const char *shape_option(const struct shape *shape, AttrNumber attnum, const char *name);
/* The same for a boolean option, which is false by default. */
extern bool shape_flag(const struct shape *shape, AttrNumber attnum, const char *name);
/* Sets such an option in the shape and in the catalog. The shape must be the present one, and the
 * table locked exclusively. No privilege is needed, because a cascaded drop has none on the
 * table. */
extern void shape_set_option(struct shape *shape, AttrNumber attnum, const char *name,
                             const char *value);
/* The same for a server. ALTER SERVER would need a superuser if the server names TLS files. */
extern void shape_set_server_option(Oid server_id, const char *name, const char *value);
extern bool shape_has_format(const struct shape *shape, const char *format);
/* Returns true if the column exists and has the role with this name. */
extern bool shape_has_role(const struct shape *shape, AttrNumber attnum, const char *role);
/* Returns the JSON member of a column with the role "field". */
extern const char *shape_member(const struct shape *shape, AttrNumber attnum);
/* Returns `column "c" of foreign table "t"`, for messages. */
extern const char *shape_column_text(const struct shape *shape, AttrNumber attnum);
/* Both describe the table as table_describe does. The second returns NULL instead of raising an
 * error if the table is half defined. */
extern struct table *shape_describe(const struct shape *shape);
extern struct table *shape_try_describe(const struct shape *shape);

#endif
