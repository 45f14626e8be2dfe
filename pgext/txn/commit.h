/* commit.h: declarations shared by the files that send a transaction's writes at COMMIT.
 *
 *   fdw_commit.c   decides when and how to commit, and reports errors to the client
 *   commit_order.c puts that commit after everything that can fail locally
 *   commit_txn.c   sends a server's writes as one Cairn transaction
 *   commit_locks.c makes that transaction respect the row locks of others
 *   load.c         streams a large transaction to the cluster before COMMIT
 *   move.c         completes the writes of rows whose keys were changed
 *   commit_send.c  sends writes individually: a single key, or what cannot be one transaction
 *
 * The writes come from the transaction's write buffer (write_buffer.h), and only commit_attempt in
 * fdw_commit.c starts a commit. A conflict with another client is not raised as an error here. It
 * is stored in commit->conflict, so that the writes can be computed again. Other failures
 * raise an error, whose SQLSTATE says whether anything was applied (see fdw_commit.c). */
#ifndef COMMIT_H
#define COMMIT_H

#include "pgext/cairn_fdw.h"
#include "pgext/connection.h"
#include "pgext/write/write_buffer.h"

/* The progress of one commit, across all foreign servers. */
struct commit {
    size_t applied, unknown, total; /* numbers of writes */
    uint64 missed; /* writes made without a read (fdw_direct.c) that found no row */
    char *conflict; /* describes a concurrent change; set only if nothing was applied */
    const struct write_key *changed; /* the written key that has the conflict, if it is known */
    int servers;                    /* number of servers written to */
    bool has_locks;
    int64 waited_us; /* for row locks, which commit_timeout does not limit */
};

/* Returns true if the key has a write to send. It has none if the transaction both inserted and
 * deleted the row. */
static inline bool commit_sends(const struct write_key *key)
{
    return key->newest != NULL &&
           (key->newest->kind == WRITE_PUT || write_oldest(key)->condition != CAIRN_IF_ABSENT);
}

/* Returns true if the key's first write is a plain INSERT, for which an existing row is a duplicate
 * key error. */
static inline bool commit_wants_absence(const struct write_key *key)
{
    return write_oldest(key)->condition == CAIRN_IF_ABSENT && !write_oldest(key)->is_upsert;
}

/* Returns the request that gives the key its final state in the transaction. The value may be
 * allocated in the current memory context. */
extern struct cairn_request commit_request(const struct connection *connection,
                                           const struct write_key *key);
/* Like commit_request, for a caller that already has the value of the key's newest write. */
extern struct cairn_request commit_request_of(const struct connection *connection,
                                              const struct write_key *key, const char *value);

/* Returns true if a value over CAIRN_VALUE_BYTES_MAX is to be sent. It visits every write. */
extern bool commit_has_large_value(const struct write_buffer *buffer);

#define VERSION_UNKNOWN UINT64_MAX

/* Why a commit failed. */
struct failure {
    int status; /* 0 if it did not fail */
    const struct write_key *key;
    const struct cairn_check *lock; /* set instead of `key` if the row was only locked */
    uint64 actual;                  /* the stored version, 0 if absent, or VERSION_UNKNOWN */
    bool is_duplicate, is_conflict; /* a conflict without `key` and `lock` is in a range */
};

/* Sets is_duplicate or is_conflict if the status means that the write's condition failed. */
extern void failure_classify(struct failure *failure);
/* Raises unique_violation (23505). */
extern void refuse_duplicate(const struct write_key *key) pg_attribute_noreturn();
/* Raises statement_completion_unknown (40003) for a partly applied commit. `counts` is a sentence
 * that says how many writes were applied. */
extern void refuse_part(const struct connection *connection, const struct failure *failure,
                        const struct commit *commit, const char *counts) pg_attribute_noreturn();
/* Return the error detail for a conflict. The text is allocated in TopTransactionContext, because
 * it is reported after the commit's own memory has been freed. */
extern char *describe_conflict(const char *key, int size, uint64 version, uint64 actual);
extern char *describe_failure(const struct failure *failure);

