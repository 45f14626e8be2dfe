/* node_condition.c: expressions as fields and steps; see node_condition.h.
 *
 * I1: If a node converts a field, member.c converts it to the same value, without an error or a
 *     warning. src/query/query_row.c is the other half of this agreement. A domain or an enum may
 *     still refuse the value, so the nodes must not aggregate a row by such a field.
 * I2: Every column that the scan decodes is a field, so a row that would raise an error or a warning
 *     is sent. The exception is an *unchecked* column, whose type the nodes do not know. They drop
 *     a row that fails the condition, whatever that member holds. */
#include "pgext/cairn_fdw.h"
#include "pgext/query/node_condition.h"
#include "pgext/query/collation.h"
#include "pgext/row/key_filter.h"
#include "pgext/row/column_default.h"
#include "pgext/row/member.h"
#include "pgext/row/segment.h"

#include "access/stratnum.h"
#include "access/transam.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "optimizer/clauses.h"
#include "optimizer/optimizer.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/date.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/timestamp.h"

enum { SCALE_MAX = 18, EPOCH_DAYS = POSTGRES_EPOCH_JDATE - UNIX_EPOCH_JDATE };

/* --- Fields */

/* Sets the field's type, size and scale. Returns false if the nodes do not know the type. */
static bool describe_type(Oid type, int32 typmod, struct cairn_field *field)
{
    static const struct {
        Oid type;
        enum cairn_field_type field_type;
        uint32 size;
    } known[] = {
        { BOOLOID, CAIRN_FIELD_BOOLEAN },     { INT2OID, CAIRN_FIELD_INTEGER, 16 },
        { INT4OID, CAIRN_FIELD_INTEGER, 32 }, { INT8OID, CAIRN_FIELD_INTEGER, 64 },
        { NUMERICOID, CAIRN_FIELD_DECIMAL },  { TEXTOID, CAIRN_FIELD_TEXT },
        { VARCHAROID, CAIRN_FIELD_TEXT },     { UUIDOID, CAIRN_FIELD_UUID },
        { DATEOID, CAIRN_FIELD_DATE },        { TIMESTAMPOID, CAIRN_FIELD_LOCAL_TIME },
        { TIMESTAMPTZOID, CAIRN_FIELD_TIME }, { FLOAT4OID, CAIRN_FIELD_FLOAT },
        { FLOAT8OID, CAIRN_FIELD_FLOAT },     { JSONOID, CAIRN_FIELD_JSON },
        { JSONBOID, CAIRN_FIELD_JSON },       { BPCHAROID, CAIRN_FIELD_TEXT },
    };
    size_t at = 0;

    while (at < lengthof(known) && known[at].type != type) {
        at++;
    }
    if (at == lengthof(known)) {
        return false;
    }
    field->type = known[at].field_type;
    field->size = known[at].size;
    if (typmod >= 0 && type == NUMERICOID) {
        /* A negative scale reads as a large one here. */
        field->size = (typmod - VARHDRSZ) >> 16;
        field->scale = (typmod - VARHDRSZ) & 0xffff;
        return field->scale <= Min(field->size, SCALE_MAX);
    }
    if (field->type == CAIRN_FIELD_TEXT) { /* client/index/index_extra.h explains the scales */
        field->size = typmod >= 0 ? typmod - VARHDRSZ : 0;
        field->scale = type == BPCHAROID;
    } else if (typmod >= 0) {
        field->scale = MAX_TIMESTAMP_PRECISION - Min(typmod, MAX_TIMESTAMP_PRECISION);
    }
    return true;
}

static bool is_enum(Oid type)
{
    return type == ANYENUMOID || (type >= FirstGenbkiObjectId && type_is_enum(getBaseType(type)));
}

/* A domain has the field of its base type, and an enum that of its labels. */
static bool describe_declared(const struct column *column, struct cairn_field *field)
{
    int32 typmod = -1;
    Oid type = column->declared < FirstGenbkiObjectId
                   ? column->declared
                   : getBaseTypeAndTypmod(column->declared, &typmod);

    if (type == column->declared && !is_enum(type)) {
        return describe_type(type, column->typmod, field);
    }
    return describe_type(is_enum(type) ? TEXTOID : type, typmod, field) &&
           field->type < CAIRN_FIELD_FLOAT;
}

bool translate_field_is_padded(const struct cairn_field *field)
{
    return field->type == CAIRN_FIELD_TEXT && field->scale > 0;
}

int translate_field_rounding(const struct cairn_field *field)
{
    if (field->type == CAIRN_FIELD_LOCAL_TIME || field->type == CAIRN_FIELD_TIME) {
        return field->scale > 0 ? MAX_TIMESTAMP_PRECISION - (int)field->scale : -1;
    }
    return field->type == CAIRN_FIELD_DECIMAL && field->size > 0 ? (int)field->scale : -1;
}

