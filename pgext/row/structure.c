/* structure.c: reads a JSON array or object as an SQL array or composite.
 *
 * It follows the type through the JSON text, and converts each part by that part's own type.
 * PostgreSQL's functions treat all parts alike. jsonb_populate_record normalizes json and drops the
 * sign of -0. json_populate_record changes escapes, and refuses 1e2 for an integer.
 *
 * I1: It accepts whatever jsonb_populate_record does, because stored rows may rely on that. The
 *     results differ only in json and floating-point parts, which are read from their exact text,
 *     and by I2.
 * I2: In a view, attributes match members in another case as columns do (document.c, I4). */
#include "pgext/row/structure.h"
#include "pgext/row/file_value.h"
#include "pgext/row/member.h"

#include "access/htup_details.h"
#include "catalog/pg_type.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/jsonb.h"
#include "utils/lsyscache.h"
#include "utils/typcache.h"

/* What is known about the type of a column, or of one of its parts. */
struct structure {
    MemoryContext context;
    Oid declared, base, element;
    int32 typmod, base_typmod;
    bool is_row;
    FmgrInfo input;
    Oid input_param;
    void *domain_cache;
    List *parts; /* struct structure *: the element, or the attributes */
};

struct source {
    const struct table *table;
    const struct column *column;
};

/* The elements of all dimensions of an array. */
struct elements {
    List *values;        /* char *: JSON */
    int dimension_count; /* of those that are known so far */
    int sizes[MAXDIM];
};

static Datum decode(const struct source *source, struct structure *type, const char *json,
                    bool *isnull);

/* --- Types */

struct structure *structure_new(void)
{
    struct structure *type = palloc0(sizeof *type);

    type->context = CurrentMemoryContext;
    return type;
}

/* The cache is checked at each use, because ALTER TYPE can change a composite's attributes. */
static struct structure *describe(struct structure *type, Oid declared, int32 typmod)
{
    Oid input;

    if (type->declared != declared || type->typmod != typmod) {
        *type = (struct structure){ type->context, .typmod = typmod, .base_typmod = typmod };
        type->base = getBaseTypeAndTypmod(declared, &type->base_typmod);
        type->element = get_element_type(type->base);
        type->is_row = type_is_rowtype(type->base);
        getTypeInputInfo(type->base, &input, &type->input_param);
        fmgr_info_cxt(input, &type->input, type->context);
        type->declared = declared;
    }
    return type;
}

static struct structure *part_of(struct structure *type, int index, Oid declared, int32 typmod)
{
    MemoryContext old = MemoryContextSwitchTo(type->context);

    while (list_length(type->parts) <= index) {
        type->parts = lappend(type->parts, structure_new());
    }
    MemoryContextSwitchTo(old);
    return describe(list_nth(type->parts, index), declared, typmod);
}

/* --- JSON */

/* Returns the JSON texts of an array's elements, or of an object's names and values in turn. */
static List *split(const char *json)
{
    JsonLexContext *lexer = compat_json_lexer(json, (int)strlen(json));
    const char *start = json;
    List *items = NIL;
    int depth = 0;

    do {
        char token;

        if (json_lex(lexer) != JSON_SUCCESS || lexer->token_type == JSON_TOKEN_END) {
            elog(ERROR, "invalid JSON in a member that has been verified");
        }
        token = lexer->token_start[0];
        start = depth == 1 ? lexer->token_start : start;
        if (token == '[' || token == '{') {
            depth++;
        } else if (token != ',' && token != ':') {
            depth -= token == ']' || token == '}';
            if (depth == 1) {
                items = lappend(items, pnstrdup(start, lexer->token_terminator - start));
            }
        }
    } while (depth > 0);
    pfree(lexer);
    return items;
}

/* Returns what text_of does, for the common values that do not need the slower jsonb, or NULL. */
static const char *plain_text_of(const char *json)
{
    int size = (int)strlen(json);
    const char *problem;

    switch (json[0]) {
    case '"':
        return GetDatabaseEncoding() == PG_UTF8 || strstr(json, "\\u") == NULL
                   ? json_unescape(json + 1, size - 2, &size, &problem)
                   : NULL;
    case '[':
    case '{':
        return NULL;
    case 't':
    case 'f':
        return json;
    default: /* jsonb removes an exponent, and the sign of zero */
        return strpbrk(json, "eE") != NULL
                   ? NULL
                   : json + (json[0] == '-' && strpbrk(json, "123456789") == NULL);
    }
}

