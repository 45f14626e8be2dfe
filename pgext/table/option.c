/* option.c: the options of servers, tables and columns, and what a foreign table means by them.
 *
 * The validator refuses unknown options with the list of those that are valid for the object, and
 * the nearest one. What only the columns together can tell (a key is missing, a type does not fit)
 * is checked when the table is first used: a validator does not see a table's columns. */
#include "pgext/cairn_fdw.h"
#include "pgext/table/option.h"
#include "pgext/table/past_point.h"
#include "pgext/row/dump_loss.h"
#include "pgext/table/file_option.h"
#include "pgext/row/segment.h"
#include "pgext/row/text.h"
#include "pgext/table/owned.h"
#include "pgext/table/catalog.h"
#include "pgext/table/view_option.h"

#include "access/htup_details.h"
#include "access/reloptions.h"
#include "catalog/pg_attribute.h"
#include "catalog/pg_foreign_data_wrapper.h"
#include "catalog/pg_foreign_server.h"
#include "catalog/pg_foreign_table.h"
#include "catalog/pg_type.h"
#include "catalog/pg_user_mapping.h"
#include "commands/defrem.h"
#include "common/string.h"
#include "foreign/foreign.h"
#include "miscadmin.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"
#include "utils/varlena.h"

enum { TIMEOUT_MS_DEFAULT = 5000, COMMIT_TIMEOUT_MS_DEFAULT = 10000, TIMEOUT_MS_MAX = 3600 * 1000 };
enum { WRITE_BYTES_MAX_DEFAULT = 256 << 20 };

struct option_name {
    const char *name;
    Oid catalog;
};

static const struct option_name option_names[] = {
    { "endpoints", ForeignServerRelationId },
    { "tls_ca", ForeignServerRelationId },
    { "tls_cert", ForeignServerRelationId },
    { "tls_key", ForeignServerRelationId },
    { "token", UserMappingRelationId },
    { "token_file", UserMappingRelationId },
    { "tls_cert", UserMappingRelationId },
    { "tls_key", UserMappingRelationId },
    { "timeout", ForeignServerRelationId },
    { "command_timeout", ForeignServerRelationId },
    { "commit_timeout", ForeignServerRelationId },
    { "fetch_size", ForeignServerRelationId },
    { "updatable", ForeignServerRelationId },
    { "keep_connections", ForeignServerRelationId },
    { "write_bytes_max", ForeignServerRelationId },
    { "on_invalid", ForeignServerRelationId },
    { "on_read_only", ForeignServerRelationId },
    { "owns", ForeignServerRelationId },
    { "joined", ForeignServerRelationId },
    { "prefix", ForeignTableRelationId },
    { "format", ForeignTableRelationId },
    { "updatable", ForeignTableRelationId },
    { "fetch_size", ForeignTableRelationId },
    { "on_invalid", ForeignTableRelationId },
    { "on_read_only", ForeignTableRelationId },
    { "rows", ForeignTableRelationId },
    { "exclude", ForeignTableRelationId },
    { "as_of", ForeignTableRelationId },
    { "keep_fields", ForeignTableRelationId },
    { "dropped_fields", ForeignTableRelationId },
    { "unique_fields", ForeignTableRelationId },
    { "unrecorded_drops", ForeignTableRelationId },
    { "published", ForeignTableRelationId },
    { "owned", ForeignTableRelationId },
    { "pattern", ForeignTableRelationId },
    { "encoding", ForeignTableRelationId },
    { "header", ForeignTableRelationId },
    { "delimiter", ForeignTableRelationId },
    { "quote", ForeignTableRelationId },
    { "escape", ForeignTableRelationId },
    { "null", ForeignTableRelationId },
    { "include_hidden", ForeignTableRelationId },
    { "fallback_encoding", ForeignTableRelationId },
    { "skip_lines", ForeignTableRelationId },
    { "comment", ForeignTableRelationId },
    { "decimal_separator", ForeignTableRelationId },
    { "leading_zeros", ForeignTableRelationId },
    { "date_order", ForeignTableRelationId },
    { "time_zone", ForeignTableRelationId },
    { "trailing_delimiter", ForeignTableRelationId },
    { "role", AttributeRelationId },
    { "key", AttributeRelationId },
    { "field", AttributeRelationId },
    { "missing", AttributeRelationId },
    { "required", AttributeRelationId },
    { "retyped", AttributeRelationId },
    { "time_zone", AttributeRelationId },
    { "force_null", AttributeRelationId },
    { "force_not_null", AttributeRelationId },
};

