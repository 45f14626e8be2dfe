#include "pgext/history/history_args.h"
#include "pgext/table/past_point.h"
#include "pgext/compat.h"
#include "pgext/cluster/function.h"
#include "pgext/row/segment.h"
#include "pgext/row/text.h"
#include "pgext/publish/publish.h"
#include "pgext/publish/published.h"

#include "access/relation.h"
#include "catalog/pg_type.h"
#include "executor/executor.h"
#include "parser/parse_coerce.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/jsonb.h"
#include "utils/lsyscache.h"
#include "utils/timestamp.h"
#include "utils/typcache.h"
#include "miscadmin.h"

char *history_text(FunctionCallInfo fcinfo, int index)
{
    return PG_ARGISNULL(index) ? NULL : text_to_cstring(PG_GETARG_TEXT_PP(index));
}

char *history_required(FunctionCallInfo fcinfo, int index, const char *name)
{
    if (PG_ARGISNULL(index)) {
        ereport(ERROR, (errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED),
                        errmsg("argument \"%s\" must not be null", name)));
    }
    return history_text(fcinfo, index);
}

const char *history_to_cluster(const char *text)
{
    int size;

    if (text == NULL) {
        return NULL;
    }
    text = text_to_cluster(text, (int)strlen(text), &size);
    return pnstrdup(text, size);
}

static char *text_of(Datum value, Oid type)
{
    Oid output;
    bool is_varlena;

    getTypeOutputInfo(type, &output, &is_varlena);
    return OidOutputFunctionCall(output, value);
}

/* A month has 30 days. */
static char *age_of(const Interval *interval, const char *name)
{
    double days = (double)interval->month * DAYS_PER_MONTH + interval->day;
    double us = days * USECS_PER_DAY + (double)interval->time;

    if (us < 0 || us >= (double)PG_INT64_MAX) {
        ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                        errmsg("\"%s\" must not be a negative or infinite interval", name),
                        errhint("An interval means that long ago.")));
    }
    return psprintf("%.0fms", us / 1000);
}

char *history_point(FunctionCallInfo fcinfo, int index, const char *name)
{
    Oid type = get_fn_expr_argtype(fcinfo->flinfo, index);
    Datum value = PG_GETARG_DATUM(index);

    if (PG_ARGISNULL(index)) {
        return NULL;
    }
    type = OidIsValid(type) ? getBaseType(type) : TEXTOID;
    switch (type) {
    case INTERVALOID:
        return age_of(DatumGetIntervalP(value), name);
    case TIMESTAMPTZOID:
        return past_point_format(DatumGetTimestampTz(value));
    case TIMESTAMPOID:
        return past_point_format(
            DatumGetTimestampTz(DirectFunctionCall1(timestamp_timestamptz, value)));
    case DATEOID:
        return past_point_format(DatumGetTimestampTz(DirectFunctionCall1(date_timestamptz, value)));
    default:
        break;
    }
    if (type != UNKNOWNOID && TypeCategory(type) != TYPCATEGORY_STRING) {
        ereport(ERROR,
                (errcode(ERRCODE_DATATYPE_MISMATCH),
                 errmsg("argument \"%s\" cannot have the type %s", name, format_type_be(type)),
                 errhint("Pass a timestamp, a date, an interval, or a text such as '10m'.")));
    }
    return text_of(value, type);
}

char *history_required_point(FunctionCallInfo fcinfo, int index, const char *name)
{
    return PG_ARGISNULL(index) ? history_required(fcinfo, index, name)
                               : history_point(fcinfo, index, name);
}

Oid history_table_of_type(FunctionCallInfo fcinfo)
{
    Oid type = get_fn_expr_argtype(fcinfo->flinfo, 0);
    Oid relid = OidIsValid(type) ? get_typ_typrelid(type) : InvalidOid;

    if (!OidIsValid(relid)) {
        ereport(ERROR, (errcode(ERRCODE_WRONG_OBJECT_TYPE),
                        errmsg("the first argument must have the row type of a Cairn table"),
                        errhint("Write NULL::users for the table \"users\".")));
    }
    return relid;
}

void history_table_open(Oid relid, const char *prefix, struct history_table *out)
{
    Relation relation = function_open_table(relid);
    struct table *table = table_describe(relation);

    if (table->file_options != NULL) {
        ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                        errmsg("the rows of foreign table \"%s\" are lines of files, which have no "
                               "history of their own",
                               table->name),
                        errhint("Use cairn.as_of, or a table with format 'raw' and the same "
                                "prefix.")));
    }
    if (table->is_owned && publish_state_of(table) == PUBLISH_ABSENT) {
        published_refuse_absent(table->name, published_key(table->prefix, table->name));
    }
    *out = (struct history_table){
        .table = table,
        .connection = connection_get(table->server_id, GetUserId()),
        .slot = MakeSingleTupleTableSlot(CreateTupleDescCopy(RelationGetDescr(relation)),
                                         &TTSOpsVirtual),
        .oddities = { .context = CurrentMemoryContext },
    };
    relation_close(relation, NoLock);
    connection_keep_open(out->connection);
    initStringInfo(&out->prefix);
    appendBinaryStringInfo(&out->prefix, table->prefix, table->prefix_size);
    appendStringInfoString(&out->prefix, prefix != NULL ? history_to_cluster(prefix) : "");
}

