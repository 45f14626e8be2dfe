/* definition.h: a table's definition as JSON, in the form that cairn_publish stores.
 *
 *   definition  {"format": "1", "name", "options": {…}, "columns": […], "checks": […]}
 *   column      {"name", "type", "options": {…}}, and optionally "collation": {"schema", "name"},
 *               "not_null": true, and an expression as "default" or "generated"
 *   check       {"name", "condition": expression}, and optionally "no_inherit": true
 *   expression  {"column"}, {"type", "value"}, {"type"} for NULL, {"cast": type, "args"},
 *               {"form", "args"}, or {"sequence": name, "cache": expression} for cairn_nextval
 *
 * Any writer of the key controls this text, and a superuser may import it. So none of it
 * reaches SQL as it is: names and values are quoted, types are looked up, and operators and
 * functions come from a fixed list of *forms*. A default runs with the rights of the role that
 * inserts, so a sequence is only a name: the importer adds the directory and the foreign server.
 *
 * All text here is in the database's encoding. */
#ifndef PGEXT_DEFINITION_H
#define PGEXT_DEFINITION_H

#include "pgext/cairn_fdw.h"

#include "utils/jsonb.h"

#define DEFINITION_FORMAT "1"
#define DEFINITION_SEQUENCES ".sequences/"

struct definition {
    const char *name, *prefix;
    JsonbContainer *json;
};

/* Raises feature_not_supported (0A000) if the format cannot express the table. */
extern char *definition_write(Relation relation);

/* These two raise an error if the definition is malformed. */
extern struct definition definition_parse(const char *text);
/* Returns CREATE FOREIGN TABLE, with `stamp` as the option `published`. */
extern char *definition_command(const struct definition *definition, const char *server,
                                const char *stamp);
/* Returns true if an expression may use this operator, function or keyword. */
extern bool definition_has_form(const char *name);
/* Returns the path of the directory `name` beside the table with this prefix. */
extern char *definition_directory(const char *prefix, const char *name);
/* Returns the directory that must hold the table's sequences if the table is published. */
extern char *definition_sequence_directory(Oid relid);

#endif