/* Returns the contents of a string, or any other value as jsonb prints it. */
static const char *text_of(const char *json)
{
    const char *plain = plain_text_of(json);
    JsonbValue string;
    Jsonb *parsed;

    if (plain != NULL) {
        return plain;
    }
    parsed = DatumGetJsonbP(DirectFunctionCall1(jsonb_in, CStringGetDatum(json)));
    if (json[0] == '"' && JsonbExtractScalar(&parsed->root, &string)) {
        return pnstrdup(string.val.string.val, string.val.string.len);
    }
    return JsonbToCString(NULL, &parsed->root, (int)VARSIZE(parsed));
}

/* --- Values */

/* The first elements decide how many dimensions there are, and their sizes. */
static void collect_elements(struct elements *elements, const char *json, int depth)
{
    bool is_first = depth == elements->dimension_count, has_subarrays;
    ListCell *cell;
    List *items;

    if (json[0] != '[') {
        ereport(ERROR,
                (errcode(ERRCODE_INVALID_TEXT_REPRESENTATION), errmsg("expected JSON array")));
    }
    if (depth == MAXDIM) {
        ereport(ERROR, (errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
                        errmsg("JSON array has more than %d dimensions", MAXDIM)));
    }
    items = split(json);
    if (is_first) {
        elements->sizes[elements->dimension_count++] = list_length(items);
    } else if (elements->sizes[depth] != list_length(items)) {
        ereport(ERROR,
                (errcode(ERRCODE_INVALID_TEXT_REPRESENTATION), errmsg("malformed JSON array"),
                 errdetail("The sub-arrays of a multidimensional array must have the same size.")));
    }
    has_subarrays = is_first ? items != NIL && *(const char *)linitial(items) == '['
                             : depth + 1 < elements->dimension_count;
    foreach (cell, items) {
        if (has_subarrays) {
            collect_elements(elements, lfirst(cell), depth + 1);
        } else {
            elements->values = lappend(elements->values, lfirst(cell));
        }
    }
}

static Datum decode_array(const struct source *source, struct structure *type, const char *json)
{
    struct structure *element = part_of(type, 0, type->element, type->base_typmod);
    const TypeCacheEntry *layout = lookup_type_cache(type->element, 0);
    struct elements elements = { 0 };
    int lower_bounds[MAXDIM];
    Datum *values;
    bool *nulls;

    collect_elements(&elements, json, 0);
    values = palloc(sizeof *values * list_length(elements.values));
    nulls = palloc(sizeof *nulls * list_length(elements.values));
    for (int i = 0; i < list_length(elements.values); i++) {
        values[i] = decode(source, element, list_nth(elements.values, i), &nulls[i]);
    }
    for (int i = 0; i < MAXDIM; i++) {
        lower_bounds[i] = 1;
    }
    return PointerGetDatum(construct_md_array(values, nulls, elements.dimension_count,
                                              elements.sizes, lower_bounds, type->element,
                                              layout->typlen, layout->typbyval, layout->typalign));
}

/* Returns an object's unescaped names and JSON values in turn. */
static List *members_of(const char *json)
{
    List *members = split(json);

    for (int i = 0; i < list_length(members); i += 2) {
        lfirst(list_nth_cell(members, i)) = (char *)text_of(list_nth(members, i));
    }
    return members;
}

/* Of members with the same name, the last counts. An absent member reads as null. */
static const char *value_of(const List *members, const char *name)
{
    for (int i = list_length(members) - 2; i >= 0; i -= 2) {
        if (strcmp(list_nth(members, i), name) == 0) {
            return list_nth(members, i + 1);
        }
    }
    return "null";
}

static bool differ_only_in_case(const char *a, const char *b)
{
    return strlen(a) == strlen(b) && member_names_are_alike(a, b, (int)strlen(a)) &&
           strcmp(a, b) != 0;
}

const char *structure_spelling(TupleDesc desc, const char *attribute, const List *names)
{
    const char *other = NULL;
    ListCell *cell;

    foreach (cell, names) {
        const char *name = lfirst(cell);

        if (strcmp(name, attribute) == 0) {
            return attribute;
        }
        if (differ_only_in_case(name, attribute)) {
            if (other != NULL && strcmp(other, name) != 0) {
                return attribute;
            }
            other = name;
        }
    }
    for (int i = 0; other != NULL && i < desc->natts; i++) {
        if (differ_only_in_case(NameStr(TupleDescAttr(desc, i)->attname), attribute)) {
            return attribute;
        }
    }
    return other != NULL ? other : attribute;
}

