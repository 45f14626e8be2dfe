#include "pgext/history/history_args.h"
#include "pgext/history/as_of.h"
#include "pgext/compat.h"
#include "pgext/function.h"
#include "pgext/row/segment.h"
#include "pgext/row/text.h"

#include "access/relation.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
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

uint64 history_time(struct connection *connection, FunctionCallInfo fcinfo, int index)
{
    return PG_ARGISNULL(index) ? 0 : as_of_resolve(connection, history_text(fcinfo, index));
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