static enum cairn_field_type kind_of(const struct cairn_field *field)
{
    return field->type == CAIRN_FIELD_INTEGER ? CAIRN_FIELD_DECIMAL : field->type;
}

bool translate_field_shows(const struct cairn_field *own, const struct cairn_field *indexed)
{
    int rounding = translate_field_rounding(own);
    int needed = indexed->type == CAIRN_FIELD_INTEGER ? 0 : translate_field_rounding(indexed);

    return own->source == indexed->source && strcmp(own->path, indexed->path) == 0 &&
           own->segment == indexed->segment && kind_of(own) == kind_of(indexed) &&
           translate_field_is_padded(own) == translate_field_is_padded(indexed) &&
           (rounding < 0 || (needed >= 0 && rounding >= needed));
}

bool translate_fields_are_alike(const struct cairn_field *a, const struct cairn_field *b)
{
    return a->source == b->source && a->type == b->type && strcmp(a->path, b->path) == 0 &&
           a->segment == b->segment && a->size == b->size && a->scale == b->scale;
}

static int add_field(struct translation *translation, const struct cairn_field *field)
{
    int names = 1;

    for (int i = 0; i < translation->field_count; i++) {
        const struct cairn_field *other = &translation->fields[i];

        if (translate_fields_are_alike(other, field) && other->required == field->required) {
            return i;
        }
    }
    for (const char *at = field->path; *at != '\0'; at++) {
        names += *at == '.';
    }
    if (translation->field_count == CAIRN_QUERY_FIELDS_MAX || names > CAIRN_QUERY_PATH_NAMES_MAX ||
        strlen(field->path) > CAIRN_QUERY_PATH_BYTES_MAX) {
        return -1;
    }
    translation->fields[translation->field_count] = *field;
    return translation->field_count++;
}

/* Of two columns for one member, document_decode fills only one. */
static bool shares_member(const struct table *table, const struct column *column)
{
    for (int i = 0; i < table->column_count; i++) {
        const struct column *other = &table->columns[i];

        if (other != column && other->role == ROLE_FIELD &&
            strcmp(other->field, column->field) == 0) {
            return true;
        }
    }
    return false;
}

bool translate_column(const struct table *table, const struct column *column,
                      struct cairn_field *field)
{
    *field = (struct cairn_field){ .path = "" };
    switch (column->role) {
    case ROLE_FIELD:
        field->path = column->field;
        field->required = column->has_default;
        return describe_declared(column, field) &&
               !(column->stores_null && field->type == CAIRN_FIELD_JSON) &&
               column->is_path == (strchr(column->field, '.') != NULL) &&
               !shares_member(table, column);
    case ROLE_KEY:
        field->source = CAIRN_FROM_KEY;
        field->segment = column->key_number;
        return table_key_format(table) == FORMAT_JSON && describe_declared(column, field) &&
               field->type != CAIRN_FIELD_BOOLEAN;
    case ROLE_VALUE:
    case ROLE_DOCUMENT:
        field->source = CAIRN_FROM_VALUE;
        field->type = CAIRN_FIELD_JSON;
        return column->declared == JSONBOID || column->declared == JSONOID ||
               column->declared == TEXTOID;
    default:
        return false;
    }
}

/* Whether the nodes may convert a value that the column's type then refuses (I1). */
static bool may_refuse(const struct column *column)
{
    return column->declared >= FirstGenbkiObjectId;
}

/* Whether a field that is only decoded should have this form. Except in a decimal, a scale pads
 * or rounds the value, and a rounded field leaves valid rows undecided. */
static bool is_plain(const struct column *column, const struct cairn_field *field)
{
    return !may_refuse(column) && (field->type == CAIRN_FIELD_DECIMAL || field->scale == 0);
}

/* Describes the member of a column that has no plain field, so that the nodes keep it when they
 * trim a row. Returns false if they cannot tell whether it is valid (I2). */
static bool describe_carried(const struct column *column, struct cairn_field *field)
{
    *field = (struct cairn_field){ .path = column->field, .type = CAIRN_FIELD_JSON };
    return (column->declared == TIMESTAMPOID || column->declared == TIMESTAMPTZOID) &&
           column->is_path == (strchr(column->field, '.') != NULL) &&
           describe_type(column->declared, -1, field); /* rounding cannot fail */
}

