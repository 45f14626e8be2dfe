/* sequence.c: cairn_nextval, cairn_setval and cairn_advance.
 *
 * A sequence is an ordinary key that holds the last reserved number in decimal, so backups have it.
 * A session reserves a block of numbers with a conditional put, outside its transaction.
 *
 * I1: A session uses a block only after its put was acknowledged. After an unknown outcome it
 *     reserves another one. So numbers can be skipped, but are never returned twice.
 * I2: A *serial column* is an integer column of an owned table whose default is cairn_nextval. Its
 *     sequence has passed every inserted value before the row commits.
 * I3: An INSERT or COPY has a block of its own, which ends with it. Its blocks double, unless the
 *     plan shows the number of rows. The unused rest is not returned to the sequence: another
 *     session may have relied on the reserved number for I2, without writing the key.
 *
 * While a statement inserts into such a table, its sequences need no privilege, because the executor
 * has checked INSERT. I2 costs no request if all values have come from the sequence. */
#include "pgext/cairn_fdw.h"
#include "pgext/write/sequence.h"
#include "pgext/cluster/function.h"
#include "pgext/publish/table_copy.h"
#include "pgext/row/segment.h"
#include "pgext/row/text.h"
#include "pgext/table/owned.h"

#include "access/htup_details.h"
#include "access/relation.h"
#include "catalog/pg_class.h"
#include "catalog/pg_type.h"
#include "commands/sequence.h"
#include "common/pg_prng.h"
#include "lib/ilist.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "rewrite/rewriteHandler.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/fmgrprotos.h"
#include "utils/hsearch.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"

PG_FUNCTION_INFO_V1(cairn_fdw_nextval);
PG_FUNCTION_INFO_V1(cairn_fdw_setval);
PG_FUNCTION_INFO_V1(cairn_fdw_advance);

enum { NUMBER_BYTES = 32, UNKNOWN_OUTCOMES_MAX = 3, BACKOFF_US = 500, BACKOFF_STEPS = 20 };
/* A statement's block has at most so many numbers, and that share of those left in the type. */
enum { BLOCK_NUMBERS_MAX = 1 << 16, BLOCK_SHARE = 16 };

struct sequence {
    struct connection *connection;
    uint64 endpoints_hash; /* ALTER SERVER can lead the connection to another cluster */
    int key_size;
    char key[CAIRN_KEY_BYTES_MAX];
};

/* The numbers after `used`, up to and including `last`, belong to this session or statement. */
struct block {
    struct sequence sequence; /* hash key, must be first */
    int64 used, last;
    uint64 version; /* at which the key held `last`; 0 if it is known to have changed */
};

static HTAB *blocks; /* only those with unused numbers */

/* A column of a running INSERT or COPY whose default is cairn_nextval. It lives in the statement's
 * memory. */
struct serial_column {
    dlist_node link;
    MemoryContextCallback callback;
    struct connection *connection;
    const char *key; /* in the database's encoding */
    int index;       /* attnum - 1 */
    Oid type;
    bool is_owned;
    int64 inserted;     /* the statement's highest value; 0 if none, or if the table is not owned */
    int64 reached;      /* the sequence is known to be at least here */
    int64 rows;         /* that will need a number; 0 if unknown */
    int64 taken;        /* numbers that it has got so far */
    struct block block; /* I3 */
};

static dlist_head serial_columns = DLIST_STATIC_INIT(serial_columns); /* the innermost first */

/* Checks that the server may be written. */
static void sequence_init(struct sequence *sequence, struct connection *connection, const char *key)
{
    if (!connection->options.updatable) {
        ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                        errmsg("server \"%s\" is not updatable", connection->server_name)));
    }
    connection_keep_open(connection);
    memset(sequence, 0, sizeof *sequence);
    sequence->connection = connection;
    sequence->endpoints_hash = connection->endpoints_hash;
    key = text_to_cluster(key, (int)strlen(key), &sequence->key_size);
    if (sequence->key_size == 0 || sequence->key_size > CAIRN_KEY_BYTES_MAX) {
        ereport(ERROR,
                (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                 errmsg("the key of a sequence must have 1 to %d bytes", CAIRN_KEY_BYTES_MAX)));
    }
    memcpy(sequence->key, key, sequence->key_size);
    if (blocks == NULL) {
        HASHCTL control = { .keysize = sizeof *sequence, .entrysize = sizeof(struct block) };

        blocks = hash_create("cairn_fdw sequences", 8, &control, HASH_ELEM | HASH_BLOBS);
    }
}