/* Server options that have no effect. They are valid because catalogs and dumps have them. */
static const struct {
    const char *name;
    const char *value;    /* the one that describes what the wrapper does */
    const char *behavior; /* the same as a sentence */
} ignored_options[] = {
    { "isolation", "strict", "Reads always have the transaction's isolation level." },
    { "row_locks", "cluster",
      "Rows are always locked in the cluster, so this PostgreSQL server must reach every node." },
};

static const struct {
    const char *name;
    enum column_role role;
} role_names[] = {
    { "key", ROLE_KEY },
    { "value", ROLE_VALUE },
    { "field", ROLE_FIELD },
    { "document", ROLE_DOCUMENT },
    { "version", ROLE_VERSION },
    { "modified_at", ROLE_MODIFIED_AT },
    { "expires_at", ROLE_EXPIRES_AT },
    { "size", ROLE_SIZE },
    { "type", ROLE_TYPE },
};

PG_FUNCTION_INFO_V1(cairn_fdw_validator);

static bool accept_ignored(DefElem *option);
static void validate_value(DefElem *option);
static void warn_of_value(DefElem *option);
static void refuse_name(const char *name, Oid catalog) pg_attribute_noreturn();
static int parse_timeout(const char *name, const char *value);
static int parse_bounded(const char *name, const char *value, int max);
static int64 parse_bytes(const char *name, const char *value);
static double parse_rows(const char *value);
static enum on_invalid parse_on_invalid(const char *value);
static bool parse_on_read_only(const char *value);
static enum table_format parse_format(const char *value);
static enum column_role parse_role(const char *value);
static void describe_column(struct table *table, Form_pg_attribute attribute, const List *options,
                            int *key_orders);
static void describe_keys(struct table *table, const int *key_orders);
static void check_column_type(const struct table *table, const struct column *column);
static void check_fields(const struct table *table);
static List *parse_patterns(const char *value);
static void describe_values(struct table *table, TupleDesc desc);

Datum cairn_fdw_validator(PG_FUNCTION_ARGS)
{
    List *options = untransformRelOptions(PG_GETARG_DATUM(0));
    Oid catalog = PG_GETARG_OID(1);
    ListCell *cell;

    foreach (cell, options) {
        DefElem *option = lfirst_node(DefElem, cell);
        bool is_known = false;

        if (catalog == ForeignServerRelationId && accept_ignored(option)) {
            continue;
        }
        for (size_t i = 0; i < lengthof(option_names); i++) {
            is_known |= option_names[i].catalog == catalog &&
                        strcmp(option_names[i].name, option->defname) == 0;
        }
        if (!is_known) {
            refuse_name(option->defname, catalog);
        }
        validate_value(option);
        warn_of_value(option);
    }
    if (catalog == ForeignTableRelationId) {
        (void)file_options_parse(options);
    } else if (catalog == ForeignServerRelationId) {
        owned_validate_server(options);
    }
    PG_RETURN_VOID();
}

/* Returns true for one of ignored_options, and warns if its value asks for other behavior. */
static bool accept_ignored(DefElem *option)
{
    const char *name = option->defname, *value = defGetString(option);

    for (size_t i = 0; i < lengthof(ignored_options); i++) {
        if (strcmp(ignored_options[i].name, name) != 0) {
            continue;
        }
        if (strcmp(ignored_options[i].value, value) != 0) {
            ereport(WARNING, (errmsg("option \"%s\" is obsolete and is ignored", name),
                              errdetail("%s", ignored_options[i].behavior),
                              errhint("Remove it with ALTER SERVER ... OPTIONS (DROP %s).", name)));
        }
        return true;
    }
    return false;
}

static void refuse_name(const char *name, Oid catalog)
{
    StringInfoData valid;
    const char *nearest = NULL;
    int nearest_distance = 4; /* farther ones are no typing errors */

    initStringInfo(&valid);
    for (size_t i = 0; i < lengthof(option_names); i++) {
        const char *candidate = option_names[i].name;
        int distance;

        if (option_names[i].catalog != catalog) {
            continue;
        }
        appendStringInfo(&valid, "%s%s", valid.len > 0 ? ", " : "", candidate);
        if (strlen(name) > 200) {
            continue; /* the distance function's limit is 255 */
        }
        distance = varstr_levenshtein_less_equal(name, strlen(name), candidate, strlen(candidate),
                                                 1, 1, 1, nearest_distance, true);
        if (distance < nearest_distance) {
            nearest_distance = distance;
            nearest = candidate;
        }
    }
    ereport(ERROR, (errcode(ERRCODE_FDW_INVALID_OPTION_NAME), errmsg("invalid option \"%s\"", name),
                    nearest != NULL
                        ? errhint("Perhaps you meant \"%s\". Valid options in this context are: %s",
                                  nearest, valid.data)
                    : valid.len > 0 ? errhint("Valid options in this context are: %s", valid.data)
                                    : errhint("There are no valid options in this context.")));
}

