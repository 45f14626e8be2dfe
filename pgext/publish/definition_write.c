/* definition_write.c: PostgreSQL's catalog -> the JSON of definition.h. Equal tables give equal
 * text. Implicit casts are left out, because the importer's parser adds them again. */
#include "pgext/publish/definition.h"
#include "pgext/table/catalog.h"
#include "pgext/table/owned.h"

#include "access/htup_details.h"
#include "catalog/dependency.h"
#include "catalog/pg_collation.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "commands/defrem.h"
#include "commands/extension.h"
#include "foreign/foreign.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/optimizer.h"
#include "rewrite/rewriteHandler.h"
#include "utils/builtins.h"
#include "utils/json.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"

#define LOCAL_EXPRESSION "{\"local\": true}"

/* What happens to an expression that cannot be published. */
enum local_policy {
    LOCAL_REFUSED,
    LOCAL_MARKED,  /* with LOCAL_EXPRESSION */
    LOCAL_OMITTED, /* with its default or constraint; a generated column is refused */
};

struct writer {
    StringInfo out;
    Relation relation;
    enum local_policy policy;
    bool is_owned;
};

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

/* --- Keywords that look up = in the search path are written with the operator itself */

static Expr *equality_of(const OpExpr *keyword)
{
    return make_opclause(keyword->opno, BOOLOID, false, linitial(keyword->args),
                         lsecond(keyword->args), InvalidOid, keyword->inputcollid);
}

static Expr *null_test_of(Expr *value)
{
    NullTest *test = makeNode(NullTest);

    test->arg = value;
    test->nulltesttype = IS_NULL;
    return (Expr *)test;
}

/* a IS DISTINCT FROM b is NOT COALESCE(a = b, a IS NULL AND b IS NULL). */
static Expr *sameness_of(const DistinctExpr *test)
{
    CoalesceExpr *same = makeNode(CoalesceExpr);

    same->coalescetype = BOOLOID;
    same->args = list_make2(equality_of(test),
                            make_andclause(list_make2(null_test_of(linitial(test->args)),
                                                      null_test_of(lsecond(test->args)))));
    return (Expr *)same;
}

/* Returns the conditions and results in turn, and then the ELSE. */
static List *case_arguments(const CaseExpr *choice)
{
    List *args = NIL;
    ListCell *cell;

    foreach (cell, choice->args) {
        const CaseWhen *arm = lfirst(cell);
        Expr *condition = copyObject(arm->expr);

        if (choice->arg != NULL && IsA(condition, OpExpr)) {
            linitial(((OpExpr *)condition)->args) = choice->arg;
        }
        args = lappend(lappend(args, condition), arm->result);
    }
    return lappend(args, choice->defresult);
}

static const char *find_keyword(Node *node, List **args)
{
    static const char *const tests[] = {
        [IS_TRUE] = "is true",    [IS_NOT_TRUE] = "is not true",
        [IS_FALSE] = "is false",  [IS_NOT_FALSE] = "is not false",
        [IS_UNKNOWN] = "is null", [IS_NOT_UNKNOWN] = "is not null",
    };

    if (contain_volatile_functions(node)) { /* some of these repeat an argument */
        return "";
    }
    switch (nodeTag(node)) {
    case T_CaseExpr:
        *args = case_arguments((CaseExpr *)node);
        return "case";
    case T_NullIfExpr:
        *args =
            list_make3(equality_of((OpExpr *)node), makeNullConst(exprType(node), -1, InvalidOid),
                       linitial(((OpExpr *)node)->args));
        return "case";
    case T_DistinctExpr:
        *args = list_make1(sameness_of((DistinctExpr *)node));
        return type_is_rowtype(exprType(linitial(((OpExpr *)node)->args))) ? "" : "not";
    case T_BooleanTest:
        *args = list_make1(((BooleanTest *)node)->arg);
        return tests[((BooleanTest *)node)->booltesttype];
    case T_MinMaxExpr:
        *args = ((MinMaxExpr *)node)->args;
        return ((MinMaxExpr *)node)->op == IS_GREATEST ? "greatest" : "least";
    case T_SubscriptingRef: {
        SubscriptingRef *element = (SubscriptingRef *)node;

        *args = lcons(element->refexpr, list_copy(element->refupperindexpr));
        return element->reflowerindexpr == NIL ? "subscript" : "";
    }
    default:
        return "";
    }
}

/* --- Expressions */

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
        return operator_name(((OpExpr *)node)->opno);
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
               : op == SVFOP_LOCALTIMESTAMP  ? "localtimestamp"
                                             : "";
    }
    default:
        return find_keyword(node, args);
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

static bool put_expression(const struct writer *writer, Node *expression);