struct translation *translation_new(const struct table *table, Index varno, List *wanted,
                                    PlanState *parent)
{
    struct translation *translation;

    if (GetDatabaseEncoding() != PG_UTF8 || table->is_dumped) {
        return NULL;
    }
    translation = palloc(sizeof *translation);
    translation->table = table;
    translation->varno = varno;
    translation->parent = parent;
    translation->field_count = translation->step_count = translation->constant_count = 0;
    translation->text_bytes = 0;
    translation->list = (struct long_list){ 0 };
    translation->handles_absent = translation->lacks_members = translation->reads_values = false;
    translation->takes_parameters = translation->may_refuse = false;
    translation->may_skip = table_selects_names(table);
    for (int i = 0; i < table->column_count; i++) {
        const struct column *column = &table->columns[i];
        bool is_decoded = list_member_int(wanted, i + 1) ||
                          (table->skips_values &&
                           (column->role == ROLE_VALUE || member_errors_are_caught(table, column)));
        struct cairn_field field;
        bool is_checked;

        /* A key's shape does not exclude padding, but its field does. */
        if (column->role == ROLE_KEY && column->type == BPCHAROID &&
            !(translate_column(table, column, &field) && add_field(translation, &field) >= 0)) {
            return NULL;
        }
        if (!is_decoded || !column_is_of_value(column)) {
            continue;
        }
        translation->reads_values = true;
        is_checked = translate_column(table, column, &field);
        if (!is_checked && column->role != ROLE_FIELD) {
            return NULL;
        }
        is_checked = (is_checked && is_plain(column, &field)) || describe_carried(column, &field);
        /* The nodes can decide on a row without this member, unless translate_field uses it too. */
        field.required &= column->missing == NULL;
        if (add_field(translation, &field) < 0) {
            translation->lacks_members = true;
            is_checked = false;
        }
        translation->may_skip |= !is_checked && table->skips_values;
    }
    if (translation->lacks_members) { /* leave room for the conditions */
        translation->field_count =
            Min(translation->field_count, CAIRN_QUERY_FIELDS_MAX - CAIRN_QUERY_COLUMNS_MAX);
    }
    return translation;
}

/* Removes COLLATE, the conversions between text and varchar, and those of domains. */
static Node *strip_relabel(Node *node)
{
    while (IsA(node, RelabelType)) {
        Node *argument = (Node *)((RelabelType *)node)->arg;
        Oid type = getBaseType(exprType(node));

        if (type != TEXTOID && type != VARCHAROID && type != getBaseType(exprType(argument))) {
            break;
        }
        node = argument;
    }
    return node;
}

static const struct column *match_column(const struct translation *translation, Node *node)
{
    const Var *var = (const Var *)node;

    return IsA(node, Var) && var->varno == (int)translation->varno && var->varlevelsup == 0 &&
                   var->varattno > 0
               ? table_column(translation->table, var->varattno)
               : NULL;
}

/* Matches `document ->> 'name'`, and its cast to an integer, numeric or boolean. */
static bool describe_extraction(const struct translation *translation, Node *node,
                                struct cairn_field *field)
{
    const OpExpr *op =
        (const OpExpr *)(IsA(node, CoerceViaIO) ? (Node *)((CoerceViaIO *)node)->arg : node);
    const struct column *column;
    const Const *name;

    if (!IsA(op, OpExpr) || get_opcode(op->opno) != F_JSONB_OBJECT_FIELD_TEXT) {
        return false;
    }
    column = match_column(translation, linitial(op->args));
    name = lsecond(op->args);
    if (column == NULL || (column->role != ROLE_DOCUMENT && column->role != ROLE_VALUE) ||
        !IsA(name, Const) || name->constisnull) {
        return false;
    }
    *field = (struct cairn_field){ .path = TextDatumGetCString(name->constvalue) };
    return strchr(field->path, '.') == NULL && describe_type(exprType(node), -1, field) &&
           field->type <= CAIRN_FIELD_TEXT && !translate_field_is_padded(field);
}

int translate_field(struct translation *translation, Node *expression, enum field_use use,
                    Oid collation)
{
    Node *node = strip_relabel(expression);
    const struct column *column = match_column(translation, node);
    struct cairn_field field;

    if (column != NULL ? !translate_column(translation->table, column, &field)
                       : !describe_extraction(translation, node, &field)) {
        return -1;
    }
    field.required &= !translation->handles_absent;
    translation->may_refuse |= column != NULL && may_refuse(column);
    if (use == USE_NULLNESS) {
        return add_field(translation, &field);
    }
    if (column != NULL && is_enum(column->declared)) { /* its order is not that of its labels */
        return use == USE_EQUALITY ? add_field(translation, &field) : -1;
    }
    /* 1.0 and 1.00 are equal but print differently, unless the column has a scale. The nodes would
     * return a char(n) without its padding. */
    if (field.type >= CAIRN_FIELD_FLOAT ||
        (use >= USE_GROUP && ((field.type == CAIRN_FIELD_DECIMAL && field.size == 0) ||
                              translate_field_is_padded(&field)))) {
        return -1;
    }
    if (field.type == CAIRN_FIELD_TEXT &&
        !(OidIsValid(collation) &&
          (use == USE_ORDER || use == USE_EXTREME ? collation_is_byte_order(collation)
                                                  : get_collation_isdeterministic(collation)))) {
        return -1;
    }
    return add_field(translation, &field);
}

