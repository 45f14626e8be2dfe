/* member.c: converts one column's value to a JSON member's text, and back.
 *
 *   boolean, numbers        JSON booleans and numbers
 *   text and most others    a string with the type's text; times in ISO 8601, timestamptz in UTC
 *   json, jsonb             unchanged; JSON null is a value and an absent member is SQL NULL,
 *                           unless the column stores_null
 *   arrays, composites      JSON arrays and objects, or a string if those would lose information
 *                           (is_literal)
 *
 * The output does not depend on the session's settings. Numbers never pass through floating point.
 *
 * I1: member_decode reads whatever member_append writes as the same value. */
#include "pgext/cairn_fdw.h"
#include "pgext/row/file_value.h"
#include "pgext/row/json_repair.h"
#include "pgext/row/member.h"
#include "pgext/row/table_layout.h"
#include "pgext/row/segment.h"
#include "pgext/row/structure.h"
#include "pgext/row/text.h"

#include "access/htup_details.h"
#include "catalog/pg_type.h"
#include "common/string.h"
#include "funcapi.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "parser/parse_coerce.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/datetime.h"
#include "utils/fmgroids.h"
#include "utils/fmgrprotos.h"
#include "utils/guc.h"
#include "utils/json.h"
#include "utils/jsonb.h"
#include "utils/jsonfuncs.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/numeric.h"
#include "utils/timestamp.h"
#include "utils/typcache.h"
#include "utils/xml.h"

/* A column's conversion functions, looked up on first use. */
struct conversion {
    FmgrInfo input, output, to_json;
    Oid input_param;
    struct structure *structure; /* NULL unless it is an array or a composite */
    bool is_literal;             /* written as a string that holds the type's text form */
    bool has_names;              /* it is or contains a type such as regclass */
};

/* Returns true if the type's JSON form could not be read back. There are two cases. PostgreSQL
 * writes a type that has a cast to json (such as hstore) with that cast, but has no reverse
 * conversion. And an array of a domain over an array reads back as one array with more
 * dimensions. */
static bool type_is_literal(Oid declared)
{
    Oid type = getBaseType(declared), element = get_element_type(type), cast;

    if (OidIsValid(element)) {
        return OidIsValid(get_element_type(getBaseType(element))) || type_is_literal(element);
    }
    if (type_is_rowtype(type)) {
        TupleDesc desc = lookup_rowtype_tupdesc_noerror(type, -1, true);
        bool is_literal = false;

        for (int i = 0; desc != NULL && i < desc->natts; i++) {
            is_literal |= !TupleDescAttr(desc, i)->attisdropped &&
                          type_is_literal(TupleDescAttr(desc, i)->atttypid);
        }
        if (desc != NULL) {
            ReleaseTupleDesc(desc);
        }
        return is_literal;
    }
    return type >= FirstNormalObjectId &&
           find_coercion_pathway(JSONOID, type, COERCION_EXPLICIT, &cast) == COERCION_PATH_FUNC;
}

/* Returns true if the type, or an element or attribute at any depth, matches. */
static bool type_contains(Oid declared, bool (*matches)(Oid))
{
    Oid type = getBaseType(declared), element = get_element_type(type);
    TupleDesc desc = type_is_rowtype(type) ? lookup_rowtype_tupdesc_copy(type, -1) : NULL;
    bool contains = matches(type) || (OidIsValid(element) && type_contains(element, matches));

    for (int i = 0; desc != NULL && i < desc->natts; i++) {
        contains |= !TupleDescAttr(desc, i)->attisdropped &&
                    type_contains(TupleDescAttr(desc, i)->atttypid, matches);
    }
    return contains;
}

/* These types print a name without its schema if search_path finds it. */
static bool is_object_name(Oid type)
{
    return type == REGCLASSOID || type == REGTYPEOID || type == REGPROCOID ||
           type == REGPROCEDUREOID || type == REGOPEROID || type == REGOPERATOROID ||
           type == REGCONFIGOID || type == REGDICTIONARYOID || type == REGCOLLATIONOID;
}

/* The setting lasts until member_modes_leave, or until an error ends the subtransaction. */
static void set_mode(const char *name, const char *value)
{
    (void)set_config_option(name, value, PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0,
                            false);
}

static struct conversion *conversion_of(const struct table *table, struct column *column)
{
    struct conversion *conversion = column->state;
    MemoryContext context = GetMemoryChunkContext(table->columns), old;
    Oid input, output;
    List *args;
    bool is_varlena;