/* The server reads these files with its own rights. */
static void validate_file(const char *name, const char *value)
{
    if (!superuser()) {
        ereport(ERROR, (errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
                        errmsg("only superusers may set option \"%s\"", name)));
    }
    if (value[0] != '/') {
        ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                        errmsg("invalid value for option \"%s\": \"%s\"", name, value),
                        errhint("Specify the absolute path of a file that the PostgreSQL server "
                                "can read.")));
    }
}

static bool is_plain_number(const char *value)
{
    return value[strspn(value, "0123456789 \t\r\n")] == '\0';
}

/* Warns of a valid value that probably does not mean what its author thinks. */
static void warn_of_value(DefElem *option)
{
    const char *name = option->defname, *value = defGetString(option), *warning = NULL;
    char text[CAIRN_WARNING_BYTES];
    uint64_t ms;

    if (pg_str_endswith(name, "timeout")) {
        cairn_duration_parse(value, 1, &ms, &warning);
    } else if (strcmp(name, "write_bytes_max") == 0 && is_plain_number(value)) {
        warning = "a number without a unit is in kilobytes here; add kB or MB";
    } else if (strcmp(name, "prefix") == 0 &&
               cairn_selection_warning(NULL, &(struct cairn_selection){ .text = value }, text)) {
        ereport(WARNING, (errmsg("%s", text)));
    }
    if (warning != NULL) {
        ereport(WARNING, (errmsg("option \"%s\" is \"%s\": %s", name, value, warning)));
    }
}

static void validate_value(DefElem *option)
{
    const char *name = option->defname, *value = defGetString(option);

    if (strncmp(name, "tls_", 4) == 0 || strcmp(name, "token_file") == 0) {
        validate_file(name, value);
    } else if (strcmp(name, "endpoints") == 0) {
        struct cairn_options options = { .endpoints = value, .program = "cairn_fdw" };
        struct cairn *handle;
        char text[256] = "";

        if (cairn_open(&options, &handle, text) < 0) {
            ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                            errmsg("invalid value for option \"endpoints\": \"%s\"", value),
                            text[0] ? errdetail("%s", text) : 0,
                            errhint("Specify a comma-separated list of HOST:PORT addresses.")));
        }
        cairn_close(handle);
    } else if (strcmp(name, "timeout") == 0 || strcmp(name, "command_timeout") == 0 ||
               strcmp(name, "commit_timeout") == 0) {
        parse_timeout(name, value);
    } else if (strcmp(name, "fetch_size") == 0) {
        parse_bounded(name, value, FETCH_SIZE_MAX);
    } else if (strcmp(name, "write_bytes_max") == 0) {
        parse_bytes(name, value);
    } else if (strcmp(name, "updatable") == 0 || strcmp(name, "keep_connections") == 0 ||
               strcmp(name, "keep_fields") == 0 || strncmp(name, "force_", 6) == 0 ||
               strcmp(name, "required") == 0 || strcmp(name, "retyped") == 0 ||
               strcmp(name, "unrecorded_drops") == 0) {
        (void)defGetBoolean(option);
    } else if (strcmp(name, "dropped_fields") == 0) {
        (void)option_dropped_fields(list_make1(option));
    } else if (strcmp(name, "time_zone") == 0) {
        (void)date_style_parse(option, &(struct date_style){ 0 });
    } else if (strcmp(name, "on_invalid") == 0) {
        parse_on_invalid(value);
    } else if (strcmp(name, "on_read_only") == 0) {
        parse_on_read_only(value);
    } else if (strcmp(name, "as_of") == 0) {
        past_point_validate(value);
    } else if (strcmp(name, "rows") == 0) {
        parse_rows(value);
    } else if (strcmp(name, "exclude") == 0) {
        parse_patterns(value);
    } else if (strcmp(name, "format") == 0) {
        parse_format(value);
    } else if (strcmp(name, "role") == 0) {
        parse_role(value);
    } else if (strcmp(name, "key") == 0) {
        parse_bounded(name, value, 32);
    } else if (strcmp(name, "field") == 0 && value[0] == '\0') {
        ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                        errmsg("option \"field\" must not be empty")));
    } else if (strcmp(name, "prefix") == 0 && strlen(value) >= CAIRN_KEY_BYTES_MAX) {
        ereport(ERROR,
                (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                 errmsg("option \"prefix\" is longer than %d bytes", CAIRN_KEY_BYTES_MAX - 1)));
    }
}