static Datum decode_row(const struct source *source, struct structure *type, const char *json)
{
    TupleDesc desc = lookup_rowtype_tupdesc(type->base, -1);
    Datum *values = palloc0(sizeof *values * desc->natts), row;
    bool *nulls = palloc(sizeof *nulls * desc->natts);
    List *members, *names = NIL;

    if (json[0] != '{') {
        ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                        errmsg("expected JSON object for type %s", format_type_be(type->base))));
    }
    members = members_of(json);
    for (int i = 0; source->column->is_in_view && i < list_length(members); i += 2) {
        names = lappend(names, list_nth(members, i));
    }
    for (int i = 0; i < desc->natts; i++) {
        Form_pg_attribute attribute = TupleDescAttr(desc, i);

        nulls[i] = true;
        if (!attribute->attisdropped) {
            const char *name = structure_spelling(desc, NameStr(attribute->attname), names);

            values[i] = decode(source, part_of(type, i, attribute->atttypid, attribute->atttypmod),
                               value_of(members, name), &nulls[i]);
        }
    }
    list_free(names);
    row = HeapTupleGetDatum(heap_form_tuple(desc, values, nulls));
    ReleaseTupleDesc(desc);
    return row;
}

const char *structure_text(Oid base, const char *json)
{
    bool is_exact = base == JSONOID || base == JSONBOID ||
                    (json[0] != '"' && (base == FLOAT4OID || base == FLOAT8OID));

    return is_exact ? json : text_of(json);
}

static Datum decode_text(const struct source *source, struct structure *type, const char *json)
{
    const char *text = structure_text(type->base, json);

    if (json[0] == '"' && source->table->doubts != NULL && date_style_applies(type->base)) {
        date_style_check(&source->column->dates, type->base, text, source->table->doubts);
    }
    if (json[0] == '"' && source->column->notation != NULL) {
        const char *problem = file_value_check_part(source->column->notation, type->base, text);

        if (problem != NULL) {
            ereport(ERROR, (errcode(ERRCODE_INVALID_TEXT_REPRESENTATION), errmsg("%s", problem)));
        }
    }
    return InputFunctionCall(&type->input, (char *)text, type->input_param, type->base_typmod);
}

static Datum decode(const struct source *source, struct structure *type, const char *json,
                    bool *isnull)
{
    Datum value;

    check_stack_depth();
    CHECK_FOR_INTERRUPTS();
    *isnull = json[0] == 'n';
    if (*isnull) {
        value = (Datum)0;
    } else if (json[0] != '"' && OidIsValid(type->element)) {
        value = decode_array(source, type, json);
    } else if (json[0] != '"' && type->is_row) {
        value = decode_row(source, type, json);
    } else {
        value = decode_text(source, type, json);
    }
    if (type->declared != type->base) {
        domain_check(value, *isnull, type->declared, &type->domain_cache, type->context);
    }
    return value;
}

Datum structure_decode(struct structure *structure, const struct table *table,
                       const struct column *column, const char *json)
{
    const struct source source = { table, column };
    int32 typmod = column->declared == column->type ? column->typmod : -1; /* a domain has none */
    bool isnull;

    CHECK(json[0] == '[' || json[0] == '{');
    return decode(&source, describe(structure, column->declared, typmod), json, &isnull);
}

List *structure_literals(Oid declared, const char *json, const List *wanted)
{
    List *literals = NIL;
    ListCell *cell;
    Oid type;

    if (!list_member_oid(wanted, declared)) {
        return NIL;
    }
    check_stack_depth();
    CHECK_FOR_INTERRUPTS();
    type = getBaseType(declared);
    if (json[0] == '"') {
        literals = list_make1((char *)text_of(json));
    } else if (json[0] == '[' && type_is_array(type)) {
        struct elements elements = { 0 };
        Oid element = get_element_type(type);

        collect_elements(&elements, json, 0);
        foreach (cell, elements.values) {
            literals = list_concat(literals, structure_literals(element, lfirst(cell), wanted));
        }
    } else if (json[0] == '{' && type_is_rowtype(type)) {
        TupleDesc desc = lookup_rowtype_tupdesc(type, -1);
        const List *members = members_of(json);

        for (int i = 0; i < desc->natts; i++) {
            Form_pg_attribute attribute = TupleDescAttr(desc, i); /* a dropped one has no type */
            const char *value = value_of(members, NameStr(attribute->attname));

            literals =
                list_concat(literals, structure_literals(attribute->atttypid, value, wanted));
        }
        ReleaseTupleDesc(desc);
    }
    return literals;
}