    if (conversion != NULL) {
        return conversion;
    }
    old = MemoryContextSwitchTo(context);
    conversion = palloc0(sizeof *conversion);
    getTypeInputInfo(column->declared, &input, &conversion->input_param);
    fmgr_info_cxt(input, &conversion->input, context);
    getTypeOutputInfo(column->declared, &output, &is_varlena);
    fmgr_info_cxt(output, &conversion->output, context);
    /* to_json(anyelement) takes its argument's type from the call expression, so supply one. */
    fmgr_info_cxt(F_TO_JSON, &conversion->to_json, context);
    args = list_make1(makeNullConst(column->declared, -1, InvalidOid));
    fmgr_info_set_expr((Node *)makeFuncExpr(F_TO_JSON, JSONOID, args, InvalidOid, InvalidOid,
                                            COERCE_EXPLICIT_CALL),
                       &conversion->to_json);
    conversion->is_literal = type_is_literal(column->declared);
    conversion->has_names = type_contains(column->declared, is_object_name);
    if (type_is_rowtype(column->type) || OidIsValid(get_element_type(column->type))) {
        conversion->structure = structure_new();
    }
    MemoryContextSwitchTo(old);
    column->state = conversion;
    return conversion;
}

/* --- Reading */

static int read_hex(const char *digits)
{
    int value = 0;

    for (int i = 0; i < 4; i++) {
        char c = digits[i];

        value = value * 16 + (c <= '9' ? c - '0' : (c | 0x20) - 'a' + 10);
    }
    return value;
}

/* The JSON lexer has already verified that all escapes are complete. */
const char *json_unescape(const char *text, int size, int *out_size, const char **problem)
{
    static const char plain[] = "\"\\/bfnrt", unescaped[] = "\"\\/\b\f\n\r\t";
    char *out = palloc(size + 1);
    int used = 0;

    for (int i = 0; i < size; i++) {
        int code;

        if (text[i] != '\\') {
            out[used++] = text[i];
            continue;
        }
        i++;
        if (text[i] != 'u') {
            out[used++] = unescaped[strchr(plain, text[i]) - plain];
            continue;
        }
        code = read_hex(text + i + 1);
        i += 4;
        if (code >= 0xD800 && code <= 0xDBFF && i + 6 < size && text[i + 1] == '\\' &&
            text[i + 2] == 'u') {
            int low = read_hex(text + i + 3);

            if (low >= 0xDC00 && low <= 0xDFFF) {
                code = 0x10000 + ((code - 0xD800) << 10) + (low - 0xDC00);
                i += 6;
            }
        }
        if (code == 0 || (code >= 0xD800 && code <= 0xDFFF)) {
            *problem = code == 0 ? "it contains a zero byte, which is not allowed in text"
                                 : "it contains an unpaired Unicode surrogate";
            return NULL;
        }
        unicode_to_utf8(code, (unsigned char *)out + used);
        used += pg_utf_mblen((unsigned char *)out + used);
    }
    out[used] = '\0';
    *out_size = used;
    return out;
}

/* Parses a whole number, which JSON may write as 5, 5.0 or 5e0. Raises an error for a fraction. */
static int64 read_integer(const char *number)
{
    Datum numeric;
    char *end;
    int64 value;

    errno = 0;
    value = strtoll(number, &end, 10);
    if (*end == '\0' && errno == 0) {
        return value;
    }
    numeric = DirectFunctionCall3(numeric_in, CStringGetDatum(number), ObjectIdGetDatum(InvalidOid),
                                  Int32GetDatum(-1));
    if (!DatumGetBool(DirectFunctionCall2(
            numeric_eq, numeric, DirectFunctionCall2(numeric_trunc, numeric, Int32GetDatum(0))))) {
        ereport(ERROR, (errcode(ERRCODE_INVALID_TEXT_REPRESENTATION),
                        errmsg("number %s is not an integer", number)));
    }
    return DatumGetInt64(DirectFunctionCall1(numeric_int8, numeric));
}

static Datum integer_datum(const struct column *column, int64 value)
{
    if (column->declared == INT4OID) {
        return DirectFunctionCall1(int84, Int64GetDatum(value));
    }
    return column->declared == INT2OID ? DirectFunctionCall1(int82, Int64GetDatum(value))
                                       : Int64GetDatum(value);
}

static Datum parse_jsonb(const char *json)
{
    return DirectFunctionCall1(jsonb_in, CStringGetDatum(json));
}