bool translate_sorts(struct translation *translation, List *sorts, struct cairn_sort *out)
{
    ListCell *cell;

    foreach (cell, sorts) {
        List *sort = lfirst(cell);
        int field =
            translate_field(translation, linitial(sort), USE_ORDER, exprCollation(linitial(sort)));

        if (field < 0) {
            return false;
        }
        *out++ =
            (struct cairn_sort){ field, intVal(lsecond(sort)) != 0, intVal(lthird(sort)) != 0 };
    }
    return true;
}

/* --- Values */

static bool is_fixed_in_run(Node *expression)
{
    return !contain_var_clause(expression) && !contain_volatile_functions(expression) &&
           !contain_subplans(expression);
}

bool expression_is_fixed(Node *expression)
{
    return is_fixed_in_run(expression) && !depends_on_plan(expression);
}

static bool is_argument(const struct translation *translation, Node *expression)
{
    return translation->takes_parameters ? is_fixed_in_run(expression)
                                         : expression_is_fixed(expression);
}

Datum expression_evaluate(Node *expression, PlanState *parent, bool *isnull)
{
    return ExecEvalExpr(ExecInitExpr((Expr *)expression, parent), parent->ps_ExprContext, isnull);
}

static bool numeric_to_node(Datum value, struct cairn_datum *out)
{
    const char *text = DatumGetCString(DirectFunctionCall1(numeric_out, value));
    bool is_fraction = false;

    for (const char *at = text + (*text == '-'); *at != '\0'; at++) {
        if (*at == '.') {
            is_fraction = true;
        } else if (*at < '0' || *at > '9' ||
                   __builtin_mul_overflow(out->number, 10, &out->number) ||
                   __builtin_add_overflow(out->number, *at - '0', &out->number)) {
            return false;
        } else {
            out->scale += is_fraction;
        }
    }
    out->number = *text == '-' ? -out->number : out->number;
    return out->scale <= SCALE_MAX;
}

/* Returns false if the value has no form that the nodes know. */
static bool datum_to_node(Datum value, Oid type, struct cairn_datum *out)
{
    *out = (struct cairn_datum){ .kind = CAIRN_DATUM_NUMBER };
    switch (type) {
    case BOOLOID:
        *out = (struct cairn_datum){ .kind = CAIRN_DATUM_BOOLEAN, .number = DatumGetBool(value) };
        return true;
    case INT2OID:
        out->number = DatumGetInt16(value);
        return true;
    case INT4OID:
        out->number = DatumGetInt32(value);
        return true;
    case INT8OID:
        out->number = DatumGetInt64(value);
        return true;
    case NUMERICOID:
        return numeric_to_node(value, out);
    case DATEOID:
        out->number = (int64)DatumGetDateADT(value) + EPOCH_DAYS;
        return true;
    case TIMESTAMPOID:
    case TIMESTAMPTZOID:
        if (__builtin_add_overflow(DatumGetTimestamp(value), EPOCH_DAYS * USECS_PER_DAY,
                                   &out->number)) {
            out->number = PG_INT64_MAX; /* the nodes convert only years up to 9999 */
        }
        return true;
    default:
        out->kind = CAIRN_DATUM_TEXT;
        out->text = type == UUIDOID ? DatumGetCString(DirectFunctionCall1(uuid_out, value))
                    : is_enum(type) ? DatumGetCString(DirectFunctionCall1(enum_out, value))
                                    : TextDatumGetCString(value);
        out->text_size = strlen(out->text);
        return true;
    }
}

static bool type_is_time(Oid type)
{
    return type == DATEOID || type == TIMESTAMPOID || type == TIMESTAMPTZOID;
}

/* Returns true if the session's time zone changes its offset so close to the time that local times
 * around it are skipped or repeated. */
static bool is_near_zone_change(TimestampTz time)
{
    const int reach = 2 * SECS_PER_DAY; /* more than any change of offset */
    pg_time_t seconds = timestamptz_to_time_t(time), from = seconds - reach, change;
    long before, after;
    int was_dst, is_dst, found;

    while ((found = pg_next_dst_boundary(&from, &before, &was_dst, &change, &after, &is_dst,
                                         session_timezone)) == 1 &&
           change <= seconds + reach) {
        if (Max(change - seconds, seconds - change) <= labs(after - before) + 1) {
            return true;
        }
        from = change + 1;
    }
    return found < 0;
}

/* Converts a date or timestamp to a constant for a field of another of these types. PostgreSQL
 * converts the less precise operand instead, so the constant must divide the field's values in the
 * same place. Returns false if there may be no such constant. */