/* `args` are those of cairn_nextval. Its key is written without the directory. */
static bool put_sequence(const struct writer *writer, const List *args)
{
    Oid relid = RelationGetRelid(writer->relation);
    const char *directory = definition_sequence_directory(relid);
    const char *server = GetForeignServer(GetForeignTable(relid)->serverid)->servername;
    const char *key = constant_text(linitial(args));

    if (strncmp(key, directory, strlen(directory)) == 0 &&
        strcmp(constant_text(lthird(args)), server) == 0) {
        put(writer->out, "{\"sequence\": ", key + strlen(directory));
        appendStringInfoString(writer->out, ", \"cache\": ");
        return put_expression(writer, lsecond(args));
    }
    if (writer->policy == LOCAL_REFUSED) {
        ereport(ERROR,
                (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                 errmsg("cannot publish the sequence of foreign table \"%s\"", get_rel_name(relid)),
                 errdetail("Its key must be a constant that begins with \"%s\", on server \"%s\".",
                           directory, server),
                 errhint("Use such a key, and continue the numbers with cairn_setval().")));
    }
    return false;
}

static void put_collation(StringInfo out, const char *before, Oid id)
{
    Form_pg_collation collation =
        (Form_pg_collation)GETSTRUCT(SearchSysCacheCopy1(COLLOID, ObjectIdGetDatum(id)));

    appendStringInfoString(out, before);
    put(out, "\"collation\": {\"schema\": ", get_namespace_name(collation->collnamespace));
    put(out, ", \"name\": ", NameStr(collation->collname));
    appendStringInfoChar(out, '}');
}

/* An element keeps its implicit cast. In `r IN (0.1, 0.2)` the array has the type of r, which the
 * importer's ARRAY[0.1, 0.2] would not have. */
static bool put_element(const struct writer *writer, Node *element)
{
    bool is_known;

    if (strip_implicit_coercions(element) == element) {
        return put_expression(writer, element);
    }
    put(writer->out, "{\"cast\": ", type_name(exprType(element), exprTypmod(element)));
    appendStringInfoString(writer->out, ", \"args\": [");
    is_known = put_expression(writer, element);
    appendStringInfoString(writer->out, "]}");
    return is_known;
}

/* Writes an expression that has arguments, without its closing brace. */
static bool put_call(const struct writer *writer, Node *node, const char *type)
{
    StringInfo out = writer->out;
    bool is_known = true;
    List *args = NIL;

    if (IsA(node, CollateExpr)) {
        args = list_make1(((CollateExpr *)node)->arg);
        put_collation(out, "{", ((CollateExpr *)node)->collOid);
    } else {
        const char *form = find_form(node, &args);

        is_known = form == NULL ||
                   definition_form_find(form, list_length(args), &(struct definition_form){ 0 });
        put(out, form != NULL ? "{\"form\": " : "{\"cast\": ", form != NULL ? form : type);
    }
    if (IsA(node, FuncExpr) && ((FuncExpr *)node)->funcvariadic) {
        appendStringInfoString(out, ", \"variadic\": true");
    }
    appendStringInfoString(out, ", \"args\": [");
    for (int i = 0; i < list_length(args); i++) {
        appendStringInfoString(out, i > 0 ? ", " : "");
        is_known &= IsA(node, ArrayExpr) ? put_element(writer, list_nth(args, i))
                                         : put_expression(writer, list_nth(args, i));
    }
    appendStringInfoChar(out, ']');
    return is_known;
}

/* Returns false if the format cannot express it. */
static bool put_expression(const struct writer *writer, Node *expression)
{
    StringInfo out = writer->out;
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
        put(out, "{\"column\": ",
            get_attname(RelationGetRelid(writer->relation), ((Var *)node)->varattno, false));
    } else if (IsA(node, FuncExpr) &&
               strcmp(function_name(((FuncExpr *)node)->funcid), "cairn_nextval") == 0) {
        is_known = put_sequence(writer, function_arguments((FuncExpr *)node));
    } else {
        is_known = put_call(writer, node, type);
    }
    appendStringInfoChar(out, '}');
    return is_known;
}

/* --- Tables */

/* Writes a default or a condition. An `expression` of NULL cannot be published. Returns false if
 * the caller must omit it. */
static bool put_whole(const struct writer *writer, Node *expression, const char *what,
                      const char *name)
{
    int start = writer->out->len;

    if (expression != NULL && put_expression(writer, expression)) {
        return true;
    }
    if (writer->policy == LOCAL_REFUSED) {
        ereport(ERROR,
                (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                 errmsg("cannot publish %s \"%s\" of foreign table \"%s\"", what, name,
                        RelationGetRelationName(writer->relation)),
                 errdetail("A published definition can use only built-in operators, built-in "
                           "immutable functions and a few others, such as now(), "
                           "gen_random_uuid() and cairn_nextval()."),
                 writer->is_owned
                     ? errhint("Use only those, or create a trigger in each database.")
                     : errhint("Publish the table without it, and then add it on each server.")));
    }
    writer->out->len = start;
    appendStringInfoString(writer->out, LOCAL_EXPRESSION);
    return writer->policy == LOCAL_MARKED;
}

