/* unconfirmed.c: see unconfirmed.h.
 *
 * One row is enough. A statement that can run others calls a user's function, and so reads from a
 * snapshot. */
#include "pgext/scan/unconfirmed.h"

#include "utils/memutils.h"

static struct {
    const PlannedStmt *plan; /* only compared; it is the same in all attempts of a statement */
    struct connection *connection;
    uint64 version;
    size_t key_size;
    char key[CAIRN_KEY_BYTES_MAX];
} row;

void unconfirmed_note(const struct scan_state *scan, const void *key, size_t key_size,
                      uint64 version)
{
    if (scan->is_checked || scan->loop != NULL) {
        CHECK(key_size <= sizeof row.key);
        row.plan = scan->plan_state->state->es_plannedstmt;
        row.connection = scan->connection;
        row.version = version;
        row.key_size = key_size;
        memcpy(row.key, key, key_size);
    }
}

void unconfirmed_forget(const PlannedStmt *plan)
{
    row.plan = row.plan != plan ? row.plan : NULL;
}

static bool is_about_data(int code)
{
    int category = ERRCODE_TO_CATEGORY(code);

    return category == ERRCODE_DATA_EXCEPTION ||
           category == ERRCODE_INTEGRITY_CONSTRAINT_VIOLATION ||
           code == ERRCODE_PROGRAM_LIMIT_EXCEEDED;
}

static bool is_current(void)
{
    struct cairn_request request = { .verb = CAIRN_GET_META,
                                     .key = row.key,
                                     .key_size = row.key_size };
    struct cairn_result result = { 0 };
    bool is_same = connection_call(row.connection, &request, &result) == 0 &&
                   result.meta.version == row.version;

    cairn_result_free(&result);
    return is_same;
}

void unconfirmed_rethrow(const PlannedStmt *plan)
{
    ErrorData *error;

    if (row.plan != plan || !is_about_data(geterrcode())) {
        PG_RE_THROW();
    }
    row.plan = NULL;
    MemoryContextSwitchTo(CurTransactionContext);
    error = CopyErrorData();
    FlushErrorState();
    if (is_current()) {
        ReThrowError(error);
    }
    ereport(ERROR, (errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
                    errmsg("could not serialize access due to concurrent update"),
                    errdetail("The statement failed on an outdated version of its row."),
                    errhint("Retry the transaction.")));
}
