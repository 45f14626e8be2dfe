/* sequence.c: cairn_nextval and cairn_setval.
 *
 * A sequence is an ordinary key that holds the last reserved number in decimal, so backups have it.
 * A session reserves a block of numbers with a conditional put, outside its transaction.
 *
 * I1: A session uses a block only after its put was acknowledged. After an unknown outcome it
 *     reserves another one. So numbers can be skipped, but are never returned twice. */
#include "pgext/cairn_fdw.h"
#include "pgext/schema/sequence.h"
#include "pgext/cluster/function.h"
#include "pgext/row/segment.h"
#include "pgext/row/text.h"

#include "access/htup_details.h"
#include "catalog/pg_class.h"
#include "commands/sequence.h"
#include "common/pg_prng.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/fmgrprotos.h"
#include "utils/hsearch.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"

PG_FUNCTION_INFO_V1(cairn_fdw_nextval);
PG_FUNCTION_INFO_V1(cairn_fdw_setval);

enum { NUMBER_BYTES = 32, UNKNOWN_OUTCOMES_MAX = 3, BACKOFF_US = 500, BACKOFF_STEPS = 20 };

struct sequence {
    struct connection *connection;
    uint64 endpoints_hash; /* ALTER SERVER can lead the connection to another cluster */
    int key_size;
    char key[CAIRN_KEY_BYTES_MAX];
};

/* The numbers after `used`, up to and including `last`, belong to this session. */
struct block {
    struct sequence sequence; /* hash key, must be first */
    int64 used, last;
};

static HTAB *blocks; /* only those with unused numbers */

/* Reads the arguments that both functions have, and checks that the user may write. */
static void sequence_init(struct sequence *sequence, FunctionCallInfo fcinfo, const char *function)
{
    const char *key = text_to_cstring(PG_GETARG_TEXT_PP(0));
    struct connection *connection = function_connect(text_to_cstring(PG_GETARG_TEXT_PP(2)));

    PreventCommandIfReadOnly(function);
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

/* Returns false if the caller must read the number and try again. */
static bool write_number(const struct sequence *sequence, uint64 version, int64 number,
                         bool is_repeatable)
{
    char text[NUMBER_BYTES];
    struct cairn_request request = { .verb = CAIRN_PUT,
                                     .key = sequence->key,
                                     .key_size = sequence->key_size,
                                     .value = text,
                                     .value_size = pg_lltoa(number, text),
                                     .condition = version != 0 ? CAIRN_IF_VERSION : CAIRN_IF_ABSENT,
                                     .version = version };
    struct cairn_result result = { 0 };
    int status;

    connection_claim(sequence->connection);
    status = connection_call_many(sequence->connection, &request, 1, &result, true);
    status = result.status != 0 ? result.status : status;
    cairn_result_free(&result);
    connection_rethrow(sequence->connection, NULL);
    if (status != 0 && status != CAIRN_EXISTS && status != CAIRN_CONDITION_FAILED &&
        status != CAIRN_NOT_FOUND && !(status == CAIRN_UNKNOWN_OUTCOME && is_repeatable)) {
        connection_raise(
            sequence->connection, status,
            psprintf("Could not write sequence %s.", key_quote(sequence->key, sequence->key_size)));
    }
    if (status == 0 && version == 0) {
        warn_if_unprotected(sequence);
    }
    return status == 0;
}

static struct block reserve(const struct sequence *sequence, int count)
{
    struct block block;
    uint64 version;

    for (uint64 attempt = 0;; attempt++) {
        block.used = read_number(sequence, &version);
        if (block.used == PG_INT64_MAX) {
            ereport(ERROR, (errcode(ERRCODE_SEQUENCE_GENERATOR_LIMIT_EXCEEDED),
                            errmsg("sequence %s has reached the maximum value of bigint",
                                   key_quote(sequence->key, sequence->key_size))));
        }
        block.last = Min(block.used, PG_INT64_MAX - count) + count;
        if (write_number(sequence, version, block.last, attempt < UNKNOWN_OUTCOMES_MAX)) {
            return block;
        }
        pg_usleep((long)pg_prng_uint64_range(&pg_global_prng_state, 0,
                                             BACKOFF_US * Min(attempt, BACKOFF_STEPS)));
    }
}

/* Makes lastval() return the number. PostgreSQL remembers the sequence of the session's last nextval,
 * and the session's last value of each sequence. So the extension has a local sequence for this
 * purpose. It is unlogged, so this writes no WAL, and it is changed with its owner's rights, so a
 * REVOKE cannot make inserts fail. Before version 1.5, the extension lacks it. */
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
    struct sequence sequence;
    struct block *block;
    int64 number;

    if (PG_GETARG_INT32(1) < 1) {
        ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                        errmsg("argument \"cache\" must be at least 1")));
    }
    sequence_init(&sequence, fcinfo, "cairn_nextval()");
    block = hash_search(blocks, &sequence, HASH_FIND, NULL);
    if (block == NULL) {
        struct block reserved = reserve(&sequence, PG_GETARG_INT32(1));

        block = hash_search(blocks, &sequence, HASH_ENTER, NULL);
        block->used = reserved.used;
        block->last = reserved.last;
    }
    number = ++block->used;
    if (number == block->last) {
        hash_search(blocks, &sequence, HASH_REMOVE, NULL);
    }
    set_lastval(fcinfo->flinfo->fn_oid, number);
    PG_RETURN_INT64(number);
}

/* It reads the key first, so that a mistyped key does not overwrite other data. */
Datum cairn_fdw_setval(PG_FUNCTION_ARGS)
{
    struct sequence sequence;
    uint64 version;

    sequence_init(&sequence, fcinfo, "cairn_setval()");
    hash_search(blocks, &sequence, HASH_REMOVE, NULL);
    do {
        read_number(&sequence, &version);
    } while (!write_number(&sequence, version, PG_GETARG_INT64(1), false));
    PG_RETURN_DATUM(PG_GETARG_DATUM(1));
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
