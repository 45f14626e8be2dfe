/* owned_prepare.c: rewrites and checks statements on owned tables before PostgreSQL runs them.
 *
 * CREATE gets the fixed options, and a stamp with the hash 0, by which owned_ddl.c knows a new
 * table. A dump's CREATE has its stamp already, and stays as it is.
 *
 * A serial column gets the sequence DIRECTORY/.sequences/TABLE/COLUMN.RANDOM. Sequences do not roll
 * back. The random part lets a column start at 1 although an earlier one had its name, and keeps
 * the commit of cairn_drop from deleting the sequence of a table that was created after it. */
#include "pgext/schema/owned_ddl.h"
#include "pgext/index_ddl/index_tables.h"
#include "pgext/publish/definition.h"
#include "pgext/publish/published.h"
#include "pgext/row/dump_loss.h"
#include "pgext/table/catalog.h"
#include "pgext/table/owned.h"

#include "catalog/namespace.h"
#include "commands/defrem.h"
#include "common/pg_prng.h"
#include "nodes/makefuncs.h"
#include "parser/parser.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"

static void refuse(const char *action, const char *table, const char *hint)
{
    ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                    errmsg("cannot %s owned table \"%s\"", action, table), errhint("%s", hint)));
}

/* Returns the relation if it is an owned table, and otherwise InvalidOid. */
static Oid find_owned(const RangeVar *name)
{
    Oid relid = name != NULL ? RangeVarGetRelid(name, NoLock, true) : InvalidOid;

    return owned_is_table(relid) ? relid : InvalidOid;
}

/* --- Columns */

/* Returns NULL unless the type is a serial one. */
static char *integer_type_of(const TypeName *type)
{
    static const struct {
        char *serial, *integer;
    } types[] = {
        { "smallserial", "int2" }, { "serial2", "int2" },   { "serial", "int4" },
        { "serial4", "int4" },     { "bigserial", "int8" }, { "serial8", "int8" },
    };

    if (type == NULL || list_length(type->names) != 1 || type->arrayBounds != NIL ||
        type->typmods != NIL) {
        return NULL;
    }
    for (size_t i = 0; i < lengthof(types); i++) {
        if (strcmp(strVal(linitial(type->names)), types[i].serial) == 0) {
            return types[i].integer;
        }
    }
    return NULL;
}

/* The parser builds the constraints, because their members differ between PostgreSQL's versions. */
static List *serial_constraints(const char *key, const ForeignServer *server)
{
    Oid schema = get_func_namespace(GetForeignDataWrapper(server->fdwid)->fdwhandler);
    const char *sql = psprintf("CREATE TABLE t (c int NOT NULL DEFAULT "
                               "%s.cairn_nextval(%s::pg_catalog.text, 1, %s::pg_catalog.text))",
                               quote_identifier(get_namespace_name(schema)),
                               quote_literal_cstr(key), quote_literal_cstr(server->servername));
    const RawStmt *parsed = linitial(raw_parser(sql, RAW_PARSE_DEFAULT));
    const ColumnDef *column = linitial(castNode(CreateStmt, parsed->stmt)->tableElts);
    ListCell *cell;

    foreach (cell, column->constraints) {
        lfirst_node(Constraint, cell)->location = -1;
    }
    return column->constraints;
}

static void prepare_column(ColumnDef *column, const char *table, Oid server_id)
{
    char *type = integer_type_of(column->typeName);

    if (type != NULL) {
        const char *key =
            psprintf("%s" DEFINITION_SEQUENCES "%s/%s.%08x", owned_directory(server_id), table,
                     column->colname, pg_prng_uint32(&pg_global_prng_state));

        column->typeName = SystemTypeName(type);
        column->constraints =
            list_concat(column->constraints, serial_constraints(key, GetForeignServer(server_id)));
    }
}

/* --- Statements */

static void check_options(const List *options, const List *fixed, const char *table)
{
    ListCell *cell;

    foreach (cell, options) {
        DefElem *option = lfirst(cell);
        const char *name = option->defname, *value = definition_option(fixed, name);
        bool is_free = owned_is_local_option(name) || strcmp(name, "date_order") == 0 ||
                       strcmp(name, "time_zone") == 0 || strcmp(name, "on_read_only") == 0 ||
                       strcmp(name, "unique_fields") == 0;

        if (!is_free &&
            (value == NULL || option->arg == NULL || strcmp(value, defGetString(option)) != 0)) {
            refuse(psprintf("change option \"%s\" of", name), table,
                   "Leave out the option. For a view of other keys or files, use a server without "
                   "the option \"owns\".");
        }
    }
}