static void refuse_row_key(const struct table *table)
{
    ereport(ERROR,
            (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
             errmsg("\"row_key\" must have one value for each key column of foreign table \"%s\"",
                    table->name),
             errhint("Pass the value of the only key column, a ROW(...) of the key columns in "
                     "their order, or the column \"key\" of cairn_log().")));
}

/* Returns the text of key column number `column`, which is named `name`, or NULL for a null. */
static char *key_column_text(const struct table *table, Datum key, Oid type, int column,
                             const char *name)
{
    if (type == JSONBOID) {
        Jsonb *object = DatumGetJsonbP(key);
        JsonbValue room, *member = NULL;

        if (JB_ROOT_IS_OBJECT(object) && (int)JB_ROOT_COUNT(object) == table->key_count) {
            member = getKeyJsonValueFromContainer(&object->root, name, (int)strlen(name), &room);
        }
        if (member == NULL) {
            refuse_row_key(table);
        }
        if (member->type == jbvString) {
            return pnstrdup(member->val.string.val, member->val.string.len);
        }
        return member->type == jbvNull ? NULL
                                       : JsonbToCString(NULL, &JsonbValueToJsonb(member)->root, 0);
    }
    if (type_is_rowtype(type)) {
        HeapTupleHeader row = DatumGetHeapTupleHeader(key);
        TupleDesc fields = lookup_rowtype_tupdesc_copy(HeapTupleHeaderGetTypeId(row),
                                                       HeapTupleHeaderGetTypMod(row));
        bool is_null;

        if (fields->natts != table->key_count) {
            refuse_row_key(table);
        }
        key = GetAttributeByNum(row, (AttrNumber)(column + 1), &is_null);
        return is_null ? NULL : text_of(key, TupleDescAttr(fields, column)->atttypid);
    }
    if (table->key_count != 1) {
        refuse_row_key(table);
    }
    return text_of(key, type);
}

void history_table_key(struct history_table *table, FunctionCallInfo fcinfo, int index,
                       StringInfo out)
{
    TupleTableSlot *slot = table->slot;
    Oid type = getBaseType(get_fn_expr_argtype(fcinfo->flinfo, index));

    if (PG_ARGISNULL(index)) {
        history_required(fcinfo, index, "row_key");
    }
    ExecStoreAllNullTuple(slot);
    for (int i = 0; i < table->table->key_count; i++) {
        int at = table->table->key_attnums[i] - 1;
        Form_pg_attribute column = TupleDescAttr(slot->tts_tupleDescriptor, at);
        char *text = key_column_text(table->table, PG_GETARG_DATUM(index), type, i,
                                     NameStr(column->attname));
        Oid input, parameter;

        getTypeInputInfo(column->atttypid, &input, &parameter);
        slot->tts_values[at] = OidInputFunctionCall(input, text, parameter, column->atttypmod);
        slot->tts_isnull[at] = text == NULL;
    }
    initStringInfo(out);
    row_key(table->table, slot, out);
}

void history_table_check(const struct history_table *table, const char *author)
{
    int base_size = table->table->prefix_size;
    struct cairn_selection selection = { .base = pnstrdup(table->prefix.data, base_size),
                                         .text = table->prefix.data + base_size,
                                         .by = author,
                                         .is_past = true };
    char warning[CAIRN_WARNING_BYTES];

    /* The full check also looks at keys under the table's prefix that are not its rows. */
    if (compat_server_aclcheck(table->table->server_id, GetUserId(), ACL_USAGE) == ACLCHECK_OK) {
        connection_check_selection(table->connection, &selection);
    } else if (cairn_selection_warning(NULL, &selection, warning)) {
        ereport(WARNING, (errmsg("%s", warning)));
    }
}

bool history_table_store(struct history_table *table, const void *key, size_t key_size,
                         const struct cairn_meta *meta, const void *value)
{
    static const struct key_filter no_filter;
    struct stored_row row = { .key = key,
                              .key_size = (int)key_size,
                              .value = value,
                              .value_size = value != NULL ? (int)meta->size : 0,
                              .size = meta->size,
                              .meta = meta };

    return (meta->attributes.flags & CAIRN_FLAG_DIRECTORY) == 0 &&
           row_store(table->table, &row, NULL, &no_filter, table->slot, &table->oddities);
}

Datum history_show(const void *bytes, size_t size)
{
    const char *problem = NULL, *text;
    int text_size = 0;

    text = size > 0 ? text_from_cluster(bytes, (int)size, &text_size, &problem) : "";
    return text != NULL ? PointerGetDatum(cstring_to_text_with_len(text, text_size))
                        : CStringGetTextDatum(key_quote(bytes, (int)size));
}

Datum history_show_name(const char *name, bool *is_null)
{
    *is_null = name == NULL || name[0] == '\0';
    return *is_null ? (Datum)0 : history_show(name, strlen(name));
}

Datum history_show_commit(struct cairn_commit commit)
{
    char text[CAIRN_COMMIT_ID_BYTES];

    cairn_commit_format(commit, text);
    return CStringGetTextDatum(text);
}