/* PostgreSQL's own spellings, such as '1e3' and '500us', come first: catalogs may have them. */
static int parse_timeout(const char *name, const char *value)
{
    const char *warning;
    uint64_t ms = 0;
    int number;

    if (parse_int(value, &number, GUC_UNIT_MS, NULL)) {
        ms = Max(number, 0);
    } else {
        cairn_duration_parse(value, 1, &ms, &warning);
    }
    if (ms < 1 || ms > TIMEOUT_MS_MAX) {
        ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                        errmsg("invalid value for option \"%s\": \"%s\"", name, value),
                        errhint("Specify a time from 1ms to 1h, such as '500ms' or '5s'. A number "
                                "without a unit is in milliseconds.")));
    }
    return (int)ms;
}

static int parse_bounded(const char *name, const char *value, int max)
{
    int number;

    if (!parse_int(value, &number, 0, NULL) || number < 1 || number > max) {
        ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                        errmsg("invalid value for option \"%s\": \"%s\"", name, value),
                        errhint("Specify an integer from 1 to %d.", max)));
    }
    return number;
}

static int64 parse_bytes(const char *name, const char *value)
{
    uint64_t bytes = 0;
    int kilobytes;

    if (parse_int(value, &kilobytes, GUC_UNIT_KB, NULL)) {
        bytes = (uint64_t)Max(kilobytes, 0) * 1024;
    } else if (!is_plain_number(value)) {
        cairn_size_parse(value, &bytes);
    }
    if (bytes < 64 * 1024 || bytes / 1024 > INT_MAX) {
        ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                        errmsg("invalid value for option \"%s\": \"%s\"", name, value),
                        errhint("Specify a size of at least '64kB', such as '256MB'.")));
    }
    return (int64)bytes;
}

static double parse_rows(const char *value)
{
    double rows;

    if (!parse_real(value, &rows, 0, NULL) || !(rows >= 0 && rows <= 1e15)) {
        ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                        errmsg("invalid value for option \"rows\": \"%s\"", value),
                        errhint("Specify the number of rows that the planner should expect, such "
                                "as '1000000'.")));
    }
    return rows;
}

/* Splits the option `exclude` at its spaces. */
static List *parse_patterns(const char *value)
{
    List *patterns = NIL;
    char *rest;
    int size;

    value = text_to_cluster(value, strlen(value), &size);
    rest = pnstrdup(value, size);
    for (char *pattern; (pattern = strsep(&rest, " ")) != NULL;) {
        if (strchr(pattern, '/') != NULL) {
            ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                            errmsg("invalid value for option \"exclude\": a pattern contains a "
                                   "slash"),
                            errhint("Specify patterns for the names of files or directories, "
                                    "separated by spaces, such as '.* *~'.")));
        }
        if (pattern[0] != '\0') {
            patterns = lappend(patterns, pattern);
        }
    }
    return patterns;
}

static enum on_invalid parse_on_invalid(const char *value)
{
    static const struct {
        const char *name;
        enum on_invalid meaning;
    } names[] = {
        { "null", INVALID_IS_NULL },
        { "skip", INVALID_IS_SKIPPED },
        { "error", INVALID_IS_ERROR },
    };

    for (size_t i = 0; i < lengthof(names); i++) {
        if (strcmp(names[i].name, value) == 0) {
            return names[i].meaning;
        }
    }
    ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                    errmsg("invalid value for option \"on_invalid\": \"%s\"", value),
                    errhint("Valid values are \"null\", \"skip\" and \"error\".")));
}

/* Is it ignored? */
static bool parse_on_read_only(const char *value)
{
    if (strcmp(value, "error") != 0 && strcmp(value, "ignore") != 0) {
        ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                        errmsg("invalid value for option \"on_read_only\": \"%s\"", value),
                        errhint("Valid values are \"error\" and \"ignore\".")));
    }
    return value[0] == 'i';
}

static enum table_format parse_format(const char *value)
{
    if (strcmp(value, "raw") != 0 && strcmp(value, "json") != 0 && !file_format_exists(value)) {
        ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                        errmsg("invalid value for option \"format\": \"%s\"", value),
                        errhint("Valid values are \"raw\", \"json\", \"csv\", \"jsonl\" and "
                                "\"lines\".")));
    }
    return strcmp(value, "json") == 0 ? FORMAT_JSON : FORMAT_RAW;
}

static enum column_role parse_role(const char *value)
{
    /* These two are not in role_names, because a raw table must not recognize them by name. */
    if (strcmp(value, "path") == 0 || strcmp(value, "line") == 0) {
        return value[0] == 'p' ? ROLE_KEY : ROLE_LINE;
    }
    for (size_t i = 0; i < lengthof(role_names); i++) {
        if (strcmp(role_names[i].name, value) == 0) {
            return role_names[i].role;
        }
    }
    ereport(
        ERROR,
        (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
         errmsg("invalid value for option \"role\": \"%s\"", value),
         errhint("Valid values are key, value, field, document, version, modified_at, expires_at, "
                 "size, type, path, line.")));
}

