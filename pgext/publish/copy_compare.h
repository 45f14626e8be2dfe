/* copy_compare.h: decides whether a statement on an outdated copy of a table does what it would do
 * with the published definition. Columns correspond by their source (definition.h), not their name.
 *
 * A statement fits unless
 *   - the table has been renamed, or the prefix, the format or the key columns differ;
 *   - the table is owned, and has been restored or created again without a column of the copy;
 *   - the name of a column that it uses now belongs to another column;
 *   - a column that it uses was dropped, or has another member, absent value or type;
 *   - it reads a generated column that the published definition does not compute;
 *   - it would give a column another default than the published one, or
 *   - it would leave a generated column stale, or cannot see all columns of a unique index. */
#ifndef PGEXT_COPY_COMPARE_H
#define PGEXT_COPY_COMPARE_H

#include "pgext/publish/definition.h"

/* What statements have done with a table. The sets hold attribute numbers. */
struct copy_use {
    Bitmapset *read, *written;
    bool inserts;
    bool is_scan;         /* it only reads, though its statement may write */
    Bitmapset *defaulted; /* an INSERT omits them, or a statement may set them to DEFAULT */
};

/* A constraint that only the published definition has. */
struct copy_constraint {
    const char *name; /* of a CHECK constraint, or of the column that is NOT NULL */
    bool is_not_null;
    const char *sql; /* its condition, with the copy's column names */
};

struct copy_comparison {
    Relation relation;
    bool is_stamped; /* with another definition than the published one */
    bool is_ahead;   /* it was a current copy, and has been altered since */
    const struct definition *published;
    const struct copy_use *use;
    const struct cairn_index_list *indexes;
    List *constraints; /* result: the struct copy_constraint that written rows must satisfy */
};

/* Returns a sentence that says why the use does not fit, or NULL if it does. */
extern const char *copy_compare(struct copy_comparison *comparison);
/* Whether the type of `wide` holds all values of that of `narrow`, and rounds new ones alike. */
extern bool copy_type_widens(const struct definition_column *narrow,
                             const struct definition_column *wide);
/* `canonical` is a result of definition_canonical. */
extern bool copy_has_check(const struct definition *definition, const char *canonical);
/* Returns true if writers that follow `published` could break a constraint of `own`, and that
 * constraint can be published. */
extern bool copy_adds_constraint(const struct definition *own, const struct definition *published);

#endif