/* Returns the text to pass to the type's input function for a JSON value that is not a string. */
static const char *literal_of(const struct column *column, const char *json)
{
    if (column->type == JSONOID || column->type == JSONBOID || json[0] == 't' || json[0] == 'f') {
        return json;
    }
    if (json[0] == '[' || json[0] == '{') {
        Jsonb *part = DatumGetJsonbP(parse_jsonb(json));

        return JsonbToCString(NULL, &part->root, VARSIZE(part));
    }
    if (column->type != FLOAT4OID && column->type != FLOAT8OID && strpbrk(json, "eE") != NULL) {
        return DatumGetCString(DirectFunctionCall1(
            numeric_out, DirectFunctionCall3(numeric_in, CStringGetDatum(json),
                                             ObjectIdGetDatum(InvalidOid), Int32GetDatum(-1))));
    }
    return json;
}

static Datum decode(const struct table *table, struct column *column, const char *json, int size,
                    bool *isnull, const char **problem)
{
    bool is_json = column->type == JSONOID || column->type == JSONBOID;
    bool is_integer = segment_type_is_integer(column->declared);
    int64 number;
    bool is_string = json[0] == '"' && !is_json;
    struct conversion *conversion;
    const char *text;

    *isnull = json[0] == 'n' && (!is_json || (column->stores_null && table->format == FORMAT_JSON));
    *isnull |= column->has_empty_null && is_string && size == 2;
    if (*isnull) {
        return (Datum)0;
    }
    if (is_integer && read_small_integer(json, size, &number)) {
        return integer_datum(column, number);
    }
    if (column->declared == BOOLOID && !is_string) {
        if (json[0] == 't' || json[0] == 'f') {
            return BoolGetDatum(json[0] == 't');
        }
    }
    if (column->has_repair != NULL && (text = json_repair_escapes(json, size)) != NULL) {
        *column->has_repair = true;
        json = text;
    }
    text = json;
    if (is_string) {
        text = json + 1;
        size -= 2;
        if (memchr(text, '\\', size) != NULL) {
            text = json_unescape(text, size, &size, problem);
        }
    }
    if (text != NULL && GetDatabaseEncoding() != PG_UTF8) {
        text = text_from_cluster(text, size, &size, problem);
    }
    if (text == NULL) {
        return (Datum)0;
    }
    if (is_string && column->declared == TEXTOID) {
        return PointerGetDatum(cstring_to_text_with_len(text, size));
    }
    text = pnstrdup(text, size);
    if (is_string && column->notation != NULL) {
        text = file_value_prepare(column->notation, text, problem);
        if (text == NULL) {
            return (Datum)0;
        }
        if (date_is_cut(column->type, text)) {
            column->notation->doubts->cut = text;
        }
    } else if (is_string && table->doubts != NULL && date_style_applies(column->type)) {
        date_style_check(&column->dates, column->type, text, table->doubts);
    }
    if (is_integer && (json[0] == '-' || (json[0] >= '0' && json[0] <= '9'))) {
        return integer_datum(column, read_integer(text));
    }
    conversion = conversion_of(table, column);
    if (conversion->structure != NULL && (json[0] == '[' || json[0] == '{')) {
        return structure_decode(conversion->structure, table, column, text);
    }
    return InputFunctionCall(&conversion->input,
                             (char *)(is_string ? text : literal_of(column, text)),
                             conversion->input_param, column->typmod);
}

/* Catching is possible only for built-in scalar types. Their input functions hold no resources when
 * they raise an error, so it can be caught without a subtransaction, which a parallel plan would not
 * allow. */
bool member_errors_are_caught(const struct table *table, const struct column *column)
{
    bool is_wanted = table->on_invalid == INVALID_IS_NULL ||
                     table->on_invalid == INVALID_IS_SKIPPED ||
                     (table->on_invalid == INVALID_DEFAULT && column->type == JSONBOID);

    return is_wanted && column->declared < FirstNormalObjectId &&
           column->declared == column->type && !OidIsValid(get_element_type(column->type));
}