static bool time_to_node(Datum value, Oid type, enum cairn_field_type field_type,
                         struct cairn_datum *out)
{
    const int64 days_max = 700000; /* from 2000; no conversion overflows within them */
    int64 days =
        type == DATEOID ? DatumGetDateADT(value) : DatumGetTimestamp(value) / USECS_PER_DAY;

    if (days < -days_max || days > days_max) {
        return false;
    }
    if (field_type == CAIRN_FIELD_TIME) {
        value =
            DirectFunctionCall1(type == DATEOID ? date_timestamptz : timestamp_timestamptz, value);
        return datum_to_node(value, TIMESTAMPTZOID, out);
    }
    if (type == TIMESTAMPTZOID && is_near_zone_change(DatumGetTimestampTz(value))) {
        return false;
    }
    if (type != TIMESTAMPOID) {
        value =
            DirectFunctionCall1(type == DATEOID ? date_timestamp : timestamptz_timestamp, value);
    }
    if (field_type == CAIRN_FIELD_LOCAL_TIME) {
        return datum_to_node(value, TIMESTAMPOID, out);
    }
    datum_to_node(DirectFunctionCall1(timestamp_date, value), DATEOID, out);
    if (DatumGetTimestamp(value) % USECS_PER_DAY != 0) { /* between two dates */
        out->number = out->number * 10 + 5;
        out->scale = 1;
    }
    return true;
}

/* Converts a value that is compared with the field. */
static bool constant_to_node(Datum value, Oid type, const struct cairn_field *field,
                             struct cairn_datum *out)
{
    struct cairn_field own;

    if (translate_field_is_padded(field)) {
        return datum_to_node(DirectFunctionCall1(rtrim1, value), TEXTOID, out);
    }
    return type_is_time(type) && describe_type(type, -1, &own) && own.type != field->type
               ? time_to_node(value, type, field->type, out)
               : datum_to_node(value, type, out);
}

Datum datum_from_node(const struct cairn_datum *datum, Oid type)
{
    char digits[32];

    switch (type) {
    case BOOLOID:
        return BoolGetDatum(datum->number != 0);
    case INT2OID:
        return Int16GetDatum((int16)datum->number);
    case INT4OID:
        return Int32GetDatum((int32)datum->number);
    case INT8OID:
        return Int64GetDatum(datum->number);
    case NUMERICOID:
        snprintf(digits, sizeof digits, INT64_FORMAT "e-%u", (int64)datum->number, datum->scale);
        return DirectFunctionCall3(numeric_in, CStringGetDatum(digits),
                                   ObjectIdGetDatum(InvalidOid), Int32GetDatum(-1));
    case DATEOID:
        return DateADTGetDatum((DateADT)(datum->number - EPOCH_DAYS));
    case TIMESTAMPOID:
    case TIMESTAMPTZOID:
        return TimestampGetDatum(datum->number - EPOCH_DAYS * USECS_PER_DAY);
    case UUIDOID:
        return DirectFunctionCall1(uuid_in,
                                   CStringGetDatum(pnstrdup(datum->text, datum->text_size)));
    default:
        return PointerGetDatum(cstring_to_text_with_len(datum->text, (int)datum->text_size));
    }
}

/* --- Conditions */

static bool add_step(struct translation *translation, enum cairn_step_op op, int field)
{
    if (field < 0 || translation->step_count == CAIRN_QUERY_STEPS_MAX) {
        return false;
    }
    translation->steps[translation->step_count++] = (struct cairn_step){ op, field };
    return true;
}

/* Gives the last step its constants. */
static bool add_constants(struct translation *translation, const Datum *values, const bool *isnull,
                          int count, Oid type)
{
    struct cairn_step *step = &translation->steps[translation->step_count - 1];
    struct cairn_datum *constants;

    if (count > CAIRN_QUERY_CONSTANTS_MAX - translation->constant_count) {
        return false;
    }
    constants = palloc0(sizeof *constants * (count + 1));
    for (int i = 0; i < count; i++) {
        if (!isnull[i] &&
            !constant_to_node(values[i], type, &translation->fields[step->field], &constants[i])) {
            return false;
        }
        translation->text_bytes += constants[i].text_size;
    }
    step->constants = constants;
    step->constant_count = count;
    translation->constant_count += count;
    return translation->text_bytes <= CAIRN_QUERY_TEXT_BYTES_MAX;
}

/* Matches a built-in comparison whose right operand can become a constant for the left one.
 * *right is the type of the right operand. */
