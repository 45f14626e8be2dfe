/* definition_write.c: PostgreSQL's catalog -> the JSON of definition.h. Equal tables give equal
 * text. Implicit casts are left out, because the importer's parser adds them again. */
#include "pgext/schema/definition.h"
#include "pgext/schema/catalog.h"

#include "access/htup_details.h"
#include "catalog/dependency.h"
#include "catalog/pg_collation.h"
#include "catalog/pg_proc.h"
#include "commands/defrem.h"
#include "commands/extension.h"
#include "foreign/foreign.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/optimizer.h"
#include "rewrite/rewriteHandler.h"
#include "utils/builtins.h"
#include "utils/json.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"

/* Appends `before`, and then the text as a JSON string. */
static void put(StringInfo out, const char *before, const char *text)
{
    appendStringInfoString(out, before);
    escape_json(out, text);
}

static char *type_name(Oid type, int32 typmod)
{
    return format_type_extended(type, typmod,
                                FORMAT_TYPE_TYPEMOD_GIVEN |
                                    (type >= FirstNormalObjectId ? FORMAT_TYPE_FORCE_QUALIFY : 0));
}

static const char *operator_name(Oid id)
{
    return id < FirstNormalObjectId ? get_opname(id) : "";
}

static const char *function_name(Oid id)
{
    bool is_known = id < FirstNormalObjectId || getExtensionOfObject(ProcedureRelationId, id) ==
                                                    get_extension_oid("cairn_fdw", false);

    return is_known ? get_func_name(id) : "";
}

/* Returns all arguments by position, also those that the call names or leaves out. */
static List *function_arguments(const FuncExpr *call)
{
    return expand_function_arguments(call->args, false, call->funcresulttype,
                                     SearchSysCacheCopy1(PROCOID, ObjectIdGetDatum(call->funcid)));
}

/* Returns the name of the expression's form, NULL for a cast, or "" if it has none. */
static const char *find_form(Node *node, List **args)
{
    switch (nodeTag(node)) {
    case T_FuncExpr: {
        FuncExpr *call = (FuncExpr *)node;
        bool is_cast = call->funcformat == COERCE_EXPLICIT_CAST;

        *args = is_cast ? list_make1(linitial(call->args)) : function_arguments(call);
        return is_cast ? NULL : function_name(call->funcid);
    }
    case T_RelabelType:
        *args = list_make1(((RelabelType *)node)->arg);
        return NULL;
    case T_CoerceViaIO:
        *args = list_make1(((CoerceViaIO *)node)->arg);
        return NULL;
    case T_ArrayCoerceExpr:
        *args = list_make1(((ArrayCoerceExpr *)node)->arg);
        return NULL;
    case T_CoerceToDomain:
        *args = list_make1(((CoerceToDomain *)node)->arg);
        return NULL;
    case T_OpExpr:
        *args = ((OpExpr *)node)->args;
        return list_length(*args) == 2 ? operator_name(((OpExpr *)node)->opno) : "";
    case T_ScalarArrayOpExpr: {
        ScalarArrayOpExpr *test = (ScalarArrayOpExpr *)node;

        *args = test->args;
        return psprintf("%s %s", operator_name(test->opno), test->useOr ? "any" : "all");
    }
    case T_ArrayExpr:
        *args = ((ArrayExpr *)node)->elements;
        return "array";
    case T_CoalesceExpr:
        *args = ((CoalesceExpr *)node)->args;
        return "coalesce";
    case T_BoolExpr:
        *args = ((BoolExpr *)node)->args;
        return is_andclause(node) ? "and" : is_orclause(node) ? "or" : "not";
    case T_NullTest:
        *args = list_make1(((NullTest *)node)->arg);
        return ((NullTest *)node)->nulltesttype == IS_NULL ? "is null" : "is not null";
    case T_SQLValueFunction: {
        SQLValueFunctionOp op = ((SQLValueFunction *)node)->op;

        return op == SVFOP_CURRENT_TIMESTAMP ? "now"
               : op == SVFOP_CURRENT_DATE    ? "current_date"
                                             : "";
    }
    default:
        return "";
    }
}