static Datum decode_catching(const struct table *table, struct column *column, const char *json,
                             int size, bool *isnull, const char **problem)
{
    MemoryContext context = CurrentMemoryContext;
    volatile Datum value = (Datum)0;

    if (!member_errors_are_caught(table, column) && !date_style_is_set(&column->dates)) {
        return decode(table, column, json, size, isnull, problem);
    }
    date_style_swap(&column->dates);
    PG_TRY();
    {
        value = decode(table, column, json, size, isnull, problem);
        date_style_swap(&column->dates);
    }
    PG_CATCH();
    {
        ErrorData *error;

        date_style_swap(&column->dates);
        if (!member_errors_are_caught(table, column)) {
            PG_RE_THROW();
        }
        MemoryContextSwitchTo(context);
        error = CopyErrorData();
        if (ERRCODE_TO_CATEGORY(error->sqlerrcode) != ERRCODE_DATA_EXCEPTION) {
            PG_RE_THROW();
        }
        FlushErrorState();
        *problem = error->detail != NULL ? error->detail : error->message;
        if (pg_str_endswith(*problem, ".")) {
            *problem = pnstrdup(*problem, strlen(*problem) - 1);
        }
    }
    PG_END_TRY();
    return value;
}

int member_input_modes_enter(const struct table *table)
{
    int nest_level;

    if ((Array_nulls && xmloption == XMLOPTION_CONTENT) || table->format != FORMAT_JSON) {
        return 0;
    }
    nest_level = NewGUCNestLevel();
    set_mode("array_nulls", "on");
    set_mode("xmloption", "content");
    return nest_level;
}

Datum member_decode(const struct table *table, struct column *column, const char *json, int size,
                    bool *isnull, const char **problem)
{
    int nest_level = member_input_modes_enter(table);
    Datum value = decode_catching(table, column, json, size, isnull, problem);

    member_modes_leave(nest_level);
    return value;
}

/* --- Writing */

static bool needs_modes(const struct column *column)
{
    switch (column->type) {
    case TEXTOID:
    case VARCHAROID:
    case BPCHAROID:
    case BOOLOID:
    case INT2OID:
    case INT4OID:
    case INT8OID:
    case NUMERICOID:
    case UUIDOID:
    case JSONOID:
    case JSONBOID:
    case DATEOID:
    case TIMESTAMPOID:
    case TIMESTAMPTZOID:
        return false;
    default:
        return column_is_of_value(column);
    }
}

/* Sets the configuration parameters that affect output functions, if any column's type may depend
 * on them. Returns the nesting level for member_modes_leave, or 0 if nothing was set. */
int member_modes_enter(const struct table *table)
{
    static const char *const modes[][2] = {
        { "datestyle", "ISO" },    { "intervalstyle", "postgres" }, { "timezone", "UTC" },
        { "bytea_output", "hex" }, { "extra_float_digits", "1" },
    };
    bool is_needed = false;
    int nest_level;

    for (int i = 0; i < table->column_count && !is_needed; i++) {
        is_needed = needs_modes(&table->columns[i]);
    }
    if (!is_needed) {
        return 0;
    }
    nest_level = NewGUCNestLevel();
    for (size_t i = 0; i < lengthof(modes); i++) {
        set_mode(modes[i][0], modes[i][1]);
    }
    return nest_level;
}

void member_modes_leave(int nest_level)
{
    if (nest_level > 0) {
        AtEOXact_GUC(true, nest_level);
    }
}

static bool value_is_literal(Oid declared, Datum value);

/* Returns true if the value is json or jsonb, and of the kind that json_typeof calls `kind`. */
static bool is_json_of_kind(Oid type, Datum value, const char *kind)
{
    if (type != JSONOID && type != JSONBOID) {
        return false;
    }
    value = DirectFunctionCall1(type == JSONOID ? json_typeof : jsonb_typeof, value);
    return strcmp(TextDatumGetCString(value), kind) == 0;
}

static bool has_outer_space(Datum value)
{
    const char *json = TextDatumGetCString(value);

    return strchr(" \t\r\n", json[0]) != NULL || strchr(" \t\r\n", json[strlen(json) - 1]) != NULL;
}

/* A JSON array cannot record a lower bound other than 1. If its first element is an array too, that
 * reads back as another dimension. */
static bool array_is_literal(ArrayType *array)
{
    Oid type = getBaseType(ARR_ELEMTYPE(array));
    bool is_literal = false, isnull;
    ArrayIterator elements;
    Datum element;

    for (int i = 0; i < ARR_NDIM(array); i++) {
        is_literal |= ARR_LBOUND(array)[i] != 1;
    }
    if (type != JSONOID && type != JSONBOID && !type_is_rowtype(type)) {
        return is_literal;
    }
    elements = array_create_iterator(array, 0, NULL);
    for (int i = 0; !is_literal && array_iterate(elements, &element, &isnull); i++) {
        is_literal = !isnull && (value_is_literal(type, element) ||
                                 (i == 0 && is_json_of_kind(type, element, "array")));
    }
    array_free_iterator(elements);
    return is_literal;
}