static bool match_operator(Oid operator_id, enum cairn_step_op *op, Oid *right)
{
    static const char *const names[] = { "=", "<>", "<", "<=", ">", ">=" }; /* by cairn_step_op */
    struct cairn_field field;
    const char *name;
    Oid left;

    if (!OidIsValid(operator_id) || operator_id >= FirstGenbkiObjectId) {
        return false;
    }
    name = get_opname(operator_id);
    op_input_types(operator_id, &left, right);
    for (*op = CAIRN_STEP_EQ; *op <= CAIRN_STEP_GE; (*op)++) {
        if (strcmp(name, names[*op]) == 0) {
            return (left == ANYENUMOID || describe_type(left, -1, &field)) &&
                   (left == *right || (type_is_time(left) && type_is_time(*right)) ||
                    (segment_type_is_integer(left) && segment_type_is_integer(*right)));
        }
    }
    return false;
}

static bool translate_comparison(struct translation *translation, const OpExpr *expression)
{
    bool is_flipped, isnull;
    enum cairn_step_op op;
    Node *operand, *argument;
    Datum value;
    Oid type;

    if (list_length(expression->args) != 2) {
        return false;
    }
    is_flipped = contain_var_clause(lsecond(expression->args));
    operand = list_nth(expression->args, is_flipped);
    argument = list_nth(expression->args, !is_flipped);
    if (!match_operator(is_flipped ? get_commutator(expression->opno) : expression->opno, &op,
                        &type) ||
        !is_argument(translation, argument) ||
        !add_step(translation, op,
                  translate_field(translation, operand,
                                  op <= CAIRN_STEP_NE ? USE_EQUALITY : USE_ORDER,
                                  expression->inputcollid))) {
        return false;
    }
    if (translation->parent == NULL) {
        return true;
    }
    value = expression_evaluate(argument, translation->parent, &isnull);
    return add_constants(translation, &value, &isnull, 1, type);
}

/* Keeps the values for the last step apart, without the nulls. Those make no row match, because no
 * NOT is above a whole clause. */
static bool set_long_list(struct translation *translation, const Datum *values, const bool *isnull,
                          int count, Oid type)
{
    struct long_list *list = &translation->list;

    list->step = translation->step_count - 1;
    list->values = palloc_extended(sizeof *list->values * (count + 1), MCXT_ALLOC_HUGE);
    for (int i = 0; i < count; i++) {
        if (!isnull[i] &&
            !constant_to_node(values[i], type,
                              &translation->fields[translation->steps[list->step].field],
                              &list->values[list->count++])) {
            return false;
        }
    }
    return true;
}

static bool add_elements(struct translation *translation, const ScalarArrayOpExpr *expression,
                         Oid type)
{
    Node *argument = lsecond(expression->args);
    bool isnull, is_by_value, *nulls;
    Datum array = expression_evaluate(argument, translation->parent, &isnull), *values;
    int16 length;
    char alignment;
    int count;

    if (isnull) { /* the result is null, as with one null element */
        return add_constants(translation, &array, &isnull, 1, type);
    }
    type = ARR_ELEMTYPE(DatumGetArrayTypeP(array));
    get_typlenbyvalalign(type, &length, &is_by_value, &alignment);
    deconstruct_array(DatumGetArrayTypeP(array), type, length, is_by_value, alignment, &values,
                      &nulls, &count);
    return (const Node *)expression == translation->list.clause
               ? set_long_list(translation, values, nulls, count, getBaseType(type))
               : add_constants(translation, values, nulls, count, getBaseType(type));
}

/* `= ANY` is IN, and `<> ALL` is NOT IN. */
static bool translate_list(struct translation *translation, const ScalarArrayOpExpr *expression)
{
    Node *argument = lsecond(expression->args);
    enum cairn_step_op op;
    Oid type;

    return match_operator(expression->opno, &op, &type) &&
           op == (expression->useOr ? CAIRN_STEP_EQ : CAIRN_STEP_NE) &&
           is_argument(translation, argument) &&
           add_step(translation, CAIRN_STEP_IN,
                    translate_field(translation, linitial(expression->args), USE_EQUALITY,
                                    expression->inputcollid)) &&
           (translation->parent == NULL || add_elements(translation, expression, type)) &&
           (expression->useOr || add_step(translation, CAIRN_STEP_NOT, 0));
}

static bool translate_null_test(struct translation *translation, const NullTest *test)
{
    return !test->argisrow &&
           add_step(translation, CAIRN_STEP_IS_NULL,
                    translate_field(translation, (Node *)test->arg, USE_NULLNESS, InvalidOid)) &&
           (test->nulltesttype == IS_NULL || add_step(translation, CAIRN_STEP_NOT, 0));
}

static bool add_comparison(struct translation *translation, enum cairn_step_op op, int field,
                           Datum value, Oid type)
{
    bool isnull = false;

    return add_step(translation, op, field) && add_constants(translation, &value, &isnull, 1, type);
}

