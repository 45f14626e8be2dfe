/* commit_report.c: raises the error for a commit that has failed. It changes no state.
 *
 * Errors tell clients what to do, so their class follows what was applied:
 *
 *   nothing             40001, 23505, 08...
 *   all, maybe          08007
 *   a part, or maybe    40003 statement_completion_unknown. Not 08007, which Npgsql and what builds
 *                       on it retry by themselves: the part would be applied twice. */
#include "pgext/commit/commit.h"
#include "pgext/row/row.h"
#include "pgext/row/segment.h"
#include "pgext/txn/load.h"
#include "pgext/txn/serial.h"
#include "pgext/unique/unique_error.h"

#include "access/relation.h"

/* Returns the table of the key's first write, or NULL if it has been dropped. */
static struct table *table_of(const struct write_key *key)
{
    Relation relation = try_relation_open(write_oldest(key)->relid, AccessShareLock);
    struct table *table = NULL;

    if (relation != NULL) {
        table = table_describe(relation);
        relation_close(relation, NoLock);
    }
    return table;
}

static char *describe_duplicate(const struct write_key *key)
{
    const struct table *table = table_of(key);

    return psprintf("Key %s already exists.", table != NULL
                                                  ? row_key_detail(table, key->bytes, key->size)
                                                  : key_quote(key->bytes, key->size));
}

static const char *describe_change(const struct commit_result *result)
{
    char *key, *now;

    if (result->row == NULL) {
        return "Rows were inserted, changed or deleted in a range of keys that the transaction has "
               "scanned.";
    }
    key = key_quote(result->row, result->row_size);
    if (result->version == 0) {
        return psprintf("Key %s was absent when it was looked up.", key);
    }
    if (result->version == VERSION_ANY) {
        return psprintf("Key %s was deleted after it was locked.", key);
    }
    now = result->actual == VERSION_UNKNOWN ? "has changed since"
          : result->actual != 0 ? psprintf("has version " UINT64_FORMAT " now", result->actual)
                                : "is gone";
    return psprintf("Key %s had version " UINT64_FORMAT " when it was read and %s.", key,
                    result->version, now);
}

/* Returns NULL unless the outcome is one that a new transaction may not meet. */
static const char *describe_conflict(const struct commit_result *result)
{
    switch (result->outcome) {
    case COMMIT_ROW_CHANGED:
        return describe_change(result);
    case COMMIT_UPSERT_OUTDATED:
        return result->detail;
    case COMMIT_CONTENDED:
        return "Every attempt conflicted with other transactions on the same keys.";
    case COMMIT_LOCK_LOST:
    case COMMIT_LOCK_CHECK_FAILED: /* the other causes have been ruled out */
        return "A row lock was lost, because a node or the connection to it failed.";
    case COMMIT_LOCK_HELD:
        return "Another transaction held the lock on a written row until commit_timeout.";
    case COMMIT_INDEX_CHANGED:
        return "A written key is under a unique index that is not in this session's list of "
               "indexes.";
    case COMMIT_DEFINITION_CHANGED:
    case COMMIT_MIGRATING:
        return "A node has another version of a written table's published definition.";
    default:
        return NULL;
    }
}

/* Returns the sentences that say what was applied, or NULL if nothing was. */
static char *describe_progress(const struct commit *commit)
{
    struct write_buffer *buffer = commit->connection->buffer;
    bool is_unknown = commit->result.outcome == COMMIT_UNKNOWN;
    char *applied = psprintf("%zu of %zu writes were applied and cannot be rolled back",
                             commit->applied, commit->total);
    char *ask = psprintf("run \"cairn txn --cluster %.8s --outcome %s\" within ten minutes",
                         commit->cluster_id, commit->id);
    char *whole = psprintf("The transaction was applied either completely or not at all. To find "
                           "out which, %s.",
                           ask);

    if (!is_unknown) {
        return commit->applied > 0 ? psprintf("%s.", applied) : NULL;
    }
    if (commit->applied > 0) {
        return psprintf("%s. Those to server \"%s\" may have been applied too. To find out, %s.",
                        applied, commit->connection->server_name, ask);
    }
    if (commit_is_part_unknown(commit)) {
        return psprintf("The first %zu of %zu writes may have been applied, and the others were "
                        "not. To find out, %s.",
                        commit->count, commit->total, ask);
    }
    if (commit->total == 1 && write_buffer_count(buffer) == 1) {
        const struct write_key *key = write_buffer_top(buffer)->key;

        return psprintf("The write to key %s may have been applied. %s",
                        key_quote(key->bytes, key->size), whole);
    }
    return whole;
}

static void refuse_part(const struct commit *commit, const char *progress, const char *conflict)
{
    const struct commit_result *result = &commit->result;
    const char *reason = result->outcome == COMMIT_DUPLICATE ? describe_duplicate(result->key)
                         : conflict != NULL
                             ? conflict
                             : psprintf("Server \"%s\": %s.", commit->connection->server_name,
                                        cairn_error(result->status)->text);

    ereport(ERROR, (errcode(ERRCODE_T_R_STATEMENT_COMPLETION_UNKNOWN),
                    commit->applied > 0 ? errmsg("transaction was partially applied")
                                        : errmsg("transaction may have been partially applied"),
                    errdetail("%s %s", progress, reason),
                    errhint("Check which writes were applied before retrying the transaction.")));
}

void commit_report(const struct commit *commit, bool is_partial)
{
    const struct commit_result *result = &commit->result;
    const char *progress = describe_progress(commit), *conflict = describe_conflict(result);

    connection_rethrow(commit->connection, progress);
    if (is_partial) {
        refuse_part(commit, progress, conflict);
    }
    if (result->outcome == COMMIT_DUPLICATE) {
        unique_raise_insert(table_of(result->key), result->key);
    }
    if (conflict != NULL) {
        ereport(ERROR,
                (errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
                 errmsg("could not serialize access due to concurrent update"),
                 errdetail("%s", conflict), errhint("The transaction might succeed if retried.")));
    }
    if (result->outcome == COMMIT_TOO_LARGE && commit->ranges.count > 0) {
        serial_refuse_ranges(commit->connection, result->status);
    }
    if (result->outcome == COMMIT_TOO_LARGE) {
        load_refuse_size(commit->connection);
    }
    connection_raise(commit->connection, result->status, progress);
}
