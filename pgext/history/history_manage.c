/* history_manage.c: the SQL functions for history's rules, named snapshots and undo.
 *
 * They act on the cluster at once, and ROLLBACK does not take that back. Like VACUUM, they therefore
 * refuse to run in a transaction block. Listings and dry runs can run anywhere. */
#include "pgext/cairn_fdw.h"
#include "pgext/cluster/as_of.h"
#include "pgext/cluster/function.h"
#include "pgext/history/history_args.h"
#include "pgext/index/index_cache.h"
#include "pgext/publish/published.h"
#include "pgext/row/segment.h"
#include "pgext/table/owned.h"
#include "pgext/unique/unique_undo.h"

#include "access/xact.h"
#include "foreign/foreign.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "tcop/utility.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/timestamp.h"

PG_FUNCTION_INFO_V1(cairn_fdw_history_keep);
PG_FUNCTION_INFO_V1(cairn_fdw_history_stop);
PG_FUNCTION_INFO_V1(cairn_fdw_history_rules);
PG_FUNCTION_INFO_V1(cairn_fdw_snapshot_create);
PG_FUNCTION_INFO_V1(cairn_fdw_snapshot_remove);
PG_FUNCTION_INFO_V1(cairn_fdw_snapshots);
PG_FUNCTION_INFO_V1(cairn_fdw_undo);
PG_FUNCTION_INFO_V1(cairn_fdw_undo_row);
PG_FUNCTION_INFO_V1(cairn_fdw_undo_transaction);

enum { CONFLICTS_NAMED = 10 }; /* in an error message */

static struct connection *connect_argument(FunctionCallInfo fcinfo, int index)
{
    struct connection *connection = function_connect(history_required(fcinfo, index, "server"));

    connection_keep_open(connection);
    return connection;
}

/* A DO block or a function can have buffered writes without being in a transaction block. */
static void check_may_change(const struct connection *connection, const char *function)
{
    PreventCommandIfReadOnly(function);
    PreventCommandIfParallelMode(function);
    if (IsTransactionBlock() || IsSubTransaction() || connection->buffer != NULL) {
        ereport(ERROR, (errcode(ERRCODE_ACTIVE_SQL_TRANSACTION),
                        errmsg("%s cannot run inside a transaction block", function),
                        errdetail("It takes effect at once, cannot be rolled back, and does not "
                                  "see the transaction's writes."),
                        errhint("Run it as a statement of its own, with autocommit on.")));
    }
    if (!connection->options.updatable) {
        ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                        errmsg("server \"%s\" is not updatable", connection->server_name)));
    }
}

static const struct cairn_history_report *perform(struct connection *connection,
                                                  struct cairn_history_request request)
{
    const struct cairn_history_report *report;
    bool is_rule = request.verb == CAIRN_HISTORY_STOP;
    int status;

    request.prefix_size = request.prefix != NULL ? strlen(request.prefix) : 0;
    status = connection_history(connection, &request, &report);
    if (status == CAIRN_NOT_FOUND) {
        ereport(ERROR, (errcode(ERRCODE_UNDEFINED_OBJECT),
                        is_rule ? errmsg("there is no history rule for prefix %s",
                                         key_quote(request.prefix, (int)request.prefix_size))
                                : errmsg("snapshot \"%s\" does not exist", request.name)));
    }
    if (status == CAIRN_EXISTS) {
        ereport(ERROR, (errcode(ERRCODE_DUPLICATE_OBJECT),
                        errmsg("snapshot \"%s\" already exists", request.name)));
    }
    if (status != 0) {
        connection_raise(connection, status, NULL);
    }
    return report;
}

static const struct cairn_history_report *list_all(FunctionCallInfo fcinfo)
{
    InitMaterializedSRF(fcinfo, 0);
    return perform(connect_argument(fcinfo, 0),
                   (struct cairn_history_request){ .verb = CAIRN_HISTORY_LIST });
}

static void put_result(FunctionCallInfo fcinfo, Datum *values, bool *nulls)
{
    ReturnSetInfo *result = (ReturnSetInfo *)fcinfo->resultinfo;

    tuplestore_putvalues(result->setResult, result->setDesc, values, nulls);
}

