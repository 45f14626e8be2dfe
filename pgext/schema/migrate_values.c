/* migrate_values.c: records in column options what old rows mean under the new definition.
 *
 *   missing     the value of an absent member: ADD COLUMN's default, or the value that it had before
 *   required    each row needs a value of its own, so an absent member is an error
 *   time_zone   the zone in which ALTER TYPE has converted local times
 *   retyped     stored values may have the form of an earlier type (migrate_verify.c)
 *
 * No option depends on the stored rows. A server that repeats the migration later finds other rows,
 * and must arrive at the same definition. */
#include "pgext/schema/migration.h"
#include "pgext/row/column_default.h"
#include "pgext/row/segment.h"
#include "pgext/table/advice.h"
#include "pgext/table/catalog.h"

#include "catalog/heap.h"
#include "catalog/pg_type.h"
#include "nodes/makefuncs.h"
#include "optimizer/optimizer.h"
#include "parser/parse_coerce.h"
#include "parser/parse_collate.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/ruleutils.h"

static Node *coerce(Node *value, Oid type, int32 typmod, CoercionContext context)
{
    return coerce_to_target_type(NULL, value, exprType(value), type, typmod, context,
                                 COERCE_IMPLICIT_CAST, -1);
}

Node *migrate_cast(Node *value, Form_pg_attribute column)
{
    Node *cast = coerce(value, column->atttypid, column->atttypmod, COERCION_ASSIGNMENT);

    if (cast == NULL) {
        cast = coerce(value, column->atttypid, column->atttypmod, COERCION_EXPLICIT);
    }
    if (cast == NULL) { /* every type has casts to and from text */
        cast = coerce(coerce(value, TEXTOID, -1, COERCION_EXPLICIT), column->atttypid,
                      column->atttypmod, COERCION_EXPLICIT);
    }
    CHECK(cast != NULL);
    assign_expr_collations(make_parsestate(NULL), cast);
    return cast;
}

static Node *plan(Node *expression)
{
    return expression != NULL ? (Node *)expression_planner((Expr *)expression) : NULL;
}

/* --- New columns */

/* Returns the default of ADD COLUMN, or NULL. The catalog's may be from a later subcommand. */
static Node *added_default(const struct migration *migration, Form_pg_attribute column)
{
    ListCell *cell;

    foreach (cell, migration->definitions) {
        const ColumnDef *definition = lfirst(cell);

        if (definition->raw_default != NULL &&
            namestrcmp(&column->attname, definition->colname) == 0) {
            return cookDefault(make_parsestate(NULL), copyObjectImpl(definition->raw_default),
                               column->atttypid, column->atttypmod, definition->colname, '\0');
        }
    }
    return get_typdefault(column->atttypid);
}

/* Constants must read back as the same values. The session's settings may round a float, or print
 * an ambiguous time zone such as IST. */
static const char *expression_text(Node *expression)
{
    int nest_level = NewGUCNestLevel();
    const char *text;

    catalog_override("datestyle", "ISO");
    catalog_override("extra_float_digits", "1");
    text = deparse_expression(expression, NIL, false, false);
    AtEOXact_GUC(true, nest_level);
    return text;
}

static void add_column(struct migration *migration, AttrNumber attnum)
{
    struct shape *shape = migration->new;
    Form_pg_attribute column = shape_column(shape, attnum);
    bool is_computed = column->attgenerated || column->attidentity;
    Node *written = is_computed ? NULL : added_default(migration, column);
    Node *expression = plan(written);
    const char **fill = &migration->columns[attnum - 1].fill;
    const Const *value;

    if (shape_option(shape, attnum, "missing") != NULL ||
        (column->attgenerated && column->attgenerated != ATTRIBUTE_GENERATED_STORED)) {
        return;
    }
    if (is_computed || contain_volatile_functions(expression)) {
        shape_set_option(shape, attnum, "required", "true");
        *fill = is_computed ? "DEFAULT" : expression_text(written);
        migration->columns[attnum - 1].must_be_filled =
            !is_computed &&
            !equal(written, shape->defaults[attnum - 1] != NULL ? shape->defaults[attnum - 1]
                                                                : get_typdefault(column->atttypid));
        return;
    }
    value = expression != NULL ? column_default_evaluate(expression) : NULL;
    if (value != NULL && !value->constisnull) {
        shape_set_option(shape, attnum, "missing", catalog_constant_text(value));
        if (contain_mutable_functions(expression)) { /* the next server gets another now() */
            *fill = quote_identifier(NameStr(column->attname));
        }
    }
}