/* Returns the last reserved number. An absent key has the number and the version 0. */
static int64 read_number(const struct sequence *sequence, uint64 *version)
{
    struct cairn_request request = { .verb = CAIRN_GET,
                                     .key = sequence->key,
                                     .key_size = sequence->key_size };
    struct cairn_result result = { 0 };
    char text[NUMBER_BYTES] = "", *end;
    size_t size;
    int64 number;

    *version = 0;
    if (connection_call(sequence->connection, &request, &result) == CAIRN_NOT_FOUND) {
        return 0;
    }
    *version = result.meta.version;
    size = result.value_size;
    memcpy(text, result.value, Min(size, sizeof text - 1));
    cairn_result_free(&result);
    errno = 0;
    number = strtoll(text, &end, 10);
    if (errno != 0 || end == text || end - text + strspn(end, " \t\r\n") != size) {
        ereport(ERROR,
                (errcode(ERRCODE_WRONG_OBJECT_TYPE),
                 errmsg("key %s is not a sequence", key_quote(sequence->key, sequence->key_size)),
                 errdetail("Its value is not a bigint in decimal.")));
    }
    return number;
}

/* The rule is that of client/history/sequence_key.h. Only a new sequence gets the warning, because
 * schemas that have such a key would get it in every session. */
static void warn_if_unprotected(const struct sequence *sequence)
{
    char *path = psprintf("/%.*s", sequence->key_size, sequence->key);

    if (strstr(path, "/.sequences/") == NULL) {
        ereport(WARNING,
                (errmsg("sequence %s is not in a directory \".sequences\"",
                        key_quote(sequence->key, sequence->key_size)),
                 errdetail("An undo, a restore or an import can set it back, and it then returns "
                           "numbers again."),
                 errhint("Use a key such as \"app/.sequences/orders\".")));
    }
    pfree(path);
}

/* Returns false if the caller must read the number and try again. Otherwise it updates *version. */
static bool write_number(const struct sequence *sequence, uint64 *version, int64 number,
                         bool is_repeatable)
{
    char text[NUMBER_BYTES];
    struct cairn_request request = { .verb = CAIRN_PUT,
                                     .key = sequence->key,
                                     .key_size = sequence->key_size,
                                     .value = text,
                                     .value_size = pg_lltoa(number, text),
                                     .condition = *version ? CAIRN_IF_VERSION : CAIRN_IF_ABSENT,
                                     .version = *version };
    struct cairn_result result = { 0 };
    int status;

    connection_claim(sequence->connection);
    status = connection_call_many(sequence->connection, &request, 1, &result, true);
    status = result.status != 0 ? result.status : status;
    *version = result.meta.version;
    cairn_result_free(&result);
    connection_rethrow(sequence->connection, NULL);
    if (status != 0 && status != CAIRN_EXISTS && status != CAIRN_CONDITION_FAILED &&
        status != CAIRN_NOT_FOUND && !(status == CAIRN_UNKNOWN_OUTCOME && is_repeatable)) {
        connection_raise(
            sequence->connection, status,
            psprintf("Could not write sequence %s.", key_quote(sequence->key, sequence->key_size)));
    }
    if (status == 0 && request.version == 0) {
        warn_if_unprotected(sequence);
    }
    return status == 0;
}

static int64 maximum_of(Oid type)
{
    return type == INT2OID ? PG_INT16_MAX : type == INT4OID ? PG_INT32_MAX : PG_INT64_MAX;
}

/* Returns a new block of up to `count` numbers. `column` is NULL for a block of the session. A
 * statement saves the read if nobody has written the key since its previous block. */
static struct block reserve(const struct sequence *sequence, const struct serial_column *column,
                            int64 count)
{
    struct block block = { .sequence = *sequence };

    for (uint64 attempt = 0;; attempt++) {
        if (attempt == 0 && column != NULL && column->block.version != 0) {
            block.used = column->block.last;
            block.version = column->block.version;
        } else {
            block.used = read_number(sequence, &block.version);
        }
        if (block.used == PG_INT64_MAX) {
            ereport(ERROR, (errcode(ERRCODE_SEQUENCE_GENERATOR_LIMIT_EXCEEDED),
                            errmsg("sequence %s has reached the maximum value of bigint",
                                   key_quote(sequence->key, sequence->key_size))));
        }
        if (column != NULL) {
            int64 left = maximum_of(column->type) - Max(block.used, 0);

            count = Max(Min(count, left / BLOCK_SHARE), 1);
        }
        block.last = Min(block.used, PG_INT64_MAX - count) + count;
        if (write_number(sequence, &block.version, block.last, attempt < UNKNOWN_OUTCOMES_MAX)) {
            return block;
        }
        pg_usleep((long)pg_prng_uint64_range(&pg_global_prng_state, 0,
                                             BACKOFF_US * Min(attempt, BACKOFF_STEPS)));
    }
}