/* --- Rules */

static uint64 interval_us(const Interval *interval)
{
    double us = ((double)interval->month * DAYS_PER_MONTH + interval->day) * USECS_PER_DAY +
                (double)interval->time;

    if (us < 1 || us >= (double)PG_INT64_MAX) {
        ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                        errmsg("\"keep\" must be a positive, finite interval")));
    }
    return (uint64)us;
}

Datum cairn_fdw_history_keep(PG_FUNCTION_ARGS)
{
    enum { PREFIX, KEEP, MAX_BYTES, FORCE, SERVER };
    struct connection *connection = connect_argument(fcinfo, SERVER);
    const char *prefix = history_to_cluster(history_required(fcinfo, PREFIX, "prefix"));
    struct cairn_rule_edit edit = { .prefix = prefix, .prefix_size = strlen(prefix) };
    int status;

    if (PG_ARGISNULL(KEEP)) {
        history_required(fcinfo, KEEP, "keep");
    }
    edit.given.keep_us = interval_us(PG_GETARG_INTERVAL_P(KEEP));
    edit.has_max_bytes = !PG_ARGISNULL(MAX_BYTES);
    if (edit.has_max_bytes && PG_GETARG_INT64(MAX_BYTES) < 0) {
        ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                        errmsg("\"max_bytes\" must not be negative"),
                        errhint("Pass 0 for no limit, or null to keep the rule's limit.")));
    }
    edit.given.max_bytes = edit.has_max_bytes ? (uint64)PG_GETARG_INT64(MAX_BYTES) : 0;
    edit.is_forced = !PG_ARGISNULL(FORCE) && PG_GETARG_BOOL(FORCE);
    check_may_change(connection, "cairn_history_keep()");
    connection_check_selection(connection, &(struct cairn_selection){ .text = prefix });
    status = connection_edit_rule(connection, &edit);
    if (status == CAIRN_CONDITION_FAILED) { /* its usual SQLSTATE would invite a retry */
        ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                        errmsg("lowering the limits of the rule for prefix %s may discard history "
                               "at once",
                               key_quote(prefix, (int)edit.prefix_size)),
                        errhint("cairn_history_rules() shows the present limits. Pass force => "
                                "true to lower them.")));
    }
    if (status != 0) {
        connection_raise(connection, status, NULL);
    }
    PG_RETURN_VOID();
}

Datum cairn_fdw_history_stop(PG_FUNCTION_ARGS)
{
    enum { PREFIX, SERVER };
    struct connection *connection = connect_argument(fcinfo, SERVER);
    struct cairn_history_request request = {
        .verb = CAIRN_HISTORY_STOP,
        .prefix = history_to_cluster(history_required(fcinfo, PREFIX, "prefix")),
    };

    check_may_change(connection, "cairn_history_stop()");
    perform(connection, request);
    PG_RETURN_VOID();
}

Datum cairn_fdw_history_rules(PG_FUNCTION_ARGS)
{
    enum { PREFIX, KEEP, MAX_BYTES, BYTES, SINCE, COLUMNS };
    const struct cairn_history_report *report = list_all(fcinfo);

    for (size_t i = 0; i < report->rule_count; i++) {
        const struct cairn_history_rule *rule = &report->rules[i];
        Interval keep = { .day = (int32)(rule->keep_us / USECS_PER_DAY),
                          .time = (int64)(rule->keep_us % USECS_PER_DAY) };
        Datum values[COLUMNS];
        bool nulls[COLUMNS] = { [MAX_BYTES] = rule->max_bytes == 0, [SINCE] = rule->since == 0 };

        values[PREFIX] = history_show(rule->prefix, rule->prefix_size);
        values[KEEP] = IntervalPGetDatum(&keep);
        values[MAX_BYTES] = Int64GetDatum((int64)rule->max_bytes);
        values[BYTES] = Int64GetDatum((int64)rule->bytes);
        values[SINCE] = row_time(rule->since_us);
        put_result(fcinfo, values, nulls);
    }
    return (Datum)0;
}

/* --- Named snapshots */