char *definition_sequence_directory(Oid relid)
{
    DefElem *prefix = catalog_find_option(GetForeignTable(relid)->options, "prefix");

    return definition_directory(prefix != NULL ? defGetString(prefix) : "", DEFINITION_SEQUENCES);
}

/* Returns "" for NULL and for anything but a constant. */
static const char *constant_text(Node *node)
{
    return IsA(node, Const) && !((Const *)node)->constisnull ? catalog_constant_text((Const *)node)
                                                             : "";
}

/* `args` are those of cairn_nextval. Returns its key without the directory. */
static const char *sequence_name(Oid relid, const List *args)
{
    const char *directory = definition_sequence_directory(relid);
    const char *server = GetForeignServer(GetForeignTable(relid)->serverid)->servername;
    const char *key = constant_text(linitial(args));

    if (strncmp(key, directory, strlen(directory)) != 0 ||
        strcmp(constant_text(lthird(args)), server) != 0) {
        ereport(ERROR,
                (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                 errmsg("cannot publish the sequence of foreign table \"%s\"", get_rel_name(relid)),
                 errdetail("Its key must be a constant that begins with \"%s\", on server \"%s\".",
                           directory, server),
                 errhint("Use such a key, and continue the numbers with cairn_setval().")));
    }
    return key + strlen(directory);
}

static bool put_expression(StringInfo out, Oid relid, Node *expression);

/* An element keeps its implicit cast. In `r IN (0.1, 0.2)` the array has the type of r, which the
 * importer's ARRAY[0.1, 0.2] would not have. */
static bool put_element(StringInfo out, Oid relid, Node *element)
{
    bool is_known;

    if (strip_implicit_coercions(element) == element) {
        return put_expression(out, relid, element);
    }
    put(out, "{\"cast\": ", type_name(exprType(element), exprTypmod(element)));
    appendStringInfoString(out, ", \"args\": [");
    is_known = put_expression(out, relid, element);
    appendStringInfoString(out, "]}");
    return is_known;
}

/* Returns false if the format cannot express it. */
static bool put_expression(StringInfo out, Oid relid, Node *expression)
{
    Node *node = strip_implicit_coercions(expression);
    const char *type = type_name(exprType(node), exprTypmod(node));
    bool is_known = true;

    check_stack_depth();
    if (IsA(node, Const)) {
        put(out, "{\"type\": ", type);
        if (!((Const *)node)->constisnull) {
            put(out, ", \"value\": ", catalog_constant_text((Const *)node));
        }
    } else if (IsA(node, ArrayExpr) && ((ArrayExpr *)node)->elements == NIL) {
        put(out, "{\"type\": ", type); /* ARRAY[] alone has no type */
        put(out, ", \"value\": ", "{}");
    } else if (IsA(node, Var) && ((Var *)node)->varattno > 0) {
        put(out, "{\"column\": ", get_attname(relid, ((Var *)node)->varattno, false));
    } else if (IsA(node, FuncExpr) &&
               strcmp(function_name(((FuncExpr *)node)->funcid), "cairn_nextval") == 0) {
        List *args = function_arguments((FuncExpr *)node);

        put(out, "{\"sequence\": ", sequence_name(relid, args));
        appendStringInfoString(out, ", \"cache\": ");
        is_known = put_expression(out, relid, lsecond(args));
    } else {
        List *args = NIL;
        const char *form = find_form(node, &args);

        is_known = form == NULL || definition_has_form(form);
        put(out, form != NULL ? "{\"form\": " : "{\"cast\": ", form != NULL ? form : type);
        appendStringInfoString(out, ", \"args\": [");
        for (int i = 0; i < list_length(args); i++) {
            appendStringInfoString(out, i > 0 ? ", " : "");
            is_known &= IsA(node, ArrayExpr) ? put_element(out, relid, list_nth(args, i))
                                             : put_expression(out, relid, list_nth(args, i));
        }
        appendStringInfoChar(out, ']');
    }
    appendStringInfoChar(out, '}');
    return is_known;
}