/* `b IS TRUE` is `b IS NOT NULL AND b = true`. */
static bool translate_boolean_test(struct translation *translation, const BooleanTest *test)
{
    BoolTestType kind = test->booltesttype;
    int field = translate_field(translation, (Node *)test->arg, USE_EQUALITY, InvalidOid);

    if (!add_step(translation, CAIRN_STEP_IS_NULL, field) ||
        (kind != IS_UNKNOWN && !add_step(translation, CAIRN_STEP_NOT, 0))) {
        return false;
    }
    return kind == IS_UNKNOWN || kind == IS_NOT_UNKNOWN ||
           (add_comparison(translation, CAIRN_STEP_EQ, field,
                           BoolGetDatum(kind == IS_TRUE || kind == IS_NOT_TRUE), BOOLOID) &&
            add_step(translation, CAIRN_STEP_AND, 0) &&
            (kind == IS_TRUE || kind == IS_FALSE || add_step(translation, CAIRN_STEP_NOT, 0)));
}

/* `t LIKE 'ab%'` is `t >= 'ab' AND t < 'ac'` by bytes, under any deterministic collation. */
static bool translate_like(struct translation *translation, const OpExpr *expression)
{
    const Const *pattern = lsecond(expression->args);
    char *prefix;
    size_t size;
    int field;

    if (!IsA(pattern, Const) || pattern->constisnull) {
        return false;
    }
    prefix = TextDatumGetCString(pattern->constvalue);
    size = strcspn(prefix, "%_\\");
    if (size == 0 || strcmp(prefix + size, "%") != 0) {
        return false;
    }
    prefix[size] = '\0';
    field = translate_field(translation, linitial(expression->args), USE_EQUALITY,
                            expression->inputcollid);
    if (!add_comparison(translation, CAIRN_STEP_GE, field, CStringGetTextDatum(prefix), TEXTOID)) {
        return false;
    }
    prefix[size - 1] = (char)((uint8)prefix[size - 1] + 1); /* UTF-8 has no byte 0xff */
    return add_comparison(translation, CAIRN_STEP_LT, field, CStringGetTextDatum(prefix),
                          TEXTOID) &&
           add_step(translation, CAIRN_STEP_AND, 0);
}

static bool translate_operator(struct translation *translation, const OpExpr *expression)
{
    switch (get_opcode(expression->opno)) {
    case F_TEXTLIKE:
        return translate_like(translation, expression);
    case F_TEXTNLIKE:
        return translate_like(translation, expression) && add_step(translation, CAIRN_STEP_NOT, 0);
    default:
        return translate_comparison(translation, expression);
    }
}

static bool translate_node(struct translation *translation, Node *node);

static bool translate_logic(struct translation *translation, const BoolExpr *expression)
{
    ListCell *cell;

    foreach (cell, expression->args) {
        if (!translate_node(translation, lfirst(cell)) ||
            (foreach_current_index(cell) > 0 &&
             !add_step(translation, expression->boolop == AND_EXPR ? CAIRN_STEP_AND : CAIRN_STEP_OR,
                       0))) {
            return false;
        }
    }
    return expression->boolop != NOT_EXPR || add_step(translation, CAIRN_STEP_NOT, 0);
}

static bool translate_test(struct translation *translation, Node *node)
{
    switch (nodeTag(node)) {
    case T_OpExpr:
        return translate_operator(translation, (OpExpr *)node);
    case T_ScalarArrayOpExpr:
        return translate_list(translation, (ScalarArrayOpExpr *)node);
    case T_NullTest:
        return translate_null_test(translation, (NullTest *)node);
    case T_BooleanTest:
        return translate_boolean_test(translation, (BooleanTest *)node);
    default: /* a boolean column */
        return add_comparison(translation, CAIRN_STEP_EQ,
                              translate_field(translation, node, USE_EQUALITY, InvalidOid),
                              BoolGetDatum(true), BOOLOID);
    }
}

static Node *replace_column(Node *node, void *value)
{
    return node != NULL && IsA(node, Var) ? value
                                          : expression_tree_mutator(node, replace_column, value);
}

/* Translates a test of a column with the option `missing`. The nodes take an absent member for null,
 * so the test becomes `test OR absent` if it holds for that value, and `test AND NOT absent` if it
 * does not. If it is null for that value, it is null for null too. A field of type JSON is null only
 * if its member is absent. */
static bool translate_with_missing(struct translation *translation, Node *test, const Var *var)
{
    struct column *column = table_column(translation->table, var->varattno);
    struct cairn_field member = { .path = column->field, .type = CAIRN_FIELD_JSON };
    bool is_translated, holds = false, isnull = false;

    translation->handles_absent = true;
    is_translated = translate_test(translation, test);
    translation->handles_absent = false;
    if (is_translated && translation->parent != NULL) {
        Const *value = makeNullConst(var->vartype, var->vartypmod, var->varcollid);

        value->constvalue = column_default_absent(translation->table, column, &value->constisnull);
        holds = DatumGetBool(
            expression_evaluate(replace_column(test, value), translation->parent, &isnull));
    }
    if (!is_translated || isnull) {
        return is_translated;
    }
    if (holds && test == translation->list.clause) {
        return false; /* a row without the member would match every part of the list */
    }
    return add_step(translation, CAIRN_STEP_IS_NULL, add_field(translation, &member)) &&
           (holds || add_step(translation, CAIRN_STEP_NOT, 0)) &&
           add_step(translation, holds ? CAIRN_STEP_OR : CAIRN_STEP_AND, 0);
}