/* --- Absent members of kept columns */

struct absent {
    const struct shape *shape;
    AttrNumber attnum;
    Const *value; /* NULL if the member reads as NULL */
};

static void name_missing(void *arg)
{
    const struct absent *absent = arg;

    errcontext("option \"missing\" of %s", shape_column_text(absent->shape, absent->attnum));
    if (ERRCODE_TO_CATEGORY(geterrcode()) == ERRCODE_DATA_EXCEPTION ||
        geterrcode() == ERRCODE_FEATURE_NOT_SUPPORTED) {
        const char *name = NameStr(shape_column(absent->shape, absent->attnum)->attname);

        errhint("Old rows take this value from the option. " ADVICE_STOP_WRITERS
                "Store the value with UPDATE ... SET \"%s\" = \"%s\", and then run ALTER TABLE ... "
                "ALTER \"%s\" OPTIONS (DROP missing).",
                name, name, name);
    }
}

/* The same rule as in column_default.c. */
static void find_absent(void *arg)
{
    struct absent *absent = arg;
    Form_pg_attribute column = shape_column(absent->shape, absent->attnum);
    const char *missing = shape_option(absent->shape, absent->attnum, "missing");
    Node *expression = NULL;

    if (missing != NULL) {
        expression = coerce((Node *)makeConst(UNKNOWNOID, -1, InvalidOid, -2,
                                              CStringGetDatum(missing), false, false),
                            column->atttypid, column->atttypmod, COERCION_ASSIGNMENT);
    } else if (column->attnotnull && !column->attgenerated &&
               !shape_flag(absent->shape, absent->attnum, "required")) {
        expression = absent->shape->defaults[absent->attnum - 1];
    }
    expression = plan(expression);
    if (expression != NULL && (missing != NULL || !contain_mutable_functions(expression))) {
        Const *value = column_default_evaluate(expression);

        absent->value = value->constisnull ? NULL : value;
    }
}

static void keep_absent_value(struct migration *migration, AttrNumber attnum)
{
    static const int invalid[] = { ERRCODE_DATA_EXCEPTION, ERRCODE_INTEGRITY_CONSTRAINT_VIOLATION,
                                   ERRCODE_INTERNAL_ERROR, 0 }; /* the last: it was dropped */
    const struct migration_column *change = &migration->columns[attnum - 1];
    struct absent old = { migration->old, attnum }, new = { migration->new, attnum };
    ErrorContextCallback context = { error_context_stack, name_missing, &new };
    bool has_option = shape_option(new.shape, attnum, "missing") != NULL;
    const char *text = NULL;

    if (!change->is_remapped && !change->type.is_changed) {
        (void)catalog_attempt(find_absent, &old, invalid);
    }
    error_context_stack = has_option ? &context : context.previous;
    if (has_option && migrate_breaks_text(&change->type, shape_option(new.shape, attnum, "missing"),
                                          find_absent, &new)) {
        ereport(
            ERROR,
            (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
             errmsg(
                 "cannot add or drop an attribute while %s has a default for old rows in text form",
                 shape_column_text(new.shape, attnum))));
    }
    if (old.value != NULL) {
        const Const *value = column_default_evaluate(
            plan(migrate_cast((Node *)old.value, shape_column(new.shape, attnum))));

        text = value->constisnull ? NULL : catalog_constant_text(value);
    }
    if (text == NULL && has_option) {
        find_absent(&new); /* otherwise every read of an old row could fail */
    } else if (text != NULL && !has_option) {
        (void)catalog_attempt(find_absent, &new, invalid);
    }
    if (text != NULL &&
        (new.value == NULL || strcmp(text, catalog_constant_text(new.value)) != 0)) {
        shape_set_option(migration->new, attnum, "missing", text);
    }
    error_context_stack = context.previous;
}

