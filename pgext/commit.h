/* commit.h: what the files of a commit share.
 *
 *   fdw_commit.c   when there is one, in which way, and what the client is told
 *   commit_txn.c   a server's writes as one transaction of the cluster
 *   load.c         the same for many: they are sent before
 *   move.c         completes the writes of rows whose keys were changed
 *   commit_send.c  writes one by one: a single key, and what can't be a transaction */
#ifndef COMMIT_H
#define COMMIT_H

#include "cairn_fdw.h"

/* One commit, over all servers. */
struct commit {
    size_t applied, unknown, total; /* writes */
    uint64 missed;                  /* writes that did not ask first, and found nothing */
    char *conflict;                 /* what changed meanwhile, while nothing is applied */
    int servers;                    /* that are written to */
    bool has_locks;
};

/* A row made and removed in one transaction leaves nothing to send. */
static inline bool commit_sends(const struct write_key *key)
{
    return key->newest != NULL &&
           (key->newest->kind == WRITE_PUT || write_oldest(key)->condition != CAIRN_IF_ABSENT);
}

/* Is the key's first write an INSERT that fails where there is a row? */
static inline bool commit_wants_absence(const struct write_key *key)
{
    return write_oldest(key)->condition == CAIRN_IF_ABSENT && !write_oldest(key)->is_upsert;
}

/* The write that makes the key what the transaction left it as. The value may lie in the current memory context. */
extern struct cairn_request commit_request(const struct connection *connection,
                                           const struct write_key *key);
/* The same with the value of its newest write at hand. */
extern struct cairn_request commit_request_of(const struct connection *connection,
                                              const struct write_key *key, const char *value);

#define VERSION_UNKNOWN UINT64_MAX

/* What went wrong. */
struct failure {
    int status; /* 0: nothing */
    const struct write_key *key;
    const struct cairn_check *lock; /* or a row that was only locked */
    uint64 actual;                  /* the version that is there; 0: none; or VERSION_UNKNOWN */
    bool is_duplicate, is_conflict;
};

/* A write's status that says that its condition did not hold is one of these two. */
extern void failure_classify(struct failure *failure);
/* Raises 23505. */
extern void refuse_duplicate(const struct write_key *key) pg_attribute_noreturn();
/* Raises 40003: `counts` says what was applied. */
extern void refuse_part(const struct connection *connection, const struct failure *failure,
                        const struct commit *commit, const char *counts) pg_attribute_noreturn();
/* These live as long as the transaction: the commit's memory is gone when they are told. */
extern char *describe_conflict(const char *key, int size, uint64 version, uint64 actual);
extern char *describe_failure(const struct failure *failure);

/* --- commit_txn.c */

/* The lock of a row that is written on condition of the same version says nothing more. */
extern bool commit_checks(const struct write_buffer *buffer, const struct row_lock *lock);
/* `count` writes and `locks` checks: all or nothing. 0: done, or a row has changed (commit->conflict). CAIRN_UNSUPPORTED, CAIRN_LIMIT: the cluster has no
 * transactions, or none so large; nothing is done. Raises all other failures. */
extern int commit_transact(struct connection *connection, size_t count, size_t locks,
                           struct commit *commit);

/* --- load.c */

/* Are the writes so many that they are a load? */
extern bool load_is_large(const struct write_buffer *buffer);
/* As cairn_transact with all writes of the buffer. outcome->failed: a number for load_find, or behind load_size, of a check. */
extern int load_commit(struct connection *connection, const struct cairn_check *checks,
                       size_t check_count, int timeout_ms, struct cairn_outcome *outcome);
extern size_t load_size(struct write_buffer *buffer);
extern struct write_key *load_find(struct write_buffer *buffer, size_t number);

/* --- move.c */

/* Before anything is sent, for connection_each with the commit: asks what the rows with new keys take along. Sets commit->conflict if one has changed.
 * Raises 0A000 for what can't be done in one transaction. */
extern void move_prepare(struct connection *connection, void *arg);
/* Adds that to the request of a key that has a `move`. */
extern void move_complete(const struct write_key *key, struct cairn_request *request);
/* The key's delete must stand right behind the put that takes its value. */
extern bool move_is_left_by_large(const struct write_key *key);
/* Raises 0A000 if a large value or a name moves: half of that would leave a file damaged. */
extern void move_refuse_piecemeal(const struct connection *connection);

/* --- commit_send.c */

/* Looks whether the writes' conditions hold, and those of row locks, if there are any to check. */
extern void check_conditions(struct connection *connection, size_t locks, struct commit *commit);
extern void send_writes(struct connection *connection, struct commit *commit);

#endif