static bool row_is_literal(HeapTupleHeader row)
{
    TupleDesc desc =
        lookup_rowtype_tupdesc(HeapTupleHeaderGetTypeId(row), HeapTupleHeaderGetTypMod(row));
    bool is_literal = false;

    for (int i = 0; !is_literal && i < desc->natts; i++) {
        Form_pg_attribute attribute = TupleDescAttr(desc, i);
        bool isnull;
        Datum value = GetAttributeByNum(row, attribute->attnum, &isnull);

        is_literal =
            !attribute->attisdropped && !isnull && value_is_literal(attribute->atttypid, value);
    }
    ReleaseTupleDesc(desc);
    return is_literal;
}

/* Returns true if the JSON form of this structure, or part of one, would read back as another value
 * (I1). Inside a structure, JSON's null means SQL's NULL, and white space belongs to no value. */
static bool value_is_literal(Oid declared, Datum value)
{
    Oid type = getBaseType(declared);

    check_stack_depth();
    if (OidIsValid(get_element_type(type))) {
        return array_is_literal(DatumGetArrayTypeP(value));
    }
    if (type_is_rowtype(type)) {
        return row_is_literal(DatumGetHeapTupleHeader(value));
    }
    return is_json_of_kind(type, value, "null") || (type == JSONOID && has_outer_space(value));
}

/* The type json accepts \u0000 and unpaired surrogates, but jsonb does not. In the JSON form of a
 * structure, they would make the whole row unreadable as jsonb. */
static bool has_unreadable_escape(const char *json)
{
    const char *problem;
    int size;

    return strstr(json, "\\u") != NULL &&
           json_unescape(json, (int)strlen(json), &size, &problem) == NULL;
}

static void append_other(StringInfo out, const struct table *table, struct column *column,
                         Datum value)
{
    struct conversion *conversion = conversion_of(table, column);

    if (!conversion->is_literal) {
        char *json = text_to_cstring(DatumGetTextPP(FunctionCall1(&conversion->to_json, value)));

        if (conversion->structure == NULL ||
            !(has_unreadable_escape(json) || value_is_literal(column->type, value))) {
            appendStringInfoString(out, json);
            return;
        }
    }
    escape_json(out, OutputFunctionCall(&conversion->output, value));
}

/* The JSON value null would read back as SQL's NULL (I1). */
static void refuse_json_null(const struct table *table, const struct column *column,
                             const char *json)
{
    if (column->stores_null && json[strspn(json, " \t\r\n")] == 'n') {
        ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                        errmsg("cannot store JSON's null in column \"%s\" of foreign table \"%s\"",
                               column->name, table->name),
                        errdetail("The column has the option \"%s\", so a stored null means NULL.",
                                  column->is_required ? "required" : "missing"),
                        errhint("Store NULL, or make the column NOT NULL.")));
    }
}

void member_append(StringInfo out, const struct table *table, struct column *column, Datum value)
{
    char buffer[MAXDATELEN + 1];
    const int utc = 0;
    int from = out->len, nest_level = 0;

    switch (column->declared) {
    case TEXTOID:
    case VARCHAROID:
        escape_json(out, TextDatumGetCString(value));
        break;
    case BOOLOID:
        appendStringInfoString(out, DatumGetBool(value) ? "true" : "false");
        break;
    case INT2OID:
        appendStringInfo(out, "%d", (int)DatumGetInt16(value));
        break;
    case INT4OID:
        appendStringInfo(out, "%d", (int)DatumGetInt32(value));
        break;
    case INT8OID:
        appendStringInfo(out, INT64_FORMAT, DatumGetInt64(value));
        break;
    case TIMESTAMPTZOID:
        if (!TIMESTAMP_NOT_FINITE(DatumGetTimestampTz(value))) {
            escape_json(out, JsonEncodeDateTime(buffer, value, TIMESTAMPTZOID, &utc));
            break;
        }
        /* FALLTHROUGH */
    default:
        if (conversion_of(table, column)->has_names) {
            nest_level = NewGUCNestLevel();
            set_mode("search_path", "pg_catalog");
        }
        append_other(out, table, column, value);
        member_modes_leave(nest_level);
        refuse_json_null(table, column, out->data + from);
    }
    text_tail_to_cluster(out, from);
}

char *member_text(const struct table *table, struct column *column, Datum value)
{
    int nest_level = needs_modes(column) ? member_modes_enter(table) : 0;
    StringInfoData out;

    initStringInfo(&out);
    member_append(&out, table, column, value);
    member_modes_leave(nest_level);
    return out.data;
}