Datum cairn_fdw_snapshot_create(PG_FUNCTION_ARGS)
{
    enum { NAME, PREFIX, SERVER };
    struct connection *connection = connect_argument(fcinfo, SERVER);
    struct cairn_history_request request = {
        .verb = CAIRN_HISTORY_SNAPSHOT_CREATE,
        .name = history_required(fcinfo, NAME, "name"),
        .prefix = history_to_cluster(history_required(fcinfo, PREFIX, "prefix")),
    };

    check_may_change(connection, "cairn_snapshot_create()");
    connection_check_selection(connection, &(struct cairn_selection){ .text = request.prefix });
    perform(connection, request);
    PG_RETURN_VOID();
}

Datum cairn_fdw_snapshot_remove(PG_FUNCTION_ARGS)
{
    enum { NAME, SERVER };
    struct connection *connection = connect_argument(fcinfo, SERVER);
    struct cairn_history_request request = { .verb = CAIRN_HISTORY_SNAPSHOT_REMOVE,
                                             .name = history_required(fcinfo, NAME, "name") };

    check_may_change(connection, "cairn_snapshot_remove()");
    perform(connection, request);
    PG_RETURN_VOID();
}

Datum cairn_fdw_snapshots(PG_FUNCTION_ARGS)
{
    enum { NAME, PREFIX, CREATED_AT, CREATED_BY, BYTES, INCOMPLETE, COLUMNS };
    const struct cairn_history_report *report = list_all(fcinfo);

    for (size_t i = 0; i < report->snapshot_count; i++) {
        const struct cairn_named_snapshot *snapshot = &report->snapshots[i];
        Datum values[COLUMNS];
        bool nulls[COLUMNS] = { false };

        values[NAME] = history_show_name(snapshot->name, &nulls[NAME]);
        values[PREFIX] = history_show(snapshot->prefix, snapshot->prefix_size);
        values[CREATED_AT] = row_time(snapshot->created_us);
        values[CREATED_BY] = history_show_name(snapshot->user, &nulls[CREATED_BY]);
        values[BYTES] = Int64GetDatum((int64)snapshot->bytes);
        values[INCOMPLETE] = BoolGetDatum(snapshot->is_incomplete);
        put_result(fcinfo, values, nulls);
    }
    return (Datum)0;
}

/* --- Undo */

static enum cairn_on_conflict parse_on_conflict(const char *text)
{
    static const char *const names[] = { [CAIRN_CONFLICT_FAIL] = "error",
                                         [CAIRN_CONFLICT_SKIP] = "skip",
                                         [CAIRN_CONFLICT_OVERWRITE] = "overwrite" };

    for (size_t i = 0; i < lengthof(names); i++) {
        if (strcmp(text, names[i]) == 0) {
            return (enum cairn_on_conflict)i;
        }
    }
    ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                    errmsg("invalid value for \"on_conflict\": \"%s\"", text),
                    errhint("Valid values are \"error\", \"skip\" and \"overwrite\".")));
}

/* Returns NULL if the key has simply been changed since. */
static const char *explain_conflict(const struct cairn_undo_item *item)
{
    static const char *const texts[] = {
        [CAIRN_CAUSE_BUSY] = "it kept changing during the undo",
        [CAIRN_CAUSE_OBSTRUCTED] = "a newer file or directory of the same name is in the way",
        [CAIRN_CAUSE_ONLY_COPY] = "it is the only copy of a file that was moved here",
        [CAIRN_CAUSE_DIRECTORY_MOVED] = "its directory was renamed",
        [CAIRN_CAUSE_DATABASE_OPEN] = "a program has this SQLite database open",
        [CAIRN_CAUSE_DATABASE_LOG] = "an SQLite database and its log must be undone together",
    };

    return item->is_purged                 ? "its old value was purged"
           : item->cause < lengthof(texts) ? texts[item->cause]
                                           : NULL;
}