static void refuse(Relation relation, const char *what, const char *name)
{
    ereport(ERROR,
            (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
             errmsg("cannot publish %s \"%s\" of foreign table \"%s\"", what, name,
                    RelationGetRelationName(relation)),
             errdetail("A published definition can use only constants, common operators and a few "
                       "functions, such as now(), gen_random_uuid() and cairn_nextval()."),
             errhint("Publish the table without it, and then add it on each server.")));
}

static int compare_options(const ListCell *a, const ListCell *b)
{
    return strcmp(lfirst_node(DefElem, a)->defname, lfirst_node(DefElem, b)->defname);
}

static void put_options(StringInfo out, List *options)
{
    options = list_delete_ptr(options, catalog_find_option(options, "published"));
    list_sort(options, compare_options);
    appendStringInfoString(out, ", \"options\": {");
    for (int i = 0; i < list_length(options); i++) {
        put(out, i > 0 ? ", " : "", list_nth_node(DefElem, options, i)->defname);
        put(out, ": ", defGetString(list_nth(options, i)));
    }
    appendStringInfoChar(out, '}');
}

static void put_column(StringInfo out, Relation relation, Form_pg_attribute column)
{
    put(out, "\n  {\"name\": ", NameStr(column->attname));
    put(out, ", \"type\": ", type_name(column->atttypid, column->atttypmod));
    put_options(out, GetForeignColumnOptions(column->attrelid, column->attnum));
    if (column->attcollation != get_typcollation(column->atttypid)) {
        HeapTuple tuple = SearchSysCacheCopy1(COLLOID, ObjectIdGetDatum(column->attcollation));
        Form_pg_collation collation = (Form_pg_collation)GETSTRUCT(tuple);

        put(out, ", \"collation\": {\"schema\": ", get_namespace_name(collation->collnamespace));
        put(out, ", \"name\": ", NameStr(collation->collname));
        appendStringInfoChar(out, '}');
    }
    appendStringInfoString(out, column->attnotnull ? ", \"not_null\": true" : "");
    if (column->attgenerated && column->attgenerated != ATTRIBUTE_GENERATED_STORED) {
        refuse(relation, "virtual column", NameStr(column->attname));
    }
    if (column->atthasdef || column->attidentity) {
        appendStringInfo(out, ", \"%s\": ", column->attgenerated ? "generated" : "default");
        if (!put_expression(out, column->attrelid,
                            build_column_default(relation, column->attnum))) {
            refuse(relation, "the default of column", NameStr(column->attname));
        }
    }
    appendStringInfoChar(out, '}');
}

static void put_check(StringInfo out, Relation relation, const ConstrCheck *check)
{
    if (!check->ccvalid) { /* CREATE would mark it as valid, and the planner would trust it */
        ereport(ERROR,
                (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                 errmsg("cannot publish constraint \"%s\", which is NOT VALID", check->ccname),
                 errhint("Validate the constraint first.")));
    }
    put(out, "\n  {\"name\": ", check->ccname);
    appendStringInfo(out,
                     "%s, \"condition\": ", check->ccnoinherit ? ", \"no_inherit\": true" : "");
    if (!put_expression(out, RelationGetRelid(relation), stringToNode(check->ccbin))) {
        refuse(relation, "constraint", check->ccname);
    }
    appendStringInfoChar(out, '}');
}

char *definition_write(Relation relation)
{
    TupleDesc desc = RelationGetDescr(relation);
    StringInfo out = makeStringInfo();

    put(out, "{\"format\": ", DEFINITION_FORMAT);
    put(out, ", \"name\": ", RelationGetRelationName(relation));
    put_options(out, GetForeignTable(RelationGetRelid(relation))->options);
    appendStringInfoString(out, ",\n \"columns\": [");
    for (int i = 0, count = 0; i < desc->natts; i++) {
        if (!TupleDescAttr(desc, i)->attisdropped) {
            appendStringInfoString(out, count++ > 0 ? "," : "");
            put_column(out, relation, TupleDescAttr(desc, i));
        }
    }
    appendStringInfoString(out, "],\n \"checks\": [");
    for (int i = 0; desc->constr != NULL && i < desc->constr->num_check; i++) {
        appendStringInfoString(out, i > 0 ? "," : "");
        put_check(out, relation, &desc->constr->check[i]);
    }
    appendStringInfoString(out, "]}\n");
    return out->data;
}