void server_options_get(Oid server_id, struct server_options *out)
{
    ForeignServer *server = GetForeignServer(server_id);
    ListCell *cell;

    *out = (struct server_options){
        .timeout_ms = TIMEOUT_MS_DEFAULT,
        .commit_timeout_ms = COMMIT_TIMEOUT_MS_DEFAULT,
        .updatable = true,
        .keep_connections = true,
        .write_bytes_max = WRITE_BYTES_MAX_DEFAULT,
    };
    foreach (cell, server->options) {
        DefElem *option = lfirst_node(DefElem, cell);
        const char *name = option->defname;

        if (strcmp(name, "endpoints") == 0) {
            out->endpoints = pstrdup(defGetString(option));
        } else if (strcmp(name, "tls_ca") == 0) {
            out->tls.ca = pstrdup(defGetString(option));
        } else if (strcmp(name, "tls_cert") == 0) {
            out->tls.cert = pstrdup(defGetString(option));
        } else if (strcmp(name, "tls_key") == 0) {
            out->tls.key = pstrdup(defGetString(option));
        } else if (strcmp(name, "timeout") == 0 || strcmp(name, "command_timeout") == 0) {
            out->timeout_ms = parse_timeout(name, defGetString(option));
        } else if (strcmp(name, "commit_timeout") == 0) {
            out->commit_timeout_ms = parse_timeout(name, defGetString(option));
        } else if (strcmp(name, "fetch_size") == 0) {
            out->fetch_size = parse_bounded(name, defGetString(option), FETCH_SIZE_MAX);
        } else if (strcmp(name, "updatable") == 0) {
            out->updatable = defGetBoolean(option);
        } else if (strcmp(name, "keep_connections") == 0) {
            out->keep_connections = defGetBoolean(option);
        } else if (strcmp(name, "on_invalid") == 0) {
            out->on_invalid = parse_on_invalid(defGetString(option));
        } else if (strcmp(name, "on_read_only") == 0) {
            out->ignores_read_only = parse_on_read_only(defGetString(option));
        } else if (strcmp(name, "write_bytes_max") == 0) {
            out->write_bytes_max = parse_bytes(name, defGetString(option));
        } else if (strcmp(name, "owns") == 0) {
            out->owns = defGetString(option);
        }
    }
}

/* That of the user, else that of everybody; NIL: there is none, and none is needed in a cluster without users. */
static List *mapping_options(Oid server_id, Oid user_id)
{
    List *options = NIL;
    HeapTuple tuple = SearchSysCache2(USERMAPPINGUSERSERVER, ObjectIdGetDatum(user_id),
                                      ObjectIdGetDatum(server_id));

    if (!HeapTupleIsValid(tuple)) {
        tuple = SearchSysCache2(USERMAPPINGUSERSERVER, ObjectIdGetDatum(InvalidOid),
                                ObjectIdGetDatum(server_id));
    }
    if (HeapTupleIsValid(tuple)) {
        bool is_null;
        Datum datum =
            SysCacheGetAttr(USERMAPPINGUSERSERVER, tuple, Anum_pg_user_mapping_umoptions, &is_null);

        options = is_null ? NIL : untransformRelOptions(datum);
        ReleaseSysCache(tuple);
    }
    return options;
}

void user_options_get(Oid server_id, Oid user_id, struct server_options *out)
{
    ListCell *cell;

    foreach (cell, mapping_options(server_id, user_id)) {
        DefElem *option = lfirst_node(DefElem, cell);
        char *value = pstrdup(defGetString(option));

        if (strcmp(option->defname, "token") == 0) {
            out->identity.token = value;
        } else if (strcmp(option->defname, "token_file") == 0) {
            out->identity.token_file = value;
        } else if (strcmp(option->defname, "tls_cert") == 0) {
            out->tls.cert = value;
        } else if (strcmp(option->defname, "tls_key") == 0) {
            out->tls.key = value;
        }
    }
}

List *option_dropped_fields(const List *table_options)
{
    List *members = NIL;
    ListCell *cell;

    foreach (cell, table_options) {
        if (strcmp(lfirst_node(DefElem, cell)->defname, "dropped_fields") == 0) {
            Datum array = OidInputFunctionCall(F_ARRAY_IN, defGetString(lfirst(cell)), TEXTOID, -1);
            Datum *items;
            int count;

            deconstruct_array(DatumGetArrayTypeP(array), TEXTOID, -1, false, TYPALIGN_INT, &items,
                              NULL, &count);
            for (int i = 0; i < count; i++) {
                members = lappend(members, TextDatumGetCString(items[i]));
            }
        }
    }
    return members;
}