static void refuse_conflicts(const struct cairn_undo_report *report)
{
    StringInfoData keys;
    int named = 0;

    initStringInfo(&keys);
    for (size_t i = 0; i < report->item_count && named < CONFLICTS_NAMED; i++) {
        const struct cairn_undo_item *item = &report->items[i];

        if (item->is_conflict) {
            appendStringInfo(&keys, "%s%s", named++ > 0 ? ", " : "",
                             key_quote(item->key, (int)item->key_size));
            if (explain_conflict(item) != NULL) {
                appendStringInfo(&keys, " (%s)", explain_conflict(item));
            }
        }
    }
    ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg_plural("cannot undo: %zu key has been changed since",
                                  "cannot undo: %zu keys have been changed since",
                                  report->conflict_count, report->conflict_count),
                    errdetail("Nothing was changed. The conflicts are %s%s.", keys.data,
                              report->conflict_count > CONFLICTS_NAMED ? " and others" : ""),
                    errhint("List them with dry_run => true, or pass on_conflict => 'skip' or "
                            "'overwrite'.")));
}

/* The result has a row only for a key that the undo changes or that conflicts. */
static void announce_kept(const struct cairn_undo_report *report)
{
    StringInfoData keys;

    if (report->kept_count == 0) {
        return;
    }
    initStringInfo(&keys);
    for (size_t i = 0; i < report->kept_count && i < CONFLICTS_NAMED; i++) {
        appendStringInfo(&keys, "%s%s", i > 0 ? ", " : "",
                         key_quote(report->kept[i].key, (int)report->kept[i].key_size));
    }
    ereport(NOTICE,
            (errmsg("the undo keeps %s%s", keys.data,
                    report->kept_count > CONFLICTS_NAMED ? " and others" : ""),
             errdetail("A key that was renamed out of the undone keys is moved back only if "
                       "it still has the value that the undo restores. Git objects stay if "
                       "others have changed their repository since.")));
}

static void put_items(FunctionCallInfo fcinfo, const struct cairn_undo_options *options,
                      const struct cairn_undo_report *report)
{
    enum { KEY, ACTION, CONFLICT, CHANGED_BY, CLAIM, TRANSACTION, COLUMNS };

    for (size_t i = 0; i < report->item_count; i++) {
        const struct cairn_undo_item *item = &report->items[i];
        bool is_left = item->is_conflict && options->on_conflict != CAIRN_CONFLICT_OVERWRITE;
        Datum values[COLUMNS] = { 0 };
        bool nulls[COLUMNS] = { false };

        values[KEY] = history_show(item->key, item->key_size);
        values[ACTION] = CStringGetTextDatum(is_left ? "none" : cairn_log_kind_name(item->action));
        values[CONFLICT] = BoolGetDatum(item->is_conflict);
        values[CHANGED_BY] = history_show_name(item->user, &nulls[CHANGED_BY]);
        values[CLAIM] = history_show_name(item->claim, &nulls[CLAIM]);
        nulls[TRANSACTION] = item->commit.time == 0;
        values[TRANSACTION] = history_show_commit(item->commit);
        put_result(fcinfo, values, nulls);
    }
}

/* The definition is outside the table's prefix, so the undo leaves it as it is. If it has no
 * history, its modification time decides. */