static void block_skip_to(struct block *block, int64 number)
{
    block->used = Max(block->used, Min(number, block->last));
    block->version = number <= block->last ? block->version : 0;
}

/* Drops the session's block, and makes those of its running statements continue after `number`. */
static void skip_blocks(const struct sequence *sequence, int64 number)
{
    dlist_iter each;

    hash_search(blocks, sequence, HASH_REMOVE, NULL);
    dlist_foreach(each, &serial_columns)
    {
        struct block *block = &dlist_container(struct serial_column, link, each.cur)->block;

        if (block->sequence.endpoints_hash == sequence->endpoints_hash &&
            memcmp(block->sequence.key, sequence->key, sizeof sequence->key) == 0) {
            block_skip_to(block, number);
        }
    }
}

/* --- Serial columns */

char *sequence_literal(const Const *node)
{
    return IsA(node, Const) && node->consttype == TEXTOID && !node->constisnull
               ? TextDatumGetCString(node->constvalue)
               : NULL;
}

/* Returns the key if the expression is a call of cairn_nextval, and otherwise NULL. */
static const char *key_in(Node *expression)
{
    const FuncExpr *call = (const FuncExpr *)strip_implicit_coercions(expression);

    if (!IsA(call, FuncExpr) || call->args == NIL ||
        strcmp(get_func_name(call->funcid), "cairn_nextval") != 0) {
        return NULL;
    }
    return sequence_literal(linitial(call->args));
}

/* Returns the key of a serial column's sequence, and NULL for any other relation or name. */
static const char *key_of(Oid relid, const char *name, const struct table **table)
{
    Relation relation;
    AttrNumber attnum;
    Node *value;

    if (!owned_is_table(relid)) {
        return NULL;
    }
    relation = relation_open(relid, AccessShareLock);
    *table = table_describe(relation);
    attnum = get_attnum(relid, name);
    value = attnum > 0 && segment_type_is_integer(table_column(*table, attnum)->type)
                ? build_column_default(relation, attnum)
                : NULL;
    relation_close(relation, NoLock);
    return value != NULL ? key_in(value) : NULL;
}

bool sequence_is_serial(Oid relid, const char *column)
{
    const struct table *table;

    return key_of(relid, column, &table) != NULL;
}

static bool may_advance(Oid relid)
{
    const AclMode needed = ACL_INSERT | ACL_UPDATE;

    return pg_class_aclmask(relid, GetUserId(), needed, ACLMASK_ALL) == needed;
}

static void forget_column(void *column)
{
    dlist_delete(&((struct serial_column *)column)->link);
}

/* Returns how many rows need a number of the sequence, or 0 if that is unknown. A list of VALUES
 * contains the calls, unless all its rows take the default. */
static int64 count_rows(const Plan *source, const char *key)
{
    ListCell *row, *item;
    int64 calls = 0;
    List *rows;

    if (source == NULL || !IsA(source, ValuesScan)) {
        return source != NULL && IsA(source, Result) && outerPlan(source) == NULL;
    }
    rows = ((const ValuesScan *)source)->values_lists;
    foreach (row, rows) {
        foreach (item, (List *)lfirst(row)) {
            const char *called = key_in(lfirst(item));

            calls += called != NULL && strcmp(called, key) == 0;
        }
    }
    return calls > 0 ? calls : list_length(rows);
}

List *sequence_begin_insert(struct connection *connection, const struct table *table,
                            Relation relation, const Plan *source)
{
    List *serials = NIL;

    for (int i = 0; i < table->column_count; i++) {
        Oid type = table->columns[i].type;
        const char *key =
            segment_type_is_integer(type) && TupleDescAttr(RelationGetDescr(relation), i)->atthasdef
                ? key_in(build_column_default(relation, i + 1))
                : NULL;

        if (key != NULL) {
            struct serial_column *column = palloc(sizeof *column);

            *column = (struct serial_column){ .callback = { .func = forget_column, .arg = column },
                                              .connection = connection,
                                              .key = key,
                                              .index = i,
                                              .type = type,
                                              .is_owned = table->is_owned,
                                              .rows = count_rows(source, key) };
            MemoryContextRegisterResetCallback(CurrentMemoryContext, &column->callback);
            dlist_push_head(&serial_columns, &column->link);
            serials = table->is_owned ? lappend(serials, column) : NIL;
        }
    }
    return serials;
}