static void prepare_create(CreateForeignTableStmt *statement)
{
    Oid server_id = get_foreign_server_oid(statement->servername, true);
    const char *directory = OidIsValid(server_id) ? owned_directory(server_id) : NULL;
    const char *name = statement->base.relation->relname;
    bool has_stamp = catalog_find_option(statement->options, "published") != NULL;
    List *fixed;
    ListCell *cell;

    if (directory == NULL || (has_stamp && dump_is_restored())) {
        return;
    }
    if (has_stamp) {
        refuse("set option \"published\" of", name,
               psprintf("Leave out the option. To use a table that exists in the cluster, with its "
                        "live rows, run %s.",
                        owned_join_sql(server_id)));
    }
    if (name[0] == '.' || strchr(name, '/') != NULL) {
        refuse("create", name, "Choose a name that has no slash and does not begin with a dot.");
    }
    fixed = owned_fixed_options(directory, name);
    check_options(statement->options, fixed, name);
    fixed =
        lappend(fixed, makeDefElem("published", (Node *)makeString(published_stamp(name, 0)), -1));
    foreach (cell, fixed) {
        if (catalog_find_option(statement->options, lfirst_node(DefElem, cell)->defname) == NULL) {
            statement->options = lappend(statement->options, lfirst(cell));
        }
    }
    foreach (cell, statement->base.tableElts) {
        if (IsA(lfirst(cell), ColumnDef)) {
            prepare_column(lfirst(cell), name, server_id);
        }
    }
}

static void prepare_alter(const AlterTableStmt *statement)
{
    Oid relid = find_owned(statement->relation);
    const char *name = statement->relation->relname;
    ListCell *cell;

    foreach (cell, OidIsValid(relid) ? statement->cmds : NIL) {
        const AlterTableCmd *command = lfirst(cell);
        Oid server_id = GetForeignTable(relid)->serverid;

        if (command->subtype == AT_AddColumn) {
            prepare_column(castNode(ColumnDef, command->def), name, server_id);
        } else if (command->subtype == AT_GenericOptions) {
            check_options(castNode(List, command->def),
                          owned_fixed_options(owned_directory(server_id), name), name);
        }
    }
}

/* Dropping the option would free a copy's tables from the need to join. */
static void check_server(const AlterForeignServerStmt *statement)
{
    Oid server_id = get_foreign_server_oid(statement->servername, true);
    DefElem *owns = catalog_find_option(statement->options, "owns");
    const char *directory = OidIsValid(server_id) ? owned_directory(server_id) : NULL;
    ListCell *cell;

    if (owns == NULL ||
        (directory != NULL && owns->arg != NULL && strcmp(defGetString(owns), directory) == 0)) {
        return;
    }
    foreach (cell, index_tables_list(true)) {
        if (((const struct table_place *)lfirst(cell))->server_id == server_id) {
            ereport(ERROR,
                    (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                     errmsg("cannot change option \"owns\" of server \"%s\", which has tables",
                            statement->servername),
                     errhint("Create another server, or drop the tables first. DROP FOREIGN "
                             "TABLE deletes no rows.")));
        }
    }
}

static void check_rename(const RenameStmt *statement)
{
    if (statement->subname == NULL && OidIsValid(find_owned(statement->relation))) {
        refuse("rename", statement->relation->relname, OWNED_HINT_TO_COPY);
    }
}

void owned_prepare(Node *statement)
{
    if (IsA(statement, CreateForeignTableStmt)) {
        prepare_create((CreateForeignTableStmt *)statement);
    } else if (IsA(statement, AlterTableStmt)) {
        prepare_alter((AlterTableStmt *)statement);
    } else if (IsA(statement, AlterForeignServerStmt)) {
        check_server((AlterForeignServerStmt *)statement);
    } else if (IsA(statement, RenameStmt)) {
        check_rename((RenameStmt *)statement);
    }
}

/* --- Which statements are migrations */

static bool is_local(const AlterTableCmd *command)
{
    ListCell *cell;

    switch (command->subtype) {
    case AT_GenericOptions:
        foreach (cell, castNode(List, command->def)) {
            if (!owned_is_local_option(lfirst_node(DefElem, cell)->defname)) {
                return false;
            }
        }
        return true;
    case AT_ChangeOwner:
    case AT_SetStatistics:
    case AT_SetStorage:
    case AT_SetOptions:
    case AT_ResetOptions:
    case AT_EnableTrig:
    case AT_EnableAlwaysTrig:
    case AT_EnableReplicaTrig:
    case AT_EnableTrigAll:
    case AT_EnableTrigUser:
    case AT_DisableTrig:
    case AT_DisableTrigAll:
    case AT_DisableTrigUser:
        return true;
    default:
        return false;
    }
}

bool owned_prepare_is_migration(const Node *statement, Oid relid)
{
    const AlterTableStmt *alter = (const AlterTableStmt *)statement;
    ListCell *cell;

    if (IsA(statement, RenameStmt)) {
        return find_owned(((const RenameStmt *)statement)->relation) == relid;
    }
    if (IsA(statement, AlterTableStmt) && find_owned(alter->relation) == relid) {
        foreach (cell, alter->cmds) {
            if (!is_local(lfirst(cell))) {
                return true;
            }
        }
    }
    return false;
}