static void check_migration(struct connection *connection, const struct table *table,
                            const struct cairn_undo_options *options)
{
    const char *key = published_key(table->prefix, published_name(table));
    uint64 to = options->commit.time != 0 ? options->commit.time - 1 : options->to;
    struct cairn_request gets[2] = { { .verb = CAIRN_GET, .key = key, .key_size = strlen(key) } };
    struct cairn_result found[2] = { { .status = CAIRN_FAILED }, { .status = CAIRN_FAILED } };
    const char *modified;
    bool is_changed;
    int status;

    gets[1] = gets[0];
    gets[1].consistency = CAIRN_SNAPSHOT;
    gets[1].snapshot = as_of_snapshot(connection, to, CurrentMemoryContext);
    connection_call_many(connection, gets, 2, found, true);
    is_changed = found[0].status == 0 && found[1].status == 0 &&
                 (found[0].value_size != found[1].value_size ||
                  memcmp(found[0].value, found[1].value, found[0].value_size) != 0);
    status = found[0].status;
    modified = found[1].status != 0 ? psprintf("@%.6f", (double)found[0].meta.time_us / 1e6) : NULL;
    cairn_result_free(&found[0]);
    cairn_result_free(&found[1]);
    connection_rethrow(connection, NULL);
    if (table->is_owned && status != 0 && status != CAIRN_NOT_FOUND) {
        connection_raise(connection, status, NULL);
    } else if (table->is_owned &&
               (is_changed || status != 0 ||
                (modified != NULL && as_of_resolve(connection, modified) > to))) {
        ereport(options->is_dry_run ? WARNING : ERROR,
                (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                 errmsg("the definition of owned table \"%s\" has changed since that time",
                        table->name),
                 errdetail("The old rows may lack its columns or break its constraints."),
                 errhint("To repair some rows, copy their values from cairn_history(). It shows a "
                         "dropped column only after you add that again with the option \"field\", "
                         "as in ADD total numeric OPTIONS (field 'total'). To take the "
                         "whole table back, which discards all later writes, stop the writers on "
                         "all servers first. Run \"cairn undo --to\" for key %s, then %s, and then "
                         "cairn_undo() for all rows.",
                         key_quote(key, (int)strlen(key)), owned_join_sql(table->server_id))));
    } else if (is_changed) {
        ereport(WARNING,
                (errmsg("the definition of foreign table \"%s\" has changed since that time",
                        table->name),
                 errdetail("The undo restores only rows. A column that has been added or replaced "
                           "since reads as if the restored rows lacked it."),
                 errhint("To go back to the old definition too, run \"cairn undo\" for key %s, "
                         "and then cairn_refresh().",
                         key_quote(key, (int)strlen(key)))));
    }
}

/* Checks each owned table whose rows or definition a dry run lists. This database may lack it. */
static void check_transaction(struct connection *connection,
                              const struct cairn_undo_options *options)
{
    const char *directory = published_to_cluster(owned_directory(connection->server_id));
    struct table table = { .server_id = connection->server_id, .is_owned = true, .name = "" };
    struct cairn_undo_options preview = { .commit = options->commit,
                                          .on_conflict = CAIRN_CONFLICT_SKIP,
                                          .is_dry_run = true };
    const struct cairn_undo_report *report;
    int status = connection_undo(connection, &preview, &report);

    connection_rethrow(connection, NULL);
    if (status != 0 && status != CAIRN_NOT_FOUND) {
        connection_raise(connection, status, NULL);
    }
    table.prefix = psprintf("%s" PUBLISHED_DIRECTORY, directory); /* as good as any table's */
    for (size_t i = 0; status == 0 && i < report->item_count; i++) {
        char *key = pnstrdup(report->items[i].key, report->items[i].key_size);
        const char *parent = strstr(key, table.prefix) == key ? table.prefix : directory;
        char *name = strstr(key, parent) == key ? key + strlen(parent) : ".";

        name = published_from_cluster(name, strcspn(name, "/"));
        if (name[0] != '.' && strcmp(name, table.name) != 0) {
            table.name = name;
            check_migration(connection, &table, options);
        }
    }
}

/* The arguments on_conflict and dry_run are at `index`. `table` may be NULL. */
static Datum undo(FunctionCallInfo fcinfo, struct connection *connection, const struct table *table,
                  struct cairn_undo_options *options, int index, const char *function)
{
    const struct cairn_undo_report *report;
    int status;

    options->on_conflict = parse_on_conflict(history_required(fcinfo, index, "on_conflict"));
    if (PG_ARGISNULL(index + 1)) {
        history_required(fcinfo, index + 1, "dry_run");
    }
    options->is_dry_run = PG_GETARG_BOOL(index + 1);
    if (!options->is_dry_run) {
        check_may_change(connection, function);
        status = index_cache_ask_node(connection);
        if (status != 0) {
            connection_raise(connection, status, NULL);
        }
        connection_claim(connection);
    }
    if (table == NULL && owned_directory(connection->server_id) != NULL) {
        check_transaction(connection, options);
    } else if (table != NULL && table->published != NULL &&
               published_is_possible(table, published_name(table))) {
        check_migration(connection, table, options);
    }
    InitMaterializedSRF(fcinfo, 0);
    status = connection_undo(connection, options, &report);
    connection_rethrow(connection, options->is_dry_run
                                       ? NULL
                                       : "The undo may have been applied. Check with cairn_log().");
    if (status == CAIRN_CONDITION_FAILED && report != NULL && report->conflict_count > 0) {
        if (!options->is_dry_run) {
            refuse_conflicts(report);
        }
    } else if (status == CAIRN_NOT_FOUND) {
        ereport(ERROR, (errcode(ERRCODE_UNDEFINED_OBJECT),
                        errmsg("the history of server \"%s\" has no such transaction",
                               connection->server_name)));
    } else if (status != 0) {
        connection_raise(connection, status, NULL);
    }
    announce_kept(report);
    if (!options->is_dry_run) {
        unique_undo_check(connection, table, report);
    }
    put_items(fcinfo, options, report);
    return (Datum)0;
}