void sequence_note_row(const List *serials, const TupleTableSlot *slot)
{
    ListCell *cell;

    foreach (cell, serials) {
        struct serial_column *column = lfirst(cell);
        Datum value = slot->tts_values[column->index];

        if (!slot->tts_isnull[column->index]) {
            int64 number = column->type == INT8OID   ? DatumGetInt64(value)
                           : column->type == INT4OID ? DatumGetInt32(value)
                                                     : DatumGetInt16(value);

            column->inserted = Max(column->inserted, number);
        }
    }
}

static void advance(struct serial_column *column)
{
    struct sequence sequence;
    uint64 version;
    int attempt = 0;

    sequence_init(&sequence, column->connection, column->key);
    skip_blocks(&sequence, column->inserted);
    while (column->reached < column->inserted) {
        column->reached = read_number(&sequence, &version);
        if (column->reached < column->inserted &&
            write_number(&sequence, &version, column->inserted, attempt++ < UNKNOWN_OUTCOMES_MAX)) {
            column->reached = column->inserted;
        }
    }
}

void sequence_advance(void)
{
    dlist_iter each;

    dlist_foreach(each, &serial_columns)
    {
        struct serial_column *column = dlist_container(struct serial_column, link, each.cur);

        if (column->reached < column->inserted) {
            advance(column);
        }
    }
}

static struct serial_column *find_column(const char *key, const char *server)
{
    dlist_iter each;

    dlist_foreach(each, &serial_columns)
    {
        struct serial_column *column = dlist_container(struct serial_column, link, each.cur);

        if (strcmp(column->key, key) == 0 && strcmp(column->connection->server_name, server) == 0) {
            return column;
        }
    }
    return NULL;
}

/* Gives the statement's block an unused number. Returns false instead if a block of the session
 * would be larger than the statement's next one. */
static bool fill_block(const struct sequence *sequence, struct serial_column *column, int cache)
{
    int64 count = column->rows > 0 ? Max(column->rows - column->taken, 1) : column->taken + 1;

    if (column->inserted > 0) {
        block_skip_to(&column->block, column->inserted);
    }
    if (column->block.used == column->block.last && count >= cache) {
        column->block = reserve(sequence, column, Min(count, BLOCK_NUMBERS_MAX));
    }
    return column->block.used < column->block.last;
}

static int64 take_number(const struct sequence *sequence, struct serial_column *column, int cache)
{
    struct block *block = hash_search(blocks, sequence, HASH_FIND, NULL);
    int64 number;

    if (block == NULL && column != NULL && fill_block(sequence, column, cache)) {
        return ++column->block.used;
    }
    if (block == NULL) {
        struct block reserved = reserve(sequence, NULL, cache);

        block = hash_search(blocks, sequence, HASH_ENTER, NULL);
        block->used = reserved.used;
        block->last = reserved.last;
    }
    number = ++block->used;
    if (number == block->last) {
        hash_search(blocks, sequence, HASH_REMOVE, NULL);
    }
    return number;
}

/* --- The SQL functions */

/* Makes lastval() return the number. PostgreSQL remembers the sequence of the session's last nextval,
 * and the session's last value of each sequence. So the extension has a local sequence for this
 * purpose. It is unlogged, so this writes no WAL, and it is changed with its owner's rights, so a
 * REVOKE cannot make inserts fail. */
static void set_lastval(Oid function, int64 number)
{
    HeapTuple tuple = SearchSysCache2(RELNAMENSP, CStringGetDatum("cairn_lastval"),
                                      ObjectIdGetDatum(get_func_namespace(function)));
    FormData_pg_class class;
    Oid user;
    int context;

    if (!HeapTupleIsValid(tuple)) {
        return;
    }
    memcpy(&class, GETSTRUCT(tuple), CLASS_TUPLE_SIZE);
    ReleaseSysCache(tuple);
    if (class.relkind != RELKIND_SEQUENCE) {
        return;
    }
    GetUserIdAndSecContext(&user, &context); /* an abort restores them too */
    SetUserIdAndSecContext(class.relowner, context | SECURITY_LOCAL_USERID_CHANGE);
    (void)nextval_internal(class.oid, false);
    (void)DirectFunctionCall2(setval_oid, ObjectIdGetDatum(class.oid), Int64GetDatum(number));
    /* This keeps the session's value, and leaves nothing for other roles to read. */
    (void)DirectFunctionCall3(setval3_oid, ObjectIdGetDatum(class.oid), Int64GetDatum(0),
                              BoolGetDatum(false));
    SetUserIdAndSecContext(user, context);
}