/* Returns the comparison of one pair of a row comparison, with another operator of its family. */
static Expr *compare_pair(const RowCompareExpr *row, int at, int strategy)
{
    Oid left, right;
    OpExpr *test;

    op_input_types(list_nth_oid(row->opnos, at), &left, &right);
    test = (OpExpr *)make_opclause(
        get_opfamily_member(list_nth_oid(row->opfamilies, at), left, right, (int16)strategy),
        BOOLOID, false, list_nth(row->largs, at), list_nth(row->rargs, at), InvalidOid,
        list_nth_oid(row->inputcollids, at));
    test->opfuncid = get_opcode(test->opno);
    return (Expr *)test;
}

/* `(a, b) < (1, 2)` is `a <= 1 AND (a < 1 OR b < 2)`, in which an index on `a` finds its bound. */
static bool translate_rows(struct translation *translation, const RowCompareExpr *row)
{
    int at = list_length(row->opnos) - 1;
    int strategy = get_op_opfamily_strategy(llast_oid(row->opnos), llast_oid(row->opfamilies));
    bool is_less = strategy < BTEqualStrategyNumber;
    Expr *test = compare_pair(row, at, strategy);

    while (at-- > 0) {
        Expr *strict =
            compare_pair(row, at, is_less ? BTLessStrategyNumber : BTGreaterStrategyNumber);
        Expr *bound = compare_pair(
            row, at, is_less ? BTLessEqualStrategyNumber : BTGreaterEqualStrategyNumber);

        test = make_andclause(list_make2(bound, make_orclause(list_make2(strict, test))));
    }
    return translate_node(translation, (Node *)test);
}

static bool translate_node(struct translation *translation, Node *node)
{
    const struct column *column;
    List *vars;

    check_stack_depth();
    if (IsA(node, BoolExpr)) {
        return translate_logic(translation, (BoolExpr *)node);
    }
    if (IsA(node, RowCompareExpr)) {
        return translate_rows(translation, (RowCompareExpr *)node);
    }
    vars = pull_vars_of_level(node, 0);
    column = list_length(vars) == 1 ? match_column(translation, linitial(vars)) : NULL;
    return column != NULL && column->role == ROLE_FIELD && column->missing != NULL
               ? translate_with_missing(translation, node, linitial(vars))
               : translate_test(translation, node);
}

struct translation_mark translation_mark(const struct translation *translation)
{
    return (struct translation_mark){ translation->field_count, translation->step_count,
                                      translation->constant_count, translation->text_bytes };
}

void translation_rewind(struct translation *translation, struct translation_mark mark)
{
    translation->field_count = mark.field_count;
    translation->step_count = mark.step_count;
    translation->constant_count = mark.constant_count;
    translation->text_bytes = mark.text_bytes;
    if (translation->list.step >= mark.step_count) {
        translation->list.values = NULL;
    }
}

/* Joins the steps since `mark` to the earlier ones, or removes them. */
static bool end_clause(struct translation *translation, struct translation_mark mark,
                       bool is_translated)
{
    if (is_translated && (mark.step_count == 0 || add_step(translation, CAIRN_STEP_AND, 0))) {
        return true;
    }
    translation_rewind(translation, mark);
    return false;
}

bool translate_clause(struct translation *translation, Node *clause)
{
    struct translation_mark mark = translation_mark(translation);

    return end_clause(translation, mark, translate_node(translation, clause));
}

bool translate_position(struct translation *translation, const struct cairn_sort *sort,
                        enum cairn_step_op op, Datum value, Oid type)
{
    struct translation_mark mark = translation_mark(translation);
    bool has_nulls = sort->nulls_first == (op == CAIRN_STEP_LE);
    int field = (int)sort->field;

    if (sort->descending) {
        op = op == CAIRN_STEP_LE   ? CAIRN_STEP_GE
             : op == CAIRN_STEP_GE ? CAIRN_STEP_LE
                                   : CAIRN_STEP_LT;
    }
    return end_clause(translation, mark,
                      add_comparison(translation, op, field, value, getBaseType(type)) &&
                          (!has_nulls || (add_step(translation, CAIRN_STEP_IS_NULL, field) &&
                                          add_step(translation, CAIRN_STEP_OR, 0))));
}