/* An undo writes keys, not rows: it restores all keys with the prefix, and both ends of a rename. So
 * it needs USAGE on the server, in addition to the privileges of the statements that it replaces. */
static void open_for_undo(FunctionCallInfo fcinfo, const char *prefix, struct history_table *source)
{
    static const AclMode needed[] = { ACL_INSERT, ACL_UPDATE, ACL_DELETE };

    if (PG_ARGISNULL(0)) {
        history_required(fcinfo, 0, "relation");
    }
    history_table_open(PG_GETARG_OID(0), prefix, source);
    for (size_t i = 0; i < lengthof(needed); i++) {
        AclResult acl = pg_class_aclcheck(source->table->relid, GetUserId(), needed[i]);

        if (acl != ACLCHECK_OK) {
            aclcheck_error(acl, OBJECT_FOREIGN_TABLE, source->table->name);
        }
    }
    function_connect(GetForeignServer(source->table->server_id)->servername);
    as_of_refuse(source->table, "undo changes of");
    if (!source->table->updatable) {
        ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                        errmsg("foreign table \"%s\" is not updatable", source->table->name)));
    }
}

Datum cairn_fdw_undo(PG_FUNCTION_ARGS)
{
    enum { TABLE, SINCE, PREFIX, AUTHOR, ON_CONFLICT };
    struct cairn_undo_options options = { .by = history_to_cluster(history_text(fcinfo, AUTHOR)) };
    struct history_table source;

    /* A prefix from a subquery that found nothing must not mean the whole table. */
    open_for_undo(fcinfo, history_required(fcinfo, PREFIX, "prefix"), &source);
    history_table_check(&source, options.by);
    options.prefix = source.prefix.data;
    options.prefix_size = source.prefix.len;
    options.to = as_of_resolve(source.connection, history_required_point(fcinfo, SINCE, "since"));
    return undo(fcinfo, source.connection, source.table, &options, ON_CONFLICT, "cairn_undo()");
}

Datum cairn_fdw_undo_row(PG_FUNCTION_ARGS)
{
    enum { TABLE, SINCE, ROW_KEY, AUTHOR, ON_CONFLICT };
    struct cairn_undo_options options = { .by = history_to_cluster(history_text(fcinfo, AUTHOR)) };
    struct history_table source;
    StringInfoData key;

    open_for_undo(fcinfo, NULL, &source);
    history_table_check(&source, options.by);
    history_table_key(&source, fcinfo, ROW_KEY, &key);
    options.key = key.data;
    options.key_size = key.len;
    options.to = as_of_resolve(source.connection, history_required_point(fcinfo, SINCE, "since"));
    return undo(fcinfo, source.connection, source.table, &options, ON_CONFLICT, "cairn_undo_row()");
}

Datum cairn_fdw_undo_transaction(PG_FUNCTION_ARGS)
{
    enum { TRANSACTION, ON_CONFLICT, DRY_RUN, SERVER };
    struct connection *connection = connect_argument(fcinfo, SERVER);
    const char *id = history_required(fcinfo, TRANSACTION, "id");
    struct cairn_undo_options options = { 0 };

    if (!cairn_commit_parse(id, &options.commit) || options.commit.time == 0) {
        ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                        errmsg("invalid transaction id: \"%s\"", id),
                        errhint("Use the column \"transaction\" of cairn_log().")));
    }
    return undo(fcinfo, connection, NULL, &options, ON_CONFLICT, "cairn_undo_transaction()");
}