/* --- commit_txn.c */

/* Returns true if the lock needs a check of its own. It does not if the row is also written on
 * condition of the same version. */
extern bool commit_checks(const struct write_buffer *buffer, const struct row_lock *lock);
/* Applies `count` writes atomically with `locks` checks and the ranges. Returns 0 on success, and also on a
 * conflict, which sets commit->conflict. Returns CAIRN_UNSUPPORTED if the cluster has no
 * transactions and CAIRN_LIMIT if this one is too large; nothing was applied then. Raises an error
 * for all other failures. */
extern int commit_transact(struct connection *connection, size_t count, size_t locks,
                           const struct range_conditions *ranges, struct commit *commit);
/* Checks the cluster's row locks without writing, and sets commit->conflict if one was lost. */
extern void commit_check_row_locks(struct connection *connection, struct commit *commit);
/* Checks the ranges without writing anything, and sets commit->conflict if one has changed. */
extern void commit_check_ranges(struct connection *connection,
                                const struct range_conditions *ranges, struct commit *commit);

/* --- commit_locks.c */

/* Returns true if a write needs lock checks, and must therefore be sent as a transaction. */
extern bool commit_has_lock_checks(struct connection *connection);
/* Returns the checks that prove the transaction's locks and, if `has_writes`, that its writes meet
 * no others. Sets *count to their number. The array has room for `room` more. */
extern struct cairn_check *commit_lock_checks(struct connection *connection, bool has_writes,
                                              size_t room, MemoryContext context, size_t *count);
/* Waits for the locks that the buffered writes lack. Returns false if there were none. */
extern bool commit_lock_writes(struct connection *connection, bool includes_new_keys,
                               struct commit *commit);

/* --- load.c */

/* Returns true if the buffered writes are committed as a bulk load. */
extern bool load_is_used(struct write_buffer *buffer);
/* Like cairn_transact, with all writes of the buffer. If outcome->failed is below load_size, it is
 * a write's number for load_find. The checks are numbered from load_size on, and then the ranges. */
extern int load_commit(struct connection *connection, const struct cairn_check *checks,
                       size_t check_count, const struct range_conditions *ranges, int timeout_ms,
                       struct cairn_outcome *outcome);
extern size_t load_size(struct write_buffer *buffer);
extern struct write_key *load_find(struct write_buffer *buffer, size_t number);

/* --- move.c */

/* Fetches the attributes that rows with changed keys must keep. Call it through connection_each,
 * with the commit as `arg`, before anything is sent. Sets commit->conflict if such a row has
 * changed. Raises feature_not_supported (0A000) for changes that do not fit in one transaction. */
extern void move_prepare(struct connection *connection, void *arg);
/* Adds what move_prepare found to the request. key->move must be set. */
extern void move_complete(const struct write_key *key, struct cairn_request *request);
/* Lists the moves of files that have a stored id, so that descriptors on mounts follow them. */
extern void move_list(struct connection *connection, struct cairn_transaction *transaction,
                      MemoryContext context);
/* Returns true if a large value moves away from this key. The key's delete must then directly
 * follow the put that takes over the value. */
extern bool move_is_left_by_large(const struct write_key *key);
/* Call before a non-atomic commit. Raises feature_not_supported (0A000) if a large value or a hard
 * link moves, because applying half of that would damage the file. */
extern void move_refuse_piecemeal(const struct connection *connection);

/* --- commit_send.c */

/* Locks the written rows, and checks the conditions of the writes and row locks without writing
 * anything. Raises an error for a duplicate key, and sets commit->conflict for a changed row. */
extern void check_conditions(struct connection *connection, size_t locks, struct commit *commit);
/* Raises unique_violation (23505) if a row that was inserted without a lookup, and deleted again,
 * had the key of a stored row. No write is sent for such a key, so nothing else would notice. It is
 * a callback for connection_each. */
extern void check_vanished_inserts(struct connection *connection, void *arg);
extern void send_writes(struct connection *connection, struct commit *commit);

#endif