Datum cairn_fdw_nextval(PG_FUNCTION_ARGS)
{
    const char *key = text_to_cstring(PG_GETARG_TEXT_PP(0));
    const char *server = text_to_cstring(PG_GETARG_TEXT_PP(2));
    struct serial_column *column = find_column(key, server);
    struct sequence sequence;
    int64 number;

    if (PG_GETARG_INT32(1) < 1) {
        ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                        errmsg("argument \"cache\" must be at least 1")));
    }
    PreventCommandIfReadOnly("cairn_nextval()");
    sequence_init(
        &sequence,
        column != NULL && column->is_owned ? column->connection : function_connect(server), key);
    if (column != NULL && column->reached < column->inserted) {
        advance(column);
    }
    number = take_number(&sequence, column, PG_GETARG_INT32(1));
    if (column != NULL) {
        column->reached = Max(column->reached, number);
        column->taken++;
    }
    set_lastval(fcinfo->flinfo->fn_oid, number);
    PG_RETURN_INT64(number);
}

/* It reads the key first, so that a mistyped key does not overwrite other data. */
Datum cairn_fdw_setval(PG_FUNCTION_ARGS)
{
    struct sequence sequence;
    uint64 version;

    PreventCommandIfReadOnly("cairn_setval()");
    sequence_init(&sequence, function_connect(text_to_cstring(PG_GETARG_TEXT_PP(2))),
                  text_to_cstring(PG_GETARG_TEXT_PP(0)));
    skip_blocks(&sequence, PG_INT64_MAX);
    do {
        read_number(&sequence, &version);
    } while (!write_number(&sequence, &version, PG_GETARG_INT64(1), false));
    PG_RETURN_DATUM(PG_GETARG_DATUM(1));
}

Datum cairn_fdw_advance(PG_FUNCTION_ARGS)
{
    Oid relid = PG_GETARG_OID(0);
    const char *name = text_to_cstring(PG_GETARG_TEXT_PP(1));
    int64 value = PG_GETARG_INT64(2);
    const struct table *table = NULL;
    struct serial_column column = { .key = key_of(relid, name, &table), .reached = PG_INT64_MIN };

    PreventCommandIfReadOnly("cairn_advance()");
    if (column.key == NULL) {
        ereport(ERROR, (errcode(ERRCODE_WRONG_OBJECT_TYPE),
                        errmsg("\"%s\" is not a serial column of an owned table", name)));
    }
    if (!may_advance(relid)) {
        aclcheck_error(ACLCHECK_NO_PRIV, OBJECT_FOREIGN_TABLE, table->name);
    }
    if (!table->updatable) {
        ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                        errmsg("foreign table \"%s\" is not updatable", table->name)));
    }
    column.type = table_column(table, get_attnum(relid, name))->type;
    if (value < 0 || value > maximum_of(column.type)) {
        ereport(ERROR, (errcode(ERRCODE_NUMERIC_VALUE_OUT_OF_RANGE),
                        errmsg("value is out of range for the sequence of column \"%s\"", name)));
    }
    column.connection = connection_get(table->server_id, GetUserId());
    column.inserted = PG_GETARG_BOOL(3) ? value : value - 1;
    table_copy_check_default(column.connection, table, get_attnum(relid, name));
    advance(&column);
    if (column.reached > column.inserted) {
        ereport(WARNING,
                (errmsg("sequence \"%s\" stays at %lld", column.key, (long long)column.reached),
                 errhint("Only cairn_setval() sets a sequence back.")));
    }
    PG_RETURN_INT64(Max(value, column.reached));
}

void sequence_after_utility(const Node *statement)
{
    const DiscardStmt *discard = IsA(statement, DiscardStmt) ? (const void *)statement : NULL;

    if (discard != NULL && blocks != NULL &&
        (discard->target == DISCARD_SEQUENCES || discard->target == DISCARD_ALL)) {
        hash_destroy(blocks);
        blocks = NULL;
    }
}