static void truncate_to(StringInfo out, int size)
{
    out->len = size;
    out->data[size] = '\0';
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

static void put_type_parts(StringInfo out, const List *parts)
{
    for (int i = 0; i < list_length(parts); i++) {
        put(out, i == 0 ? ", \"type_parts\": [" : ", ", list_nth(parts, i));
    }
    appendStringInfoString(out, parts != NIL ? "]" : "");
}

static void put_column(const struct writer *writer, Form_pg_attribute column)
{
    StringInfo out = writer->out;
    bool is_virtual = column->attgenerated && column->attgenerated != ATTRIBUTE_GENERATED_STORED;

    put(out, "\n  {\"name\": ", NameStr(column->attname));
    put(out, ", \"type\": ", type_name(column->atttypid, column->atttypmod));
    put_type_parts(out, definition_type_parts(column->atttypid));
    put_options(out, GetForeignColumnOptions(column->attrelid, column->attnum));
    if (column->attcollation != get_typcollation(column->atttypid)) {
        put_collation(out, ", ", column->attcollation);
    }
    appendStringInfoString(out, column->attnotnull ? ", \"not_null\": true" : "");
    if (column->atthasdef || column->attidentity) {
        Node *value = is_virtual ? NULL : build_column_default(writer->relation, column->attnum);
        struct writer own = *writer;
        int start = out->len;

        if (column->attgenerated && own.policy == LOCAL_OMITTED) {
            own.policy = LOCAL_REFUSED;
        }
        appendStringInfo(out, ", \"%s\": ", column->attgenerated ? "generated" : "default");
        if (!put_whole(&own, value, is_virtual ? "virtual column" : "the default of column",
                       NameStr(column->attname))) {
            truncate_to(out, start);
        }
    }
    appendStringInfoChar(out, '}');
}

static void put_check(const struct writer *writer, const ConstrCheck *check)
{
    int start = writer->out->len;

    /* CREATE would mark it as valid, and the planner would trust it. */
    if (!check->ccvalid && writer->policy == LOCAL_REFUSED) {
        ereport(ERROR,
                (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                 errmsg("cannot publish constraint \"%s\", which is NOT VALID", check->ccname),
                 writer->is_owned ? errhint("Add the constraint without NOT VALID.")
                                  : errhint("Validate the constraint first.")));
    }
    appendStringInfoString(writer->out, writer->out->data[start - 1] == '[' ? "" : ",");
    put(writer->out, "\n  {\"name\": ", check->ccname);
    appendStringInfo(writer->out,
                     "%s, \"condition\": ", check->ccnoinherit ? ", \"no_inherit\": true" : "");
    if (put_whole(writer, check->ccvalid ? stringToNode(check->ccbin) : NULL, "constraint",
                  check->ccname)) {
        appendStringInfoChar(writer->out, '}');
    } else {
        truncate_to(writer->out, start);
    }
}

static List *shared_options(const struct writer *writer)
{
    List *options = GetForeignTable(RelationGetRelid(writer->relation))->options;
    ListCell *cell;

    foreach (cell, options) {
        if (writer->is_owned && owned_is_local_option(lfirst_node(DefElem, cell)->defname)) {
            options = foreach_delete_current(options, cell);
        }
    }
    return options;
}

static char *write_table(Relation relation, enum local_policy policy)
{
    TupleDesc desc = RelationGetDescr(relation);
    StringInfo out = makeStringInfo();
    struct writer writer = { .out = out,
                             .relation = relation,
                             .policy = policy,
                             .is_owned = owned_is_table(RelationGetRelid(relation)) };

    put(out, "{\"format\": ", writer.is_owned ? DEFINITION_FORMAT_OWNED : DEFINITION_FORMAT);
    put(out, ", \"name\": ", RelationGetRelationName(relation));
    put_options(out, shared_options(&writer));
    appendStringInfoString(out, ",\n \"columns\": [");
    for (int i = 0, count = 0; i < desc->natts; i++) {
        if (!TupleDescAttr(desc, i)->attisdropped) {
            appendStringInfoString(out, count++ > 0 ? "," : "");
            put_column(&writer, TupleDescAttr(desc, i));
        }
    }
    appendStringInfoString(out, "],\n \"checks\": [");
    for (int i = 0; desc->constr != NULL && i < desc->constr->num_check; i++) {
        put_check(&writer, &desc->constr->check[i]);
    }
    appendStringInfoString(out, "]}\n");
    return out->data;
}

char *definition_write(Relation relation)
{
    return write_table(relation, LOCAL_REFUSED);
}

char *definition_write_shared(Relation relation, bool *is_whole)
{
    char *text = write_table(relation, LOCAL_OMITTED);

    *is_whole = strcmp(text, write_table(relation, LOCAL_MARKED)) == 0;
    return text;
}

struct definition *definition_of(Relation relation)
{
    return definition_load(definition_parse(write_table(relation, LOCAL_MARKED)));
}
