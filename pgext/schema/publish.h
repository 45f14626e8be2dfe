/* publish.h: table definitions that are stored in the cluster.
 *
 * The definition of the table `orders` with the prefix `shop/o/` is the ordinary key
 * `shop/.sql-tables/orders`. So it is outside the table's rows, and the grants, history and backups
 * of `shop/` cover it. Each copy of the table has a *stamp* in its option `published`: the published
 * name, a slash, and a hash of the definition. */
#ifndef PGEXT_PUBLISH_H
#define PGEXT_PUBLISH_H

#include "pgext/connection.h"

struct published {
    const char *name;
    const char *prefix;  /* UTF-8 */
    const char *command; /* CREATE FOREIGN TABLE; NULL if the statement does not want the table */
};

/* Returns a struct published for each table that has this prefix or lies directly below it. The
 * prefix is in UTF-8, and is empty or ends with a slash. */
extern List *publish_list(struct connection *connection, const char *prefix,
                          ImportForeignSchemaStmt *statement);
/* Warns if the table's published definition has changed. It costs nothing for an unpublished table,
 * and otherwise one request in ten seconds, whose failure it ignores. */
extern void publish_check(struct connection *connection, const struct table *table);

#endif
