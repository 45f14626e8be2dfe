/* alter_prepare.c: changes the subcommands of ALTER TABLE that PostgreSQL would refuse needlessly.
 *
 * PostgreSQL refuses every USING clause for a foreign table, as "not a table". Migration tools add
 * `USING c::type` to each change of a type, and migrate_verify.c checks exactly that cast. For an
 * enum they add `USING c::text::type`, which is how that check casts if the types have no cast.
 *
 * Scripts follow RENAME COLUMN with OPTIONS (ADD field …), but the rename may have set that
 * option. */
#include "pgext/schema/alter.h"
#include "pgext/schema/migration.h"
#include "pgext/table/catalog.h"
#include "pgext/schema/owned_ddl.h"

#include "catalog/namespace.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_type.h"
#include "commands/event_trigger.h"
#include "foreign/foreign.h"
#include "miscadmin.h"
#include "parser/parse_coerce.h"
#include "parser/parse_type.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"

PG_FUNCTION_INFO_V1(cairn_fdw_alter_start);

static bool is_cast_to_text(const Node *value)
{
    Oid type = IsA(value, TypeCast)
                   ? LookupTypeNameOid(NULL, ((const TypeCast *)value)->typeName, true)
                   : InvalidOid;

    return type == TEXTOID || type == TEXTARRAYOID;
}

static bool is_enum(Oid type)
{
    return type_is_enum(type_is_array(type) ? get_element_type(type) : type);
}

static bool is_plain_cast(const AlterTableCmd *command, Oid type)
{
    const ColumnDef *definition = castNode(ColumnDef, command->def);
    const Node *value = definition->raw_default;
    const List *names;

    if (IsA(value, TypeCast) && equal(((const TypeCast *)value)->typeName, definition->typeName)) {
        value = ((const TypeCast *)value)->arg;
        value = is_enum(type) && is_cast_to_text(value) ? ((const TypeCast *)value)->arg : value;
    }
    names = IsA(value, ColumnRef) ? ((const ColumnRef *)value)->fields : NIL;
    return list_length(names) == 1 && IsA(linitial(names), String) &&
           strcmp(strVal(linitial(names)), command->name) == 0;
}

static void refuse_using(Oid relid, const AlterTableCmd *command)
{
    Oid type;
    int32 typmod;

    typenameTypeIdAndMod(NULL, castNode(ColumnDef, command->def)->typeName, &type, &typmod);
    ereport(ERROR,
            (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
             errmsg("cannot convert column \"%s\" of foreign table \"%s\" with USING",
                    command->name, get_rel_name(relid)),
             errdetail("ALTER changes no stored value, because other servers and programs read "
                       "them too."),
             errhint("%s", migrate_recipe(shape_read(relid, NULL), get_attnum(relid, command->name),
                                          format_type_with_typemod(type, typmod)))));
}

/* The other tables of an inheritance tree can do without the clause only if PostgreSQL makes that
 * cast by itself. */
static void remove_using(Oid relid, AlterTableCmd *command)
{
    ColumnDef *definition = castNode(ColumnDef, command->def);
    AttrNumber attnum = get_attnum(relid, command->name);
    Oid old = get_atttype(relid, attnum), ours = InvalidOid, new;
    bool has_others = false;
    ListCell *cell;

    foreach (cell, find_all_inheritors(relid, NoLock, NULL)) {
        bool is_ours = catalog_is_cairn_table(lfirst_oid(cell));

        ours = is_ours ? lfirst_oid(cell) : ours;
        has_others |= !is_ours;
    }
    /* PostgreSQL reports a missing column, and allows no USING for a generated one. */
    if (!OidIsValid(ours) || attnum <= 0 || get_attgenerated(relid, attnum) != '\0') {
        return;
    }
    new = typenameTypeId(NULL, definition->typeName);
    if (!is_plain_cast(command, new) ||
        (has_others && !can_coerce_type(1, &old, &new, COERCION_ASSIGNMENT))) {
        refuse_using(ours, command);
    }
    if (IsA(definition->raw_default, TypeCast) &&
        IsA(((const TypeCast *)definition->raw_default)->arg, ColumnRef) &&
        !can_coerce_type(1, &old, &new, COERCION_EXPLICIT)) {
        ereport(ERROR,
                (errcode(ERRCODE_CANNOT_COERCE),
                 errmsg("cannot cast type %s to %s", format_type_be(old), format_type_be(new))));
    }
    definition->raw_default = NULL;
}

static void accept_field(Oid relid, AlterTableCmd *command)
{
    DefElem *field = catalog_find_option(castNode(List, command->def), "field");
    AttrNumber attnum = get_attnum(relid, command->name);

    if (field != NULL && attnum > 0 && catalog_is_cairn_table(relid) &&
        (field->defaction == DEFELEM_ADD || field->defaction == DEFELEM_UNSPEC) &&
        catalog_find_option(GetForeignColumnOptions(relid, attnum), "field") != NULL) {
        field->defaction = DEFELEM_SET;
    }
}

/* Returns the statement's own list, or a changed copy. */
static List *prepare_commands(const AlterTableStmt *statement)
{
    List *commands = statement->cmds;

    for (int i = 0; i < list_length(commands) && !IsBinaryUpgrade; i++) {
        const AlterTableCmd *command = list_nth(commands, i);
        bool has_using = command->subtype == AT_AlterColumnType &&
                         castNode(ColumnDef, command->def)->raw_default != NULL;
        Oid relid = has_using || command->subtype == AT_AlterColumnGenericOptions
                        ? RangeVarGetRelid(statement->relation, NoLock, true)
                        : InvalidOid;

        if (OidIsValid(relid)) {
            commands = commands == statement->cmds ? copyObjectImpl(commands) : commands;
            (has_using ? remove_using : accept_field)(relid, list_nth(commands, i));
        }
    }
    return commands;
}

PlannedStmt *alter_prepare(PlannedStmt *plan)
{
    if (IsA(plan->utilityStmt, AlterTableStmt)) {
        const AlterTableStmt *statement = (const AlterTableStmt *)plan->utilityStmt;
        List *commands = prepare_commands(statement);

        if (commands != statement->cmds) {
            plan = copyObject(plan);
            ((AlterTableStmt *)plan->utilityStmt)->cmds = commands;
        }
    }
    return plan;
}

/* For owned tables, and for a session that has not loaded the library yet. PostgreSQL owns a copy
 * of the parse tree, and looks at it only afterwards. */
Datum cairn_fdw_alter_start(PG_FUNCTION_ARGS)
{
    Node *statement;
    MemoryContext old;

    if (!CALLED_AS_EVENT_TRIGGER(fcinfo)) {
        ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                        errmsg("cairn_fdw_alter_start() can only be called as an event trigger")));
    }
    statement = ((EventTriggerData *)fcinfo->context)->parsetree;
    old = MemoryContextSwitchTo(GetMemoryChunkContext(statement));
    if (IsA(statement, AlterTableStmt)) {
        ((AlterTableStmt *)statement)->cmds = prepare_commands((AlterTableStmt *)statement);
    }
    if (!IsBinaryUpgrade && !alter_is_suspended) {
        owned_prepare(statement);
    }
    MemoryContextSwitchTo(old);
    PG_RETURN_VOID();
}
