/* definition_read.c: the JSON of definition.h -> CREATE FOREIGN TABLE. The JSON is not trusted. */
#include "pgext/schema/definition.h"

#include "foreign/foreign.h"
#include "miscadmin.h"
#include "parser/parse_type.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"

/* The SQL before, between and after the arguments of an expression. */
struct form {
    const char *name, *before, *between, *after;
};

/* Where the imported table's sequences are. */
struct sequences {
    const char *directory, *server;
};

#define OPERATOR(name)                                                                             \
    {                                                                                              \
        name, "(", " OPERATOR(pg_catalog." name ") ", ")"                                          \
    }
#define FUNCTION(name)                                                                             \
    {                                                                                              \
        name, "pg_catalog." name "(", ", ", ")"                                                    \
    }

static const struct form forms[] = {
    OPERATOR("="),
    OPERATOR("<>"),
    OPERATOR("<"),
    OPERATOR("<="),
    OPERATOR(">"),
    OPERATOR(">="),
    OPERATOR("+"),
    OPERATOR("-"),
    OPERATOR("*"),
    OPERATOR("/"),
    OPERATOR("%"),
    OPERATOR("||"),
    OPERATOR("~"),
    OPERATOR("~~"),
    OPERATOR("!~~"),
    OPERATOR("->"),
    OPERATOR("->>"),
    FUNCTION("now"),
    FUNCTION("clock_timestamp"),
    FUNCTION("statement_timestamp"),
    FUNCTION("gen_random_uuid"),
    FUNCTION("length"),
    FUNCTION("char_length"),
    FUNCTION("lower"),
    FUNCTION("upper"),
    FUNCTION("abs"),
    { "current_date", "(CURRENT_DATE ", ", ", ")" },
    { "= any", "(", " OPERATOR(pg_catalog.=) ANY (", "))" },
    { "<> all", "(", " OPERATOR(pg_catalog.<>) ALL (", "))" },
    { "array", "ARRAY[", ", ", "]" },
    { "coalesce", "COALESCE(", ", ", ")" },
    { "and", "(", " AND ", ")" },
    { "or", "(", " OR ", ")" },
    { "not", "(NOT ", ", ", ")" },
    { "is null", "(", ", ", " IS NULL)" },
    { "is not null", "(", ", ", " IS NOT NULL)" },
};

static const struct form *find_form(const char *name)
{
    for (size_t i = 0; i < lengthof(forms); i++) {
        if (strcmp(forms[i].name, name) == 0) {
            return &forms[i];
        }
    }
    return NULL;
}

bool definition_has_form(const char *name)
{
    return find_form(name) != NULL;
}

char *definition_directory(const char *prefix, const char *name)
{
    int size = Max((int)strlen(prefix) - 1, 0);

    while (size > 0 && prefix[size - 1] != '/') {
        size--;
    }
    return psprintf("%s%s", pnstrdup(prefix, size), name);
}

/* --- JSON */

static void refuse(const char *member) pg_attribute_noreturn();

static void refuse(const char *member)
{
    ereport(ERROR, (errcode(ERRCODE_INVALID_TABLE_DEFINITION),
                    errmsg("member \"%s\" of a published definition is missing or invalid", member),
                    errhint("If a newer release published the table, upgrade the extension. "
                            "Otherwise publish it again.")));
}

static JsonbValue *find(JsonbContainer *object, const char *name)
{
    return JsonContainerIsObject(object)
               ? getKeyJsonValueFromContainer(object, name, (int)strlen(name), NULL)
               : NULL;
}

static JsonbValue *expect(JsonbValue *value, enum jbvType type, const char *name)
{
    if (value == NULL || value->type != type) {
        refuse(name);
    }
    return value;
}

static char *get_text(JsonbContainer *object, const char *name)
{
    JsonbValue *value = expect(find(object, name), jbvString, name);

    return pnstrdup(value->val.string.val, value->val.string.len);
}

static bool get_flag(JsonbContainer *object, const char *name)
{
    JsonbValue *value = find(object, name);

    return value != NULL && expect(value, jbvBool, name)->val.boolean;
}

static JsonbContainer *get_container(JsonbContainer *object, const char *name)
{
    return expect(find(object, name), jbvBinary, name)->val.binary.data;
}

/* Returns a list of JsonbContainer *. */
static List *get_list(JsonbContainer *object, const char *name)
{
    JsonbContainer *array = get_container(object, name);
    List *items = NIL;

    if (!JsonContainerIsArray(array)) {
        refuse(name);
    }
    for (uint32 i = 0; i < JsonContainerSize(array); i++) {
        items = lappend(
            items,
            expect(getIthJsonbValueFromContainer(array, i), jbvBinary, name)->val.binary.data);
    }
    return items;
}

struct definition definition_parse(const char *text)
{
    JsonbContainer *json =
        &DatumGetJsonbP(DirectFunctionCall1(jsonb_in, CStringGetDatum(text)))->root;

    if (strcmp(get_text(json, "format"), DEFINITION_FORMAT) != 0) {
        refuse("format");
    }
    return (struct definition){ .name = get_text(json, "name"),
                                .prefix = get_text(get_container(json, "options"), "prefix"),
                                .json = json };
}

