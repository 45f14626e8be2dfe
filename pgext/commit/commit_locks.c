/* commit_locks.c: keeps a commit from writing over the row locks of other transactions.
 *
 * A lock check covers all writes to its partition (cairn.h, "Row locks"). So each written partition
 * gets at least one, and a row needs no lock of its own unless a check fails. The check also
 * carries the commit's *declaration*: the unique indexes and table definitions that it has obeyed.
 *
 * A partition without a lock gets a check with token 0, so the cost does not depend on the number
 * of rows. If a check fails because of another owner's lock, the wrapper acquires the locks of all
 * its writes and commits again. Waiting inside the commit would hide that wait from the deadlock
 * detector and from lock_timeout.
 *
 * An autocommit write that reads nothing relies on this check alone. So does a bulk write in
 * autocommit mode, if nothing runs between it and its commit. For any other write that is not
 * enough: a holder could lock a deleted parent, add a child and commit after the transaction has
 * looked for children. */
#include "pgext/commit/commit.h"
#include "pgext/lock/cluster_lock.h"
#include "pgext/publish/table_copy.h"
#include "pgext/unique/unique_check.h"

#include "nodes/bitmapset.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

/* Appends a check for each written partition that has none, and returns the new count. The first
 * check of each partition gets the declaration. */
static size_t cover_writes(struct connection *connection, struct cairn_check *checks, size_t count,
                           size_t partition_count)
{
    Bitmapset *covered = NULL;
    size_t limit, left, size;
    uint64 *declaration = unique_declaration(connection, GetMemoryChunkContext(checks), &size);

    table_copy_check_commit(connection, NULL); /* a unique index may be new since the last send */
    declaration = table_copy_declare(connection, declaration, &size);
    for (size_t i = 0; i < count; i++) {
        int partition =
            (int)cairn_row_partition(connection->handle, checks[i].key, checks[i].key_size, &limit);

        if (!bms_is_member(partition, covered)) {
            covered = bms_add_member(covered, partition);
            checks[i].value = declaration;
            checks[i].value_size = size;
        }
    }
    left = partition_count - bms_num_members(covered);
    for (const struct write_key *key = write_buffer_first(connection->buffer);
         key != NULL && left > 0; key = key->next[0]) {
        int partition = (int)cairn_row_partition(connection->handle, key->bytes, key->size, &limit);

        if (commit_sends(key) && !bms_is_member(partition, covered)) {
            covered = bms_add_member(covered, partition);
            left--;
            checks[count++] = (struct cairn_check){ .key = key->bytes,
                                                    .key_size = key->size,
                                                    .condition = CAIRN_IF_LOCKED,
                                                    .version = 0,
                                                    .value = declaration,
                                                    .value_size = size };
        }
    }
    bms_free(covered);
    return count;
}

struct cairn_check *commit_lock_checks(struct connection *connection, bool has_writes, size_t room,
                                       MemoryContext context, size_t *count)
{
    size_t partition_count = 0;
    struct cairn_check *checks;

    if (has_writes) {
        connection_await_topology(connection, connection->options.commit_timeout_ms);
        cairn_row_partition(connection->handle, "/", 1, &partition_count);
        partition_count--; /* index 0 is the control group */
    }
    room += cluster_lock_checks(connection, NULL) + partition_count + 1;
    checks = MemoryContextAllocHuge(context, sizeof *checks * room);
    *count = cluster_lock_checks(connection, checks);
    if (partition_count > 0) {
        *count = cover_writes(connection, checks, *count, partition_count);
    }
    return checks;
}

static void defer_lock(struct connection *connection, const struct write_key *key)
{
    struct key_lock lock = {
        .connection = connection,
        .key = key->bytes,
        .key_size = key->size,
        .strength = key->newest->kind == WRITE_DELETE ? LCS_FORUPDATE : LCS_FORNOKEYUPDATE,
        .timing = KEY_LOCK_DEFERRED,
    };

    cluster_lock_acquire(&lock, LockWaitBlock);
}

bool commit_lock_writes(struct connection *connection, bool includes_new_keys,
                        struct commit *commit)
{
    TimestampTz start = GetCurrentTimestamp();
    bool has_acquired;

    connection_await_topology(connection, connection->options.commit_timeout_ms);
    has_acquired = cluster_lock_acquire_deferred(); /* in the order of the statements */
    for (const struct write_key *key = write_buffer_first(connection->buffer); key != NULL;
         key = key->next[0]) {
        if (commit_sends(key) && (includes_new_keys || !commit_wants_absence(key))) {
            defer_lock(connection, key);
        }
    }
    has_acquired = cluster_lock_acquire_deferred() || has_acquired;
    commit->waited_us += GetCurrentTimestamp() - start;
    return has_acquired;
}