/* Returns true if the column loses the expression that its unfilled rows still need. A new
 * generation expression applies to all rows anyway. pg_dump gives a serial or identity column its
 * first expression in a later statement. */
static bool loses_expression(const struct shape *old, const struct shape *new, AttrNumber attnum)
{
    Form_pg_attribute was = shape_column(old, attnum), is = shape_column(new, attnum);

    return shape_flag(new, attnum, "required") && !is->attgenerated &&
           (was->attidentity ? !is->attidentity
                             : old->defaults[attnum - 1] != NULL &&
                                   !equal(old->defaults[attnum - 1], new->defaults[attnum - 1]));
}

/* --- New types */

static bool has_time_zone(Oid type)
{
    Oid element = get_base_element_type(type);

    type = getBaseType(OidIsValid(element) ? element : type);
    return type == TIMESTAMPTZOID || type == TIMETZOID;
}

/* The option takes no POSIX names such as <+09>-09, which SET TIME ZONE 9 makes. */
static const char *session_zone_text(void)
{
    const char *name = pg_get_timezone_name(session_timezone);
    long seconds;

    if (strpbrk(name, "0123456789") != NULL && pg_get_timezone_offset(session_timezone, &seconds)) {
        return psprintf("%c%02ld:%02ld", seconds < 0 ? '-' : '+', labs(seconds) / 3600,
                        labs(seconds) / 60 % 60);
    }
    return name;
}

/* Returns true if both types write every value in the same way. */
static bool keeps_form(Form_pg_attribute old, Form_pg_attribute new)
{
    Node *cast = plan(migrate_cast(
        (Node *)makeVar(1, old->attnum, old->atttypid, old->atttypmod, old->attcollation, 0), new));

    while (IsA(cast, RelabelType)) {
        cast = (Node *)((RelabelType *)cast)->arg;
    }
    return IsA(cast, Var) || (segment_type_is_integer(getBaseType(old->atttypid)) &&
                              segment_type_is_integer(getBaseType(new->atttypid)));
}

static void retype_column(struct migration *migration, AttrNumber attnum)
{
    Form_pg_attribute old = shape_column(migration->old, attnum);
    Form_pg_attribute new = shape_column(migration->new, attnum);

    if (has_time_zone(new->atttypid) && !has_time_zone(old->atttypid) &&
        !migration->columns[attnum - 1].is_remapped &&
        shape_option(migration->new, 0, "time_zone") == NULL) {
        shape_set_option(migration->new, attnum, "time_zone", session_zone_text());
    }
    if (!keeps_form(old, new)) {
        shape_set_option(migration->new, attnum, "retyped", "true");
    }
}

void migrate_values(struct migration *migration)
{
    const struct shape *old = migration->old, *new = migration->new;

    for (AttrNumber attnum = 1; attnum <= shape_last(new); attnum++) {
        struct migration_column *column = &migration->columns[attnum - 1];

        if (!shape_has_role(new, attnum, "field")) {
            continue;
        }
        if (column->is_added) {
            add_column(migration, attnum);
            continue;
        }
        column->must_be_filled = loses_expression(old, new, attnum);
        if (column->is_retyped) {
            retype_column(migration, attnum);
        }
        if (column->is_retyped || column->type.is_changed ||
            (shape_option(new, attnum, "missing") == NULL &&
             (shape_column(old, attnum)->attnotnull != shape_column(new, attnum)->attnotnull ||
              !equal(old->defaults[attnum - 1], new->defaults[attnum - 1])))) {
            keep_absent_value(migration, attnum);
        }
    }
}