struct table *table_describe(Relation relation)
{
    return table_describe_as(GetForeignTable(RelationGetRelid(relation)),
                             RelationGetRelationName(relation), RelationGetDescr(relation), NULL);
}

struct table *table_describe_as(const ForeignTable *foreign, const char *name, TupleDesc desc,
                                List *const *column_options)
{
    struct table *table = palloc0(sizeof *table);
    struct server_options server;
    int *key_orders = palloc0(sizeof *key_orders * (desc->natts + 1));
    ListCell *cell;

    server_options_get(foreign->serverid, &server);
    table->is_owned = server.owns != NULL;
    if (table->is_owned || catalog_find_option(foreign->options, "owned") != NULL) {
        owned_check_table(foreign, name, server.owns);
    }
    table->relid = foreign->relid;
    table->server_id = foreign->serverid;
    table->name = pstrdup(name);
    table->prefix = "";
    table->updatable = server.updatable;
    table->fetch_size = server.fetch_size;
    table->rows = -1;
    table->on_invalid = server.on_invalid;
    table->ignores_read_only = server.ignores_read_only;
    foreach (cell, foreign->options) {
        DefElem *option = lfirst_node(DefElem, cell);

        if (strcmp(option->defname, "prefix") == 0) {
            char *prefix = pstrdup(defGetString(option));

            table->prefix = text_to_cluster(prefix, strlen(prefix), &table->prefix_size);
        } else if (strcmp(option->defname, "format") == 0) {
            table->format = parse_format(defGetString(option));
        } else if (strcmp(option->defname, "updatable") == 0) {
            table->updatable = defGetBoolean(option);
        } else if (strcmp(option->defname, "fetch_size") == 0) {
            table->fetch_size = parse_bounded("fetch_size", defGetString(option), FETCH_SIZE_MAX);
        } else if (strcmp(option->defname, "rows") == 0) {
            table->rows = parse_rows(defGetString(option));
        } else if (strcmp(option->defname, "exclude") == 0) {
            table->excluded = parse_patterns(defGetString(option));
        } else if (strcmp(option->defname, "as_of") == 0) {
            table->as_of = pstrdup(defGetString(option));
        } else if (strcmp(option->defname, "published") == 0) {
            table->published = pstrdup(defGetString(option));
        } else if (strcmp(option->defname, "on_invalid") == 0) {
            table->on_invalid = parse_on_invalid(defGetString(option));
        } else if (strcmp(option->defname, "on_read_only") == 0) {
            table->ignores_read_only = parse_on_read_only(defGetString(option));
        } else {
            (void)date_style_parse(option, &table->dates);
        }
    }
    table->doubts = palloc0(sizeof *table->doubts);
    table->file_options = file_options_parse(foreign->options);
    table->updatable &= table->file_options == NULL;
    table->column_count = desc->natts;
    table->columns = palloc0(sizeof *table->columns * (desc->natts + 1));
    for (int i = 0; i < desc->natts; i++) {
        if (!TupleDescAttr(desc, i)->attisdropped) {
            describe_column(table, TupleDescAttr(desc, i),
                            column_options != NULL
                                ? column_options[i]
                                : GetForeignColumnOptions(table->relid, (AttrNumber)(i + 1)),
                            key_orders);
        }
    }
    if (table->file_options != NULL) {
        file_describe_path(table);
    } else {
        describe_keys(table, key_orders);
        check_fields(table);
    }
    view_describe(table, foreign->options);
    describe_values(table, desc);
    table->is_dumped = dump_is_running();
    pfree(key_orders);
    return table;
}

/* Sets skips_values and has_overlap. */
static void describe_values(struct table *table, TupleDesc desc)
{
    bool has_checks = desc->constr != NULL && desc->constr->num_check > 0;

    table->has_overlap = table->document_attnum != 0;
    for (int i = 0; i < table->column_count; i++) {
        const struct column *column = &table->columns[i];

        if (table->on_invalid == INVALID_IS_SKIPPED && column_is_of_value(column) &&
            !(column->role == ROLE_VALUE && column->type == BYTEAOID)) {
            table->skips_values = true;
        }
        table->has_overlap |= column->role == ROLE_SIZE && has_checks;
        for (int outer = 0; column->is_path && outer < table->column_count; outer++) {
            table->has_overlap |= column_contains(&table->columns[outer], column);
        }
    }
}