/* --- SQL */

static const char *type_sql(const char *name)
{
    int32 typmod;
    Oid type;

    parseTypeString(name, &type, &typmod, 0);
    return format_type_with_typemod(type, typmod);
}

static const char *expression_sql(const struct sequences *sequences, JsonbContainer *json)
{
    StringInfo out = makeStringInfo();
    const struct form *form;
    List *args;

    check_stack_depth();
    if (find(json, "column") != NULL) {
        return quote_identifier(get_text(json, "column"));
    }
    if (find(json, "type") != NULL) {
        return psprintf("CAST(%s AS %s)",
                        find(json, "value") != NULL ? quote_literal_cstr(get_text(json, "value"))
                                                    : "NULL",
                        type_sql(get_text(json, "type")));
    }
    if (find(json, "sequence") != NULL) {
        Oid handler = GetForeignDataWrapperByName("cairn_fdw", false)->fdwhandler;
        const char *key = psprintf("%s%s", sequences->directory, get_text(json, "sequence"));

        /* Exact argument types keep another function of that name from being chosen. */
        return psprintf("%s.cairn_nextval(%s::pg_catalog.text, %s::integer, %s::pg_catalog.text)",
                        quote_identifier(get_namespace_name(get_func_namespace(handler))),
                        quote_literal_cstr(key),
                        expression_sql(sequences, get_container(json, "cache")),
                        quote_literal_cstr(sequences->server));
    }
    args = get_list(json, "args");
    if (find(json, "cast") != NULL && list_length(args) == 1) {
        return psprintf("CAST(%s AS %s)", expression_sql(sequences, linitial(args)),
                        type_sql(get_text(json, "cast")));
    }
    form = find_form(get_text(json, "form"));
    if (form == NULL) {
        refuse("form");
    }
    if (strchr(form->between, '(') != NULL && list_length(args) != 2) { /* a binary operator */
        refuse("args");
    }
    appendStringInfoString(out, form->before);
    for (int i = 0; i < list_length(args); i++) {
        appendStringInfo(out, "%s%s", i > 0 ? form->between : "",
                         expression_sql(sequences, list_nth(args, i)));
    }
    appendStringInfoString(out, form->after);
    return out->data;
}

static const char *options_sql(JsonbContainer *owner)
{
    JsonbContainer *options = get_container(owner, "options");
    JsonbIterator *iterator = JsonbIteratorInit(options);
    StringInfo out = makeStringInfo();
    JsonbIteratorToken token;
    JsonbValue value;

    while ((token = JsonbIteratorNext(&iterator, &value, true)) != WJB_DONE) {
        if (token == WJB_KEY) {
            char *name = pnstrdup(value.val.string.val, value.val.string.len);

            appendStringInfo(out, "%s%s %s", out->len > 0 ? ", " : "", quote_identifier(name),
                             quote_literal_cstr(get_text(options, name)));
        }
    }
    return out->data;
}

static void append_column(StringInfo out, const struct sequences *sequences, JsonbContainer *column)
{
    const char *options = options_sql(column);

    appendStringInfo(out, "%s %s", quote_identifier(get_text(column, "name")),
                     type_sql(get_text(column, "type")));
    if (options[0] != '\0') {
        appendStringInfo(out, " OPTIONS (%s)", options);
    }
    if (find(column, "collation") != NULL) {
        JsonbContainer *collation = get_container(column, "collation");

        appendStringInfo(
            out, " COLLATE %s",
            quote_qualified_identifier(get_text(collation, "schema"), get_text(collation, "name")));
    }
    appendStringInfoString(out, get_flag(column, "not_null") ? " NOT NULL" : "");
    if (find(column, "default") != NULL) {
        appendStringInfo(out, " DEFAULT (%s)",
                         expression_sql(sequences, get_container(column, "default")));
    }
    if (find(column, "generated") != NULL) {
        appendStringInfo(out, " GENERATED ALWAYS AS (%s) STORED",
                         expression_sql(sequences, get_container(column, "generated")));
    }
}

char *definition_command(const struct definition *definition, const char *server, const char *stamp)
{
    StringInfo out = makeStringInfo();
    struct sequences sequences = { definition_directory(definition->prefix, DEFINITION_SEQUENCES),
                                   server };
    ListCell *cell;

    appendStringInfo(out, "CREATE FOREIGN TABLE %s (", quote_identifier(definition->name));
    foreach (cell, get_list(definition->json, "columns")) {
        appendStringInfoString(out, foreach_current_index(cell) > 0 ? ",\n    " : "\n    ");
        append_column(out, &sequences, lfirst(cell));
    }
    foreach (cell, get_list(definition->json, "checks")) {
        JsonbContainer *check = lfirst(cell);

        appendStringInfo(out, ",\n    CONSTRAINT %s CHECK (%s)%s",
                         quote_identifier(get_text(check, "name")),
                         expression_sql(&sequences, get_container(check, "condition")),
                         get_flag(check, "no_inherit") ? " NO INHERIT" : "");
    }
    appendStringInfo(out, "\n) SERVER %s OPTIONS (%s, published %s)", quote_identifier(server),
                     options_sql(definition->json), quote_literal_cstr(stamp));
    return out->data;
}
