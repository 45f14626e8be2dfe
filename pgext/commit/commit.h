/* commit.h: declarations shared by the files that send a transaction's writes at COMMIT.
 *
 *   fdw_commit.c    the loop that takes the steps of a commit
 *   commit_step.c   chooses each step from the outcome of the last
 *   commit_txn.c    sends a server's writes as one Cairn transaction
 *   commit_locks.c  makes that transaction respect the row locks of others
 *   commit_check.c  finds conflicts without writing, before the first of several servers commits
 *   commit_report.c raises the error for an outcome
 *   commit_order.c  puts the commit after everything that can fail locally
 *
 * The writes come from the transaction's write buffer (write_buffer.h). A function that sends or
 * checks them does not retry, and raises no error for a refusal. It sets commit->result, and leaves
 * the rest to the loop. */
#ifndef COMMIT_H
#define COMMIT_H

#include "pgext/cairn_fdw.h"
#include "pgext/cluster/connection.h"
#include "pgext/txn/commit_request.h"
#include "pgext/commit/commit_step.h"
#include "pgext/txn/write_buffer.h"

#define VERSION_UNKNOWN UINT64_MAX

/* The outcome of the last step, and what a remedy or a message needs to know of it. */
struct commit_result {
    enum commit_outcome outcome;
    int status;                  /* the library's, if a request has failed */
    const struct write_key *key; /* the write that has failed, if it is known */
    /* COMMIT_ROW_CHANGED: the row, which may only have been read. `row` is NULL for a range. */
    const char *row;
    int row_size;
    uint64 version, actual; /* as read; and as stored, 0 if absent, or VERSION_UNKNOWN */
    char *detail;           /* COMMIT_UPSERT_OUTDATED */
};

/* The progress of one commit, across all foreign servers. */
struct commit {
    struct commit_result result;
    size_t applied, total; /* numbers of writes */
    uint64 missed; /* writes made without a read (fdw_direct.c) that found no row */
    List *writers; /* struct connection *: those whose writes are not applied yet, in order */
    bool has_locks;
    int64 waited_us; /* for row locks, which commit_timeout does not limit */
    unsigned tried;  /* as in struct commit_state */

    /* The server that is being checked or written, and what is sent to it. */
    struct connection *connection;
    size_t count, locks; /* numbers of writes, and of rows that must be unchanged */
    struct range_conditions ranges;
    int relocks_left;
    TimestampTz send_until;      /* the timeout of the transaction; 0 until it is sent */
    char id[CAIRN_TXN_ID_BYTES]; /* of that transaction; "" if it was never sent */
    char cluster_id[CAIRN_GENERATION_CLUSTER_BYTES]; /* of the cluster that knows that id */
};

static inline bool commit_is_ready(const struct commit *commit)
{
    return commit->result.outcome == COMMIT_READY;
}

/* Returns true if the transaction that was sent last may have been applied, and has only some of the
 * commit's writes. */
static inline bool commit_is_part_unknown(const struct commit *commit)
{
    return commit->result.outcome == COMMIT_UNKNOWN && commit->count < commit->total;
}

/* Returns the result for a row that has changed. */
static inline struct commit_result commit_row_changed(const char *row, int size, uint64 version,
                                                      uint64 actual)
{
    return (struct commit_result){ .outcome = COMMIT_ROW_CHANGED,
                                   .row = row,
                                   .row_size = size,
                                   .version = version,
                                   .actual = actual };
}

/* Returns the result for a write whose condition has failed. */
static inline struct commit_result commit_write_refused(const struct write_key *key, uint64 actual)
{
    struct commit_result result =
        commit_row_changed(key->bytes, key->size, write_oldest(key)->version, actual);

    result.outcome = commit_wants_absence(key) ? COMMIT_DUPLICATE : COMMIT_ROW_CHANGED;
    result.key = key;
    return result;
}

static inline bool commit_is_failed_condition(int status)
{
    return status == CAIRN_EXISTS || status == CAIRN_NOT_FOUND || status == CAIRN_CONDITION_FAILED;
}

/* --- commit_report.c */

/* Raises the error for commit->result, or the pending cancel. With `is_partial`, that error is
 * statement_completion_unknown (40003). */
extern void commit_report(const struct commit *commit, bool is_partial) pg_attribute_noreturn();

/* --- commit_txn.c */

/* Returns the number of locked rows that need a check of their own. */
extern size_t commit_count_locks(const struct connection *connection);
/* Sends the current server's writes, locks and ranges as one transaction. Returns true if it was
 * committed. */
extern bool commit_transact(struct commit *commit, bool is_resend);
/* Asks for that transaction's outcome, and returns true if it was committed. */
extern bool commit_ask(struct commit *commit);
/* Checks, without writing, that the current server's writes fit in one transaction. */
extern void commit_check_size(struct commit *commit);
/* Checks, without writing, the cluster's row locks and `locks` locked rows. */
extern void commit_check_locks(struct commit *commit, size_t locks);
/* The same for commit->ranges. */
extern void commit_check_ranges(struct commit *commit);

/* --- commit_locks.c */

/* Returns the checks that prove the transaction's locks and, if `has_writes`, that its writes meet
 * no others. Sets *count to their number. The array has room for `room` more. */
extern struct cairn_check *commit_lock_checks(struct connection *connection, bool has_writes,
                                              size_t room, MemoryContext context, size_t *count);
/* Waits for the locks that the buffered writes lack. Returns false if there were none. */
extern bool commit_lock_writes(struct connection *connection, bool includes_new_keys,
                               struct commit *commit);

/* --- commit_check.c */

/* Locks the current server's written rows, and checks the conditions of its writes and row locks
 * without writing anything. */
extern void check_conditions(struct commit *commit);
/* Finds a row that was inserted without a lookup, and deleted again, and had the key of a stored
 * row. No write is sent for such a key, so nothing else would notice that duplicate. It is a
 * callback for connection_each, with the commit as `arg`. */
extern void check_vanished_inserts(struct connection *connection, void *arg);

#endif