/* A role given by option wins; the raw format also knows columns by their names. */
static void describe_column(struct table *table, Form_pg_attribute attribute, const List *options,
                            int *key_orders)
{
    struct column *column = table_column(table, attribute->attnum);
    bool has_role = false;
    ListCell *cell;

    column->name = pstrdup(NameStr(attribute->attname));
    column->field = column->name;
    column->declared = attribute->atttypid;
    column->typmod = attribute->atttypmod;
    column->type = getBaseTypeAndTypmod(attribute->atttypid, &column->typmod);
    column->collation = attribute->attcollation;
    column->role = ROLE_FIELD;
    column->dates = table->dates;
    column->has_default = attribute->attnotnull && attribute->atthasdef && !attribute->attgenerated;
    foreach (cell, options) {
        DefElem *option = lfirst_node(DefElem, cell);

        if (strcmp(option->defname, "role") == 0) {
            column->role = parse_role(defGetString(option));
            has_role = true;
        } else if (strcmp(option->defname, "key") == 0) {
            column->role = ROLE_KEY;
            key_orders[attribute->attnum - 1] = parse_bounded("key", defGetString(option), 32);
            has_role = true;
        } else if (strcmp(option->defname, "force_null") == 0) {
            column->forces_null = defGetBoolean(option);
        } else if (strcmp(option->defname, "force_not_null") == 0) {
            column->forces_not_null = defGetBoolean(option);
        } else if (strcmp(option->defname, "missing") == 0) {
            column->missing = pstrdup(defGetString(option));
            column->has_default = true;
        } else if (strcmp(option->defname, "required") == 0) {
            column->is_required = defGetBoolean(option);
        } else if (strcmp(option->defname, "field") == 0) {
            column->field = pstrdup(defGetString(option));
        } else {
            (void)date_style_parse(option, &column->dates);
        }
    }
    if (table->file_options != NULL) {
        file_describe_role(table, column, has_role);
    } else if (column->role == ROLE_LINE) {
        ereport(ERROR, (errcode(ERRCODE_FDW_INVALID_ATTRIBUTE_VALUE),
                        errmsg("role \"line\" of column \"%s\" of foreign table \"%s\" requires "
                               "format 'csv', 'jsonl' or 'lines'",
                               column->name, table->name)));
    } else if (!has_role && table->format == FORMAT_RAW) {
        for (size_t i = 0; i < lengthof(role_names); i++) {
            if (role_names[i].role != ROLE_DOCUMENT &&
                strcmp(role_names[i].name, column->name) == 0) {
                column->role = role_names[i].role;
                has_role = role_names[i].role != ROLE_FIELD;
            }
        }
        if (!has_role) {
            ereport(ERROR,
                    (errcode(ERRCODE_FDW_INVALID_COLUMN_NAME),
                     errmsg("could not determine the role of column \"%s\" of foreign table "
                            "\"%s\"", column->name,
                            table->name),
                     errhint("Name it key, value, version, modified_at, expires_at, size or type, "
                             "give it the option \"role\", or give the "
                             "table the option format 'json'.")));
        }
    }
    if ((column->role == ROLE_VALUE && table->format == FORMAT_JSON) ||
        ((column->role == ROLE_FIELD || column->role == ROLE_DOCUMENT) &&
         table->format == FORMAT_RAW && table->file_options == NULL)) {
        ereport(
            ERROR,
            (errcode(ERRCODE_FDW_INVALID_ATTRIBUTE_VALUE),
             errmsg("role \"%s\" of column \"%s\" is not allowed with format '%s' of foreign table "
                    "\"%s\"",
                    column->role == ROLE_VALUE   ? "value"
                    : column->role == ROLE_FIELD ? "field"
                                                 : "document",
                    column->name, table->format == FORMAT_JSON ? "json" : "raw", table->name)));
    }
    if (column->role == ROLE_VALUE) {
        if (table->value_attnum != 0) {
            ereport(ERROR, (errcode(ERRCODE_FDW_INVALID_ATTRIBUTE_VALUE),
                            errmsg("foreign table \"%s\" has two value columns", table->name)));
        }
        table->value_attnum = attribute->attnum;
    }
    if (column->role == ROLE_DOCUMENT) {
        if (table->document_attnum != 0) {
            ereport(ERROR, (errcode(ERRCODE_FDW_INVALID_ATTRIBUTE_VALUE),
                            errmsg("foreign table \"%s\" has two document columns", table->name)));
        }
        table->document_attnum = attribute->attnum;
    }
    column->field = text_to_cluster(column->field, strlen(column->field), &column->field_size);
    column->is_path = column->role == ROLE_FIELD && strchr(column->field, '.') != NULL;
    column->is_required &=
        column->role == ROLE_FIELD && table->format == FORMAT_JSON && column->missing == NULL;
    column->has_default |= column->is_required;
    column->stores_null = column->role == ROLE_FIELD && !attribute->attnotnull &&
                          (column->missing != NULL || column->is_required);
    table->has_required |= column->is_required;
    table->stores_nulls |= column->stores_null;
    check_column_type(table, column);
}

static void check_column_type(const struct table *table, const struct column *column)
{
    bool fits = true;
    const char *expected = "";

    switch (column->role) {
    case ROLE_KEY:
        fits = segment_type_is_supported(table->format, column->type);
        expected = table->format == FORMAT_RAW ? "text or bytea"
                                               : "text, smallint, integer, bigint, boolean, uuid, "
                                                 "date, timestamp with time zone or bytea";
        break;
    case ROLE_VALUE:
        fits = column->type == TEXTOID || column->type == VARCHAROID || column->type == BYTEAOID ||
               column->type == JSONBOID || column->type == JSONOID;
        expected = "text, bytea, json or jsonb";
        break;
    case ROLE_DOCUMENT:
        fits = column->declared == TEXTOID || column->declared == JSONBOID ||
               column->declared == JSONOID;
        expected = "jsonb, json or text";
        break;
    case ROLE_VERSION:
        fits = column->type == INT8OID;
        expected = "bigint";
        break;
    case ROLE_MODIFIED_AT:
    case ROLE_EXPIRES_AT:
        fits = column->type == TIMESTAMPTZOID;
        expected = "timestamp with time zone";
        break;
    case ROLE_LINE:
    case ROLE_SIZE:
        fits = column->type == INT4OID || column->type == INT8OID;
        expected = "integer or bigint";
        break;
    case ROLE_TYPE:
        fits = column->type == TEXTOID;
        expected = "text";
        break;
    case ROLE_NONE:
    case ROLE_FIELD:
        break;
    }
    if (!fits) {
        ereport(
            ERROR,
            (errcode(ERRCODE_FDW_INVALID_DATA_TYPE),
             errmsg(
                 "column \"%s\" of foreign table \"%s\" has type %s, which its role does not allow",
                 column->name, table->name, format_type_be(column->declared)),
             errhint("Use %s.", expected)));
    }
}

/* The key columns in the order of their option, else in the order of the columns. */
static void describe_keys(struct table *table, const int *key_orders)
{
    table->key_attnums = palloc0(sizeof *table->key_attnums * (table->column_count + 1));
    for (int i = 0; i < table->column_count; i++) {
        int at = table->key_count;

        if (table->columns[i].role != ROLE_KEY) {
            continue;
        }
        while (at > 0 && key_orders[table->key_attnums[at - 1] - 1] > key_orders[i]) {
            table->key_attnums[at] = table->key_attnums[at - 1];
            at--;
        }
        if (at > 0 && key_orders[i] != 0 &&
            key_orders[table->key_attnums[at - 1] - 1] == key_orders[i]) {
            ereport(ERROR, (errcode(ERRCODE_FDW_INVALID_ATTRIBUTE_VALUE),
                            errmsg("two columns of foreign table \"%s\" have the option key '%d'",
                                   table->name, key_orders[i])));
        }
        table->key_attnums[at] = i + 1;
        table->key_count++;
    }
    for (int i = 0; i < table->key_count; i++) {
        table_column(table, table->key_attnums[i])->key_number = i;
    }
    if (table->key_count == 0) {
        ereport(ERROR,
                (errcode(ERRCODE_FDW_INVALID_COLUMN_NAME),
                 errmsg("foreign table \"%s\" has no key column", table->name),
                 table->format == FORMAT_RAW
                     ? errhint("Name one column \"key\" or give it the option role 'key'.")
                     : errhint("Give the key's columns the options key '1', key '2', and so on.")));
    }
    if (table->format == FORMAT_RAW && table->key_count > 1) {
        ereport(ERROR, (errcode(ERRCODE_FDW_INVALID_ATTRIBUTE_VALUE),
                        errmsg("foreign table \"%s\" has several key columns", table->name),
                        errhint("Several key columns need the option format 'json'.")));
    }
}

/* Two columns must not be the same member. */
static void check_fields(const struct table *table)
{
    for (int i = 0; i < table->column_count; i++) {
        for (int k = 0; k < i; k++) {
            if (table->columns[i].role == ROLE_FIELD && table->columns[k].role == ROLE_FIELD &&
                strcmp(table->columns[i].field, table->columns[k].field) == 0) {
                ereport(ERROR,
                        (errcode(ERRCODE_FDW_INVALID_ATTRIBUTE_VALUE),
                         errmsg("columns \"%s\" and \"%s\" of foreign table \"%s\" both map to "
                                "JSON member %s",
                                table->columns[k].name, table->columns[i].name, table->name,
                                key_quote(table->columns[i].field, table->columns[i].field_size))));
            }
        }
    }
}
